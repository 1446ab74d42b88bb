"""What the runner of a drill is shown, by the clock alone: nothing that it does changes an answer."""

from __future__ import annotations

import json
import shlex
from argparse import Namespace
from dataclasses import dataclass

import pytest

from kvmha.cluster.downtime.drill_records import (
    ELSEWHERE,
    EVERY,
    FENCED,
    LEFT,
    OTHERS,
    PARTED,
    RESTARTED,
    DrillSpec,
    Prediction,
)
from kvmha.features.drill import catalogue, effect, inject, level_check, revert, runner
from kvmha.features.drill.cluster_watch import ClusterNames
from kvmha.features.drill.context import DrillInputs
from kvmha.nodes.access import NodeAccess
from kvmha.store.files import DRILL_RECORDS
from kvmha.tools.pacemaker import cib, crm_mon
from tests import replies
from tests.fakes import FakeHost

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
STATUS = """<crm_mon><summary><current_dc present="true" with_quorum="{has_quorum}"/></summary><nodes>
<node name="n1" online="true"/><node name="n2" online="{is_online}" unclean="{is_unclean}"/>
<node name="n3" online="true"/></nodes>
<resources><resource id="web1" active="true" managed="true"><node name="{place}"/></resource></resources>
<fence_history>{fencing}</fence_history></crm_mon>"""
FENCING = '<fence_event target="n2" action="reboot" status="success" completed="2026-11-23 10:00:00Z"/>'
NO_ROUTE = (255, "", "ssh: No route to host")


@dataclass(frozen=True)
class Scene:
    """One observation of n2 and its guest web1."""

    is_online: bool = True
    is_unclean: bool = False
    was_fenced: bool = False
    has_quorum: bool = True
    power: str = "on"
    place: str = "n2"
    """Where the cluster has the guest."""
    executes_on: tuple = ("n2",)
    pid: int = 700
    history: str = ""
    """The status section of the CIB."""


UNCLEAN = Scene(is_online=False, is_unclean=True, executes_on=())
ON_N1 = {"place": "n1", "executes_on": ("n1",), "pid": 701}

EXPECTED = {
    FENCED: {5: UNCLEAN, 8: Scene(is_online=False, was_fenced=True, **ON_N1), 25: Scene(was_fenced=True, **ON_N1)},
    LEFT: {6: Scene(is_online=False, power="off", **ON_N1), 25: Scene(**ON_N1)},
    RESTARTED: {7: Scene(pid=701)},
    PARTED: {20: Scene(has_quorum=False), 30: Scene()},
}
"""By what a drill leads to, the scenes from some second on. The fault is at the third."""


class ScriptedHost(FakeHost):
    """The runner's node."""

    is_shown_by_psutil = False

    def __init__(self, scenes=()):
        super().__init__()
        self.scenes = {0: Scene(), **dict(scenes)}
        self._began_at = self.clock
        self.refusals = {}
        """What a request to a node gets in place of its answer."""
        # What was asked to change, as a verb and a node; and the states that the drill's record has had.
        self.requests = []
        self.states = []
        self.on_request = lambda verb, node: None

    @property
    def scene(self):
        return self.scenes[max(second for second in self.scenes if second <= self.clock - self._began_at)]

    def wall_clock(self):
        return self.clock

    def write(self, path, text, mode=0o644):
        super().write(path, text, mode)
        if path.startswith(DRILL_RECORDS.path):
            self.states.append(json.loads(text)["state"])

    def list_asked(self, verb):
        return [node for asked, node in self.requests if asked == verb]

    def _note(self, verb, node):
        self.requests.append((verb, node))
        self.on_request(verb, node)

    def run(self, *argv, **options):
        self.commands[argv] = self._answer(argv)
        return super().run(*argv, **options)

    def start(self, *argv, log, env=None):
        self._note(argv[1], argv[-1])
        return 4711

    def wait(self, pid, *, timeout):
        return 0

    def switch_power(self, _facts, _node, _here, action):
        assert action == "status"
        return self.scene.power

    def switch_devices(self, _facts, _devices, node, action="off"):
        self._note(action, node)
        return {}

    def restore_power(self, _facts, _devices, node):
        if self.scene.power != "on":
            self._note("on", node)
        return self.scene.power != "on"

    def _answer(self, argv):
        scene = self.scene
        if argv == crm_mon.ARGV:
            values = {name: str(value).lower() for name, value in vars(scene).items()}
            return STATUS.format(**values, fencing=FENCING * scene.was_fenced)
        if argv == cib.query_argv():
            return f"<cib><configuration/><status>{scene.history}</status></cib>"
        node, words = (argv[-2].removeprefix("ssh://"), shlex.split(argv[-1])) if argv[0] == "ssh" else ("n1", argv)
        if node == "n2" and not scene.is_online:
            return NO_ROUTE
        verb = words[2] if words[0] == "kvmha" else words[0]
        if verb in ("drill-inject", "drill-revert", "sh"):
            self._note(verb, node)
        answers = {
            "drill-inject": replies.answer({"at": self.clock, "said": "done"}),
            "drill-revert": replies.answer({"undone": ["it"]}),
            "drill-kill-time": replies.answer({"at": self.clock}),
            "systemctl": "running\n",
        }
        return self.refusals.get((verb, node), answers.get(verb, ""))


class Streams:
    """What the nodes see of themselves in the host's scene."""

    def __init__(self, access, nodes, *_words):
        self.host = access.host
        self.nodes = nodes
        self.offsets = dict.fromkeys(nodes, 0.0)
        self.errors = {}

    def __enter__(self):
        return self

    def __exit__(self, *_error):
        pass

    def read(self, seconds):
        self.host.sleep(seconds)
        scene = self.host.scene
        guests = {UUID: {"name": "web1", "pid": scene.pid, "executes": True}}
        seen = ((node, guests if node in scene.executes_on else {}) for node in self.nodes)
        return [(node, {"at": self.host.clock, "guests": own, "addresses": []}) for node, own in seen]


@pytest.fixture(autouse=True)
def scripted_nodes(monkeypatch):
    devices = {"n1": [[Namespace(id="fence-n1")]], "n2": []}
    facts = Namespace(member_names=tuple(devices), fencing_of=devices.get)
    monkeypatch.setattr(runner, "ObserverStreams", Streams)
    # The simulation has the tests of levels.
    monkeypatch.setattr(level_check, "FENCING_TESTS", ())
    fencing = Namespace(
        gather_facts=lambda _host: facts,
        select_devices=lambda *_: (),
        switch_power=ScriptedHost.switch_power,
        switch_devices=ScriptedHost.switch_devices,
        switch_off=ScriptedHost.switch_devices,
        restore_power=ScriptedHost.restore_power,
    )
    for module in (inject, revert, effect):
        monkeypatch.setattr(module, "fence_trials", fencing)


def make_spec(name, **changes):
    drill = catalogue.find_drill(name)
    nodes = {EVERY: ("n3", "n2", "n1"), OTHERS: ("n2",), ELSEWHERE: ("n3",)}.get(drill.made_on, ())
    return DrillSpec(
        drill=name, node="n2", guest="web1", link="1" if drill.has_link else "", hold_s=10.0, limit_s=60.0, nodes=nodes,
        guests=("web1",),
    ).replace(**changes)  # fmt: skip


def make_runner(host, name="link-cut", **changes):
    inputs = DrillInputs(
        nodes=("n1", "n2", "n3"), cluster="demo", known=ClusterNames(guests={UUID: "web1"}, names={}, addresses={}),
        uuids={"web1": UUID}, targets=(), expected=Prediction(), gates=(), elsewhere="n3",
    )  # fmt: skip
    return runner.DrillRunner(host, NodeAccess(host, "n1"), make_spec(name, **changes), inputs, lambda _text: None)
