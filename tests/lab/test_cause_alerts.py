"""A real cluster and a real SMTP server: a fault is one mail with its cause, and one when it is over."""

from __future__ import annotations

import pytest

from kvmha.features.reconcile.cause_alerts import TURN_S
from kvmha.store.attributes import ALERT_TEST
from tests.lab import mail_server
from tests.lab.test_update import FIRST, KERNEL, PACKAGE, archive, update

__all__ = ["archive", "update"]

pytestmark = [
    pytest.mark.slow(rare="it waits for a second node's turn to send, which must not come"),
    pytest.mark.timeout(1200),
    pytest.mark.covers("kvmha/alert/", "kvmha/features/reconcile/"),
]

QUIET_S = TURN_S + 30


@pytest.fixture
def inbox(cluster, tmp_path):
    # A fencing of an earlier test would be news.
    for node in cluster.nodes:
        cluster.run("n1", "stonith_admin", "--history", node, "--cleanup")
    with mail_server.notified(cluster.lab, tmp_path) as inbox:
        yield inbox


def assert_mails(cluster, inbox, *subjects):
    cluster.wait("the mail has arrived", lambda: len(inbox.list_subjects()) >= len(subjects), limit=180)
    cluster.host.sleep(QUIET_S)
    print(inbox.read()[-1] if subjects else "no mail")
    assert inbox.list_subjects() == [f"{cluster.plan.name}: {subject}" for subject in subjects]


def test_one_command_sends_a_test_from_each_node(cluster, inbox):
    try:
        cluster.run("n2", "kvmha", "alerts", "--test", timeout=180)
        assert sorted(mail["Subject"] for mail in inbox.read()) == [
            f"[kvmha] test from {each}" for each in cluster.nodes
        ]
        assert {node.attributes[ALERT_TEST.place] for node in cluster.status().nodes} == {"arrived"}
    finally:
        for node in cluster.nodes:
            cluster.run("n1", "crm_attribute", "--node", node, "--name", ALERT_TEST.place, "--delete")


def test_a_dead_link(cluster, inbox):
    cause = "corosync's link 1 is dead between n1 and n2; corosync's link 1 is dead between n2 and n3"
    cluster.lab.cut("n2", 1)
    try:
        assert_mails(cluster, inbox, cause)
    finally:
        cluster.lab.heal("n2")
    assert_mails(cluster, inbox, cause, f"over: {cause}")


def test_a_power_cut_of_the_node_that_sends_first(cluster, inbox):
    cause = "n1 is offline: it was fenced"
    cluster.lab.power("n1", "dead")
    try:
        cluster.wait("the cause is told", lambda: any(cause in each for each in inbox.list_subjects()), limit=180)
        cluster.host.sleep(QUIET_S)
    finally:
        cluster.lab.power("n1", "on")
        cluster.restore()
    assert_mails(cluster, inbox, cause, f"over: {cause}")


def test_a_rolling_update_is_no_alarm(cluster, inbox, update):
    boots = update.boots()
    update.publish(PACKAGE, KERNEL)
    update("run", "--node", FIRST)
    assert [node for node, boot in update.boots().items() if boot != boots[node]] == [FIRST]
    assert_mails(cluster, inbox)
