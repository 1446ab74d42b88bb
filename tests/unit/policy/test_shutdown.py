"""Waves of a shutdown, what a battery leaves of them, and whether a node goes alone."""

from __future__ import annotations

import pytest

from kvmha.policy.maintenance.shutdown import (
    UpsState,
    Wave,
    can_drain,
    cut_times,
    format_waves,
    predict_seconds,
    stop_waves,
)

AFTER = {"web1": ("db1",), "web2": ("db1",), "db1": ("router",), "router": ()}
WAVES = stop_waves(AFTER, {"web1": 60, "web2": 90, "db1": 150, "router": 60})

MAINS = UpsState(is_on_battery=False)
BATTERY = UpsState(is_on_battery=True)


def test_guests_stop_in_the_reverse_of_their_start():
    assert format_waves(WAVES) == "web1, web2 (90 s), then db1 (150 s), then router (60 s)"
    assert predict_seconds(WAVES) == 360


def test_a_guest_that_does_not_run_takes_no_time_and_one_of_the_shell_agent_comes_last():
    waves = stop_waves(AFTER, {"web1": 60, "old": 20})
    assert waves == (Wave(guests=("web1",), seconds=60), Wave(guests=("old",), seconds=20))


@pytest.mark.parametrize(
    ("battery_s", "times"), [(1000, (730, 880, 940)), (360, (90, 240, 300)), (160, (30, 80, 100)), (20, (3, 8, 10))]
)
def test_a_slow_wave_leaves_the_later_ones_and_the_nodes_their_share(battery_s, times):
    assert cut_times(WAVES, battery_s) == pytest.approx(times)


def test_an_empty_battery_leaves_nothing():
    assert cut_times(WAVES, -5) == (0, 0, 0)


@pytest.mark.parametrize(
    ("upses", "states", "voting", "drains"),
    [
        pytest.param("ab", {"b": MAINS}, "12", True, id="pair"),
        pytest.param("aa", {"a": MAINS}, "12", False, id="one-ups"),
        pytest.param("ab", {"b": BATTERY}, "12", False, id="dead-street"),
        pytest.param("ab", {"b": MAINS.replace(is_forced=True)}, "12", False, id="about-to-be-switched-off"),
        pytest.param("ab", {"b": None}, "12", False, id="silent"),
        pytest.param("ab", {"b": MAINS}, "1", False, id="other-is-away"),
        pytest.param("abb", {"b": MAINS}, "123", True, id="one-of-three"),
        pytest.param("aab", {"b": MAINS}, "123", False, id="no-quorum-afterwards"),
        pytest.param("abc", {"b": MAINS, "c": MAINS}, "12", False, id="third-is-away"),
        pytest.param("", {}, "12", False, id="not-described"),
    ],
)
def test_a_node_goes_alone_only_if_the_others_can_go_on(upses, states, voting, drains):
    by_node = {str(number): ups for number, ups in enumerate(upses, 1)}
    assert can_drain("1", by_node, states, list(voting)) is drains
