"""Which tests are quick: those that plain pytest runs, in ten minutes on two processors and without root."""

from __future__ import annotations

import functools

FOLDERS = ("tests/unit/", "tests/contract/", "tests/sim/contract/")

NEVER = {"slow", "soak", "system", "lab", "vagrant", "in_node"}
"""A test with one of these marks is not quick."""

SIMULATED = ("tests/sim/test_every_verb.py",)
"""The quick tests of the simulation, beside the guards' stories and the first case of each verb."""

PUSHED_DOWN = (
    "tests/contract/test_earlier_releases.py::test_unusual_values_restart_nothing",
    "tests/contract/test_recorded_metrics.py::test_the_alert_rules_fire_when_they_should",
    "tests/contract/test_status_stopped.py::test_what_the_configuration_keeps_stopped_is_told_from_what_it_cannot_start",
    "tests/unit/cli/test_guest_set.py::test_a_change_changes_what_was_asked_and_nothing_else",
)
"""Unit and contract tests that take turns, as the ten minutes have no room for them."""


def is_quick(test, marks):
    """Tell whether the test with this id and these marks is quick."""
    if marks & NEVER:
        return False
    names = {test, test.partition("[")[0], test.partition("::")[0]}
    if test.startswith(FOLDERS) and names.isdisjoint(PUSHED_DOWN):
        return True
    return not names.isdisjoint(_list_named())


@functools.cache
def _list_named():
    from tests.guards.catalogue import read_guards

    return {*SIMULATED, *(test for guard in read_guards() for test in guard.test_ids)}
