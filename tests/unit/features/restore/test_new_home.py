"""What a guest keeps on other hosts, and what it loses."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from kvmha.actions.backup_store.new_home import adapt_guest
from kvmha.actions.pools.disk_element import make_disk_element
from tests.unit.features.restore.stored import UUID, disk, domain, stored_guest

LOADER = "<loader readonly='{}' type='pflash'>{}</loader>"

OVMF = "/usr/share/OVMF/OVMF_CODE_4M.fd"

both = pytest.mark.parametrize("is_trusted", [True, False])


def adapt(stored, *, is_trusted, networks=(), nodes=("n1", "n2"), **more):
    disks = {"vda": make_disk_element("block", "raw", dev="/dev/drbd7")}
    adapted = adapt_guest(stored, disks=disks, networks=dict(networks), nodes=nodes, is_trusted=is_trusted, **more)
    return ElementTree.fromstring(adapted.xml), adapted


@both
def test_the_guest_sees_the_same_disk_and_card(is_trusted):
    seen = "<serial>S1</serial><boot order='1'/><address type='pci' domain='0x0000' bus='0x04' slot='0x00'/>"
    card = "<interface type='network'><mac address='52:54:00:00:00:07'/><source network='lan'/></interface>"
    stored = stored_guest(domain(card, disks=disk(inner=seen)))
    new, adapted = adapt(stored, is_trusted=is_trusted, networks={"lan": "br20"})
    for path in (
        f"uuid[.='{UUID}']", "devices/disk[@type='block']/source[@dev='/dev/drbd7']", "devices/disk/serial[.='S1']",
        "devices/disk/target[@dev='vda'][@bus='virtio']", "devices/disk/boot", "devices/disk/address[@bus='0x04']",
        "devices/disk/driver[@error_policy='stop']", "devices/interface[@type='bridge']/source[@bridge='br20']",
        "devices/interface/mac[@address='52:54:00:00:00:07']",
    ):  # fmt: skip
        assert len(new.findall(path)) == 1, path
    assert ("/old" in adapted.xml, "lan" in adapted.xml, adapted.notes) == (False, False, ())


@both
def test_what_is_not_in_the_backup_is_named(is_trusted):
    encrypted = disk(inner="<encryption format='luks'/><shareable/>")
    xml = domain(disk("vdb", "/old/b.img") + disk("sda", "/old/c.iso", device="cdrom"), disks=encrypted)
    new, adapted = adapt(stored_guest(xml), is_trusted=is_trusted)
    assert [each.get("dev") for each in new.iter("target")] == ["vda", "sda"]
    assert [word for word in ("/old", "encryption", "shareable") if word in adapted.xml] == []
    assert [note.split()[0] for note in adapted.notes] == ["vda:", "vda:", "vdb:", "sda:"]
    assert ("/old/c.iso" in adapt(stored_guest(xml), is_trusted=is_trusted, has_file=bool)[1].xml) == is_trusted


@both
def test_firmware_and_generation_are_the_guests_own(is_trusted):
    os = LOADER.format("yes", OVMF) + "<nvram>/old/vars.fd</nvram>"
    tpm = "<tpm model='tpm-crb'><backend type='emulator'><source type='dir' path='/old/tpm'/></backend></tpm>"
    stored = stored_guest(domain(tpm, f"<genid>{UUID}</genid>", os), files={"nvram": "x", "tpm2-00.permall": "y"})
    new, adapted = adapt(stored, is_trusted=is_trusted)
    assert new.findtext("os/nvram") == f"/var/lib/libvirt/qemu/nvram/{UUID}_VARS.fd"
    assert (new.findtext("os/loader"), "/old" in adapted.xml, adapted.notes) == (OVMF, False, ())
    assert new.find("devices/tpm/backend").get("persistent_state") == "yes"
    assert UUID != new.findtext("genid") == adapt(stored, is_trusted=is_trusted)[0].findtext("genid")


@pytest.mark.parametrize(
    "xml",
    [
        *map(domain, (
            "<filesystem type='mount'><source dir='/host'/><target dir='x'/></filesystem>",
            "<hostdev mode='subsystem' type='usb'><source><vendor id='host'/></source></hostdev>",
            "<serial type='file'><source path='/host'/></serial>",
            "<serial type='pty'><log file='/host'/></serial>",
            "<console type='tcp'><source mode='connect' host='host' service='1'/></console>",
            "<channel type='unix'><target type='guestfwd' address='host' port='1'/></channel>",
            "<channel type='unix'><target type='virtio' name='../host'/></channel>",
            "<interface type='ethernet'><script path='/host'/></interface>",
            "<interface type='bridge'><source bridge='br0'/><script path='/host'/></interface>",
            "<interface><source bridge='host'/></interface>", "<interface type='user'><ip address='host'/></interface>",
            "<interface type='direct'><source dev='host0'/></interface>",
            "<graphics type='vnc' listen='host'/>", "<graphics type='sdl' xauth='/host'/>",
            "<rng model='virtio'><backend model='random'>/host</backend></rng>",
            "<tpm><backend type='passthrough'><device path='/host'/></backend></tpm>",
            "<input type='evdev'><source dev='/host'/></input>", "<shmem name='host'/>",
            "<memory model='nvdimm'><source><path>/host</path></source></memory>",
            "<redirdev bus='usb' type='tcp'><source host='host'/></redirdev>",
            "<audio id='1' type='file' path='/host'/>", "<later path='/host'/>", disk("vdb", "/host"),
        )),
        *(domain(settings=part) for part in (
            "<qemu:commandline><qemu:arg value='/host'/></qemu:commandline>", "<bootloader>/host</bootloader>",
            "<seclabel type='static' model='dac'><label>host</label></seclabel>",
            "<sysinfo type='fwcfg'><entry name='opt/x' file='/host'/></sysinfo>",
            "<cpu><model>qemu64,host</model></cpu>",
        )),
        *(domain(os=part) for part in (
            "<kernel>/host</kernel>", "<acpi><table type='slic'>/host</table></acpi>", "<smbios mode='host'/>",
            LOADER.format("yes", "/host"), LOADER.format("yes", "/usr/share/OVMF/../../../host.fd"),
            LOADER.format("yes", OVMF) + "<nvram template='/host'/>",
        )),
    ],
)  # fmt: skip
def test_without_trust_nothing_of_a_host_stays(xml):
    adapted = adapt(stored_guest(xml, files={"nvram": "x"}), is_trusted=False)[1]
    assert "host" not in adapted.xml
    assert adapted.notes


def test_without_trust_libvirt_chooses_what_a_definition_need_not_say():
    agent = "<channel type='unix'><source path='/host'/><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"
    card = "<interface type='bridge'><source bridge='br0'/><target dev='host'/><rom file='/host'/></interface>"
    xml = domain(f"<emulator>/host</emulator>{agent}{card}", os=LOADER.format("no", OVMF))
    new, adapted = adapt(stored_guest(xml), is_trusted=False)
    assert ("host" in adapted.xml, new.find("os/loader").get("readonly")) == (False, "yes")
    assert new.find("devices/channel[@type='unix']/target") is not None


@both
def test_a_card_on_a_link_of_the_host_comes_to_the_bridge_that_is_named_for_it(is_trusted):
    card = "<interface type='direct'><source dev='eno1' mode='vepa'/><source dev='eno2'/></interface>"
    new, adapted = adapt(stored_guest(domain(card)), is_trusted=is_trusted, networks={"eno1": "br20"})
    assert [each.attrib for each in new.findall("devices/interface[@type='bridge']/source")] == [{"bridge": "br20"}]
    assert "eno" not in adapted.xml


FIELDS = {
    "priority": 5, "prefers": "n3", "nodes": ["n2", "n3"], "apart_from": ["db1", "db2"], "ticket": "t", "lock_time": 90,
    "service": {"probe": "/usr/local/bin/ask", "interval": 30}, "backup": {"every": "2h", "without": ["vdb"]},
    "options": {"force_stop": "true", "copyindirs": "/etc", "hypervisor": "qemu:///system", "on_paused": "a b"},
}  # fmt: skip

EVERYWHERE = {"priority=5", "backup.every=2h", "options.force_stop=true"}


def test_fields_hold_as_far_as_the_new_home_has_what_they_name():
    adapted = adapt(stored_guest(fields=FIELDS), is_trusted=True, guests=["db2"], has_file=bool)[1]
    own = {"nodes=n2", "apart_from=db2", "service.probe=/usr/local/bin/ask", "service.interval=30"}
    options = {"options.copyindirs=/etc", "options.hypervisor=qemu:///system", 'options.on_paused="a b"'}
    assert set(adapted.fields) == EVERYWHERE | own | options
    assert [note.partition(":")[0] for note in adapted.notes] == ["prefers", "nodes", "apart_from", "ticket"]


@pytest.mark.parametrize("is_trusted", [True, False])
def test_a_guest_comes_after_those_that_are_there_before_it(is_trusted):
    stored = stored_guest(fields={"after": ["db1", "db2"], "apart_from": ["db1"]})
    adapted = adapt(stored, is_trusted=is_trusted, guests=["db2"], coming=["db1"])[1]
    assert set(adapted.fields) == {"after=db2", "apart_from=db1"}
    assert adapted.notes == ("after: db1: left out, unless that guest is added here first",)


def test_without_trust_no_field_names_a_command_or_a_path():
    adapted = adapt(stored_guest(fields=FIELDS), is_trusted=False, nodes=(), has_file=bool)[1]
    assert (set(adapted.fields), len(adapted.notes)) == (EVERYWHERE, 5)
