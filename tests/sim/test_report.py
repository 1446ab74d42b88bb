"""kvmha report on a cluster, and the daily one. The simulated Pacemaker logs no results, so no guest is away."""

from __future__ import annotations

import email.policy
import json

import pytest

from kvmha.host import dates
from kvmha.store.files import NOTIFY
from kvmha.tools.alert_conf import Recipients
from tests.sim import clusters, invariants
from tests.sim.verbs.alerts import MAILBOX, SENDMAIL

pytestmark = pytest.mark.covers("kvmha/features/report/")

HOUR_S = 3600


def with_report():
    """Return a cluster whose daily report is due at the next full hour."""
    world = clusters.three_nodes()
    due = dates.format_local(world.wall_clock() + HOUR_S, "%H:00")
    for node in world.nodes.values():
        node.files.put("/usr/local/sbin/sendmail", SENDMAIL, 0o755)
        node.files.put(MAILBOX, "")
        node.files.put(NOTIFY.path, NOTIFY.render(Recipients(mail=("root",), report=due)))
    return world


def take_reports(world):
    """Return the node and the subject of each report that was mailed, and empty the mailboxes."""
    reports = []
    for name, node in world.nodes.items():
        mails = (b"To: " + text for text in (b"\n" + node.files.read(MAILBOX)).split(b"\nTo: ")[1:])
        subjects = (email.message_from_bytes(mail, policy=email.policy.default)["Subject"] for mail in mails)
        reports += [(name, subject) for subject in subjects if "] report of " in subject]
        node.files.put(MAILBOX, "")
    return reports


def pass_hour(world):
    """Go on until the timers of the next full hour have run."""
    world.skip_time(HOUR_S - world.wall_clock() % HOUR_S)
    world.sleep(200)


def test_any_node_reports_and_names_one_that_gives_no_records():
    world = clusters.three_nodes()
    assert world.kvmha("n2", "report --since 10s", rc=0).out.startswith("no outage; ")
    report = json.loads(world.kvmha("n3", "report --since 400d --guest web1 --json", rc=0).out)
    assert [(each["name"], each["availability"]) for each in report["guests"]] == [("web1", None)]
    assert sorted(report["journals_since"]) == ["n1", "n2", "n3"]
    invariants.cut_power(world, world.nodes["n3"])
    assert "n3 gives no records" in world.kvmha("n1", "report --html -", rc=1).out


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("--guest web9", "no such guest: web9"),
        ("--since 1h --until 2h", "the period is empty"),
        ("--until 2999-01-01", "--until: in the future"),
        ("--html /no/such/folder/r.html", "--html: invalid path"),
        ("--send", "--send: no recipient"),
    ],
)
def test_bad_input_is_refused(words, error):
    assert error in clusters.three_nodes().kvmha("n1", f"report {words}", rc=2).err


@pytest.mark.slow
def test_the_cluster_sends_one_report_a_day_whichever_node_is_away():
    world = with_report()
    pass_hour(world)
    assert [node for node, _ in take_reports(world)] == ["n1"]
    world.kvmha("n2", "drain n1", rc=0)
    world.nodes["n1"].host.run("systemctl", "stop", "pacemaker", timeout=300)
    pass_hour(world)
    assert take_reports(world) == []
    world.skip_time(22 * HOUR_S)
    pass_hour(world)
    assert [node for node, _ in take_reports(world)] == ["n2"], world.story()
    world.nodes["n1"].host.run("systemctl", "start", "pacemaker", timeout=300)
    world.settle()
    world.kvmha("n2", "undrain n1", rc=0)
    pass_hour(world)
    assert take_reports(world) == []


@pytest.mark.slow
def test_the_next_node_sends_the_report_that_one_cannot_deliver():
    world = with_report()
    world.nodes["n1"].files.put("/usr/local/sbin/sendmail", "#!/bin/sh\nexit 75\n", 0o755)
    for _ in range(3):
        pass_hour(world)
    assert [node for node, _ in take_reports(world)] == ["n2"]


def test_a_report_is_sent_with_its_page_but_not_in_a_dry_run():
    world = clusters.three_nodes()
    files = world.nodes["n1"].files
    files.put("/usr/local/sbin/sendmail", SENDMAIL, 0o755)
    files.put("/etc/kvmha/alert.conf", "mail root\n")
    files.put(MAILBOX, "")
    assert "would send: mail root" in world.kvmha("n1", "report --send --dry-run", rc=0).out
    assert not files.read(MAILBOX)
    assert "sent: mail root" in world.kvmha("n1", "report --send", rc=0).out
    mail = email.message_from_bytes(files.read(MAILBOX), policy=email.policy.default)
    assert mail["Subject"].startswith("[kvmha] report of ")
    assert [part.get_content_type() for part in mail.iter_parts()] == ["text/plain", "text/html"]
