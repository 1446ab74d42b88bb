"""Disks of a definition that go where the running guest has them; comments and indentation stay."""

from __future__ import annotations

import pytest

from kvmha.tools.domain.disk_sources import move_disks
from kvmha.tools.domain.editor import respell

XML = """<domain type='kvm'>  <!-- für Anna -->
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='/srv/a&amp;b.img'/>  <!-- the system -->
      <backingStore/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <disk device="disk"><source file="/srv/data.img"><seclabel model='dac' relabel='no'/></source>
      <target dev="vdb"/></disk>
    <disk type='file' device='cdrom'><target dev='sda'/></disk>
  </devices>
</domain>
"""

SNAPSHOT = """<disk type='file' device='disk'>
  <driver name='qemu' type='qcow2' cache='none'/>
  <source file='/srv/a&amp;b.snap' index='3'/>
  <backingStore type='file' index='1'><format type='raw'/><source file='/srv/a&amp;b.img'/></backingStore>
  <target dev='vda' bus='virtio'/>
  <alias name='virtio-disk0'/>
</disk>"""
COPY = """<disk type='block' device='disk'><driver name='qemu' type='qcow2'/><source dev='/dev/vg0/data' index='7'/>
  <backingStore/><target dev='vdb' bus='virtio'/></disk>"""
RUNNING = f"<domain type='kvm' id='4'><devices>{SNAPSHOT}{COPY}</devices></domain>"


def test_a_snapshot_changes_the_image_and_its_format():
    expected = (
        XML.replace("type='raw' cache", "type='qcow2' cache")
        .replace("<source file='/srv/a&amp;b.img'/>", '<source file="/srv/a&amp;b.snap"/>')
        .replace("\n      <backingStore/>", "")
    )
    assert move_disks(XML, RUNNING, {"vda"}) == respell(expected)


def test_a_copy_to_a_device_changes_the_kind_of_the_disk():
    old = """<disk device="disk"><source file="/srv/data.img"><seclabel model='dac' relabel='no'/></source>"""
    new = """<disk device="disk" type="block"><driver name="qemu" type="qcow2"/><source dev="/dev/vg0/data"/>"""
    assert old in XML
    assert move_disks(XML, RUNNING, {"vdb"}) == respell(XML.replace(old, new))


def test_several_disks_change_together():
    both = move_disks(XML, RUNNING, {"vda", "vdb"})
    assert both == move_disks(move_disks(XML, RUNNING, {"vda"}), RUNNING, {"vdb"})
    assert move_disks(both, RUNNING, {"vda", "vdb"}) == both


@pytest.mark.parametrize("targets", [set(), {"sda"}])
def test_what_is_not_asked_for_or_has_no_source_stays(targets):
    running = RUNNING.replace("</devices>", "<disk device='cdrom'><target dev='sda'/></disk></devices>")
    assert move_disks(XML, running, targets) == XML
