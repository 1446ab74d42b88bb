"""What a real libvirt adds to a guest of a single machine is no change of its definition; what a person sets is one."""

from __future__ import annotations

import pytest

from kvmha.features.site import definition_changes, pull

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/features/site/")]

DEVICES = (
    "<graphics type='vnc'><listen type='none'/></graphics>"
    "<video><model type='vga'/></video><serial type='pty'/><input type='tablet' bus='usb'/>"
    "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"
    "<rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>"
    "<disk type='file' device='cdrom'><target dev='sda' bus='sata'/></disk>"
)


def test_only_what_a_person_has_changed_is_listed(sites):
    sites.define(devices=DEVICES)
    sites.check()
    standby = sites.standby
    standby.start(sites.replica(), pull.read_stored(standby, sites.replica()))
    assert definition_changes.list_changes(standby, sites.replica()) == []
    sites.sh("virsh -q setmaxmem web1 32M --config; virsh -q setmem web1 32M --config")
    assert definition_changes.list_changes(standby, sites.replica()) == ["memory: 16 MiB -> 32 MiB"]
