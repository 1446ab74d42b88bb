"""The definition with which a guest is started from its backup: nothing in it is the guest's own."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvmha.tools.domain.proof_definition import list_taps, make_definition

DOMAIN = """\
<domain type='kvm' id='3' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>web1</name><uuid>3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01</uuid>
  <metadata><kvmha-guest:resource xmlns:kvmha-guest='urn:x' name='vm-web1' uuid='3f1f9a52'/></metadata>
  <memory unit='GiB'>4</memory><currentMemory unit='GiB'>4</currentMemory>
  <memoryBacking><hugepages/></memoryBacking><vcpu current='6'>8</vcpu><cputune><vcpupin vcpu='7' cpuset='1'/></cputune>
  <sysinfo type='smbios'><system><entry name='uuid'>3f1f9a52</entry><entry name='serial'>7</entry></system></sysinfo>
  <os><type arch='x86_64' machine='q35'>hvm</type><loader readonly='yes' type='pflash'>/usr/share/OVMF.fd</loader>
    <nvram template='/usr/share/VARS.fd'>/var/lib/libvirt/qemu/nvram/web1.fd</nvram></os>
  <cpu mode='host-model'><topology sockets='1' cores='8' threads='1'/></cpu>
  <devices>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev='/dev/drbd0'/>
      <target dev='vda' bus='virtio'/><boot order='1'/></disk>
    <disk type='file' device='disk'><source file='/srv/other.img'/><target dev='vdb'/></disk>
    <disk type='file' device='cdrom'><source file='/srv/a.iso'/><target dev='sda'/></disk>
    <controller type='scsi' model='virtio-scsi'><driver iothread='1'/></controller>
    <interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><model type='virtio'/></interface>
    <hostdev mode='subsystem' type='pci'><source/></hostdev>
    <filesystem type='mount'><source dir='/srv'/><target dir='srv'/></filesystem>
    <channel type='unix'><source mode='bind' path='/run/web1.agent'/>
      <target type='virtio' name='org.qemu.guest_agent.0' state='connected'/></channel>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0' persistent_state='yes'>
      <encryption secret='5ec'/></backend></tpm>
    <graphics type='vnc' listen='0.0.0.0'/><video><model type='qxl' ram='65536'/></video>
  </devices>
  <qemu:commandline><qemu:arg value='-netdev'/></qemu:commandline>
</domain>
"""


def test_a_definition_keeps_nothing_that_the_guest_has():
    text = make_definition(DOMAIN, name="web1-proof", uuid="7072", disks={"vda": "/run/vda"}, nvram="/run/nvram")
    for own in (
        "web1.", "3f1f9a52", "vm-web1", "drbd0", "/srv", "br0", "hostdev", "graphics", "qxl", "-netdev", "hugepages",
        "cpuset", "topology", "iothread", "bridge",
    ):  # fmt: skip
        assert own not in text, own
    domain = ElementTree.fromstring(text)
    assert (domain.findtext("name"), domain.findtext("uuid"), domain.findtext("vcpu")) == ("web1-proof", "7072", "3")
    assert domain.findtext("os/nvram") == "/run/nvram"
    assert [host.attrib for host in domain.findall("devices/disk/source/host")] == [
        {"transport": "unix", "socket": "/run/vda"}
    ]
    (card,) = domain.findall("devices/interface")
    assert (card.find("mac").get("address"), card.get("type")) == ("52:54:00:00:00:01", "ethernet")
    assert list_taps(text) == ["kvmha-proof0"]
    backend = domain.find("devices/tpm[@model='tpm-crb']/backend")
    assert (backend.attrib, len(backend)) == ({"type": "emulator", "version": "2.0"}, 1), "libvirt removes its state"
    assert domain.find("devices/channel/target").get("name") == "org.qemu.guest_agent.0"


def test_a_node_with_another_processor_can_start_it_too():
    running = "<cpu mode='custom' match='exact' check='full'><model>Nehalem</model><feature name='vme'/></cpu>"
    text = f"<domain type='kvm'>{running}</domain>"
    cpu = ElementTree.fromstring(make_definition(text, name="a", uuid="b", disks={}, nvram="")).find("cpu")
    assert (cpu.get("check"), cpu.findtext("model")) == ("none", "Nehalem")


@pytest.mark.parametrize("text", ["", "<domain"])
def test_what_is_no_definition_is_refused(text):
    with pytest.raises(ValueError, match="not well-formed"):
        make_definition(text, name="a", uuid="b", disks={}, nvram="")
