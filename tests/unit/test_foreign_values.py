"""A foreign value becomes a state once, where it is read: a promotion score, the kind of a fence device, a time."""

from __future__ import annotations

import re

import pytest

from kvmha.cluster.state.resources import replica_scores
from kvmha.tools.pacemaker import cib, crm_mon

READERS = {
    "a promotion score": (
        r"(replica|each)\.score( or 0\))? *[<>]=? *[A-Z1-9]|\bscores?(\.get\(.*\))? *[<>]=? *(\d{2}|\w*_SCORE)"
        r"|score > self\.remote",
        {"promotion.py"},
    ),
    "the four scores": (r"def parse_scores|[\"']0 10 1000 ", {"promotion.py", "params.py"}),
    "kinds of fence agents": (
        r"\"(fence_(sbd|watchdog|kdump|scsi|apc\w*|i(lo|drac|pmilan)\w*|drac\w*)|external/\w+)\"",
        {"power_agents.py", "fencing_levels.py", "fence_agents.py"},
    ),
    "Pacemaker's durations": (r"\"ms\": *1\b|\(ms\|", {"times.py"}),
    "dates as text": (r"\.fromisoformat\(|\.strptime\(", {"crm_mon.py", "crm_mon_report.py", "answers.py", "x509.py"}),
    "the formats of dates": (r"\.strftime\(", {"dates.py"}),
    "an agent's name in crm_mon": (r"\.replace\(\"::\"", {"crm_mon.py"}),
    "the names of our agents": (r"= \"ocf:kvmha:(VirtualDomain|DRBD|FloatingIP)\"", {"agent_names.py"}),
}
"""What reads each, and the files that may have that. Each program has its own form of a date."""


def test_each_foreign_value_has_one_reader(checkout):
    texts = [(path.name, path.read_text()) for path in checkout.glob("kvmha/**/*.py") if path.parent.name != "lab"]
    found = {what: {name for name, text in texts if re.search(form, text)} for what, (form, _) in READERS.items()}
    assert found == {what: names for what, (_, names) in READERS.items()}


@pytest.mark.parametrize(
    ("scale", "score", "is_up_to_date", "is_alone"),
    [
        ("", "10000", True, False),
        ("", "1000", True, True),
        ("", "999", False, False),
        ("", "INFINITY", False, False),
        ("3 2 1", "1000", True, True),
        ("0 1000 5000 10000", "1000", False, False),
        ("0 1000 5000 10000", "5000", True, True),
        ("0 1 50 500", "500", True, False),
        ("0 1 50 500", "1", False, False),
        pytest.param("0 50 50 500", "50", False, True, id="two cases with one score"),
        pytest.param("0 1 500 500", "500", True, False, id="alone or not"),
        pytest.param("0 10 20000 30000", "10102", True, False, id="lowered by DRBD 9"),
    ],
)
def test_a_promotion_score_is_read_by_the_scores_of_its_resource(scale, score, is_up_to_date, is_alone):
    live = cib.parse(
        '<cib><configuration><resources><primitive id="d" class="ocf" provider="kvmha" type="DRBD">'
        '<instance_attributes id="p"><nvpair id="r" name="drbd_resource" value="r0"/>'
        f'<nvpair id="s" name="adjust_master_score" value="{scale}"/></instance_attributes>'
        "</primitive></resources></configuration></cib>"
    )
    (replica,) = replica_scores(live, {"n1": {"drbd-promotion-score-r0": score}})
    assert (replica.is_up_to_date, replica.is_alone) == (is_up_to_date, is_alone)


def test_an_agent_has_one_name_in_all_versions_of_crm_mon():
    resource = '<resource id="d" resource_agent="ocf::kvmha:DRBD"/>'
    xml = f"<pacemaker-result><summary/><nodes/><resources>{resource}</resources></pacemaker-result>"
    assert crm_mon.parse(xml).resource("d").agent == "ocf:kvmha:DRBD"
