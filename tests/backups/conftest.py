"""Backups by kvmha's commands on real libvirt, QEMU and restic. Only Pacemaker is played, and the clock can be set."""

from __future__ import annotations

import pytest

from kvmha import alert
from kvmha.cluster.state import cluster_source, steady_clock
from kvmha.features.backup import proof_schedule
from kvmha.host import system_log
from tests import backup_workplace, private_libvirt
from tests.backups.guest import Guest
from tests.zoo.one_node import one_node


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    missing = ", ".join(filter(None, [private_libvirt.missing(), *backup_workplace.missing_parts()]))
    if missing:
        pytest.skip(f"needs {missing}")
    with one_node(tmp_path_factory.mktemp("backups")) as node:
        yield node


@pytest.fixture
def guest(node, monkeypatch):
    """web1, without disks so far, in a new cluster with an empty repository."""
    guest = Guest(node)
    monkeypatch.setattr(node, "wall_clock", guest.wall_clock)
    # Days pass here by the time of day alone, which would look like a jump of the clock.
    monkeypatch.setattr(steady_clock, "note", lambda _host: None)
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", guest.snapshot)
    monkeypatch.setattr(proof_schedule, "prove_due_backup", lambda _host: None)
    monkeypatch.setattr(system_log, "write", lambda _tag, text, **_how: guest.journal.append(text))
    monkeypatch.setattr(alert, "send", lambda _host, each, seconds: guest.alerts.append(each))
    yield guest
    guest.stop()
