"""Which links count as dead, and when a certificate is worth a word."""

from __future__ import annotations

import pytest

from kvmha.policy.hosts.early_warnings import DAY_S, DeadLink, find_dead_links, find_warning_days


def test_a_link_is_dead_only_to_a_node_that_is_online_and_reached_by_another():
    second = {("1", node_id): False for node_id in "234"}
    connections = {("0", "2"): True, ("0", "3"): False, ("0", "4"): True, **second}
    assert find_dead_links(connections, {"2": "n2", "3": "n3"}) == [DeadLink(number="1", peer="n2")]


@pytest.mark.parametrize(("left", "days"), [(90.1, None), (90, 90), (30.1, 90), (29, 30), (0.1, 7), (-400, 0)])
def test_the_warnings_of_a_certificate(left, days):
    assert find_warning_days(left * DAY_S) == days
