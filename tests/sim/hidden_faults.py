"""The one rule that excuses a remedy: it may fail only for a fault that its adviser could not know.

The adviser is status, or a command that was refused. No message is read. The rule is tried in a copy of the world from
before the remedy was typed:

- A fault that lasts was known, if the adviser has said something that goes when the fault ends. With all other faults
  ended, the remedy has to work at once.
- Nobody knows what happens to the hosts after the advice began, or what corosync has not noticed yet. Once that is
  over, the adviser has to withdraw the remedy, or the remedy has to work.
"""

from __future__ import annotations

from functools import partial

from tests.sim import invariants
from tests.sim.forks import call_in_fork
from tests.sim.pace import Pace
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.firewall import Firewall
from tests.sim.tools.links import Links
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.systemd import Systemd

EVENT = "a host that comes or goes"

REPORTED_S = 45.0
"""By then the nodes have reported the end of a fault."""

EVENT_S = 900.0
"""The longest wait for the end of a reboot or a fencing."""


def list_faults(world):
    """Return the faults that last, each with the calls that end it at once."""
    faults = {}
    for node in world.nodes.values():
        locks = [lock for lock in _list_locks(node) if lock.is_held and not lock.process.is_alive]
        firewall = node.part(Firewall)
        for name, is_present, end in (
            ("a firewall", firewall.rejects_migrations, partial(setattr, firewall, "rejects_migrations", False)),
            ("a lost uplink", not node.has_uplink, partial(node.part(Links).set_uplink, True)),
            ("cut links", node.is_cut_off, partial(world.cut_off, node, False)),
            ("a host that nothing switches on", node.is_broken, partial(setattr, node, "is_broken", False)),
            ("a share that is not mounted", node.unmounted, node.mount_shares),
            *(("a lock that NFS keeps for a dead node", True, lock.end_lease) for lock in locks),
        ):
            if is_present:
                faults.setdefault(name, []).append(end)
    if world.is_line_cut:
        faults["a cut line between the sites"] = [partial(world.cut_line, False)]
    if any(map(invariants.migrates_too_slowly, invariants.find_qemus(world))):
        faults["a slow link"] = [partial(setattr, world.part(Pace), "migration_s", Pace(world).migration_s)]
    return faults


def _list_locks(node):
    entries = node.files.walk("/srv") if node.is_up else ()
    return [lock for _path, entry in entries for lock in getattr(entry, "image_locks", ())]


def describe_hosts(world):
    """Return of each host whether it is up, and in which cluster."""
    return {
        name: (node.is_up, node.boots, node.part(Corosync).members, node.part(Pacemaker).is_running)
        for name, node in world.nodes.items()
    }


def _is_event_under_way(nodes):
    return any(node.is_up and (node.part(Corosync).is_busy() or node.part(Systemd).ending) for node in nodes)


def may_have_any(world, adviser):
    """Tell whether the rule could excuse anything, and so needs its copy of the world."""
    return not world.is_at_rest() or describe_hosts(world) != adviser.hosts or bool(list_faults(world))


def find_excuse(world, adviser, remedy, works, took_s):
    """Return the fault that excuses a remedy which has failed after ``took_s``, or an empty text.

    ``works`` types the remedy. The world is a copy from before the failure, and is spent afterwards.
    """
    faults = list_faults(world)
    lasting = adviser.statements & call_in_fork(partial(_ask_later, world, adviser, ())) if faults else set()
    hidden = {
        name: ends
        for name, ends in faults.items()
        if lasting <= call_in_fork(partial(_ask_later, world, adviser, ends))
    }

    def works_without_hidden():
        _end(end for ends in hidden.values() for end in ends)
        return works()

    if hidden and call_in_fork(works_without_hidden):
        return " or ".join(hidden)
    is_under_way = _is_event_under_way([world.nodes[remedy.node or adviser.node]])
    if not (is_under_way or world.wait_until(lambda: describe_hosts(world) != adviser.hosts, took_s)):
        return ""
    world.wait_until(lambda: not _is_event_under_way(world.nodes.values()) and world.is_at_rest(), EVENT_S)
    return EVENT if remedy not in adviser.ask_again().remedies or works_without_hidden() else ""


def _end(ends):
    for end in ends:
        end()


def _ask_later(world, adviser, ends):
    """Return what the adviser says a while after these calls."""
    _end(ends)
    world.sleep(REPORTED_S)
    return adviser.ask_again().statements
