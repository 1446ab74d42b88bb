"""The systems inside of the guests: they write numbered records, remember them, and look for them when they boot."""

from __future__ import annotations

from tests.sim.bystanders import Bystanders
from tests.sim.violation import Violation

MIB = 1 << 20
SLOTS = 8
MARK = b"record "

# What an order allows for a guest: that its QEMU ends; that it then stays off; that its disks get an earlier state;
# that it loses a disk.
END = "end"
STOP = "stop"
REWIND = "rewind"
DROP = "drop"


def own_records(records):
    return frozenset(item for item in records.items() if item[1].startswith(MARK))


class Guest:
    def __init__(self):
        self.names = set()
        self.count = 0
        self.disks = {}
        """The records that were flushed, by target."""
        self.dropped = set()
        """The targets that it has lost by an order since it last wrote to them: a new, empty disk may get one."""
        # Its last boot, but for one at the same site that goes on from what was flushed, as in a failover.
        self.site = None
        self.booted_with = {}


class Guests:
    def __init__(self, world):
        self.world = world
        self.by_uuid = {}
        self.states = {frozenset()}
        """Each state that a disk has had. A copy that is none of them is torn."""
        self.orders = set()
        """The names of guests, each with something that is allowed."""
        self.failed_nodes = set()
        """The nodes that a fault has hit; their guests may end."""
        self.is_watched = False

    def allow(self, name, *orders):
        self.orders |= {(name, order) for order in orders}

    def end_orders(self, qemus):
        """Allow nothing more to the guests that run, and to the nodes."""
        self.failed_nodes = set()
        for qemu in qemus:
            guest = self.find(qemu.uuid, qemu.name)
            guest.disks = {target: guest.disks[target] for target in qemu.read_disks() if target in guest.disks}
            self.orders = {order for order in self.orders if order[0] not in guest.names}

    def is_allowed(self, uuid, order):
        return any((name, order) in self.orders for name in self.by_uuid[uuid].names)

    def find(self, uuid, name):
        guest = self.by_uuid.setdefault(uuid, Guest())
        guest.names.add(name)
        return guest

    def write(self, qemu):
        """Have a guest write its next record to each disk. The records lie a MiB apart, and overwrite older ones."""
        guest = self.find(qemu.uuid, qemu.name)
        changes = self.world.changes
        guest.count += 1
        offset = (guest.count * 3 % SLOTS) * MIB + (1 << 16)
        for target, records in qemu.read_disks().items():
            record = MARK + f"{guest.count} of {qemu.uuid[:8]} {target}".encode()
            if qemu.write(target, offset, record.ljust(512, b"\0")):
                self._remember(guest, target, own_records(records), offset, record)
        self.world.changes = changes

    def repeated(self, qemu, target, offset, data):
        """Tell a guest that the write at which QEMU had paused it has succeeded."""
        if data.startswith(MARK):
            found = own_records(qemu.read_disks()[target])
            self._remember(self.find(qemu.uuid, qemu.name), target, found, offset, data.rstrip(b"\0"))

    def _remember(self, guest, target, found, offset, record):
        is_new = target in guest.dropped and not found
        before = found if is_new else guest.disks.get(target, found)
        guest.disks[target] = frozenset(item for item in before if item[0] != offset) | {(offset, record)}
        self.states.add(guest.disks[target])
        guest.dropped.discard(target)

    def find_loss(self, uuid, disks):
        """Return how these disks differ from what a guest has flushed, or nothing. None for a disk is not judged."""
        guest = self.by_uuid[uuid]
        for target in sorted(guest.disks.keys() - disks.keys()):
            if not self.is_allowed(uuid, DROP):
                return f"its disk {target} is missing"
            guest.dropped.add(target)
        for target, records in disks.items():
            if records is None:
                continue
            found = own_records(records)
            flushed = guest.disks.get(target)
            if found not in self.states:
                return f"{target} is a mixture of states: {_format(found)}"
            may_differ = self.is_allowed(uuid, REWIND) if found else target in guest.dropped
            if flushed not in (None, found) and not may_differ:
                return f"{target} lacks flushed records: {_format(flushed - found)}"
        return ""

    def booted(self, qemu):
        self.world.note(f"{qemu.name}: boots on {qemu.node.name}")
        guest = self.find(qemu.uuid, qemu.name)
        disks = qemu.read_disks()
        loss = self.find_loss(qemu.uuid, disks)
        if loss and self.is_watched:
            self.world.fail(Violation("no record is lost", f"{qemu.name} boots on {qemu.node.name}, and {loss}"))
        found = {target: own_records(records) for target, records in disks.items()}
        if (qemu.node.site, found) != (guest.site, guest.disks):
            guest.site = qemu.node.site
            guest.booted_with = dict(found)
        guest.disks = found

    def ended(self, qemu, reason):
        self.world.note(f"{qemu.name}: ends on {qemu.node.name} ({reason})")
        self.find(qemu.uuid, qemu.name)
        is_excused = qemu.node.name in self.failed_nodes or any(self.is_allowed(qemu.uuid, way) for way in (END, STOP))
        if not is_excused:
            self.world.part(Bystanders).check_end(qemu, reason)


def _format(records):
    return ", ".join(sorted(record.split()[1].decode() for _offset, record in records))
