"""What libvirt tells of a running guest that it does not move, as its binding has it."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.libvirt import Libvirt, MigrationBlockers
from tests.fakes import FakeHost

GUEST = GuestIdentity(name="web1", uuid="3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01")
XML = """\
<domain><devices><disk type='file' device='disk'><target dev='vda' bus='virtio'/></disk>
<disk type='file' device='cdrom'><target dev='sda' bus='sata'/></disk></devices></domain>"""


@pytest.fixture
def domain(monkeypatch):
    """Return a domain of a connection that finds it by its UUID."""
    jobs = {"vda": {}, "sda": {}}
    found = SimpleNamespace(
        jobs=jobs, stats={"type": 0}, snapshots=0, active=True,
        isActive=lambda: found.active, XMLDesc=lambda _flags: XML, snapshotNum=lambda _flags: found.snapshots,
        blockJobInfo=lambda disk, _flags: jobs[disk], jobStats=lambda: found.stats,
    )  # fmt: skip
    connection = SimpleNamespace(isAlive=lambda: True, lookupByUUIDString=lambda _uuid: found)
    binding = SimpleNamespace(open=lambda _uri: connection, libvirtError=ValueError)
    monkeypatch.setattr("kvmha.tools.libvirt.connection.binding", lambda: binding)
    return found


def asked():
    return Libvirt(FakeHost(), "qemu:///system", lambda: 20.0).migration_blockers(GUEST)


def test_a_guest_at_rest_has_none(domain):
    assert asked() == MigrationBlockers()


def test_snapshots_block_jobs_and_a_move_are_seen(domain):
    domain.snapshots = 2
    domain.stats = {"type": 2, "operation": 5}
    domain.jobs["vda"] = {"type": 5, "bandwidth": 0, "cur": 1, "end": 2}
    assert asked() == MigrationBlockers(snapshots=2, busy_disks=("vda",), is_moving=True)


def test_a_backup_is_a_job_of_the_guest_and_a_copy_one_of_its_disk(domain):
    domain.stats = {"type": 2, "operation": 9}
    domain.jobs.update(vda={"type": 5, "cur": 1, "end": 2}, sda={"type": 5, "cur": 1, "end": 2})
    assert asked() == MigrationBlockers(job="backup")
    domain.stats = {"type": 0}
    domain.jobs.update(vda={"type": 2, "cur": 2, "end": 2}, sda={"type": 3, "cur": 1, "end": 2})
    assert asked() == MigrationBlockers(busy_disks=("vda", "sda"), copied_disks=("vda",))


def test_of_a_guest_that_does_not_run_nothing_is_asked(domain):
    domain.active = False
    domain.snapshots = 2
    assert asked() == MigrationBlockers()
