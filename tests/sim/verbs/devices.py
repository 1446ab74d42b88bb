"""kvmha guest cdrom and nic, limits, and the snapshot that brings a definition back."""

from __future__ import annotations

from kvmha.policy.guests.rate_limits import summarize
from kvmha.tools.domain import boot_order, drives, interfaces, rate_limits
from tests.sim import clusters
from tests.sim.driver import Case
from tests.sim.guests import DROP, REWIND, STOP
from tests.sim.tools import images, libvirt_xml
from tests.sim.tools.links import Links
from tests.sim.verbs.guests import find_defined, find_qemu, is_defined_with, is_stopped

FIRST, SECOND, NEW = (f"52:54:00:00:00:0{number}" for number in (1, 2, 3))

INSTALLER, DRIVERS = (f"{clusters.SHARED}/{name}.iso" for name in ("installer", "drivers"))

DRIVE = "<disk type='file' device='cdrom'>{}<target dev='{}' bus='sata'/></disk>"

INTERFACE = "<interface type='bridge'><mac address='{}'/><source bridge='br0'/><model type='virtio'/></interface>"


def type_lines(world, *lines, node="n1", rc=0):
    """Type commands, and return all that the last has printed."""
    for line in lines:
        done = world.kvmha(node, line, rc=rc)
        world.settle()
    return done.out + done.err


@clusters.stored
def with_devices():
    """Return the three nodes with br0 and br1, and on n2 gw: it has two interfaces, and an installer in its drive."""
    world = clusters.three_nodes()
    for node in world.nodes.values():
        for bridge in ("br0", "br1"):
            node.part(Links).add_bridge(bridge)
    for path in (INSTALLER, DRIVERS):
        images.create(world.nodes["n1"], path, "raw", 1 << 20)
    devices = DRIVE.format(f"<source file='{INSTALLER}'/>", "sda") + INTERFACE.format(FIRST) + INTERFACE.format(SECOND)
    clusters.add_guest(world, "n1", "gw", "qcow2", fields="prefers=n2", devices=devices)
    return world


def read_both(world):
    """Return the definition of gw, and what it runs with."""
    return find_defined(world, "gw").xml, libvirt_xml.format_domain(find_qemu(world, "gw").definition)


def has_media(*sources):
    return lambda world: all(
        [each.source for each in drives.list_drives(xml)] == [*sources] for xml in read_both(world)
    )


def has_bridges(**bridges):
    wanted = {globals()[name.upper()]: bridge for name, bridge in bridges.items()}
    return lambda world: all(
        {each.mac: each.bridge for each in interfaces.list_interfaces(xml)} == wanted for xml in read_both(world)
    )


def has_limits(**wanted):
    """Tell that gw and its definition have these limits, and no others."""
    return lambda world: all(summarize(rate_limits.read_limits(xml)) == wanted for xml in read_both(world))


@clusters.stored
def to_boot_once():
    """Return the world in which gw is stopped, and is to boot from its drive."""
    world = with_devices()
    world.guests.allow("gw", STOP)
    type_lines(world, "guest stop gw", f"guest cdrom gw {INSTALLER} --boot-once")
    world.guests.orders.clear()
    return world


def has_used_request(world):
    return bool(find_qemu(world, "gw")) and not boot_order.read_boot_once(find_defined(world, "gw").xml)


@clusters.stored
def changed_since_snapshot():
    """Return the three nodes, where db1 has got less memory and a second disk since its snapshot."""
    world = clusters.three_nodes()
    type_lines(world, "snapshot create db1 --name before", "guest set db1 memory=512", "disk add db1 16M pool=one")
    return world


def is_as_before(world):
    own = find_qemu(world, "db1")
    return is_defined_with("db1", 1024)(world) and bool(own) and list(own.disks) == ["vda"]


CASES = [
    Case("guest set gw limits.iops=200 limits.cpu=50%", has_limits(iops="200", cpu="50%"), with_devices, points=6),
    Case(f"guest cdrom gw {DRIVERS}", has_media(DRIVERS), with_devices, points=5),
    Case("guest cdrom gw --eject", has_media(""), with_devices, points=5),
    Case(f"guest nic gw add br1 mac={NEW}", has_bridges(first="br0", second="br0", new="br1"), with_devices, points=6),
    Case(f"guest nic gw set {FIRST} br1", has_bridges(first="br1", second="br0"), with_devices, points=5),
    Case(f"guest nic gw remove {FIRST}", has_bridges(second="br0"), with_devices, points=5),
    Case("guest start gw", has_used_request, to_boot_once, name="from its drive", points=6),
    Case("guest stop web1 db1", lambda world: is_stopped("web1")(world) and is_stopped("db1")(world),
         orders={"web1": [STOP], "db1": [STOP]}, points=4),
    Case("snapshot restore db1 before --with-definition --confirm db1", is_as_before, changed_since_snapshot, node="n2",
         orders={"db1": [STOP, REWIND, DROP]}, points=8),
]  # fmt: skip
