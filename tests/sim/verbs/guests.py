"""kvmha guest: the verbs that make, change, start, stop and remove a guest."""

from __future__ import annotations

from kvmha.features.guests.power import BAN_S
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions
from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.guests import END, STOP
from tests.sim.tools import images, libvirt_xml, qemu
from tests.sim.violation import Violation

MIB = 1 << 20

IMAGE = "/root/debian.qcow2"
SYSTEM = b"a system"

NEW = "memory=1G vcpu=1 network=none"

IMPORT = "guest import /root/backup pool=one"
SOURCE = "/root/backup/disk-drive-virtio0.raw"

BOOT_SECTOR = SYSTEM.ljust(510, b"\0") + b"\x55\xaa"

IMPORTED = {0: BOOT_SECTOR, 3 * MIB: SYSTEM, 7 * MIB: SYSTEM}

CONFIG = "/etc/kvmha/db1.xml"

UUID = "00000000-0000-4000-8000-0000000000aa"


def find_root(world):
    (partition,) = invariants.find_partitions(world)
    return partition.cib.root


def find_defined(world, name):
    """Return a guest as the configuration has it, or None."""
    (partition,) = invariants.find_partitions(world)
    return next((guest for guest in invariants.defined_guests(partition) if guest.name == name), None)


def find_qemu(world, name):
    return next((each for each in invariants.find_qemus(world) if each.name == name and each.is_executing), None)


def runs(name):
    return lambda world: bool(find_defined(world, name) and find_qemu(world, name))


def is_stopped(name):
    return lambda world: not find_qemu(world, name) and not find_defined(world, name).should_run


def is_paused(name):
    return lambda world: [each.is_executing for each in invariants.find_qemus(world) if each.name == name] == [False]


@clusters.stored
def paused_db1():
    world = clusters.three_nodes()
    world.kvmha("n1", "guest pause db1", rc=0)
    world.settle()
    return world


def is_removed(world):
    is_kept = world.nodes["n1"].files.find("/var/lib/kvmha/guests/db1.xml") is not None
    return is_kept and not find_defined(world, "db1") and not find_qemu(world, "db1")


def has_restarted(name):
    def is_done(world):
        own = find_qemu(world, name)
        return bool(own) and own.process.started_at > find_qemu(clusters.three_nodes(), name).process.started_at

    return is_done


def has_system(name):
    return lambda world: runs(name)(world) and find_qemu(world, name).read_disks()["vda"].get(0) == SYSTEM


def is_clone(name, origin):
    """Tell that a guest runs on as many disks as its origin; the invariants see whether they are torn."""

    def is_done(world):
        disks = find_qemu(world, name).read_disks() if runs(name)(world) else {}
        is_whole = len(disks) == len(find_defined(world, origin).paths)
        return is_whole and all(records.get(0) == SYSTEM for records in disks.values())

    return is_done


def is_defined_with(name, mib):
    def is_done(world):
        return libvirt_xml.read_kib(libvirt_xml.parse(find_defined(world, name).xml).find("memory")) == mib * 1024

    return is_done


def has_grown(world):
    definition = find_qemu(world, "new1").definition
    sizes = (int(definition.findtext("memory")), definition.find("vcpu").get("current"))
    return is_defined_with("new1", 2048)(world) and sizes == (2048 * 1024, "2")


def is_taken_over(world):
    is_undefined = not world.nodes["n1"].files.find("/etc/libvirt/qemu/old1.xml")
    return runs("old1")(world) and is_undefined


def _put_domain(world, name):
    path = f"{clusters.SHARED}/{name}.qcow2"
    images.create(world.nodes["n1"], path, "qcow2", 16 * MIB)
    disk = clusters.DISK.format(image_format="qcow2", path=path, target="vda")
    world.nodes["n1"].files.put(f"/root/{name}.xml", clusters.DOMAIN.format(name=name, uuid=UUID, disks=disk))


@clusters.stored
def with_files():
    """Return the three nodes, where all disks have a system, and n1 has the files that the commands name."""
    world = clusters.three_nodes()
    node = world.nodes["n1"]
    images.create(node, IMAGE, "qcow2", 8 * MIB).write(0, SYSTEM)
    node.files.put("/root/user-data", "#cloud-config\nhostname: new1\n")
    node.files.put("/root/db1.xml", node.files.read("/root/db1.xml").replace(b">1024<", b">512<"))
    _put_domain(world, "new1")
    for each in invariants.find_qemus(world):
        for target in each.disks:
            each.write(target, 0, SYSTEM)
    return world


def _after(*lines, orders=()):
    """Return a function that returns that world after some commands."""

    @clusters.stored
    def build():
        world = with_files()
        world.guests.allow("db1", *orders)
        for line in lines:
            world.kvmha("n1", line, rc=0)
            world.settle()
        return world

    return build


stopped_db1 = _after("guest stop db1", orders=[STOP])
smaller_db1 = _after("guest set db1 memory=512")
created = _after(f"guest create new1 {NEW} disk=16M pool=one image={IMAGE}")


@clusters.stored
def to_import():
    """Return the three nodes, where n1 has what vma extract writes of a guest of Proxmox."""
    world = clusters.three_nodes()
    node = world.nodes["n1"]
    node.files.put("/root/backup/qemu-server.conf", "name: old1\nmemory: 512\nvirtio0: local:vm-101-disk-0,size=8M\n")
    source = images.create(node, SOURCE, "raw", 8 * MIB)
    for offset, record in IMPORTED.items():
        source.write(offset, record)
    return world


def is_imported(world):
    guest = find_defined(world, "old1")
    return bool(guest) and not guest.should_run and qemu.read_disks(world.nodes["n1"], guest.xml) == {"vda": IMPORTED}


@clusters.stored
def to_start():
    """Return the world in which db1 is stopped; once it should run, nothing excuses it."""
    world = stopped_db1()
    world.guests.orders.clear()
    return world


@clusters.stored
def libvirts_guest():
    """Return the three nodes, where libvirt on n1 runs old1 from a definition of its own, also at boot."""
    world = clusters.three_nodes()
    _put_domain(world, "old1")
    for words in (("define", "/root/old1.xml"), ("autostart", "old1"), ("start", "old1")):
        assert world.run("n1", "virsh", *words).rc == 0
    world.settle()
    return world


@clusters.stored
def edited_by_virsh():
    """Return the world in which virsh has given db1 less memory on its node."""
    world = with_files()
    world.nodes["n2"].files.put("/root/db1.xml", world.nodes["n1"].files.read("/root/db1.xml"))
    assert world.run("n2", "virsh", "define", "/root/db1.xml").rc == 0
    world.settle()
    return world


@clusters.stored
def from_files():
    """Return the three nodes, where db1 starts from a file."""
    world = clusters.three_nodes()
    world.kvmha("n1", f"guest add db1 --config {CONFIG}", rc=0)
    world.settle()
    return world


def starts_from(**wanted):
    """Tell that db1 has these parameters, no mark of a change, and its definition where they say and nowhere else."""

    def is_done(world):
        resource = cib.read_records(find_root(world)).resource("db1")
        source = {name: value for name, value in resource.params.items() if name in ("config", "domain", "definition")}
        is_stored = "db1" in guest_definitions.read(find_root(world))
        has_files = all(node.files.find(CONFIG) for node in world.nodes.values())
        is_there = has_files and not is_stored if "config" in wanted else is_stored
        is_marked = resource.meta != cib.read_records(find_root(clusters.three_nodes())).resource("db1").meta
        return source == wanted and is_there and not is_marked and bool(find_qemu(world, "db1"))

    return is_done


def clone_where_it_runs(world, _done):
    """Do as the command says where its origin has moved."""
    return world.kvmha(find_qemu(world, "web1").node.name, "guest clone web1 new1 pool=one")


def restart_after_ban(world, _done):
    """Type it again once the guest is back: a restart that has died keeps it down for BAN_S at most."""
    world.sleep(BAN_S + 5)
    world.settle()
    if not find_qemu(world, "db1"):
        raise Violation("guests that should run do", "db1 does not run after the ban of its restart")
    return world.kvmha("n1", "guest restart db1")


ONLY_WARNS = "^error .*libvirt on n1"
"""A definition that libvirt does not give up is a warning with its remedy, and no reason to fail."""

CASES = [
    Case("guest add /root/new1.xml", runs("new1"), with_files, points=15),
    Case("guest add old1", is_taken_over, libvirts_guest, name="runs already", points=20, spared=ONLY_WARNS),
    Case("guest add db1", starts_from(domain="db1", definition="cluster"), from_files, name="from its file", points=25),
    Case(f"guest add db1 --config {CONFIG}", starts_from(config=CONFIG), points=25),
    Case(f"guest create new1 {NEW} disk=16M pool=one image={IMAGE} user-data=/root/user-data", has_system("new1"),
         with_files, orders={"new1": [END]}, points=45),
    Case("guest clone web1 new1 pool=one", is_clone("new1", "web1"), with_files, name="running",
         again=clone_where_it_runs, points=45),
    Case("guest clone db1 new1 pool=two", is_clone("new1", "db1"), stopped_db1, name="stopped", points=15),
    Case(IMPORT, is_imported, to_import, points=15),
    Case("guest rename db1 db2", lambda world: bool(find_defined(world, "db2")) and not find_defined(world, "db1"),
         stopped_db1, points=25),
    Case("guest remove db1 --confirm db1", is_removed, orders={"db1": [STOP]}, points=20),
    Case("guest set new1 memory=2G vcpu=2", has_grown, created, is_detached=True, points=15),
    Case("guest edit db1 /root/db1.xml", is_defined_with("db1", 512), with_files, points=5),
    Case("guest take db1", is_defined_with("db1", 512), edited_by_virsh, node="n2", points=10),
    Case("guest undo db1 --revision 1", is_defined_with("db1", 1024), smaller_db1, points=10),
    Case("guest pause db1", is_paused("db1"), orders={"db1": [STOP]}, leaves=("db1 is paused",), points=6),
    Case("guest resume db1", runs("db1"), paused_db1, orders={"db1": [STOP]}, points=6),
    Case("guest start db1", runs("db1"), to_start, points=15),
    Case("guest stop db1", is_stopped("db1"), orders={"db1": [STOP]}, points=15),
    Case("guest restart db1", has_restarted("db1"), orders={"db1": [STOP]}, again=restart_after_ban, points=25),
]  # fmt: skip
