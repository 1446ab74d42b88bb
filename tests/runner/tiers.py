"""Which tests are quick: those that plain pytest runs, in ten minutes on two processors and without root."""

from __future__ import annotations

import functools

FOLDERS = ("tests/unit/", "tests/contract/", "tests/sim/contract/")

NEVER = {"slow", "soak", "system", "lab", "vagrant", "in_node"}
"""A test with one of these marks is not quick."""

SIMULATED = ("tests/sim/test_every_verb.py", "tests/sim/test_remedies.py::test_a_wrong_remedy_is_noticed")
"""The quick tests of the simulation, beside the guards' stories and the first case of each verb."""

PUSHED_DOWN = (
    "tests/contract/test_agents.py::test_each_wrong_parameter_of_a_guest_is_named_with_its_value",
    "tests/contract/test_check_remedies.py::test_no_rule_has_a_command_that_is_not_run_here",
    "tests/contract/test_command_imports.py::test_the_help_of_a_verb_does_not_load_what_the_verb_works_with",
    "tests/contract/test_earlier_releases.py::test_no_parameter_restarts_for_a_word_that_yaml_takes_for_a_boolean",
    "tests/contract/test_earlier_releases.py::test_unusual_values_restart_nothing",
    "tests/contract/test_layouts.py::test_a_healthy_layout_raises_no_alarm",
    "tests/contract/test_layouts.py::test_a_tie_is_missed_exactly_where_the_scheduler_lacks_it",
    "tests/contract/test_quorum.py::test_every_partition_is_judged_as_votequorum_judges_it",
    "tests/contract/test_quorum.py::test_nodes_that_boot_into_parts_are_judged_as_votequorum_judges_them",
    "tests/contract/test_recorded_metrics.py::test_the_alert_rules_fire_when_they_should",
    "tests/contract/test_shell_migration_uri.py::test_after_an_adoption_the_memory_goes_where_it_went",
    "tests/contract/test_status_stopped.py::test_what_the_configuration_keeps_stopped_is_told_from_what_it_cannot_start",
    "tests/contract/test_whatif.py::test_a_guest_is_not_promised_to_nodes_that_report_a_missing_file",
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
