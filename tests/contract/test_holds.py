"""Holds are written and read as 0.4.0 has them: in a mixed cluster, one release ends what the other has begun."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvmha.policy.cluster import holds as kinds
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import holds
from kvmha.tools.pacemaker.cib.holds import CibHold

RELEASED = Path(__file__).parent / "recorded/kvmha-0.4.0/holds.xml"
END = 1_800_000_000
DATED = {"until": END, "last_date": END}

WRITTEN = (
    CibHold(kind=kinds.MOVE, resource="moved", node="n2", avoided=("n1",), note="-was--and-", **DATED),
    CibHold(kind=kinds.RESTART, resource="restarted", node="n1", stopped_until=END - 60, note="-restarts", **DATED),
    CibHold(kind=kinds.DISK_COPY, resource="copied", node="n1", stopped_until=END, note="-was--and-", last_date=END),
    CibHold(kind=kinds.STAY, resource="stays", node="n1", note=".rule", **DATED),
    CibHold(kind=kinds.TARGET, resource="migrates", node="n2", note=".target", **DATED),
    CibHold(
        kind=kinds.SHUTDOWN, resource="shut", role="Promoted", stopped_until=END, note="-since-1799999400", **DATED
    ),
    CibHold(kind=kinds.CUT_NETWORK, resource="cut", avoided=("n1", "n2")),
    CibHold(kind=kinds.DEFERRED_START, resource="drbd-a-clone", node="n2"),
    CibHold(kind=kinds.TOO_SMALL, resource="drbd-b-clone", node="n2"),
    CibHold(kind=kinds.POOL_FULL, resource="drbd-c-clone", node="n2"),
    CibHold(kind=kinds.MISSING, resource="drbd-d-clone", node="n2"),
)
ONLY_READ = (
    CibHold(kind=kinds.EXCLUSION, resource="db1", node="n2", note="-rule"),
    CibHold(kind=kinds.NEW_DISK, resource="primary-e", node="n1"),
)


@pytest.fixture
def root():
    return cib.parse_tree(RELEASED.read_text())


def test_each_kind_of_the_release_is_read(root):
    assert holds.read(root) == (*WRITTEN, *ONLY_READ)
    assert {hold.kind for hold in holds.read(root)} == set(holds.FORMS)


def test_each_kind_is_written_as_the_release_wrote_it(root):
    holds.remove(root, ONLY_READ)
    released = cib.format_tree(root)
    holds.remove(root, WRITTEN)
    assert root.find(".//rsc_location") is None
    for hold in WRITTEN:
        holds.add(root, hold)
    assert cib.format_tree(root) == released


def test_a_hold_that_was_renewed_is_not_removed_for_what_it_was(root):
    old = holds.read(root, kinds.SHUTDOWN)
    holds.renew(root, old, END + 300)
    holds.remove(root, old)
    assert holds.find(root, "shut", kinds.SHUTDOWN).until == END + 300


@pytest.mark.parametrize("hold", WRITTEN[:3], ids=lambda hold: hold.kind)
def test_without_scores_a_hold_is_over_and_keeps_its_note(root, hold):
    holds.zero_scores(root, hold)
    assert holds.find(root, hold.resource) == hold.replace(until=0.0, stopped_until=0.0)


def test_a_ban_is_written_once(root):
    before = cib.format_tree(root)
    holds.add(root, WRITTEN[-1])
    assert cib.format_tree(root) == before


def test_the_constraints_of_others_are_no_holds():
    constraints = """
        <rsc_location id="cli-ban-web1-on-n1" rsc="web1" node="n1" score="-INFINITY"/>
        <rsc_location id="mine-on-n1-missing" rsc="web1" node="n1" score="-INFINITY"/>
        <rsc_location id="drbd-fence-by-handler-r0-ms" rsc="ms">
          <rule id="r" score="-INFINITY"><expression id="e" attribute="#uname" operation="ne" value="n1"/></rule>
        </rsc_location>"""
    assert cib.parse(f"<cib><configuration><constraints>{constraints}</constraints></configuration></cib>").holds == ()
