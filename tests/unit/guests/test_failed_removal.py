"""A removal that fails has the cluster run the guest again, unless its disks are half restored."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.guests import remove
from kvmha.host import CommandError
from kvmha.tools.pacemaker.cib import kept_stopped
from tests.unit.guests.cluster_in_memory import ClusterInMemory


@pytest.mark.parametrize(("note", "is_kept"), [("", False), ("vda,vdb", True)])
def test_only_its_own_stop_is_lifted(monkeypatch, note, is_kept):
    def fail(*_args, **_options):
        raise CommandError(("crm_resource",), "no answer")

    cluster = ClusterInMemory()
    if note:
        kept_stopped.stop_resources(cluster.root, ["db1"], note=note)
    monkeypatch.setattr(remove.crm_resource, "wait_idle", fail)
    with pytest.raises(CommandError, match="no answer"):
        remove._stop_guest(SimpleNamespace(), cluster, "db1")
    assert kept_stopped.is_kept_stopped(cluster.root, "db1") == is_kept
