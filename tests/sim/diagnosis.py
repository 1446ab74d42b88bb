"""Diagnosis: a minute after a fault, status on each living node begins with the part that the story has broken.

No cause names a healthy part, the nodes agree, and a guest with a predicted time comes back when its node dies.
What injects a fault calls ``World.note_fault``. The minute passes in a copy of the world, in which the fault stays.
"""

from __future__ import annotations

import json
from collections import Counter

# Loaded here, and so not once more in each fork.
import kvmha.cli.monitoring.status  # noqa: F401
from tests.sim import invariants
from tests.sim.bystanders import Bystanders
from tests.sim.forks import call_in_fork
from tests.sim.guests import STOP
from tests.sim.lost_redundancy import has_ending_certificate
from tests.sim.programs import NotPlayed
from tests.sim.repeated_faults import RepeatedFaults
from tests.sim.tools import qemu
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.drbd import Drbd
from tests.sim.tools.libvirtd import Libvirtd
from tests.sim.tools.links import Links, is_reached
from tests.sim.tools.lvm import Lvm
from tests.sim.violation import Violation

INVARIANT = "Diagnosis"

LIMIT_S = 60.0

FENCE_DEVICE_S = 180.0
"""Its monitor runs each minute, and the fencer waits twice for a silent device."""

LOOK_S = 5.0

COMES_BACK_S = 900.0

BY_NODES = ("host", "disk", "link", "libvirt", "clock", "certificate", "file system")
"""The parts whose causes have nodes as subjects. Those of the others are judged by their part alone."""

is_checked = False
"""The soak and the plugin switch it on."""

counts = Counter()
"""What this process has judged."""


class Diagnosis:
    """The faults that wait to be judged, and the guests that have had one; a part of the world."""

    def __init__(self, world):
        self.world = world
        self.new = set()
        self.guests = set()

    def fault_began(self, part, name):
        if part == "guest":
            self.guests.add(name)
        if is_checked and not self.world.is_trial:
            if not self.new:
                self.world.after(0, self._judge)
            self.new.add((part, name))

    def _judge(self):
        faults, self.new = self.new, set()
        done, message = call_in_fork(lambda: _judge_copy(self.world, faults))
        counts.update(done)
        if message:
            raise Violation(INVARIANT, message)


def list_broken(world):
    """Return each part that is broken now, or away, with its node or its own name."""
    partitions = invariants.find_partitions(world)
    serving = {member.node.name for each in partitions for member in each.members if member.is_running}
    drained = "//*[self::node or self::node_state][.//nvpair[@name='standby'][@value='on' or @value='true']]/@uname"
    serving -= {name for each in partitions for name in each.cib.root.xpath(drained)}
    broken = {("guest", name) for name in world.part(RepeatedFaults).guests}
    for node in world.nodes.values():
        lvm = node.part(Lvm)
        links = node.part(Links)
        guests = qemu.running(node) if node.is_up else ()
        states = {
            "host": not node.is_up or node.is_cut_off or node.name not in serving,
            "disk": any(pool.has_failed for pool in (*lvm.pools.values(), *lvm.lost_pools.values())),
            "link": node.part(Corosync).dead_links
            or links.lost_uplinks
            or False in links.carriers.values()
            or not all(map(is_reached, guests))
            or ("drbd" in world.cut_paths and node.part(Drbd).replicas),
            "pool": any(pool.used > 0.8 * pool.size for pool in lvm.pools.values()),
            "share": node.unmounted or any(node.files.get(path).volume.refusal for path, *_ in node.mounts),
            "file system": any(_is_unwritable(node.files.get(path).volume) for path in ("/var", "/run")),
            "fence device": not node.has_controller,
            "libvirt": not node.part(Libvirtd).is_running
            or node.part(Libvirtd).is_stuck
            or "libvirt" in world.cut_paths,
            "clock": node.clock_ahead_s,
            "certificate": has_ending_certificate(node),
        }
        broken |= {(part, node.name) for part, is_broken in states.items() if is_broken}
        broken |= {("guest", each.name) for each in guests if each.has_hung_loop or each.is_hung}
    return broken


def _is_unwritable(volume):
    return volume.is_read_only or not volume.free


def _judge_copy(world, faults):
    """Return what was judged, and the story of a violation or nothing."""
    counts.clear()
    world.is_trial = True
    # The other invariants are judged in the world itself.
    world.scheduler, world.on_step, world.watchers, world.guests.is_watched = None, None, [], False
    world.part(Bystanders).has_story = False
    begun = len(world.events)
    world.note("IN A COPY OF THE WORLD")
    # Idle turns of timers are skipped.
    world.changed()
    try:
        _check(world, faults)
    except Violation as violation:
        message = str(violation).removeprefix(f"{INVARIANT}: ")
        return counts, f"{message}\n{world.story(min(len(world.events) - begun + 3, 30))}"
    except NotPlayed as lack:
        counts[f"not played: {str(lack)[:80]}"] += 1
    return counts, ""


def _check(world, faults):
    looks = [list_broken(world)]
    limit_s = FENCE_DEVICE_S if any(part == "fence device" for part, _name in faults) else LIMIT_S
    for _ in range(round(limit_s / LOOK_S)):
        world.sleep(LOOK_S)
        looks.append(list_broken(world))
    statuses = _read_statuses(world)
    looks.append(list_broken(world))
    lasting = set.intersection(*looks)
    # What has ended by itself within the minute may still be named, and a guest until its failure is cleared.
    recent = set.union(*looks) | {("guest", name) for name in world.part(Diagnosis).guests}
    # A host that is away tells nothing of its parts.
    due = {fault for fault in faults & lasting if fault[0] == "host" or not _is_hidden(world, fault, recent)}
    for node, status in statuses.items():
        # The side of a pair that has survived a split has lost the other one.
        lost = {("host", each["name"]) for each in status["nodes"] if each["name"] != node} & lasting
        is_survivor = world.nodes[node].is_cut_off and ("host", node) in due
        _check_causes(node, status, (due - {("host", node)}) | lost if is_survivor else due, recent)
    if all(look == lasting for look in looks):
        _check_agreement(world, statuses)
    counts.update(part for part, _name in due)
    if not due:
        counts["over within the minute, or hidden by a host"] += 1
    _check_promises(world, statuses)


def _is_hidden(world, fault, recent):
    part, name = fault
    away = {node for each, node in recent if each == "host"}
    # It takes two to find a difference, or a dead link.
    is_relative = part in ("clock", "link") and len(world.nodes.keys() - away) < 2
    return name in away or is_relative


def _read_statuses(world):
    """Return status by node of those that have quorum, all asked at one moment."""
    members = (member for each in invariants.find_partitions(world) for member in each.members)
    nodes = [member.node for member in members if member.is_running and member.node.is_up]
    commands = {node.name: world.start(node.name, "kvmha", "status", "--json") for node in nodes}
    outputs = {name: world.finish(command).out for name, command in commands.items()}
    statuses = {name: json.loads(text) for name, text in outputs.items() if text}
    return {name: status for name, status in statuses.items() if status.get("is_quorate")}


def _is_about(cause, fault):
    part, name = fault
    return cause["part"] == part and (name in cause["subjects"] or part not in (*BY_NODES, "guest"))


def _check_causes(node, status, due, recent):
    """With one fault, that is the first cause: any other is a host that a person has drained."""
    causes = status["causes"]
    drained = [[each["name"]] for each in status["nodes"] if each["is_standby"] and each["is_online"]]
    is_drain = [cause["part"] == "host" and cause["subjects"] in drained for cause in causes]
    if is_drain != sorted(is_drain) and not any(each["is_unclean"] for each in status["nodes"]):
        raise Violation(INVARIANT, f"status on {node} begins with a host that is not broken: {causes[0]['said']}")
    for cause in causes:
        if not any(_is_about(cause, fault) for fault in recent):
            raise Violation(INVARIANT, f"status on {node} blames a healthy {cause['part']}: {cause['said']}")
    for fault in sorted(due):
        is_own_site = fault[1] in {each["name"] for each in (*status["nodes"], *status["guests"])}
        if is_own_site and not any(_is_about(cause, fault) for cause in causes):
            lines = [each["said"] for each in (*causes, *status["points"]) if each.get("level") != "well"]
            raise Violation(INVARIANT, f"status on {node} does not name the {fault[0]} of {fault[1]}: {lines}")


def _check_agreement(world, statuses):
    """An alert is sent once only if all nodes of a cluster know a cause by the same part and subjects."""
    first = {}
    for node, status in statuses.items():
        named = sorted((cause["part"], cause["subjects"]) for cause in status["causes"])
        other, others = first.setdefault(world.nodes[node].site, (node, named))
        if named != others:
            raise Violation(INVARIANT, f"status on {other} names {others}, and that on {node} {named}")


def _check_promises(world, statuses):
    """A command that is still at work may stop guests and hosts, so nothing is tried beside one."""
    if any(getattr(thread.process.origin, "number", None) for thread in world.threads):
        return
    promised = {}
    for node, status in statuses.items():
        for guest in (each for each in status["guests"] if each["usual_s"] is not None):
            promised.setdefault(guest["nodes"][0], {}).setdefault(guest["name"], node)
    for lost, guests in sorted(promised.items()):
        missing, story = call_in_fork(lambda lost=lost, guests=guests: _lose(world, lost, set(guests)))
        counts["failovers"] += 1
        if missing:
            promise = f"status on {guests[missing[0]]} predicts a time for {missing[0]}"
            raise Violation(INVARIANT, f"{promise}, which does not come back without {lost}:\n{story}\nBefore that:")


def _lose(world, name, guests):
    """Return those of these guests that do not run again after the death of a node, and the story of that."""
    node = world.nodes[name]
    guests &= {each.name for each in qemu.running(node) if not world.guests.is_allowed(each.uuid, STOP)}
    invariants.cut_power(world, node)
    node.is_broken = True

    def are_back():
        guests.difference_update(invariants.find_places(world))
        return not guests

    world.wait_until(are_back, COMES_BACK_S)
    return sorted(guests), world.story(12)
