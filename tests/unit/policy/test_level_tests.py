"""How the tests of fencing levels are kept."""

from __future__ import annotations

import pytest

from kvmha.policy.fencing import level_tests
from kvmha.policy.fencing.fencing_proof import FencePath
from kvmha.policy.fencing.level_tests import BEGUN, FAILED, PASSED, LevelTest
from kvmha.store.attributes import LEVEL_TESTS

STRIPS = LevelTest(
    target="n2", tester="n1", options={"a": "1a", "b": "1b"}, at=100, result=PASSED, ended_at=160, off_s={"a": 1.5}
)
CONTROLLER = STRIPS.replace(options={"bmc": "1c"}, off_s={"bmc": 25.0})

VERSION_1 = (
    '{"version":1,"tests":[{"tester":"n1","options":{"a":"1a","b":"1b"},"at":100,"result":"passed","ended_at":160,'
    '"said":"","off_s":{"a":1.5}}]}'
)


def test_the_stored_form_stays_readable():
    assert level_tests.format_tests([STRIPS]) == VERSION_1
    assert level_tests.parse_tests("n2", {LEVEL_TESTS.place: VERSION_1}) == (STRIPS,)


@pytest.mark.parametrize(
    "text",
    ["", "[]", "7", '{"version":1,"tests":[3]}', VERSION_1.replace(":1,", ":2,"), VERSION_1.replace("passed", "fine")],
)
def test_what_cannot_be_read_proves_nothing(text):
    assert level_tests.parse_tests("n2", {LEVEL_TESTS.place: text}) == ()


def test_a_beginning_keeps_the_last_result_and_a_result_replaces_both():
    failed = STRIPS.replace(result=FAILED)
    begun = STRIPS.replace(result=BEGUN, at=200)
    assert level_tests.add_test([CONTROLLER, failed, begun.replace(at=150)], begun) == (CONTROLLER, failed, begun)
    assert level_tests.add_test([CONTROLLER, failed, begun], STRIPS) == (CONTROLLER, STRIPS)


def test_a_time_counts_only_for_a_pass_with_the_options_of_today():
    paths = [FencePath(device="a", target="n2", node="n1", options="other")]
    paths.append(FencePath(device="bmc", target="n2", node="n3", options="1c"))
    assert level_tests.find_off_times([STRIPS, CONTROLLER], paths) == {("bmc", "n2"): 25.0}
    assert level_tests.find_off_times([CONTROLLER.replace(result=FAILED)], paths) == {}
