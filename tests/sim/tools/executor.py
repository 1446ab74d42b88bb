"""Pacemaker's executor: it runs the real agents, one action of a resource at a time, and repeats their monitors."""

from __future__ import annotations

import functools
import importlib

from lxml import etree

from kvmha.ocf.metadata import render_metadata
from tests.sim.programs import PROGRAMS, NotPlayed
from tests.sim.tools.cib import DONE, ERROR, PENDING, TIMED_OUT
from tests.sim.tools.fencing_levels import SILENCE_S

AGENTS = {
    "VirtualDomain": "kvmha.resources.virtual_domain",
    "DRBD": "kvmha.resources.drbd",
}
START_S = 0.1
"""Seconds from the order to the agent's start."""

REASON = "ocf-exit-reason:"


class Action:
    """What the scheduler wants an agent to do."""

    def __init__(self, node, resource, agent, task, attributes):
        self.node = node
        self.resource = resource
        self.agent = agent
        self.task = task
        self.attributes = attributes
        self.meta = {key[9:]: value for key, value in attributes.items() if key.startswith("CRM_meta_")}
        self.parameters = {
            key: value for key, value in attributes.items() if not key.startswith(("CRM_meta_", "crm_f"))
        }
        self.interval_ms = int(self.meta.get("interval", 0))
        self.target_rc = int(self.meta.get("op_target_rc", 0))
        self.timeout = int(self.meta.get("timeout", 20000)) / 1000

    def command(self):
        """Return the agent's command line and environment."""
        path = f"/usr/lib/ocf/resource.d/{self.agent.get('provider')}/{self.agent['type']}"
        if path not in PROGRAMS and (self.agent.get("provider") != "kvmha" or self.agent["type"] not in AGENTS):
            raise NotPlayed(f"the agent {self.agent}")
        env = {f"OCF_RESKEY_{key}": value for key, value in self.attributes.items()}
        env |= {"OCF_RESOURCE_INSTANCE": self.resource, "OCF_ROOT": "/usr/lib/ocf", "OCF_EXIT_REASON_PREFIX": REASON}
        if "OCF_CHECK_LEVEL" in self.attributes:
            env["OCF_CHECK_LEVEL"] = self.attributes["OCF_CHECK_LEVEL"]
        return (path, self.task), env


class Result:
    def __init__(self, call, at, rc=193, status=PENDING, reason="", took=0.0):
        self.call = call
        self.at = at
        self.rc = rc
        self.status = status
        self.reason = reason
        self.took = took


@functools.cache
def find_unreloadable(kind, provider="kvmha"):
    """Return the parameters of an agent whose change needs a restart; None if it cannot reload."""
    if provider != "kvmha" or kind not in AGENTS:
        return None
    root = etree.fromstring(render_metadata(getattr(importlib.import_module(AGENTS[kind]), kind)).encode())
    if root.find("actions/action[@name='reload-agent']") is None:
        return None
    return tuple(each.get("name") for each in root.iter("parameter") if each.get("reloadable") != "1")


class Call:
    """An action on this node; a recurring one is run again and again."""

    def __init__(self, action, number, report):
        self.action = action
        self.number = number
        self.report = report
        self.is_cancelled = False
        self.last_result = None
        self.seen_changes = -1
        self.idle_intervals = 0


class Executor:
    def __init__(self, node):
        self.node = node
        self.world = node.world
        self.is_running = True
        self.queues = {}
        self.recurring = []
        self.devices = set()
        self._calls = 0

    def submit(self, action, report):
        """Run an action; ``report(action, result)`` gets its result, and each other result of a recurring one."""
        if not action.interval_ms and action.task not in ("monitor", "notify"):
            self.cancel(action.resource)
        self._calls += 1
        call = Call(action, self._calls, report)
        if action.interval_ms:
            self.cancel(action.resource, action.interval_ms)
            self.recurring.append(call)
        self.world.after(START_S, self._queue, call)

    def cancel(self, resource, interval_ms=None):
        for call in self.recurring:
            call.is_cancelled |= call.action.resource == resource and interval_ms in (None, call.action.interval_ms)
        self.recurring = [call for call in self.recurring if not call.is_cancelled]

    def has_unseen_changes(self):
        """Tell whether a monitor is still to look at what has changed."""
        watched = (call for call in self.recurring if call.action.agent["class"] == "ocf")
        return any(call.seen_changes != self.world.changes and call.action.interval_ms <= 60_000 for call in watched)

    def _queue(self, call):
        if self.is_running and not call.is_cancelled:
            queue = self.queues.setdefault(call.action.resource, [])
            queue.append(call)
            if len(queue) == 1:
                self._run(call)

    def _run(self, call):
        call.began = self.world.clock
        action = call.action
        if action.agent["class"] == "stonith":
            target = self.world.find_node(action.parameters.get("ip", ""))
            if (action.task == "start" or action.interval_ms) and target and not target.has_controller:
                # The fencer runs a failed agent a second time (st_actions.c).
                self.world.after(2 * SILENCE_S, self._fail, call)
                return
            {"start": self.devices.add, "stop": self.devices.discard}.get(action.task, str)(action.resource)
            self._finish(call, 7 if action.task == "monitor" and action.resource not in self.devices else 0, DONE)
            return
        argv, env = action.command()
        process = call.process = self.node.spawn(argv, env=env)
        process.action = action
        call.has_timed_out = False
        process.on_end.append(functools.partial(self._ended, call))
        self.world.after(action.timeout, self._time_out, call, call.began)

    def _fail(self, call):
        if self.is_running:
            self._finish(call, 1, DONE)

    def _time_out(self, call, began):
        if call.began == began and call.process:
            call.has_timed_out = True
            call.process.end()

    def _ended(self, call, process):
        call.process = None
        if self.is_running:
            status = TIMED_OUT if call.has_timed_out else ERROR if process.rc < 0 else DONE
            reason = process.err.text().rpartition(REASON)[2].strip() if REASON in process.err.text() else ""
            self._finish(call, process.rc if status == DONE else 1, status, reason[:127])

    def _finish(self, call, rc, status, reason=""):
        queue = self.queues[call.action.resource]
        action = call.action
        took = self.world.clock - call.began
        queue.remove(call)
        following = queue[:1]
        if (rc, status) != call.last_result and not (call.is_cancelled and call.last_result):
            call.last_result = (rc, status)
            call.report(action, Result(call.number, self.node.wall_clock() - took, rc, status, reason, took))
        if action.interval_ms:
            if call.seen_changes != self.world.changes:
                call.seen_changes = self.world.changes
                call.idle_intervals = 0
            self.world.after(action.interval_ms / 1000, self._repeat, call)
        for waiting in following:
            self._run(waiting)

    def _repeat(self, call):
        """Run a monitor again. While nothing at all changes it is run after 1, 2, 4, 8 intervals and so on."""
        call.idle_intervals += 1
        if call.seen_changes != self.world.changes or not call.idle_intervals & (call.idle_intervals - 1):
            self._queue(call)
        elif self.is_running and not call.is_cancelled:
            self.world.after(call.action.interval_ms / 1000, self._repeat, call)
