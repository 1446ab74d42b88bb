"""The definition of a clone has nothing that two guests cannot share."""

from __future__ import annotations

from kvmha.actions.pools.disk_element import make_disk_element
from kvmha.firmware.paths import parse_paths
from kvmha.tools.domain import new_machine, parse_tree
from kvmha.tools.domain.disks import parse_hard_disks

OLD = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
NEW = "9d1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a02"

XML = f"""\
<domain type='kvm'><name>origin</name><uuid>{OLD}</uuid><genid>{OLD}</genid><!-- the shop -->
  <sysinfo type='smbios'><system><entry name='uuid'>{OLD}</entry><entry name='serial'>origin</entry></system></sysinfo>
  <os firmware='efi'><nvram template='/usr/share/VARS.fd'>/srv/origin.fd</nvram></os>
  <devices>
    <disk type='network' device='disk'><driver name='qemu' type='raw' error_policy='stop'/>
      <auth username='origin'/><source protocol='rbd' name='vms/origin'/><target dev='sda' bus='scsi'/><boot order='1'/>
    </disk>
    <disk type='file' device='cdrom'><source file='/srv/tools.iso'/><target dev='sdb'/></disk>
    <interface type='bridge'><mac address='52:54:00:00:00:01'/><target dev='origin0'/><link state='up'/></interface>
    <interface type='bridge'><mac address='52:54:00:00:00:02'/>
      <virtualport type='openvswitch'><parameters interfaceid='{OLD}'/></virtualport></interface>
    <serial type='tcp'><source mode='bind' service='5951'/><protocol type='raw'/><target port='0'/></serial>
    <channel type='unix'><source mode='bind' path='/run/origin.agent'/><target type='virtio' name='agent'/></channel>
    <graphics type='vnc' port='5951' autoport='no' passwd='example'/>
    <vsock model='virtio'><cid auto='no' address='5951'/></vsock>
    <tpm><backend type='emulator' version='2.0'><source type='dir' path='/srv/origin.tpm'/></backend></tpm>
  </devices>
</domain>
"""

CLONE = new_machine.with_storage(
    new_machine.with_identity(new_machine.as_clone(XML, "copy"), NEW),
    {"sda": make_disk_element("file", "qcow2", file="/srv/copy.qcow2")},
)


def test_nothing_of_the_origin_is_left():
    assert [word for word in ("origin", OLD, "5951", "00:00:0") if word in CLONE] == []
    assert len({mac.get("address") for mac in parse_tree(CLONE).iter("mac")}) == 2
    assert [NEW in path or "copy" in path for path in parse_paths(CLONE).values()] == [True, True]


def test_what_the_guest_sees_stays():
    disk = parse_hard_disks(CLONE)["sda"]
    assert (disk.path, disk.image.image_format, disk.error_policy) == ("/srv/copy.qcow2", "qcow2", "stop")
    kept = ('bus="scsi"', "<boot order", "/srv/tools.iso", "the shop", 'passwd="example"', "VARS.fd", 'name="agent"')
    assert [word for word in kept if word not in CLONE] == []


def test_a_first_boot_has_its_seed_and_no_link():
    xml = new_machine.with_seed_alone(CLONE, "/run/seed.iso")
    assert [link.get("state") for link in parse_tree(xml).iter("link")] == ["down", "down"]
    assert [disk.path for disk in parse_hard_disks(xml).values()] == ["/srv/copy.qcow2", "/run/seed.iso"]
