"""Remedies: an operator types the first remedy of status, or of a refusal, where and as it is printed.

That is never refused, and once the faults have ended the remedies lead to "well". The operator reads no sentence, only
the fields of each Remedy, and works in a copy of the world: the story goes on as if nobody had looked.
"""

from __future__ import annotations

import json
from collections import Counter

# Loaded here, and so not once more in each fork.
import kvmha.cli.monitoring.status  # noqa: F401
from kvmha.actions.command_frame import unfinished
from kvmha.cli import main
from kvmha.policy.cluster.stopped_resources import NOT_STARTED
from kvmha.remedy import Remedy, remedies_of
from kvmha.tools.pacemaker import cib
from tests.sim import invariants, recovery
from tests.sim.forks import call_in_fork
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.programs import NotPlayed
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.drbd import Drbd
from tests.sim.tools.drbd_replica import UP_TO_DATE
from tests.sim.tools.firewall import Firewall
from tests.sim.tools.images import NFS_LEASE_S
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.systemd import Systemd
from tests.sim.violation import Violation

INVARIANT = "Remedies"

REFUSED = 2

NOTICED_LATE = ("has lost contact with a node", "has shut down, and boots again: no quorum")
"""What a command says that began before corosync noticed a loss."""

MOST_COMMANDS = 20

REST_S = 40.0
"""How long the operator waits for a cluster that a fault may keep busy."""

PAUSES_S = (20.0, 100.0)
"""The waits for the timers, while status is not well and has nothing to type."""

HARMLESS = (("guest", "start"), ("guest", "resume"))
"""Any other command may end the guests that it names, and change their disks."""

FAILURES = "status//lrm_rsc_op[@op-status!=-1][@rc-code!=0][@rc-code!=8][@rc-code!=7 or @interval!=0]"
"""The results in a CIB that are neither well, nor promoted, nor a probe's "not running"."""

HELD_BY_ADOPTION = "/cib[@have-quorum='1']//meta_attributes/nvpair[@name='kvmha-adopt']"

SHELL_GUEST = "//primitive[@provider='heartbeat'][@type='VirtualDomain']"

DECISIONS = frozenset(("--lost", "cluster.yaml"))
"""The words of the remedies whose conditions the end of all faults does not fulfil."""

UNPLAYED_VIEWS = ("journalctl", "systemctl status", "virsh list", "upsc")
"""They only show something, and the simulation does not play what they print for people."""

is_checked = True
"""False in the quick run, which has no time for it, and in a story with the mark ``forged``."""

counts = Counter()
"""What the operators of this process have done."""


class HiddenFaultError(Exception):
    """A remedy was accepted, and has then met what status cannot see."""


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
    advised = remedies_of(done.err, done.out) if done.rc == REFUSED else ()
    if advised and advised[0].node in up_before and not world.nodes[advised[0].node].is_up:
        counts["stopped by the death of its host during the refused command"] += 1
        return
    stays_up = world.nodes[node].is_up and not world.nodes[node].part(Systemd).ending
    if is_checked and advised and operator.can_type(advised[0]) and stays_up:
        _try(world, lambda: operator.type(advised[0], node))


def may_be_amiss(world):
    """Tell, without the cost of asking it, whether status may have something to advise."""
    if not recovery.is_whole(world) or invariants.find_leftovers(world):
        return True
    cibs = [partition.cib for partition in invariants.find_partitions(world)]
    return has_failures(world) or any(unfinished.find(cib.load(each.text_on_disk)) for each in cibs)


def has_failures(world):
    return _has_element(world, FAILURES)


def is_well(world, node):
    out = world.run(node, "kvmha", "status", "--json").out
    return bool(out) and not _list_amiss(_parse_points(out))


def _parse_points(text):
    """Return the points of status but that of the backups, whose timer the simulation leaves out."""
    return [point for point in json.loads(text)["points"] if point["name"] != "backup"]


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
            counts[f"stopped by {fault}"] += 1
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
    points = json.loads(world.kvmha(node, "status --json").out)["points"]
    advised = [remedy for point in points if point["name"] == name for remedy in parse_remedies(point)]
    type_remedy(world, advised[0], node)
    world.settle()


def type_remedy(world, remedy, printed_on):
    """Type a remedy at a terminal, and return what it did. Raises Violation if it is refused, or fails to mend."""
    node = remedy.node or printed_on
    line = f"{node}# {remedy.command}"
    if not world.nodes[node].is_up:
        raise Violation(INVARIANT, f"{line}: {node} is off")
    world.note(line)
    is_split = any(each.is_up and each.is_cut_off for each in world.nodes.values())
    is_rebooting = bool(world.nodes[node].part(Systemd).ending)
    members = (world.nodes[name] for name in world.nodes[node].part(Corosync).members)
    has_lost_member = any(not world.can_reach(world.nodes[node], each, "corosync") for each in members)
    process = world.start(node, *remedy.words)
    process.has_terminal = True
    done = world.finish(process)
    world.note_end(done)
    counts["typed"] += 1
    if done.rc == 1 and remedy.words[:2] == ("kvmha", "drain"):
        if any(each.part(Firewall).rejects_migrations for each in world.nodes.values()):
            raise HiddenFaultError("a firewall")
        staying = (each for each in invariants.find_qemus(world) if each.node.name in remedy.words)
        if any(map(invariants.migrates_too_slowly, staying)):
            raise HiddenFaultError("a link that is too slow for a migration")
    if done.rc < 0 and is_split and not world.nodes[node].is_up:
        # Bystanders judges whether this host may be fenced.
        raise HiddenFaultError("the fencing after a split")
    if is_rebooting and (done.rc == 1 or (done.rc and not _is_in_cluster(world.nodes[node]))):
        raise HiddenFaultError("the reboot of its own host")
    if done.rc == 1 and has_lost_member and any(words in done.err for words in NOTICED_LATE):
        raise HiddenFaultError("a death or a split that corosync had not noticed yet")
    without_uplink = (name for name, each in world.nodes.items() if each.is_up and not each.has_uplink)
    is_alone = world.nodes[node].is_cut_off or not world.nodes[node].has_uplink
    unreached = world.nodes if is_alone else [*without_uplink, *_list_behind_cut_line(world, node)]
    if done.rc and any(f"connect to host {name} " in done.err for name in unreached):
        raise HiddenFaultError("a host that ssh does not reach")
    is_any_broken = any(each.is_broken for each in world.nodes.values())
    if done.rc == 1 and remedy.words == ("kvmha", "cluster", "start") and is_any_broken:
        raise HiddenFaultError("a host that nothing can switch on")
    if done.rc and "has just died" in done.err and not all(_is_in_cluster(each) for each in world.nodes.values()):
        raise HiddenFaultError("a lock that NFS keeps for a dead node")
    if done.rc and "/srv/shared/" in done.err and any(each.unmounted for each in world.nodes.values()):
        # Status asks no storage, as that may hang.
        raise HiddenFaultError("a share that is not mounted")
    if done.rc == 1 and "--without" in remedy.words and world.nodes[node].unmounted:
        raise HiddenFaultError("a share that is not mounted")
    if done.rc == 1 and "--without" in remedy.words and _has_element(world, HELD_BY_ADOPTION):
        # Quorum is back, and the guest rightly waits for the rest of its adoption.
        return done
    if done.rc == 1 and "--without" in remedy.words and _lacks_only_moved_disks(world, node, done):
        # Quorum is back, and a guest rightly waits for the dead node that has its only current disk.
        return done
    if done.rc == 1 and "--without" in remedy.words and (further := remedies_of(done.out)):
        if not further[0].condition:
            # It has done its part, and names what is left.
            return type_remedy(world, further[0], node)
        if "--accept-loss" in further[0].words and not _has_current_replicas(world.nodes[node]):
            raise HiddenFaultError("a loss that only a person may accept")
    if done.rc == REFUSED or (done.rc and not _only_shows(remedy)):
        raise Violation(INVARIANT, f"{line}: exit {done.rc}: {done.err.strip() or done.out[-400:]}")
    return done


def _lacks_only_moved_disks(world, node, done):
    """Tell whether each guest that has not started has a disk that this node has handed over to one that is off."""
    off = [name for name, each in world.nodes.items() if not each.is_up]
    files = (path.rpartition("/")[2] for path, _entry in world.nodes[node].files.walk("/var/lib/libvirt/images"))
    moved = [file for file in files if any(f".moved-to-{name}-" in file for name in off)]
    failures = [line for line in done.out.splitlines() if NOT_STARTED in line]
    return bool(failures) and all(any(file in line for file in moved) for line in failures)


def _list_behind_cut_line(world, node):
    site = world.nodes[node].site
    return [name for name, each in world.nodes.items() if world.is_line_cut and each.site != site]


def _is_in_cluster(node):
    return node.is_up and node.part(Pacemaker).is_running and node.part(Pacemaker).has_joined


def _has_current_replicas(node):
    return {replica.disk for replica in node.part(Drbd).replicas.values()} == {UP_TO_DATE}


def _has_element(world, path):
    return any(partition.cib.root.xpath(path) for partition in invariants.find_partitions(world))


def _has_shell_guest(world):
    """Tell that also of a node without quorum."""
    daemons = (node.part(Pacemaker) for node in world.nodes.values() if node.is_up)
    return any(each.is_running and each.has_joined and each.partition.cib.root.xpath(SHELL_GUEST) for each in daemons)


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
            points = self._read_points(node)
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
                self._type_until_change(new, node)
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

    def _type_until_change(self, advised, node):
        for name, remedy in dict.fromkeys(advised):
            self.mending = name
            self.type(remedy, node)
            if not _only_shows(remedy):
                return

    def _wait_for_rest(self):
        if self.is_whole:
            self.world.settle()
        else:
            if _has_shell_guest(self.world):
                # The shell agent's start does not wait for the locks of a dead node.
                self.world.sleep(NFS_LEASE_S)
            self.world.wait_until(self.world.is_at_rest, REST_S)

    def _read_points(self, node):
        """Return the points of status; none on a node that a lasting fault has taken out of the cluster."""
        done = self.world.nodes[node].is_up and self.world.run(node, "kvmha", "status", "--json")
        if done and done.out:
            return _parse_points(done.out)
        if self.is_whole:
            raise Violation(INVARIANT, f"{node} has no status: {done.err if done else 'it is off'}")
        return []

    def can_type(self, remedy):
        """Tell whether a remedy is complete, and whether the operator knows that its condition holds."""
        if remedy.command.startswith(UNPLAYED_VIEWS) or remedy.blanks or (remedy.place and not remedy.node):
            return False
        if remedy.words[0] == "pcs":
            # It is not played.
            return False
        if not remedy.condition:
            return True
        if "--without" in remedy.words:
            return not any(node.has_power for name, node in self.world.nodes.items() if name in remedy.words)
        return self.is_whole and not self.may_have_flaws and DECISIONS.isdisjoint(remedy.words)

    def type(self, remedy, printed_on):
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
        done = type_remedy(self.world, remedy, printed_on)
        if remedy.words[1:] == ("update", "status") and self.is_whole:
            # Only the update knows how it goes on.
            for further in remedies_of(done.out)[:1]:
                if further not in self.typed and self.can_type(further):
                    self.type(further, remedy.node or printed_on)
