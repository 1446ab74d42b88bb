"""kvmha image, and guests that are installed from images inside the cluster."""

from __future__ import annotations

import base64
import email
import gzip
import hashlib
import json
import struct

import pytest

from kvmha.actions.images import catalog
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.domain import boot_order, drives
from kvmha.tools.pacemaker import cib
from tests.sim import clusters, faults, invariants, pair
from tests.sim.guest_stories import read_stored
from tests.sim.guests import END, STOP
from tests.sim.refusals import assert_refused
from tests.sim.tools import libvirt_xml
from tests.sim.verbs.guests import IMAGE, NEW, find_qemu, find_root, with_files
from tests.sim.verbs.images import (
    CONTENT,
    FILE,
    NAME,
    has_images,
    list_copies,
    list_names,
    watch,
    with_file,
    with_image,
)

OTHER = CONTENT + b"newer"

CREATE = f"guest create new1 {NEW} disk=16M pool=one"


def list_media(world):
    """Return the names of the media that new1 is defined with, and of those that it runs with."""
    running = find_qemu(world, "new1")
    texts = (read_stored(world)["new1"].xml, *([libvirt_xml.write(running.definition)] if running else []))
    return [[catalog.name_image(each.source) or each.source for each in drives.list_drives(xml)] for xml in texts]


def begin(world, words, line=CREATE):
    """Return the command that waits for the installation of new1, once its installer runs."""
    command = world.start("n1", "kvmha", *f"{line} {words}".split())
    world.wait_until(lambda: "install it now" in command.out.text() or not command.is_alive)
    assert command.is_alive, command.err.text()
    return command


def lose(world, node):
    faults.inject(world, faults.POWER, world.nodes[node], None)
    world.settle()


def test_a_node_that_was_away_drops_the_old_image_of_a_name_and_fetches_the_new_one():
    world = with_image()
    lose(world, "n3")
    world.kvmha("n2", f"image remove {NAME}", rc=0)
    out = world.kvmha("n2", f"image add - --name {NAME} --size {len(OTHER)}", given=OTHER.decode(), rc=0).out
    assert "n3 is offline, and fetches the image when it is back" in out
    assert json.loads(world.kvmha("n1", "image list --json", rc=0).out)["unanswered"] == {"n3": "offline"}
    faults.end_all(world)
    (listed,) = json.loads(world.kvmha("n1", "image list --json", rc=0).out)["images"]
    assert (listed["nodes"], listed["lacking"]) == (["n1", "n2"], ["n3"])
    watch(world)
    assert has_images(OTHER)(world)


def test_a_damaged_copy_is_not_passed_on():
    world = with_image()
    (image,) = catalog.read(cib.read_records(find_root(world))).values()
    world.nodes["n1"].files.put(image.path, CONTENT.replace(b"\0", b"\1", 1))
    world.nodes["n3"].files.remove(image.path)
    assert f"{NAME}: copied, " in world.kvmha("n1", f"image add {FILE}", rc=0).out
    assert list_copies(world)["n3"] == [CONTENT]


@pytest.mark.parametrize(
    ("words", "given", "message"),
    [
        ("-", CONTENT, "standard input: the image needs a name (give one with --name)"),
        ("- --name ../x", CONTENT, '--name: not valid: "../x"'),
        (f"- --name a.iso --size {len(OTHER)}", CONTENT, f"has {len(CONTENT)} bytes (expected {len(OTHER)}; "),
        (f"- --name a.iso --sha256 {'0' * 64}", CONTENT, f"has the SHA-256 {hashlib.sha256(CONTENT).hexdigest()}"),
        (
            "- --name a.iso",
            bytes(32768) + b"\1CD001".ljust(80, b"\0") + b"\x40\0\0\0",
            "is truncated after 32852 of 131072",
        ),
        ("- --name a.iso", b"<html>", "is not a disk image (expected qcow2, raw or an ISO image)"),
        (f"- --name {NAME}", OTHER, "the cluster has another image of that name"),
        ("/root/none.iso", b"", "/root/none.iso: cannot read: No such file or directory"),
    ],
    ids=range(8),
)
def test_what_is_refused_leaves_nothing(words, given, message):
    world = with_image()
    assert message in world.kvmha("n1", f"image add {words}", given=given.decode(), rc=2).err
    assert has_images(CONTENT)(world)


def test_an_image_that_does_not_fit_on_one_node_is_written_on_none():
    world = with_file()
    volume = world.nodes["n3"].files.get("/var/lib").volume
    volume.size = 1 << 20
    volume.free = 1 << 16
    for words in (FILE, f"{FILE} --dry-run", f"- --name {NAME}"):
        assert "and n3 has 13 KiB for it" in world.kvmha("n1", f"image add {words}", given=CONTENT.decode(), rc=2).err
    assert has_images()(world)


def test_an_installation_migrates_fails_over_and_ends_with_its_restart():
    world = with_image()
    world.kvmha("n1", "image add - --name virtio.iso", given=OTHER.decode(), rc=0)
    command = begin(world, f"iso={NAME} drivers=virtio.iso prefers=n2")
    assert boot_order.read_order(read_stored(world)["new1"].xml) == ("vda", "sda")
    assert f"{NAME}: the image is in a drive of new1" in world.kvmha("n2", f"image remove {NAME}", rc=2).err
    assert "would be removed" not in world.kvmha("n2", f"image remove {NAME} --dry-run --override", rc=2).out
    world.kvmha("n2", "migrate new1 n3", rc=0)
    invariants.cut_power(world, world.nodes["n3"])
    world.wait_until(lambda: find_qemu(world, "new1"))
    world.sleep(30)
    assert (command.is_alive, list_media(world)) == (True, [[NAME, "virtio.iso"]] * 2)
    installed = find_qemu(world, "new1")
    installed.reboot()
    done = world.finish(command)
    assert (done.rc, done.out.endswith(f"new1: running on {installed.node.name}\n")) == (0, True), done.err
    assert (find_qemu(world, "new1"), list_media(world)) == (installed, [["", "virtio.iso"]] * 2)
    world.guests.allow("new1", END)
    installed.quit("crashed")
    world.sleep(60)
    assert list_media(world) == [["", "virtio.iso"]] * 2
    assert "new1: unchanged, running on" in world.kvmha("n2", " ".join(command.argv[1:]), rc=0).out
    world.kvmha("n2", f"image remove {NAME}", rc=0)


@pytest.mark.parametrize(("ending", "more"), [("shut_down", ""), ("shut_down", "--stopped"), ("reboot", "--stopped")])
def test_the_end_of_an_installation_from_a_file_is_no_failure(ending, more):
    world = clusters.empty_nodes()
    path = "/srv/installer.iso"
    world.nodes["n1"].files.put(path, CONTENT)
    command = begin(world, f"iso={path} {more}")
    assert (list_media(world), has_images(CONTENT)(world)) == ([["new1-installer.iso"]] * 2, True)
    world.guests.allow("new1", END, STOP)
    getattr(find_qemu(world, "new1"), ending)()
    done = world.finish(command)
    assert done.rc == 0, done.err
    world.settle()
    assert (list_media(world), has_images()(world)) == ([[""]] * (1 if more else 2), True)
    assert world.story().count("new1: boots on") == (1 if more else 2)
    assert "fail-count" not in cib.format_tree(find_root(world))


def test_an_installation_on_drbd_migrates():
    world = pair.empty_pair()
    world.kvmha("n1", f"image add - --name {NAME}", given=CONTENT.decode(), rc=0)
    command = begin(world, f"iso={NAME} prefers=n1", CREATE.removesuffix(" pool=one"))
    world.kvmha("n1", "migrate new1 n2", rc=0)
    find_qemu(world, "new1").reboot()
    assert world.finish(command).out.endswith("new1: running on n2\n")
    assert list_media(world) == [[""]] * 2


def test_a_colleagues_restart_and_stop_are_not_the_end_of_an_installation():
    world = with_image()
    command = begin(world, f"iso={NAME}")
    world.guests.allow("new1", END, STOP)
    world.kvmha("n2", "guest restart new1", rc=0)
    assert command.is_alive
    world.kvmha("n2", "guest stop new1", rc=0)
    done = world.finish(command)
    assert (done.rc, "was stopped during its installation" in done.err, list_media(world)) == (1, True, [[NAME]])


def test_the_same_command_waits_again_and_an_eject_ends_that():
    world = with_image()
    done = world.kvmha("n1", f"{CREATE} iso={NAME} --timeout 1", rc=1)
    assert "neither restarted nor powered off within 1 minutes" in done.err
    command = begin(world, f"iso={NAME}")
    world.kvmha("n2", "guest cdrom new1 --eject", rc=0)
    assert world.finish(command).rc == 0
    assert world.story().count("new1: boots on") == 1


def test_a_node_without_its_copy_starts_the_guest_and_an_image_of_a_running_guest_stays():
    world = with_image()
    answer = json.loads(world.kvmha("n1", f"{CREATE} iso={NAME} prefers=n2 --no-wait --json", rc=0).out)
    assert (answer["installing"], answer["node"]) == (True, "n2")
    xml = read_stored(world)["new1"].xml
    world.nodes["n1"].files.put("/root/empty.xml", drives.with_medium(xml, "sda", ""))
    world.kvmha("n1", "guest edit new1 /root/empty.xml", rc=0)
    assert "is in a drive of new1" in world.kvmha("n1", f"image remove {NAME}", rc=2).err
    world.kvmha("n1", "guest undo new1", rc=0)
    for node in ("n1", "n3"):
        world.nodes[node].files.remove(IMAGE_FILES.path)
    lose(world, "n2")
    assert world.wait_until(lambda: find_qemu(world, "new1"), 600), world.story()
    assert (list_media(world), list_names(world)) == ([[NAME], [""]], [NAME])


def test_a_login_reaches_the_seed_and_its_password_nothing():
    world = with_files()
    blob = b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(32)
    key = f"ssh-ed25519 {base64.b64encode(blob).decode()} me@home"
    words = (*CREATE.split(), f"image={IMAGE}", "user=admin", f"ssh-key={key}", "password-file=-")
    world.guests.allow("new1", END)
    steps = []
    world.on_step = lambda process, _name: steps.append(process.argv)
    command = world.start("n1", "kvmha", *words, given="secret7\n")
    world.wait_until(lambda: find_qemu(world, "new1") or not command.is_alive)
    seed = email.message_from_bytes(world.nodes["n1"].files.read("/run/kvmha/first-boot/new1.iso"))
    own = seed.get_payload(0).get_payload(decode=True).decode()
    assert ("name: admin" in own, key in own, "password: $6$" in own) == (True, True, True)
    done = world.finish(command)
    assert done.rc == 0, done.err
    tasks = world.kvmha("n1", "tasks --json", rc=0).out
    texts = (own, done.out, done.err, tasks, cib.format_tree(find_root(world)), repr((steps, world.nodes["n1"].log)))
    assert not [text for text in texts if "secret7" in text]
    again = world.run("n1", "kvmha", *words, given="secret8\n")
    assert (again.rc, "its password or a file for cloud-init may have changed since" in again.out) == (0, True)


def test_a_compressed_image_is_kept_unpacked_and_the_same_command_changes_nothing():
    world = clusters.empty_nodes()
    packed = gzip.compress(CONTENT)
    world.nodes["n1"].files.put(f"{FILE}.gz", packed)
    assert "has the SHA-512" in world.kvmha("n1", f"image add {FILE}.gz --sha512 {'0' * 128}", rc=2).err
    assert "not valid" in world.kvmha("n1", f"image add {FILE}.gz --sha256=", rc=2).err
    for digest, result in ((hashlib.sha512, "added"), (hashlib.sha256, "unchanged")):
        line = f"image add {FILE}.gz --checksum {digest(packed).hexdigest()} --json"
        assert json.loads(world.kvmha("n1", line, rc=0).out)["result"] == result
    assert (list_names(world), has_images(CONTENT)(world)) == ([NAME], True)


def test_an_image_that_is_cut_off_makes_no_guest_and_is_not_kept():
    world = with_files()
    entry = struct.pack("<B3xB3xII", 0, 0xEF, 64, 4096)
    first = (bytes(446) + entry).ljust(510, b"\0") + b"\x55\xaa"
    world.nodes["n1"].files.put("/root/a.raw", first.ljust(1 << 20, b"\0"))
    assert_refused(world, f"{CREATE} image=/root/a.raw", "is truncated: it has 1 MiB")
    assert_refused(world, "image add /root/a.raw", "is truncated: it has 1 MiB")
