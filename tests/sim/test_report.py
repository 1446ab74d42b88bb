"""kvmha report on a cluster. The simulated Pacemaker logs no results, so no guest is away."""

from __future__ import annotations

import email.policy
import json

import pytest

from tests.sim import clusters, invariants
from tests.sim.verbs.alerts import MAILBOX, SENDMAIL

pytestmark = pytest.mark.covers("kvmha/features/report/")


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
