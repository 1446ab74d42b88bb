"""Remedies: an operator types the first remedy of status, or of a refusal, where and as it is printed.

That works, unless the rule of ``hidden_faults`` excuses it, and once the faults have ended the remedies lead to "well".
The operator reads no sentence, only the fields of each Remedy, and works in a copy of the world: the story goes on as
if nobody had looked.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections import Counter
from functools import partial

# Loaded here, and so not once more in each fork.
import kvmha.cli.monitoring.status  # noqa: F401
from kvmha.actions.command_frame import unfinished
from kvmha.cli import main
from kvmha.remedy import Remedy, remedies_of
from kvmha.tools.pacemaker import cib, crm_mon
from tests.sim import hidden_faults, invariants, recovery
from tests.sim.forks import call_in_fork, keep_fork
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.programs import NotPlayed
from tests.sim.tools import pcs, real_pacemaker
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.drbd import Drbd, DrbdDevice
from tests.sim.tools.drbd_replica import UP_TO_DATE
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.systemd import Systemd
from tests.sim.violation import Violation

INVARIANT = "Remedies"

REFUSED = 2

STATUS = ("kvmha", "status", "--json")

MOST_COMMANDS = 20

REST_S = 40.0
"""How long the operator waits for a cluster that a fault may keep busy."""

PAUSES_S = (20.0, 100.0)
"""The waits for the timers, while status is not well and has nothing to type."""

HARMLESS = (("guest", "start"), ("guest", "resume"))
"""Any other command may end the guests that it names, and change their disks."""

FAILURES = "status//lrm_rsc_op[@op-status!=-1][@rc-code!=0][@rc-code!=8][@rc-code!=7 or @interval!=0]"
"""The results in a CIB that are neither well, nor promoted, nor a probe's "not running"."""

UNMANAGED = "//nvpair[starts-with(@name, 'maintenance')][@value='true'] | //nvpair[@name='is-managed'][@value='false']"

DISABLED = "//primitive[@id=$name]/meta_attributes/nvpair[@name='target-role'][@value='Stopped']"

DECISIONS = frozenset(("--lost", "cluster.yaml"))
"""The words of the remedies whose conditions the end of all faults does not fulfil."""

UNPLAYED_VIEWS = ("journalctl", "systemctl status", "virsh list", "upsc")
"""They only show something, and the simulation does not play what they print for people."""

is_checked = True
"""False in the quick run, which has no time for it, and in a story with the mark ``forged``."""

counts = Counter()
"""What the operators of this process have done."""


class HiddenFaultError(Exception):
    """A remedy has failed for a fault that its adviser could not know."""


class Adviser:
    """What status, or a command that is refused, has said on a node."""

    def __init__(self, world, node, argv=STATUS, done=None):
        """Ask it, unless ``done`` has its answer."""
        self.world, self.node, self.argv = world, node, argv
        self.hosts = hidden_faults.describe_hosts(world)
        self.done = done or (world.run(node, *argv) if world.nodes[node].is_up else None)
        self.points = _parse_points(self.done.out) if argv == STATUS and self.done and self.done.out else []
        self.remedies = [remedy for point in self.points for remedy in parse_remedies(point)]
        said = [f"{point['name']}: {point['said']}" for point in self.points if point["level"] != "well"]
        if argv != STATUS and self.done and self.done.rc == REFUSED:
            self.remedies = remedies_of(self.done.err, self.done.out)[:1]
            said = self.done.err.splitlines()
        self.statements = {re.sub(r"\b\d[\d.:]*( (s|min|h|(second|minute|hour|day)s?)\b)?", "", each) for each in said}
        """What it finds wrong, without the numbers that time changes."""

    def ask_again(self):
        return Adviser(self.world, self.node, self.argv)


def check_status(world, *, is_whole, may_have_flaws=False):
    """Follow status on one of the nodes, which take turns. ``is_whole`` tells that all faults have ended.

    A story may have built its cluster with flaws, such as small hosts. Then no condition is known to hold, and only
    what status offers to mend must end.
    """
    nodes = [name for name, node in world.nodes.items() if node.is_up and node.part(Pacemaker).is_running]
    if is_checked and nodes:
        node = nodes[len(world.events) % len(nodes)]
        _try(world, lambda: Operator(world, is_whole, may_have_flaws).follow_status(node))


def list_nodes_up(world):
    return [name for name, node in world.nodes.items() if node.is_up]


def check_refusal(world, node, done, up_before=()):
    """Type the first remedy of a command on a node, if that command was refused.

    ``up_before`` are the nodes that were up at its start. It cannot know that one of them dies before it has ended.
    """
    operator = Operator(world, is_whole=False)
    adviser = Adviser(world, node, tuple(done.argv), done)
    stays_up = world.nodes[node].is_up and not world.nodes[node].part(Systemd).ending
    for remedy in adviser.remedies if is_checked and stays_up else ():
        if remedy.node in up_before and not world.nodes[remedy.node].is_up:
            del adviser.hosts[remedy.node]
        if operator.can_type(remedy):
            _try(world, partial(operator.type, remedy, adviser))


def may_be_amiss(world):
    """Tell, without the cost of asking it, whether status may have something to advise."""
    if not recovery.is_whole(world) or invariants.find_leftovers(world):
        return True
    cibs = [partition.cib for partition in invariants.find_partitions(world)]
    is_marked = has_failures(world) or _has_element(world, UNMANAGED)
    return is_marked or any(unfinished.find(cib.load(each.text_on_disk)) for each in cibs)


def has_failures(world):
    return _has_element(world, FAILURES)


def is_well(world, node):
    out = world.run(node, "kvmha", "status", "--json").out
    points = _parse_points(out) if out else []
    return bool(points) and not _list_amiss(points)


def _parse_points(text):
    """Return the points of status but that of the backups, whose timer is left out. A refusal has none."""
    return [point for point in json.loads(text).get("points", ()) if point["name"] != "backup"]


def _list_amiss(points):
    """Without those backups a second site gets old too."""
    return [point for point in points if point["level"] != "well" and point["name"] != "site"]


def _try(world, follow):
    def work():
        counts.clear()
        world.is_trial = True
        world.on_step = None
        begun = len(world.events)
        world.note("IN A COPY OF THE WORLD")
        try:
            follow()
        except Violation as violation:
            message = str(violation).removeprefix(f"{INVARIANT}: ")
            return counts, f"{message}\n{world.story(min(len(world.events) - begun, 30))}"
        except HiddenFaultError as fault:
            counts[f"excused by {fault}"] += 1
        except NotPlayed as lack:
            counts[f"not played: {str(lack)[:80]}"] += 1
        return counts, ""

    done, message = call_in_fork(work)
    counts.update(done)
    if message:
        raise Violation(INVARIANT, message)


def parse_remedies(values):
    """Return the remedies of an object of --json."""
    return [
        Remedy(
            words=tuple(each["words"]),
            node=each["node"],
            place=each["place"],
            condition=each["condition"],
            blanks=tuple(each["blanks"]),
        )
        for each in values["remedies"]
    ]


def _list_steps(point):
    return [remedy for remedy in parse_remedies(point) if not remedy.command.startswith(UNPLAYED_VIEWS)]


def _comes_last(point):
    return any("all else is well" in remedy.condition for remedy in parse_remedies(point))


def type_first(world, node, name):
    """Type the first remedy of the points of status with this name, in the world itself."""
    adviser = Adviser(world, node)
    advised = [remedy for point in adviser.points if point["name"] == name for remedy in parse_remedies(point)]
    _type_strictly(world, advised[0], node)
    world.settle()


class _FailureError(Violation):
    """A remedy has not done its work."""


def type_remedy(world, remedy, adviser):
    """Type a remedy, and return what it did. Raises Violation if it fails, or HiddenFaultError if that is excused."""

    def works():
        with contextlib.suppress(_FailureError):
            return bool(_type_strictly(world, remedy, adviser.node))
        return False

    if not hidden_faults.may_have_any(world, adviser):
        return _type_strictly(world, remedy, adviser.node)
    with keep_fork(partial(hidden_faults.find_excuse, world, adviser, remedy, works)) as find_excuse:
        begun = world.clock
        try:
            return _type_strictly(world, remedy, adviser.node)
        except _FailureError:
            if fault := find_excuse(world.clock - begun):
                raise HiddenFaultError(fault) from None
            raise


def _type_strictly(world, remedy, printed_on):
    """Type a remedy at a terminal, and return what it did. Raises Violation if it is refused, or fails to mend."""
    node = remedy.node or printed_on
    line = f"{node}# {remedy.command}"
    if not world.nodes[node].is_up:
        raise _FailureError(INVARIANT, f"{line}: {node} is off")
    world.note(line)
    program, *words = remedy.words
    process = world.start(node, pcs.PATH if program == "pcs" else program, *words)
    process.has_terminal = True
    done = world.finish(process)
    world.note_end(done)
    counts["typed"] += 1
    if done.rc == 1 and "--without" in remedy.words:
        further = remedies_of(done.out)[:1]
        if _has_started_all_it_can(world.nodes[node], further):
            return done
        if further and not further[0].condition:
            return _type_strictly(world, further[0], node)
    if done.rc == REFUSED or (done.rc and not _only_shows(remedy)):
        raise _FailureError(INVARIANT, f"{line}: exit {done.rc}: {done.err.strip() or done.out[-400:]}")
    return done


def _has_started_all_it_can(node, further):
    """Tell whether a start without other nodes has done its work, although its exit code tells of stopped guests.

    No start helps a guest that is in maintenance, or whose data no living host has. Old data need a person's consent.
    """
    if further and "--accept-loss" in further[0].words:
        return any(replica.disk != UP_TO_DATE for replica in node.part(Drbd).replicas.values())
    if not (node.is_up and node.part(Corosync).is_quorate and node.part(Pacemaker).is_running):
        return False
    partition = node.part(Pacemaker).partition
    paths = {guest.name: guest.paths for guest in invariants.defined_guests(partition)}
    cluster = crm_mon.parse(real_pacemaker.ask(crm_mon.ARGV, partition.cib.text_to_read)[1])
    guests = [each for each in cluster.resources if each.agent.endswith(":VirtualDomain")]
    down = [each for each in guests if not each.nodes and not partition.cib.root.xpath(DISABLED, name=each.name)]
    hosts = [member.node for member in partition.members]
    return bool(down) and not any(
        guest.is_managed and all(_has_data(host, path) for path in paths.get(guest.name, ()))
        for guest in down
        for host in hosts
    )


def _has_data(node, path):
    entry = node.files.find(path)
    return entry.content.disk == UP_TO_DATE if isinstance(entry, DrbdDevice) else entry is not None


def _has_element(world, path):
    return any(partition.cib.root.xpath(path) for partition in invariants.find_partitions(world))


def _only_shows(remedy):
    """Tell whether a command only looks or tests: its exit code 1 then says that something is amiss."""
    program, *words = remedy.words
    if words == ["fence", "prove"]:
        return True
    return program == "kvmha" and getattr(main.make_parser(words).parse_args(words), "dry_run", True)


class Operator:
    def __init__(self, world, is_whole, may_have_flaws=False):
        self.world = world
        self.is_whole = is_whole
        """Whether all faults have ended."""
        self.may_have_flaws = may_have_flaws
        self.typed = set()
        self.mending = ""
        """The name of the point whose remedy was typed last."""

    def follow_status(self, node):
        """Type the first remedy that is new, until there is none."""
        pauses = list(PAUSES_S) if self.is_whole else []
        while len(self.typed) < MOST_COMMANDS:
            self._wait_for_rest()
            adviser = self._ask_status(node)
            points = list(adviser.points)
            # A remedy of several steps is finished first.
            points.sort(key=lambda point: (_comes_last(point), point["name"] != self.mending))
            waits = pauses and not all(map(_comes_last, _list_amiss(points)))
            due = [point for point in points if not (waits and _comes_last(point))]
            advised = [(point["name"], remedy) for point in due for remedy in _list_steps(point)]
            new = [(name, remedy) for name, remedy in advised if remedy not in self.typed and self.can_type(remedy)]
            amiss = _list_amiss(points)
            if self.may_have_flaws:
                amiss = [point for point in amiss if any(map(self._promises_change, parse_remedies(point)))]
            if new:
                self._type_until_change(new, adviser)
            elif not amiss or not self.is_whole:
                return
            elif pauses:
                self.world.sleep(pauses.pop(0))
            elif any(map(self._needs_a_person, amiss)):
                counts["left to a person"] += 1
                return
            else:
                lines = (f"{point['name']}: {point['said']} ({point['remedy'] or 'no remedy'})" for point in amiss)
                raise Violation(INVARIANT, f"status on {node} is not well after its remedies: {' | '.join(lines)}")
        raise Violation(INVARIANT, f"status on {node} has more than {MOST_COMMANDS} remedies")

    def _needs_a_person(self, point):
        """Tell whether a point has a step that was not typed, or a monitor's question whether to keep an edit."""
        return any(remedy not in self.typed for remedy in _list_steps(point)) or "edited by virsh" in point["said"]

    def _promises_change(self, remedy):
        return remedy in self.typed and not remedy.condition and not _only_shows(remedy)

    def _type_until_change(self, advised, adviser):
        for name, remedy in dict.fromkeys(advised):
            self.mending = name
            self.type(remedy, adviser)
            if not _only_shows(remedy):
                return

    def _wait_for_rest(self):
        if self.is_whole:
            self.world.settle()
        else:
            self.world.wait_until(self.world.is_at_rest, REST_S)

    def _ask_status(self, node):
        """Return status; it has no points on a node that a lasting fault has taken out of the cluster."""
        adviser = Adviser(self.world, node)
        if self.is_whole and not adviser.points:
            raise Violation(INVARIANT, f"{node} has no status: {adviser.done.err if adviser.done else 'it is off'}")
        return adviser

    def can_type(self, remedy):
        """Tell whether a remedy is complete, and whether the operator knows that its condition holds."""
        if remedy.command.startswith(UNPLAYED_VIEWS) or remedy.blanks or (remedy.place and not remedy.node):
            return False
        if remedy.words[0] == "pcs" and not pcs.is_played(remedy.words[1:]):
            counts[f"not played: {' '.join(remedy.words[:3])}"] += 1
            return False
        if not remedy.condition:
            return True
        if "--without" in remedy.words:
            return not any(node.has_power for name, node in self.world.nodes.items() if name in remedy.words)
        return self.is_whole and not self.may_have_flaws and DECISIONS.isdisjoint(remedy.words)

    def type(self, remedy, adviser):
        self.typed.add(remedy)
        if remedy.words[:2] == ("kvmha", "drain"):
            # This is a new standby, whose end is no repetition.
            self.typed = {each for each in self.typed if each.words[1:] != ("undrain", remedy.words[2])}
        if remedy.words[1:3] not in HARMLESS:
            for word in remedy.words:
                self.world.guests.allow(word, END, STOP, REWIND, DROP)
        if "--power-cycle" in remedy.words or "self-fencing" in remedy.words:
            # The operator confirms by its name that this host loses its power.
            invariants.excuse(self.world, self.world.nodes[remedy.words[remedy.words.index("--node") + 1]])
        if remedy.words[:3] == ("pcs", "stonith", "fence"):
            invariants.excuse(self.world, self.world.nodes[remedy.words[3]])
        done = type_remedy(self.world, remedy, adviser)
        if remedy.words[1:] == ("update", "status") and self.is_whole:
            # Only the update knows how it goes on.
            for further in remedies_of(done.out)[:1]:
                if further not in self.typed and self.can_type(further):
                    self.type(further, adviser)
