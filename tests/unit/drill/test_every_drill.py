"""Whoever dies in the middle of whichever drill, at whichever step: nothing of it is left.

The nodes are values with what a drill can do to them: rules, daemons that stand still, programs, files, tables. Their
own half of a drill is the real one, made and undone by commands that change these values.
"""

from __future__ import annotations

import argparse
import json
import shlex

import pytest

from kvmha.drill import catalogue, drill_order, effect, faults, inject, orphaned, revert, runner
from kvmha.drill.cluster_watch import ClusterNames
from kvmha.drill.context import DrillInputs
from kvmha.drill.faults import node_fault, storage
from kvmha.drill.faults.plan import WORK_UNIT
from kvmha.drill.runner import DrillRunner
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.outages import drill_store
from kvmha.outages.drill_records import COMMANDS, ELSEWHERE, EVERY, OTHERS, DrillOrder, Prediction
from kvmha.record import plain
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.network import ip_address
from kvmha.tools.pacemaker import cib, crm_mon
from tests.fakes import FakeHost
from tests.kills import Killed
from tests.unit.drill.faults.test_node_fault import ADDRESSES, PATHS, UUID, Node, changes, furnish

NAMES = ("n1", "n2", "n3")
DRILLS = {drill.name: drill for drill in catalogue.DRILLS}
OWN = [name for name in DRILLS if name in faults.PLANS]
HOLD_S = 10.0


class Member(Node):
    """A node, as commands change it."""

    def __init__(self, name, world):
        super().__init__()
        self.node, self.world = name, world
        furnish(self)
        third = b"nodelist {\n  node {\n    name: n3\n    ring0_addr: 10.77.0.13\n    ring1_addr: 10.77.1.13\n  }"
        path = corosync_conf.PATH
        self.files.update({"/proc/sys/kernel/hostname": f"{name}\n".encode()})
        self.files[path] = self.files[path].replace(b"nodelist {", third)
        self.commands[ip_address.ARGV] = ADDRESSES.replace(".12", f".1{name[-1]}")
        self.wrong = set()
        self.late = self.heals_at = None
        self.timer_at = None
        self.dies_at = None
        self.is_dead = False
        self.count = 0

    def run(self, *argv, given="", **options):
        self.count += 1
        self.is_dead = self.is_dead or self.dies_at == (self.count, "before")
        if self.is_dead:
            raise Killed
        if not self.world.is_asked(argv):
            self.commands[argv] = self._change(argv, given or "")
        done = super().run(*argv, given=given, **options)
        self.is_dead = self.dies_at == (self.count, "after")
        if self.is_dead:
            raise Killed
        return done

    def kill(self, pid, signal, *, still, wait):
        self.processes.pop(pid, None)
        return True

    def start(self, *argv, log, env=None):
        return 4711

    def _change(self, argv, given):
        unit = next((word.partition("=")[2] for word in argv if word.startswith("--unit=")), "")
        if unit == node_fault.UNIT:
            delay = next(word for word in argv if word.startswith("--on-active="))
            self.timer_at = self.clock + float(delay.partition("=")[2])
        elif unit == node_fault.LATE_UNIT:
            act = argv[argv.index("late") + 1 :]
            if "cut-and-heal" in act:
                self.late = (float(act[4]), ("nft", "-f", "-"))
                self.heals_at = float(act[4]) + float(act[5])
            else:
                self.late = (self.clock + faults.ANSWER_DELAY_S, act)
        elif unit == WORK_UNIT:
            self.wrong.add("work")
        elif argv[:3] == ("nft", "-f", "-"):
            self.wrong.add("rules")
        elif argv[:2] == ("nft", "delete"):
            return self._gone("rules", "Error: No such file or directory")
        elif argv[:3] == ("tc", "qdisc", "add"):
            self.wrong.add("queue")
        elif argv[:3] == ("tc", "qdisc", "del"):
            return self._gone("queue", "Error: Cannot delete qdisc with handle of zero.")
        elif argv[0] == "kill" and argv[1] == "-STOP":
            self.wrong.add("still")
        elif argv[:2] == ("systemctl", "kill"):
            if "--signal=SIGSTOP" in argv:
                self.wrong.add("still")
            if "--signal=SIGCONT" in argv:
                self.wrong.discard("still")
        elif argv[:2] == ("systemctl", "poweroff"):
            self.world.goes_down_at = self.clock
        elif argv[:2] == ("systemctl", "stop"):
            return self._stopped(argv[2:])
        elif argv[:3] == ("sh", "-c", storage.SPLIT):
            self.wrong.add("parted")
        elif argv[:3] == ("sh", "-c", storage.GIVE_WAY):
            self.wrong.discard("parted")
        elif argv[:2] == ("dmsetup", "wipe_table"):
            self.wrong.add("table")
        elif argv[:2] == ("dmsetup", "load"):
            assert self.files[argv[3]] == b"0 2048 linear 8:1 0\n"
        elif argv[:2] == ("dmsetup", "resume"):
            self.wrong.discard("table")
        return ""

    def _gone(self, what, said):
        if what not in self.wrong:
            return (1, "", said)
        self.wrong.discard(what)
        return ""

    def _stopped(self, units):
        if f"{node_fault.LATE_UNIT}.timer" in units:
            if self.late is None and self.heals_at is None:
                return (5, "", "Failed to stop kvmha-drill-late.timer: Unit kvmha-drill-late.timer not loaded.")
            self.late = self.heals_at = None
        if f"{WORK_UNIT}.service" in units:
            return self._gone("work", "Failed to stop: Unit kvmha-drill-work.service not loaded.")
        if f"{node_fault.UNIT}.timer" in units:
            self.timer_at = None
        return ""

    def forget(self):
        """Boot anew."""
        self.wrong &= {"parted"}
        self.late = self.timer_at = None
        self.files.pop(faults.STATE, None)

    def let_pass(self, now):
        """Let come what systemd has been told to do by now."""
        self.clock = now
        if self.late is not None and now >= self.late[0]:
            argv, self.late = self.late[1], None
            self._change(argv, "")
        if self.heals_at is not None and now >= self.heals_at:
            self.heals_at = None
            self.wrong.discard("rules")
        if self.timer_at is not None and now >= self.timer_at:
            self.timer_at = None
            self.dies_at, self.is_dead = None, False
            faults.revert_fault(self)


STATUS = """<crm_mon><summary><current_dc present="true" with_quorum="{quorum}"/></summary>
<nodes>{nodes}</nodes><resources><resource id="web1" active="true" managed="true"><node name="{place}"/></resource>
</resources><fence_history>{fenced}</fence_history></crm_mon>"""
FENCED = '<fence_event target="n2" action="reboot" status="success" completed="2026-11-23 10:00:00Z"/>'


class World:
    """What is outside the runner, and goes on without it."""

    def __init__(self, drill):
        self.drill = DRILLS[drill]
        self.struck_at = None
        self.goes_down_at = None
        self.boots_until = 0.0
        self.files = {}
        self.standby, self.adjusted = set(), set()
        self.was_off = False
        self.power = {"n2": "on"}
        self.members = {name: Member(name, self) for name in NAMES}

    def is_asked(self, argv):
        asks = ("show", "is-active", "info", "--showkeys", "dump", "events2", "ahosts", "--container", "-json")
        return argv == cib.query_argv() or bool({*asks, "unshare"} & set(argv))

    def let_pass(self, now):
        if self.goes_off and now - self.goes_down_at > 3:
            self.power["n2"], self.was_off = "off", True
        for member in self.members.values():
            member.let_pass(now)
        if self.is_away(now):
            self.members["n2"].forget()

    @property
    def goes_off(self):
        """Tell whether n2 is on its way down; it was told so a moment after it had answered."""
        return self.goes_down_at is not None and not self.was_off

    def is_away(self, now):
        return (
            self.struck_at is not None and self.drill.leads_to in ("fenced", "left") and 3 < now - self.struck_at < 30
        )

    def status(self, now):
        away, struck = self.is_away(now), self.struck_at is not None
        fenced = struck and self.drill.leads_to == "fenced" and now - self.struck_at > 3
        parted = "rules" in self.members["n2"].wrong and self.drill.leads_to == "parted"
        nodes = "".join(
            f'<node name="{name}" online="{str(not (away and name == "n2")).lower()}" '
            f'standby="{str(name in self.standby).lower()}" unclean="false"/>'
            for name in NAMES
        )
        return STATUS.format(
            quorum=str(not parted).lower(), nodes=nodes, place="n1" if fenced or away else "n2",
            fenced=FENCED if fenced else "",
        )  # fmt: skip

    def wrong(self):
        """Return what is not as it was."""
        found = {name: sorted(member.wrong) for name, member in self.members.items() if member.wrong}
        found.update({name: ["late"] for name, member in self.members.items() if member.late})
        found.update({f"{name} drill": ["noted"] for name, m in self.members.items() if faults.STATES & m.files.keys()})
        found.update({name: ["standby"] for name in self.standby})
        found.update({name: ["off"] for name, state in self.power.items() if state == "off"})
        return found


class Machine(FakeHost):
    """The runner's node; it dies at a call out of it, before or after that was carried out."""

    is_shown_by_psutil = False

    def __init__(self, world, dies_at=None):
        super().__init__()
        self.world = world
        self.files = world.files
        self.dies_at = dies_at
        self.count = 0
        self.is_dead = False

    def wall_clock(self):
        return self.clock

    def sleep(self, seconds):
        super().sleep(seconds)
        self.world.let_pass(self.clock)

    def _call(self, make):
        if self.is_dead:
            raise Killed
        self.count += 1
        if self.dies_at == self.count and self.count % 2:
            self.is_dead = True
            raise Killed
        try:
            return make()
        finally:
            if self.dies_at == self.count:
                self.is_dead = True
                raise Killed

    def write(self, path, text, mode=0o644):
        if self.is_dead:
            raise Killed
        super().write(path, text, mode)

    def run(self, *argv, **options):
        def make():
            self.commands[argv] = self._answer(argv)
            return super(Machine, self).run(*argv, **options)

        return self._call(make)

    def start(self, *argv, log, env=None):
        def make():
            if argv[1] == "drain":
                self.world.standby.add(argv[2])
            if argv[1] == "undrain":
                self.world.standby.discard(argv[2])
            return 4711

        return self._call(make)

    def wait(self, pid, *, timeout):
        return 0

    def switch(self, host, facts, node, here, action):
        def make():
            if action == "status":
                return self.world.power[node]
            self.world.power[node] = {"reboot": "on"}.get(action, action)
            self.world.struck_at = self.clock if action in ("off", "reboot") else self.world.struck_at
            return action

        return self._call(make)

    def _answer(self, argv):
        world = self.world
        if argv == crm_mon.ARGV:
            return world.status(self.clock)
        if argv == cib.query_argv():
            return "<cib><configuration/><status/></cib>"
        if argv[0] == "crm_attribute":
            world.standby.clear()
            return ""
        for name in NAMES:
            words = shlex.split(argv[-1]) if argv[:-1] == ssh.argv(name, "x")[:-1] else None
            words = list(argv) if name == "n1" and argv[:1] in (("kvmha",), ("systemctl",), ("sh",)) else words
            if words is not None:
                return self._at(world.members[name], words)
        return ""

    def _at(self, member, words):
        member.clock = self.clock
        if words[0] == "sh":
            assert words[2] == storage.ADJUST
            self.world.adjusted.add(member.node)
            return ""
        if words[0] == "systemctl":
            return "stopping\n" if self.world.goes_off else "running\n"
        if member.node == "n2" and (self.world.is_away(self.clock) or self.clock < self.world.boots_until):
            return (255, "", "ssh: No route to host")
        if words[3] == "strike":
            told = json.loads(words[-1])
            made = faults.inject_fault(member, words[5], faults.Fault(**{**told, "links": tuple(told["links"])}))
            self.world.struck_at = self.clock
            return json.dumps(plain(made))
        if words[3] == "undo":
            return json.dumps({"undone": list(faults.revert_fault(member))})
        if words[3] == "hunted":
            return json.dumps({"at": self.clock})
        return ""


class Nodes:
    """The nodes' looks at themselves: the guest has a new process once the drill was made."""

    def __init__(self, reach, nodes, *words):
        self.host, self.nodes = reach.host, nodes
        self.offsets = dict.fromkeys(nodes, 0.0)
        self.errors = {}

    def __enter__(self):
        return self

    def __exit__(self, *error):
        pass

    def read(self, seconds):
        world = self.host.world
        self.host.sleep(seconds)
        is_new = world.struck_at is not None and self.host.clock - world.struck_at > 3
        is_new = is_new and world.drill.leads_to == "restarted"
        guest = {UUID: {"name": "web1", "pid": 701 if is_new else 700, "executes": True}}
        place = "n1" if world.is_away(self.host.clock) else "n2"
        told = [(node, guest if node == place else {}) for node in self.nodes]
        return [(node, {"at": self.host.clock, "guests": guests, "addresses": []}) for node, guests in told]


@pytest.fixture(autouse=True)
def outside(monkeypatch):
    monkeypatch.setattr(runner, "ObserverStreams", Nodes)

    class Fencing:
        @staticmethod
        def gather_facts(host):
            return argparse.Namespace(fencing_of=lambda node: (), member_names=("n1", "n2"))

        @staticmethod
        def switch_power(host, *words):
            return host.switch(host, *words)

    for module in (inject, revert, effect):
        monkeypatch.setattr(module, "fence_trials", Fencing)


def made(host, name):
    drill = DRILLS[name]
    nodes = {EVERY: ("n3", "n2", "n1"), OTHERS: ("n2",), ELSEWHERE: ("n3",)}.get(drill.made_on, ())
    order = DrillOrder(
        drill=name, node="n2", guest="web1", link="1" if drill.has_link else "", hold_s=HOLD_S, limit_s=60.0,
        nodes=nodes, guests=("web1",), path=PATHS.get(name, ""),
    )  # fmt: skip
    stage = DrillInputs(
        nodes=NAMES, cluster="demo", known=ClusterNames(guests={UUID: "web1"}, names={}, addresses={}),
        uuids={"web1": UUID}, targets=(), expected=Prediction(), gates=(), elsewhere="n3",
    )  # fmt: skip
    return DrillRunner(host, NodeAccess(host, "n1"), order, stage, lambda _text: None)


def calls_of(name):
    world = World(name)
    host = Machine(world)
    outcome = made(host, name).run()
    return host.count, outcome, world


def steps(count):
    """Return where to die: at each of the first calls, and then at every seventh."""
    return [step for step in range(1, count + 1) if step < 25 or step % 7 == 0 or step > count - 6]


@pytest.mark.parametrize("name", DRILLS)
def test_it_ends_as_it_should_and_leaves_nothing(name):
    _, outcome, world = calls_of(name)
    assert (outcome.result, outcome.breaches) == ("passed", ()), (outcome.message, outcome.log)
    assert world.wrong() == {}


SIMULATED = (catalogue.POWER_CUT, catalogue.REBOOT, catalogue.QEMU_KILLED, catalogue.MIGRATE, catalogue.DRAIN)
"""tests/sim/verbs/drills.py kills their runners."""


@pytest.mark.parametrize("name", [name for name in DRILLS if name not in SIMULATED])
def test_when_the_runner_dies_the_next_command_undoes_it(name):
    for step in steps(calls_of(name)[0]):
        world = World(name)
        host = Machine(world, dies_at=step)
        with pytest.raises(Killed):
            made(host, name).run()
        later = Machine(world)
        # Directly, and not when all timers have done it already.
        later.clock = host.clock + 0.1
        orphaned.revert_orphaned(NodeAccess(later, "n1"))
        # What was on its way comes.
        for _ in range(6):
            later.sleep(1.0)
        assert world.wrong() == {}, f"call {step} of {host.count}"
        assert not drill_store.find_unfinished(later)


# A node that is off is switched on by the next command: nobody else can.
WITHOUT_HELP = [name for name in OWN if DRILLS[name].made_by != COMMANDS and name != catalogue.SHUTDOWN]


@pytest.mark.parametrize("name", WITHOUT_HELP)
def test_when_the_runner_dies_and_nobody_comes_the_nodes_undo_it_themselves(name):
    for step in steps(calls_of(name)[0]):
        world = World(name)
        host = Machine(world, dies_at=step)
        with pytest.raises(Killed):
            made(host, name).run()
        for _ in range(60):
            host.clock += 1.0
            world.let_pass(host.clock)
        assert world.wrong() == {}, f"call {step} of {host.count}"


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("name", OWN)
def test_when_the_node_s_own_half_dies_its_timer_undoes_it(name, when):
    step = 0
    while True:
        step += 1
        world = World(name)
        member = world.members["n2"]
        member.dies_at = (step, when)
        fault = inject.describe_fault(made(Machine(world), name).context.order, made(Machine(world), name).inputs, "d1")
        try:
            faults.inject_fault(member, "n2", faults.Fault(**{**fault, "links": tuple(fault["links"])}))
        except Killed:
            pass
        else:
            break
        for second in range(60):
            member.let_pass(member.clock + 1.0 if second else member.clock)
        # Where even the timer was not set yet nothing was done; that it should be is noted, for the next command.
        assert world.wrong() in ({}, {"n2 drill": ["noted"]}), f"command {step}: {member.ran}"
        assert not world.wrong() or not changes(member)
    assert step > 1 or name in ("hang", "qemu-killed")


def test_a_partition_is_taken_back_where_a_node_was_not_reached():
    """The two that heard nothing of it would keep quorum, and fence the others."""
    world = World("partition")
    host = Machine(world)
    answer = host._at

    def at(member, words):
        is_lost = member.node == "n3" and "strike" in words
        return (255, "", "ssh: Connection timed out") if is_lost else answer(member, words)

    host._at = at
    outcome = made(host, "partition").run()
    assert (outcome.result, outcome.breaches) == ("error", ())
    assert "Connection timed out" in outcome.message
    assert not any("rules" in member.wrong or member.late for member in world.members.values())
    assert world.wrong() == {}


def test_a_node_s_fence_devices_are_reached_again_before_it_may_have_to_be_switched_on():
    world = World("self-fencing")
    host = Machine(world)
    answer, undone = host._at, []

    def at(member, words):
        undone.extend([member.node] if "undo" in words else [])
        return answer(member, words)

    host._at = at
    outcome = made(host, "self-fencing").run()
    assert (outcome.result, outcome.breaches) == ("passed", ())
    assert list(dict.fromkeys(undone)) == ["n3", "n1", "n2"]


def test_a_node_that_fails_to_undo_keeps_nobody_else_from_it():
    world = World("partition")
    host = Machine(world)
    order = made(host, "partition").context.order
    stage = made(host, "partition").inputs
    told = json.dumps({**inject.describe_fault(order, stage, "d1"), "at": host.clock + 5.0})
    for name in order.targets:
        words = ["kvmha", "drill", "at-node", "strike", "--node", name, told]
        assert json.loads(host._at(world.members[name], words))["said"]
    host.sleep(6.0)
    assert set(world.wrong()) >= {"n1", "n2", "n3"}
    failing = world.members["n3"]
    failing.failing["nft", "delete", "table", "inet", faults.NFT_TABLE] = (1, "", "Error: Device or resource busy")
    failing.heals_at = None
    failing._change = lambda argv, given: (1, "", "Error: Device or resource busy") if argv[0] == "nft" else ""
    answer = host._at

    def at(member, words):
        try:
            return answer(member, words)
        except (CommandError, UserError) as error:
            return (2, "", str(error))

    host._at = at
    failing.timer_at = None
    with pytest.raises(UserError, match="n3: cannot request the revert of partition"):
        revert.revert_fault(NodeAccess(host, "n1"), order)
    assert set(world.wrong()) == {"n3", "n3 drill"}


@pytest.mark.parametrize(
    ("members", "message"),
    [
        pytest.param(("n1", "n2"), "partition: needs three nodes or more .links-cut separates two", id="two"),
        pytest.param(("n1",), "partition: needs three nodes or more", id="one"),
    ],
)
def test_a_cluster_that_is_too_small_to_be_parted_is_told_so(members, message):
    snapshot = argparse.Namespace(
        members=[argparse.Namespace(name=name) for name in members], cluster="demo", guests=()
    )
    args = argparse.Namespace(node=None, guest=None, hold=None, path="", size="")
    with pytest.raises(UserError, match=message):
        drill_order.make_order(args, DRILLS["partition"], snapshot, FakeHost(), "n1")


def test_what_a_reboot_does_not_undo_is_undone_after_it_and_whoever_gave_the_node_up_takes_it_back():
    world = World(catalogue.SPLIT_BRAIN)
    host = Machine(world)
    order = made(host, catalogue.SPLIT_BRAIN).context.order
    faults.inject_fault(
        world.members["n2"], "n2", faults.Fault(name=catalogue.SPLIT_BRAIN, id="1", hold_s=HOLD_S, target="n2")
    )
    world.members["n2"].forget()
    world.boots_until = host.clock + 50.0
    assert world.wrong() == {"n2": ["parted"], "n2 drill": ["noted"]}
    assert revert.revert_fault(NodeAccess(host, "n1"), order) == (catalogue.SPLIT_BRAIN,)
    assert world.wrong() == {}
    assert world.adjusted >= {"n1", "n3"}
