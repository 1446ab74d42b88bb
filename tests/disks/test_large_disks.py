"""A guest's disk grows to 5 TiB, and is cloned and moved with its holes: real libvirt and QEMU."""

from __future__ import annotations

import pytest

from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.pacemaker.cib import guest_definitions
from tests.large_disks import SIZE, format_writes, make_marks, read_marks

pytestmark = pytest.mark.covers("kvmha/actions/command_frame/", "kvmha/actions/pools/", "kvmha/features/guests/")

MARKS = make_marks(1)

DEVICE = "/machine/peripheral/virtio-disk0/virtio-backend"


def read(vm7, disk):
    return read_marks(vm7.sh, disk.path, disk.image.image_format)


@pytest.mark.slow
@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
def test_a_grown_disk_has_all_marks_in_its_clone_and_after_a_move(vm7, is_running):
    vm7.add().kvmha(f"disk grow vm7 vda {SIZE >> 40}T")
    for command in (*format_writes(MARKS), "flush"):
        vm7.sh(f"virsh -q qemu-monitor-command --hmp vm7 'qemu-io -d {DEVICE} \"{command}\"'")
    if not is_running:
        vm7.node.stop("vm7")
    vm7.kvmha("guest clone vm7 vm8 pool=one --stopped --keep-identity")
    clone = parse_hard_disks(guest_definitions.read(vm7.pacemaker.root)["vm8"].xml)
    assert read(vm7, clone["vda"]) == MARKS
    vm7.kvmha("disk move vm7 vda two")
    assert read(vm7, vm7.defined["vda"]) == MARKS
