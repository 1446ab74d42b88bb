"""A second command in the middle of one that works on a guest's disks."""

from __future__ import annotations

import pytest

from tests.disks.keeper import MIB, disk_xml

pytestmark = pytest.mark.covers("kvmha/actions/command_frame/", "kvmha/actions/pools/", "kvmha/features/guests/")

MOVE = "disk move vm7 vda one"
RESTORE = "backup restore vm7 --confirm vm7"


def fill(vm7, byte):
    vm7.sh(f"qemu-io -f raw -c 'write -q -P {byte} 0 8M' own.raw")


def stopped_with_backup(vm7):
    """Give vm7 a backup of ones, and then twos on its disk."""
    vm7.sh("qemu-img create -q own.raw 8M")
    fill(vm7, 1)
    vm7.add(disk_xml("own.raw")).kvmha("backup run vm7")
    vm7.node.stop("vm7")
    fill(vm7, 2)


def read_disk(vm7):
    image = vm7.defined["vda"].image
    vm7.sh(f"qemu-img convert -f {image.image_format} -O raw {image.path} now.raw")
    return (vm7.node.folder / "now.raw").read_bytes()


def refused_during(vm7, line, other):
    """Run a command, and after each of its steps another one, which has to be refused with the name of the first."""
    steps = []

    def act(step):
        steps.append(step)
        assert f"vm7: another command works on it: {' '.join(line.split()[:2])} by " in vm7.kvmha(other, code=2)

    done = vm7.after_steps(line, act)
    assert done.rc == 0, done.out + done.err
    return steps


def test_a_restore_during_the_move_of_a_stopped_guest(vm7):
    stopped_with_backup(vm7)
    assert "convert" in refused_during(vm7, MOVE, RESTORE)
    assert read_disk(vm7) == b"\2" * 8 * MIB
    vm7.kvmha(f"{RESTORE} --override")
    assert read_disk(vm7) == b"\1" * 8 * MIB


def test_a_move_during_a_restore(vm7):
    stopped_with_backup(vm7)
    assert refused_during(vm7, RESTORE, MOVE)
    assert read_disk(vm7) == b"\1" * 8 * MIB


def test_a_backup_during_the_move_of_a_running_guest(vm7):
    vm7.add().write()
    assert "pivot" in refused_during(vm7, MOVE, "backup run vm7")
    vm7.check_failover()
    vm7.kvmha("backup run vm7")
