"""There is one record for what is wrong; each reporter's JSON keeps its keys; and no text loses its remedy."""

from __future__ import annotations

import ast
import json
import re

import pytest

from kvmha import problem
from kvmha.cluster.check.rule import FINDING_KEYS
from kvmha.cluster.downtime.drill_records import BREACH_KEYS
from kvmha.policy.disks.pool_state import POOL_KEYS
from kvmha.policy.drills.drill_gates import GATE_KEYS
from kvmha.policy.journal import decision_tags, decisions
from kvmha.problem import Problem
from kvmha.record import plain
from kvmha.remedy import advise, remedies_of, subject_of
from kvmha.store.decoding import from_plain
from tests.dropped_remedies import find_drops

UNDRAIN = advise("kvmha undrain n2")
STANDBY = Problem(code="standby", level="reduced", subject="n2", said="in standby", remedy=UNDRAIN)

NAME = re.compile(r"(Problem|Finding|Unknown|Unchecked|Gate|Caution|Reason|Breach|Mistake|Objection|Warning|Issue)$")
TEXTS = {"said", "message", "sentence", "reason", "why", "problem", "text"}
VERDICTS = {"level", "severity", "remedy", "code", "rule", "effect", "is_well", "is_open"}

OTHER_RECORDS = {
    "Cause": "the broken part that explains problems",
    "DataLoss": "what a promotion would cost",
    "Finding": "a monitor's exit code; a monitor does not load problem.py",
    "LevelProof": "its level is a fencing level",
    "NodeLoss": "an event, with its time and outcome",
    "PeerFencingStep": "a decision",
    "PoolFinding": "a thin pool's layout",
    "Redundancy": "the copies of a DRBD resource",
    "Remedy": "a change after which a plan would hold",
    "ReplicaStatus": "the numbers of a guest at the other site",
    "Rule": "finds problems",
    "ServerRoomLoss": "a prediction",
    "StoppedResource": "a resource's state",
    "UnfinishedWork": "a stored note",
}
"""Records that look like a problem, and what they are instead."""


def list_lookalikes(text):
    """Yield the records that are named like a problem, that have a text and a verdict, or that extend Problem."""
    for node in ast.parse(text).body:
        bases = {ast.unparse(base) for base in node.bases} if isinstance(node, ast.ClassDef) else set()
        if bases & {"Record", "NamedTuple", "Problem"}:
            fields = {each.target.id for each in node.body if isinstance(each, ast.AnnAssign)}
            if "Problem" in bases or NAME.search(node.name) or (fields & TEXTS and fields & VERDICTS):
                yield node.name


@pytest.fixture(scope="module")
def sources(checkout):
    return {str(path.relative_to(checkout)): path.read_text() for path in (checkout / "kvmha").rglob("*.py")}


def test_there_is_no_second_kind_of_problem(sources):
    texts = (text for text in sources.values() if re.search(r"^class .*(Record|NamedTuple|Problem)", text, re.M))
    assert sorted(name for text in texts for name in list_lookalikes(text)) == sorted(["Problem", *OTHER_RECORDS])


@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ("class Snag(Record):\n code: str\n message: str", True),
        ("class DiskFinding(Record):\n path: str", True),
        ("class Snag(Problem):\n pass", True),
        ("class Reply(Record):\n node: str\n message: str", False),
    ],
)
def test_a_second_kind_is_found(source, is_found):
    assert any(list_lookalikes(source)) is is_found


def test_no_text_drops_its_remedy(sources):
    """Write ``"text " + remedy``, ``with_remedy`` or ``kvmha.remedy.join`` instead."""
    assert find_drops(sources) == []


@pytest.mark.parametrize(
    ("expression", "is_dropped"),
    [
        ('f"first {advise(command)}"', True),
        ('f"first {point.remedy}"', True),
        ('f"first {STOP}"', True),
        ('f"first {other.STOP.format(node=node)}"', True),
        ('f"{name}: {other.find_error(name)}"', True),
        ('[f"{name}: {each}" for each in (other.find_error(name),)]', True),
        ('"first {}".format(STOP)', True),
        ('"first %s" % STOP', True),
        ('"; ".join(each.remedy for each in points)', True),
        ('f"{name}: " + other.find_error(name)', False),
        ('join("; ", (each.remedy for each in points))', False),
        ('f"first {other.find_name()}"', False),
    ],
)
def test_a_drop_is_found(expression, is_dropped):
    other = """
STOP = advise("kvmha guest stop web1", node="{node}")
def find_error(name):
    steps = []
    steps.append(STOP)
    return with_remedy("runs", *steps)
def find_name():
    return "web1"
"""
    own = f"from kvmha import other\nfrom kvmha.other import STOP\ndef describe():\n    return {expression}"
    assert bool(find_drops({"kvmha/own.py": own, "kvmha/other.py": other})) is is_dropped


def test_a_problem_is_printed_with_its_subject_and_remedy_as_values():
    text = str(STANDBY)
    assert (text, subject_of(text)) == ("n2: in standby (kvmha undrain n2)", "n2")
    assert remedies_of(text) == STANDBY.remedies == remedies_of(UNDRAIN)
    with pytest.raises(TypeError, match="would drop the remedy"):
        f"first {STANDBY}"


@pytest.mark.parametrize(
    ("keys", "of_0_4"),
    [
        (problem.POINT_KEYS, {"name": "standby", "level": "reduced", "remedy": UNDRAIN, "guests": [], "summary": ""}),
        (POOL_KEYS, {"level": "reduced", "remedy": UNDRAIN}),
        (FINDING_KEYS, {"rule": "standby", "severity": "warning", "area": "", "subjects": [], "chain": ""}),
        (GATE_KEYS, {"name": "standby", "is_open": False, "remedy": UNDRAIN}),
        (BREACH_KEYS, {"rule": "standby", "subject": "n2", "at": 0.0}),
        (problem.CAUTION_KEYS, {"code": "standby", "severity": "warning", "subject": "n2"}),
        (problem.PLACEMENT_KEYS, {"code": "standby", "subject": "n2", "place": "", "numbers": {}}),
        (problem.PREFLIGHT_KEYS, {"code": "standby", "effect": "forbids a live move", "numbers": {}}),
    ],
)
def test_json_has_the_keys_of_its_reporter(keys, of_0_4):
    written = json.loads(json.dumps(plain(STANDBY, keys)))
    read = from_plain(Problem, written)
    assert written.items() >= {"said": "in standby", **of_0_4}.items()
    assert plain(read, keys).items() >= of_0_4.items()
    assert read.remedies == (STANDBY.remedies if {"remedy", "remedies"} <= {*keys} else ())


@pytest.mark.parametrize("keys", decision_tags.PROBLEM_TAGS)
def test_a_decision_stores_a_problem_under_the_tag_of_its_reporter(keys):
    stored = decisions.encode_value(STANDBY, keys)
    assert (stored["record"], tuple(stored["fields"])) == (decision_tags.PROBLEM_TAGS[keys], keys)
    assert decisions.encode_value(decisions.decode_value(stored), keys) == stored
