"""Pacemaker's controller. It decides nothing: the real crm_simulate makes each transition, and this carries it out."""

from __future__ import annotations

import functools
import graphlib
import time
from collections import Counter

from kvmha.tools.pacemaker.times import parse_interval_ms
from tests.sim.programs import NotPlayed
from tests.sim.tools import real_pacemaker
from tests.sim.tools.cib import DONE, parse
from tests.sim.tools.executor import Action, Result, find_unreloadable
from tests.sim.violation import Violation

INFINITY = 1_000_000
DELAY_S = 0.25
HELD_UP_S = 15.0
LOOP_S = 90.0
"""Seconds in which kvmha cluster watch has to break a loop: its patience, three turns, and a reserve."""
DEGRADED = {190: 0, 191: 8}

JOBS = 32
"""Actions at a time on a node without load: two for each processor."""


def format_time(seconds):
    return time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(seconds))


def time_options(text, now):
    """Return the options that tell crm_simulate the time, if anything in a CIB depends on it."""
    depends = "<date_expression" in text or 'name="last-failure-' in text
    return ("--set-datetime", format_time(now)) if depends else ()


class Synapse:
    """An action of a transition, with those that it waits for."""

    def __init__(self, element):
        self.element = element.find("action_set")[0]
        self.id = self.element.get("id")
        self.priority = int(element.get("priority", 0))
        self.inputs = [trigger[0].get("id") for trigger in element.iterfind("inputs/trigger")]
        self.node = self.element.get("on_node")
        self.task = self.element.get("operation")
        self.attributes = dict(self.element.find("attributes").attrib)
        self.is_migration = self.task in ("migrate_to", "migrate_from")
        self.busy_nodes = ()
        """Those against whose limits it counts."""
        if self.element.tag == "rsc_op":
            ends = [self.attributes.get(f"CRM_meta_migrate_{end}") for end in ("source", "target")]
            self.busy_nodes = ends if self.is_migration else [self.node]
        primitive = self.element.find("primitive")
        if primitive is not None:
            agent = {name: primitive.get(name) for name in ("class", "provider", "type") if primitive.get(name)}
            self.action = Action(self.node, primitive.get("id"), agent, self.task, self.attributes)


@functools.lru_cache(maxsize=2000)
def plan(text, options):
    """Return the attributes and the actions of the transition that the scheduler makes of a CIB."""
    argv = ("crm_simulate", "--run", "--quiet", "--xml-file", real_pacemaker.CIB, "--save-graph", "graph.xml", *options)
    code, _out, errors, files = real_pacemaker.ask(argv, text)
    assert "graph.xml" in files, f"crm_simulate exited with {code}: {errors}"
    graph = parse(files["graph.xml"])
    return dict(graph.attrib), tuple(map(Synapse, graph.iterfind("synapse")))


def find_loop(synapses):
    """Return the actions that wait for each other, if any. The real controller drops them, and does all others."""
    try:
        graphlib.TopologicalSorter({synapse.id: synapse.inputs for synapse in synapses}).prepare()
    except graphlib.CycleError as error:
        names = {synapse.id: synapse.element.get("operation_key", synapse.task) for synapse in synapses}
        return " -> ".join(names[each] for each in error.args[1])
    return ""


class Controller:
    """The coordinator of a partition."""

    def __init__(self, partition):
        self.partition = partition
        self.world = partition.world
        self.settings = {}
        self.waiting = []
        self.running = {}
        self.confirmed = set()
        self.abort_priority = 0
        self.is_due = False
        self._rechecks = 0
        self.failed_fencings = Counter()
        self.loop = ""
        self._loops = 0

    def is_busy(self):
        return self.is_due or bool(self.running or self.waiting or self.abort_priority or self.loop)

    def abort(self, priority=INFINITY):
        """Begin no further action of this transition, and make a new one when those that run have ended."""
        self.abort_priority = max(self.abort_priority, priority)
        self.world.after(0, self._advance)

    def _schedule(self):
        self.is_due = False
        self.abort_priority = 0
        if not self.partition.can_act():
            self.loop = ""
            return
        text = self.partition.cib.text_to_read
        self.settings, synapses = plan(text, time_options(text, self.partition.wall_clock()))
        self.partition.members[0].node.files.tell_watches("/var/lib/pacemaker/pengine/pe-input.last")
        self._note_loop(find_loop(synapses))
        self.waiting = list(synapses)
        self.confirmed = set()
        interval = parse_interval_ms(self.partition.cib.find_property("cluster-recheck-interval", "15min")) / 1000
        by_rule = int(self.settings.get("recheck-by", 0)) - self.partition.wall_clock()
        self._job_limit = int(self.partition.cib.find_property("node-action-limit", "0")) or JOBS
        self._rechecks += 1
        self.world.after(min(interval, by_rule + 1) if by_rule > -1 else interval, self._recheck, self._rechecks)
        self._advance()

    def _note_loop(self, loop):
        if loop and not self.loop:
            self.world.note(f"a transition cannot end: {loop}")
            self._loops += 1
            self.world.after(LOOP_S, self._judge_loop, self._loops)
        self.loop = loop

    def _judge_loop(self, number):
        """Raise Violation if all plans since have had a loop. The watch waits for the actions that run."""
        if number != self._loops or not self.loop:
            return
        if self.partition.controller is not self or not self.partition.can_act():
            self.loop = ""
        elif self.running:
            self.world.after(LOOP_S, self._judge_loop, number)
        else:
            raise Violation("each transition can end", self.loop)

    def _recheck(self, number):
        if number == self._rechecks:
            self.abort()

    def _advance(self):
        while synapse := next(filter(self._can_fire, self.waiting), None):
            self.waiting.remove(synapse)
            self.running[synapse.id] = synapse
            self._fire(synapse)
        if not self.running:
            self.waiting = []
            if self.abort_priority and not self.is_due:
                self.is_due = True
                self.world.after(DELAY_S, self._schedule)

    def _can_fire(self, synapse):
        is_pseudo = synapse.element.tag == "pseudo_event"
        inputs = [name for name in synapse.inputs if name not in self.confirmed]
        if synapse.priority == INFINITY:
            inputs = [name for name in inputs if f"failed {name}" not in self.confirmed]
        if inputs or not (is_pseudo or synapse.priority >= self.abort_priority) or not self.partition.can_act():
            return False
        return all(self._is_allowed_on(node, synapse) for node in synapse.busy_nodes)

    def _is_allowed_on(self, node, synapse):
        """Tell whether a node is below its limits of jobs and of migrations (allowed_on_node)."""
        jobs = [each for each in self.running.values() if node in each.busy_nodes]
        migrations = sum(job.is_migration for job in jobs)
        if synapse.is_migration and 0 < int(self.settings.get("migration-limit", 0)) <= migrations:
            return False
        return len(jobs) < self._job_limit

    def confirm(self, synapse, *, has_failed=False):
        if self.running.get(synapse.id) is synapse:
            del self.running[synapse.id]
            self.confirmed.add(f"failed {synapse.id}" if has_failed else synapse.id)
            if has_failed:
                self.abort_priority = max(self.abort_priority, synapse.priority + 1)
            self.world.after(0, self._advance)

    def fail_actions_of(self, node):
        """Give up what a lost node was to do."""
        for synapse in list(self.running.values()):
            if synapse.node == node and synapse.task != "stonith":
                self.confirm(synapse, has_failed=True)

    def watch_actions(self, lost):
        """Tell in the story which actions keep the cluster from deciding about a lost node."""
        for synapse in self.running.values():
            if synapse.busy_nodes:
                self.world.after(HELD_UP_S, self._note_if_running, synapse, lost)

    def _note_if_running(self, synapse, lost):
        if self.running.get(synapse.id) is synapse:
            self.world.note(f"the fencing of {lost} waits for {synapse.task} {synapse.action.resource}")

    def _fire(self, synapse):
        partition = self.partition
        task = synapse.task
        member = partition.find_member(synapse.node)
        if synapse.element.tag == "pseudo_event":
            self.confirm(synapse)
        elif task == "stonith":
            delay = int(synapse.attributes.get("CRM_meta_priority_fencing_delay", 0))
            partition.fence(synapse.node, "reboot", functools.partial(self._fenced, synapse), delay=delay)
        elif member is None:
            self.confirm(synapse, has_failed=True)
        elif not self.world.can_reach(partition.members[0].node, member.node):
            pass
        elif task == "do_shutdown":
            self.confirm(synapse)
            self.world.after(0.5, member.stop)
        elif task == "clear_failcount":
            partition.cib.clear_failures(synapse.node, synapse.action.resource)
            partition.cib.forget(synapse.node, synapse.action.resource, f"{synapse.action.resource}_last_failure_0")
            self.confirm(synapse)
            partition.changed()
        elif task in ("delete", "lrm_delete"):
            member.forget(synapse.action.resource)
            self.confirm(synapse)
        elif task == "cancel":
            action = synapse.action
            member.executor.cancel(action.resource, action.interval_ms)
            partition.cib.forget(action.node, action.resource, f"{action.resource}_monitor_{action.interval_ms}")
            self.confirm(synapse)
        elif synapse.element.tag == "rsc_op":
            self._execute(synapse, member)
        else:
            raise NotPlayed(f"the action {task} of a transition")

    def _fenced(self, synapse, is_off):
        """After too many failures only something else begins a new transition (abort_for_stonith_failure)."""
        was_aborted = bool(self.abort_priority)
        self.confirm(synapse, has_failed=not is_off)
        if is_off:
            return
        self.failed_fencings[synapse.node] += 1
        attempts = self.partition.cib.find_property("stonith-max-attempts", "10").replace("INFINITY", str(INFINITY))
        if self.failed_fencings[synapse.node] >= int(attempts):
            self.world.note(f"the cluster gives up fencing {synapse.node}")
            if not was_aborted:
                self.waiting = []
                self.abort_priority = 0

    def _execute(self, synapse, member):
        action = synapse.action
        if action.task != "notify" and action.meta.get("record_pending") != "false":
            record(self.partition, action, Result(-1, self.partition.wall_clock()))
        member.executor.submit(action, member.take_result)
        member.orders[action] = (self, synapse)


def record(partition, action, result):
    partition.cib.record(action, result, find_unreloadable(action.agent["type"], action.agent.get("provider")))
    partition.world.changed()


def take_result(partition, action, result, order):
    """Record what an agent has answered, count a failure, and let the transition go on (process_graph_event)."""
    has_failed = action.task != "notify" and DEGRADED.get(result.rc, result.rc) != action.target_rc
    is_ignored = action.meta.get("on_fail") == "ignore"
    if action.task != "notify":
        record(partition, action, result)
    is_probe = action.task == "monitor" and not action.interval_ms
    if (
        action.agent["class"] == "ocf" and (action.task not in ("monitor", "notify") or (result.rc not in (0, 7, 8)))
    ) or (has_failed and not is_probe):
        outcome = "" if result.rc == 0 else f": {result.rc if result.status == DONE else 'killed'} {result.reason}"
        partition.world.note(f"{action.node}: {action.task} {action.resource}{outcome}")
    if has_failed and (action.interval_ms or action.task in ("start", "stop", "promote", "demote")):
        name = f"{action.resource}#{action.task}_{action.interval_ms}"
        count = partition.cib.attributes(action.node).get(f"fail-count-{name}", "0")
        is_fatal = "INFINITY" in (count, partition.controller.settings.get(f"failed-{action.task}-offset"))
        if not is_ignored:
            partition.cib.set_attribute(
                action.node, f"fail-count-{name}", "INFINITY" if is_fatal else str(int(count) + 1)
            )
        partition.cib.set_attribute(action.node, f"last-failure-{name}", str(int(partition.wall_clock())))
        partition.controller.abort()
    controller, synapse = order or (None, None)
    if controller is partition.controller and controller.running.get(synapse.id) is synapse:
        controller.confirm(synapse, has_failed=has_failed and not is_ignored)
    else:
        partition.controller.abort()
