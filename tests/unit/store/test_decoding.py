"""Records from stored JSON."""

from __future__ import annotations

import ast
import importlib
import json
import re
import sys
from typing import TYPE_CHECKING, Literal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvmha.record import MESSAGE_AS_SAID, Record, plain
from kvmha.store.decoding import SIMPLE_TYPES, WrongJson, from_plain

if TYPE_CHECKING:
    from kvmha.policy.drbd.replica import DiskState

Level = Literal["well", "bad"]


class Step(Record):
    _json_keys = MESSAGE_AS_SAID
    message: str
    at: float | None = None


class Run(Record):
    node: str
    steps: tuple[Step, ...] = ()
    last: Step | None = None
    gates: tuple[tuple[str, bool], ...] = ()
    times: dict[str, float] | None = None


RUN = Run(
    node="n1", steps=(Step(message="a", at=1.5),), last=Step(message="b"), gates=(("room", True),), times={"web1": 2}
)


def test_a_record_comes_back_as_it_was():
    stored = json.loads(json.dumps(plain(RUN)))
    assert stored["last"] == {"said": "b", "at": None}
    assert from_plain(Run, stored) == RUN


def test_fields_of_a_later_version_are_ignored_and_those_of_an_earlier_one_get_their_defaults():
    stored = {"node": "n1", "later": 1, "steps": [{"said": "a", "later": []}]}
    assert from_plain(Run, stored) == Run(node="n1", steps=(Step(message="a"),))


@pytest.mark.parametrize(
    ("stored", "message"),
    [
        ([], "Run: expected an object, not []"),
        ({}, "Run: lacks the field node"),
        ({"node": 1}, "Run.node: expected str, not 1"),
        ({"node": "n1", "steps": "ab"}, "Run.steps: expected tuple[Step, ...], not 'ab'"),
        ({"node": "n1", "gates": [["room"]]}, "Run.gates: expected tuple[str, bool], not ['room']"),
        ({"node": "n1", "last": {"said": "a", "at": "now"}}, "Step.at: expected float, not 'now'"),
    ],
)
def test_what_does_not_fit_is_named(stored, message):
    with pytest.raises(WrongJson) as raised:
        from_plain(Run, stored)
    assert str(raised.value) == message


KEYS = st.sampled_from([*Run._fields, "said", "at"])
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=2),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(KEYS, inner, max_size=3),
)


@settings(derandomize=True, deadline=None)
@given(st.dictionaries(KEYS, JSON, max_size=3))
def test_any_json_is_a_record_or_refused(values):
    try:
        run = from_plain(Run, {"node": "n1", **values})
    except WrongJson:
        return
    assert from_plain(Run, plain(run)) == run


class States(Record):
    level: Level = "well"
    disks: tuple[DiskState, ...] = ()
    before: Level | Literal[""] = ""
    result: Literal["done", "failed"] | None = None


@pytest.mark.parametrize("word", ["bad", "of a later version"])
def test_a_state_is_kept_whether_its_type_lists_it_or_not(word):
    stored = {"level": word, "disks": [word], "before": word, "result": word}
    assert plain(from_plain(States, stored)) == stored


@pytest.mark.parametrize("value", [1, {}])
@pytest.mark.parametrize("field", States._fields)
def test_a_state_is_a_string(field, value):
    with pytest.raises(WrongJson, match=f"States.{field}: expected str, not"):
        from_plain(States, {field: [value] if field == "disks" else value})


def list_stored_records(checkout):
    """Yield the records that some module hands to from_plain, a call, a row or a parser."""
    for path in (checkout / "kvmha").rglob("*.py"):
        for arguments in re.findall(
            r"(?:from_plain|Call|parse\w*|[A-Z]\.(?:read|load|of_all)\w*)\((.*)", path.read_text()
        ):
            name = ".".join(path.relative_to(checkout).with_suffix("").parts).removesuffix(".__init__")
            for word in re.findall(r"(?:^|, )([A-Z_]\w+)[,)]", arguments):
                value = getattr(importlib.import_module(name), word, None)
                if isinstance(value, type) and Record in value.__mro__[1:]:
                    yield value


def test_only_states_are_unknown_to_a_stored_record_at_run_time(checkout):
    """A record that is imported for the type checker alone would be taken for a state, and its JSON refused."""
    sources = "".join(path.read_text() for path in (checkout / "kvmha").rglob("*.py"))
    allowed = {*re.findall(r"(\w+) = Literal\[", sources), *SIMPLE_TYPES, "Literal", "tuple", "dict", "Mapping"}
    # A snapshot's firmware lies beside its JSON.
    allowed.add("bytes")
    records = list(dict.fromkeys(list_stored_records(checkout)))
    assert len(records) > 30
    for record in records:
        names = vars(sys.modules[record.__module__])
        for field, annotation in record.__annotations__.items():
            used = {node.id for node in ast.walk(ast.parse(annotation)) if isinstance(node, ast.Name)}
            for name in used - allowed:
                assert name in names, f"{record.__name__}.{field}"
                if names[name] not in records:
                    records.append(names[name])
