"""Images, installers, VLANs and a boot from a drive, where they meet the other verbs and the service check."""

from __future__ import annotations

import json

import pytest

from kvmha.store import blocks
from kvmha.tools.domain import boot_order, interfaces
from kvmha.tools.libvirt import hook
from kvmha.tools.network import bridges
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, pair
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.test_images import CREATE, OTHER, begin, list_media
from tests.sim.test_needless_restarts import pass_time
from tests.sim.tools.links import Links
from tests.sim.tools.services import Services
from tests.sim.verbs import devices
from tests.sim.verbs.devices import FIRST, INSTALLER, SECOND, type_lines
from tests.sim.verbs.guests import IMAGE, IMPORT, find_defined, find_qemu, to_import, with_files
from tests.sim.verbs.images import CONTENT, NAME, has_images, list_copies, watch, with_image


def test_copies_outlive_a_configuration_that_has_lost_their_records():
    world = with_image()
    pair.edit_cib(world, lambda root: own_properties.write(root, blocks.IMAGES, {}))
    watch(world)
    world.kvmha("n1", "at-node image-catch-up {}", rc=0)
    assert list(list_copies(world).values()) == [[CONTENT]] * 3
    (path,) = json.loads(world.kvmha("n2", "image list --json", rc=0).out)["unlisted"]
    assert f"kvmha image add {path}" in type_lines(world, "image list", node="n2")
    assert f"{NAME}: added" in type_lines(world, f"image add {path}", node="n2")
    assert has_images(CONTENT)(world)


def test_an_installation_removes_no_image_of_its_user():
    world = with_image()
    name = "new1-installer.iso"
    world.kvmha("n1", f"image add - --name {name}", given=OTHER.decode(), rc=0)
    world.nodes["n1"].files.put("/srv/other.iso", CONTENT)
    assert f"another image {name}" in type_lines(world, f"{CREATE} iso=/srv/other.iso --no-wait", rc=2)
    command = begin(world, f"iso={name}")
    find_qemu(world, "new1").reboot()
    assert world.finish(command).rc == 0
    assert sorted(list_copies(world)["n2"]) == [CONTENT, OTHER]
    type_lines(world, f"image remove {name}")


def test_the_service_check_restarts_no_installer():
    world = with_image()
    command = begin(world, f"iso={NAME} service.probe=tcp://192.0.2.77:22")
    installer = find_qemu(world, "new1")
    # The installer's own sshd answers for a while.
    world.part(Services).guests = {"192.0.2.77": "new1"}
    pass_time(world, 130)
    world.part(Services).dead.add(installer)
    world.changed()
    world.sleep(350)
    assert find_qemu(world, "new1") is installer
    installer.reboot()
    assert (world.finish(command).rc, list_media(world)) == (0, [[""]] * 2)
    world.guests.allow("new1", END, STOP)
    assert world.wait_until(lambda: not installer.process.is_alive, 600), world.story(30)


def test_another_password_is_reported_and_not_set():
    world = with_files()
    line = f"{CREATE} image={IMAGE} password-file=/root/password"
    world.guests.allow("new1", END)
    world.nodes["n1"].files.put("/root/password", "first\n")
    type_lines(world, line)
    assert "new1: unchanged" in type_lines(world, line)
    world.nodes["n1"].files.put("/root/password", "other\n")
    assert "its password or a file for cloud-init has changed since" in type_lines(world, line)


def test_a_boot_from_a_drive_is_not_asked_for_again():
    """An installer that needs no answers would erase the disk."""
    world = devices.to_boot_once()
    world.guests.allow("gw", STOP)
    type_lines(world, "guest clone gw gw2 --keep-identity", "backup run gw", "backup restore gw --new gw3")
    type_lines(world, "guest set gw memory=512", "guest start gw", "guest undo gw")
    asked = {name: boot_order.read_boot_once(find_defined(world, name).xml) for name in ("gw", "gw2", "gw3")}
    assert asked == {"gw": "", "gw2": "", "gw3": ""}
    assert INSTALLER in find_defined(world, "gw").xml


def test_what_waits_tells_a_watcher_no_text_of_a_definition():
    world = clusters.three_nodes()
    texts = (
        "<description>secret7</description><sysinfo type='smbios'><oemStrings><entry>pw=secret7</entry></oemStrings>"
        "</sysinfo><commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'><arg value='secret7'/></commandline>"
    )
    xml = find_defined(world, "db1").xml.replace("</domain>", f"{texts}</domain>")
    xml = xml.replace("</os>", "<cmdline>pw=secret7</cmdline></os>")
    world.guests.allow("db1", STOP)
    for text, more in ((xml, ["guest restart db1"]), (xml.replace("secret7", "secret8"), [])):
        world.nodes["n1"].files.put("/root/db1.xml", text)
        type_lines(world, "guest edit db1 /root/db1.xml", *more)
    told = type_lines(world, "--ask guest list") + type_lines(world, "--ask guest show db1 --json")
    assert ("sysinfo smbios" in told, "secret" in told) == (True, False), told


@pytest.fixture
def with_vlans(monkeypatch):
    """Nodes whose br0 carries VLANs; tests/contract/test_vlan_bridges.py has that check, and the hook."""
    monkeypatch.setattr(bridges, "find_vlan_error", lambda *_: "")
    world = to_import()
    for node in world.nodes.values():
        node.part(Links).add_bridge("br0")
        node.files.put(hook.PATH, hook.VLAN_MARK, 0o755)
    return world


def list_ports(world, name):
    xml = find_defined(world, name).xml
    return [(each.bridge, each.vlan) for each in interfaces.list_interfaces(xml)], "<vlan" in xml


def test_a_new_guest_gets_its_vlan_unless_a_node_cannot_make_it(with_vlans):
    world = with_vlans
    line = f"{CREATE.replace('=none', '=br0,vlan=20')} iso={NAME} --no-wait --stopped"
    world.kvmha("n1", f"image add - --name {NAME}", given=CONTENT.decode(), rc=0)
    world.nodes["n3"].files.put(hook.PATH, "", 0o755)
    assert "VLAN 20 on n3: its kvmha does not make the bridges of VLANs" in type_lines(world, line, rc=2)
    type_lines(world, f"{line} nodes=n1,n2")
    assert list_ports(world, "new1") == ([("br0", 20)], False)


def test_an_import_keeps_its_tag_on_a_linux_bridge(with_vlans):
    world = with_vlans
    path = "/root/backup/qemu-server.conf"
    files = world.nodes["n1"].files
    card = "net0: virtio=52:54:00:00:00:09,bridge=br0,tag=20"
    conf = files.read(path).decode()
    files.put(path, f"{conf}{card},trunks=30\n")
    assert "net0: libvirt cannot give it its VLANs on br0" in type_lines(world, IMPORT, rc=2)
    files.put(path, f"{conf}{card}\n")
    world.nodes["n3"].files.put(hook.PATH, "", 0o755)
    refusal = type_lines(world, IMPORT, rc=2)
    assert ("VLAN 20 on n3: " in refusal, "give network=br0.20:br20 if you have" in refusal) == (True, True)
    assert "VLAN tags" in type_lines(world, f"{IMPORT} nodes=n1,n2")
    assert list_ports(world, "old1") == ([("br0", 20)], False)


def test_a_disk_that_a_snapshots_definition_takes_out_can_come_back():
    world = pair.pair()
    world.guests.allow("web1", STOP, REWIND, DROP)
    type_lines(world, "snapshot create web1 --name before", "disk add web1 8M")
    type_lines(world, "snapshot restore web1 before --with-definition --confirm web1")
    watch(world)
    assert "unused (kvmha disk add web1 web1-vdc)" in type_lines(world, "disk list web1")
    type_lines(world, "migrate web1 n2")
    assert list(find_qemu(world, "web1").disks) == ["vda", "vdb"]
    type_lines(world, "guest undo web1", "guest restart web1")
    assert list(find_qemu(world, "web1").disks) == ["vda", "vdb", "vdc"]


def test_an_administrators_bridge_may_have_the_name_of_a_vlans():
    world = clusters.three_nodes()
    for node in world.nodes.values():
        for bridge in ("br0", "lan.v20"):
            node.part(Links).add_bridge(bridge)
        world.run("n1", "crm_attribute", "--node", node.name, "--name", "has-networks", "--update", "br0,lan.v20")
    cards = devices.INTERFACE.format(FIRST).replace("br0", "lan.v20")
    clusters.add_guest(world, "n1", "gw", "qcow2", fields="prefers=n2", devices=cards)
    xml = interfaces.add_interface(
        find_defined(world, "gw").xml, interfaces.Port(bridge="br0", vlan=30), mac=SECOND, model="virtio"
    )
    world.nodes["n1"].files.put("/root/gw.xml", xml)
    type_lines(world, "guest edit gw /root/gw.xml")
    assert "no network" not in type_lines(world, "whatif kill n2")
    world.nodes["n2"].part(Links).carriers["lan.v20"] = False
    assert "lan.v20" in type_lines(world, "cluster watch", node="n2")
