"""A single machine that stands by, on real libvirt, QEMU and restic. Its home is a played cluster on the same node."""

from __future__ import annotations

import pytest

from kvmha import alert
from kvmha.cluster.state import cluster_source, steady_clock
from kvmha.host import system_log
from tests import backup_workplace, private_libvirt
from tests.site.two_sites import Sites
from tests.zoo.one_node import one_node


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    missing = ", ".join(filter(None, [private_libvirt.missing(), *backup_workplace.missing_parts()]))
    if missing:
        pytest.skip(f"needs {missing}")
    with one_node(tmp_path_factory.mktemp("site")) as node:
        # libvirt probes QEMU for the first question, which takes longer than a check waits on a busy machine.
        node.sh("virsh -q domcapabilities qemu")
        yield node


@pytest.fixture
def sites(node, monkeypatch):
    """The cluster demo without guests, and the machine lyon without replicas; both repositories are empty."""
    sites = Sites(node)
    monkeypatch.setattr(node, "wall_clock", sites.wall_clock)
    # Days pass here by the time of day alone, which would look like a jump of the clock.
    monkeypatch.setattr(steady_clock, "note", lambda _host: None)
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", sites.snapshot)
    monkeypatch.setattr(system_log, "write", lambda _tag, text, **_how: sites.journal.append(text))
    monkeypatch.setattr(alert, "send", lambda _host, each, seconds: sites.alerts.append(each))
    yield sites
    sites.end()
