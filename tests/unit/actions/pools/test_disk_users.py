"""What keeps a disk from being pruned."""

from __future__ import annotations

import pytest

from kvmha.actions.pools.disk_users import find_users
from kvmha.cluster.state import steady_clock
from kvmha.errors import UserError
from kvmha.policy.disks import pool_users
from kvmha.policy.disks.pool_users import DELETE, KEPT, NOT_KNOWN, UNUSED, USED, USED_AGAIN
from kvmha.policy.disks.pools import DELETING, KEPT_S, READY, PoolDisk
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions, pool_disks
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from tests.fakes import HANGS, PACEMAKER_START, FakeHost

NOW = 1_800_000_000
COMMON = {"name": "web-1-vda", "id": "1", "size": 1, "guest": "web1", "target": "vda", "state": READY,
          "unused_since": NOW - KEPT_S}  # fmt: skip
FILE = PoolDisk(pool="nas", kind="folder", source="/nas/web-1-vda.1.qcow2", **COMMON)
DRBD = PoolDisk(pool="fast", kind="drbd", source="/dev/drbd100", minor=100, place="vg0/pool", **COMMON)
RBD = PoolDisk(pool="ceph", kind="rbd", source="vms/web-1-vda", **COMMON)

GUEST = """<primitive id="shop" class="ocf" provider="{}" type="{}"><instance_attributes id="a">
  <nvpair id="b" name="{}" value="{}"/></instance_attributes></primitive>"""
BY_FILE = GUEST.format("heartbeat", "VirtualDomain", "config", "/etc/shop.xml")


def definition(path, image_format="raw", more=""):
    disk = f"<disk type='file'><driver type='{image_format}'/><source file='{path}'/>{more}<target dev='vda'/></disk>"
    return f"<domain><name>shop</name><devices>{disk}</devices></domain>"


def qcow2(backing):
    return b"QFI\xfb\0\0\0\2" + (72).to_bytes(8, "big") + len(backing).to_bytes(4, "big") + bytes(52) + backing.encode()


def configuration(*disks, resources="", stored=""):
    root = cib.parse_tree(f"<cib><configuration><crm_config/><resources>{resources}</resources></configuration></cib>")
    if stored:
        guest_definitions.write(root, {"shop": StoredDefinition(xml=stored)})
    for disk in disks:
        pool_disks.write(root, disk)
    return cib.Document(cib.format_tree(root), root)


def judge(disk, *nodes, others=(), clocks=(NOW, NOW), **configured):
    """Return what two nodes with these files find of a disk."""
    answers = {}
    for number, files in enumerate((*nodes, {}, {})[:2]):
        host = FakeHost()
        host.files = {path: each.encode() if "<" in str(each)[:1] else each for path, each in files.items()}
        answer = find_users(host, configuration(disk, *others, **configured))
        answers[f"n{number}"] = answer.replace(at=clocks[number])
    return pool_users.judge_disk(disk, pool_users.combine(answers, (), now=clocks[0]))


@pytest.mark.parametrize(
    ("disk", "path", "verdict"),
    [
        (FILE, FILE.source, USED_AGAIN), (FILE, "/nas//x/../web-1-vda.1.qcow2", USED_AGAIN),
        (FILE, f"{FILE.source}.old", DELETE), (DRBD, "/dev/drbd100", USED_AGAIN), (DRBD, "/dev/drbd1000", DELETE),
        (DRBD, "/dev/drbd/by-res/web-1-vda/0", USED_AGAIN), (DRBD, "/dev/drbd/by-res/web-1-vda-2/0", DELETE),
        (DRBD, "/dev/vg0/web-1-vda", USED_AGAIN), (DRBD, "/dev/mapper/vg0-web--1--vda", USED_AGAIN),
        (RBD, "/dev/rbd/vms/web-1-vda", USED_AGAIN), (RBD, "/dev/rbd/old-vms/web-1-vda", DELETE),
    ],
)  # fmt: skip
def test_a_definition_names_a_disk_by_any_of_its_names(disk, path, verdict):
    assert judge(disk, stored=definition(path)) == verdict


@pytest.mark.parametrize("path", ["/etc/shop.xml", "/etc/libvirt/qemu/own.xml", "/run/libvirt/qemu/own.xml"])
def test_a_definition_that_one_node_has_is_enough(path):
    first = {"/etc/shop.xml": definition("/other")}
    assert judge(FILE, first, {path: definition(FILE.source)}, resources=BY_FILE) == USED_AGAIN
    assert judge(FILE, first, {path: definition("/other")}, resources=BY_FILE) == DELETE


def test_the_target_of_a_running_copy_a_file_system_and_the_origin_of_a_clone_are_in_use():
    copying = definition("/other", more=f"<mirror job='copy'><source file='{FILE.source}'/></mirror>")
    assert judge(FILE, {"/run/libvirt/qemu/shop.xml": f"<domstatus>{copying}</domstatus>"}) == USED_AGAIN
    assert judge(DRBD, resources=GUEST.format("heartbeat", "Filesystem", "device", "/dev/drbd100")) == USED_AGAIN
    clone = FILE.replace(name="copy", source="/nas/copy", origin=FILE.source, work="clone", unused_since=0)
    assert (judge(FILE, others=[clone]), judge(FILE, others=[clone.replace(work="")])) == (USED_AGAIN, DELETE)


@pytest.mark.parametrize(("disk", "backing"), [(FILE, "web-1-vda.1.qcow2"), (RBD, "rbd:vms/web-1-vda:id=kvmha")])
def test_a_backing_file_is_in_use(disk, backing):
    assert judge(disk, {}, {"/nas/top": qcow2(backing)}, stored=definition("/nas/top", "qcow2")) == USED_AGAIN


def test_a_qemu_that_libvirt_has_lost_keeps_its_disks():
    host = FakeHost()
    host.processes[7] = ("qemu-system-x86_64", "-name", "guest=shop", "-uuid", "u", f'{{"filename":"{FILE.source}"}}')
    assert find_users(host, configuration(FILE)).users == {FILE.name: ("shop",)}


@pytest.mark.parametrize(
    ("files", "configured"),
    [
        pytest.param({}, {"resources": BY_FILE}, id="no node has the file"),
        pytest.param({"/etc/shop.xml": HANGS}, {"resources": BY_FILE}, id="it hangs"),
        pytest.param({"/etc/shop.xml": "<domain"}, {"resources": BY_FILE}, id="it is damaged"),
        pytest.param({"/etc/libvirt/qemu/a.xml": OSError(5, "Input/output error")}, {}, id="it cannot be read"),
        pytest.param({}, {"stored": definition("/unmounted/top", "qcow2")}, id="no node has the image"),
        pytest.param({}, {"resources": GUEST.format("kvmha", "VirtualDomain", "hypervisor", "x")}, id="it has none"),
    ],
)
def test_what_cannot_be_read_may_name_any_disk(files, configured):
    for disk in (FILE, FILE.replace(unused_since=0), FILE.replace(state=DELETING)):
        assert judge(disk, files, **configured) == NOT_KNOWN


def test_the_seven_days_are_over_only_by_every_clock():
    assert judge(FILE.replace(unused_since=0)) == UNUSED
    assert judge(FILE.replace(unused_since=5, made_at=NOW - 60)) == UNUSED
    assert judge(FILE.replace(unused_since=NOW + 365 * 86_400)) == UNUSED
    assert judge(FILE, clocks=(NOW + 365 * 86_400, NOW - 1)) == KEPT
    assert judge(FILE.replace(unused_since=NOW, state=DELETING)) == DELETE
    assert judge(FILE.replace(state=DELETING), stored=definition(FILE.source)) == USED


def test_the_seven_days_do_not_end_by_a_jump_of_the_clock():
    host = FakeHost()
    host.wall_clock = lambda: NOW - KEPT_S
    steady_clock.note(host)
    host.wall_clock = lambda: NOW
    found = pool_users.combine({"n1": find_users(host, configuration(FILE))}, (), now=NOW)
    assert pool_users.judge_disk(FILE, found) == KEPT


@pytest.mark.parametrize(("member_s", "verdict"), [(KEPT_S - 60, KEPT), (KEPT_S, DELETE)])
def test_while_a_host_is_off_a_date_counts_only_if_another_has_been_in_the_cluster_for_seven_days(member_s, verdict):
    host = FakeHost()
    host.commands[PACEMAKER_START] = f"{(3 * KEPT_S - member_s) * 1e6:.0f}\n"
    host.clock = 3 * KEPT_S
    host.wall_clock = lambda: NOW
    disk = DRBD.replace(nodes=("n1", "n2"))
    found = pool_users.combine({"n1": find_users(host, configuration(disk))}, (), now=NOW)
    assert pool_users.judge_disk(disk, found) == DELETE
    assert pool_users.judge_disk(disk, found.replace(off={"n2": "n2 cannot be asked"})) == verdict


def test_a_definition_that_is_stored_ends_the_seven_days_of_its_disks_alone():
    other = FILE.replace(name="other", source="/nas/other")
    root = configuration(FILE, other).copy_tree()
    guest_definitions.write(root, {"shop": StoredDefinition(xml=definition(FILE.source))})
    assert pool_disks.read(cib.read_records(root)) == {FILE.name: FILE.replace(unused_since=0), "other": other}


def test_no_definition_gets_a_disk_that_is_being_deleted():
    root = configuration(FILE.replace(state=DELETING)).copy_tree()
    with pytest.raises(UserError, match=f"shop: {FILE.source} is being deleted"):
        guest_definitions.write(root, {"shop": StoredDefinition(xml=definition(FILE.source))})
