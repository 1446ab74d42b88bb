"""The notifications between the loss of the promoted node and the promotion of this one."""

from __future__ import annotations

import pytest

SCORE = "drbd-r0"


@pytest.fixture
def notify(act, drbd):
    """Return how to send a notification of the transition in which n1 takes over from n2."""
    drbd.find_peer(role="Primary")
    act("monitor")

    def send(notification, params=None, **nodes):
        kind, operation = notification.split("-")
        nodes = {"demote": "n2", "stop": "n2", "promote": "n1", **nodes}
        meta = {f"notify_{what}_uname": names for what, names in nodes.items()}
        drbd.ran.clear()
        assert act("notify", meta={"notify_type": kind, "notify_operation": operation, **meta}, **(params or {})) == 0
        return [argv[0] for argv in drbd.ran]

    return send


@pytest.mark.parametrize("has_drbd_noticed", [False, True])
def test_nothing_is_run_between_the_fencing_and_the_promotion(notify, act, drbd, has_drbd_noticed):
    drbd.cluster["n2"] = "unclean"
    if has_drbd_noticed:
        drbd.lose_peer()
    assert notify("pre-demote").count("crm_mon") == 1
    drbd.cluster["n2"] = "off"
    drbd.lose_peer()
    for notification in ("post-demote", "pre-stop", "post-stop", "pre-promote"):
        assert notify(notification) == []
    assert act("promote") == 0
    assert (drbd.role, drbd.attributes[SCORE]) == ("Primary", "10000")


def test_a_lost_node_is_found_under_its_name_in_the_cluster(notify, drbd):
    drbd.cluster = {"n1": "online", "beta": "unclean"}
    nodes = {"demote": "beta", "stop": "beta"}
    notify("pre-demote", {"node_map": "n2:beta"}, **nodes)
    assert notify("post-demote", {"node_map": "n2:beta"}, **nodes) == []


def test_a_peer_that_is_online_and_went_on_alone_takes_the_score_away(notify, drbd):
    notify("pre-demote")
    drbd.lose_peer()
    drbd.words["n2"] = {"drbd-data-r0": "went-on"}
    notify("post-demote")
    assert SCORE not in drbd.attributes


def test_an_earlier_takeover_does_not_count_for_the_next_demotion(notify, drbd):
    drbd.cluster["n2"] = "unclean"
    notify("pre-demote")
    drbd.cluster["n2"] = "online"
    notify("pre-demote")
    assert "drbdsetup" in notify("post-demote")


@pytest.mark.parametrize("nodes", [{"promote": "n3"}, {"promote": ""}, {"demote": ""}, {"stop": "n2 n3"}])
def test_a_transition_that_does_something_else_is_looked_at(notify, drbd, nodes):
    drbd.cluster["n2"] = "unclean"
    notify("pre-demote")
    assert "drbdsetup" in notify("post-stop", **nodes)


@pytest.mark.parametrize(("disk", "cluster"), [("Inconsistent", {"n2": "unclean"}), ("UpToDate", None)])
def test_without_current_data_or_an_answer_of_the_cluster_the_score_is_updated(notify, drbd, disk, cluster):
    drbd.disk = disk
    drbd.cluster = cluster
    notify("pre-demote")
    drbd.lose_peer()
    assert "crm_attribute" in notify("post-demote")


def test_the_promotion_still_refuses_data_that_became_outdated_meanwhile(notify, act, drbd):
    drbd.cluster["n2"] = "unclean"
    notify("pre-demote")
    drbd.lose_peer()
    drbd.disk = "Outdated"
    drbd.cluster["n2"] = "off"
    notify("post-demote")
    assert act("promote") == 1
    assert (drbd.role, SCORE in drbd.attributes) == ("Secondary", False)
