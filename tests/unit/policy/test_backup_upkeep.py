"""When the repositories are looked after, and by whom."""

from __future__ import annotations

import pytest

from kvmha.policy.backups import backup_upkeep
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord, UpkeepRecord, format_record, parse_upkeep
from kvmha.policy.backups.backup_upkeep import COPY, PRUNE, PRUNE_OFFSITE, VERIFY, VERIFY_OFFSITE
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.policy.values.units import DAY_S
from kvmha.store import blocks
from kvmha.store.attributes import RUNNING_BACKUP

NOW = 1_800_000_000.0
"""08:00 UTC."""
KNOWN = ClusterBackups(
    settings=BackupSettings(repository="/srv/backup", offsite="/far", password_file="/key"),
    backups={"a": BackupRecord(at=NOW - 60), "b": BackupRecord(at=NOW - DAY_S)},
)
DONE = UpkeepRecord(
    copied_at=NOW - 30, pruned_at=NOW - DAY_S, offsite_pruned_at=NOW - DAY_S + 300, verified_at=NOW - DAY_S,
    offsite_verified_at=NOW - DAY_S, first_at=NOW - 90 * DAY_S,
)  # fmt: skip
AT_NIGHT = KNOWN.settings.replace(window="22:00-06:00")
WEEK_AGO = NOW - 7 * DAY_S
LONG_AGO = NOW - 20 * DAY_S


def after(settings=KNOWN.settings, **changes):
    return KNOWN.replace(settings=settings, upkeep=DONE.replace(**changes))


@pytest.mark.parametrize(
    ("known", "tasks"),
    [
        pytest.param(KNOWN, (COPY, VERIFY, PRUNE), id="never-done"),
        pytest.param(KNOWN.replace(backups={}), (), id="no-backup-yet"),
        pytest.param(after(), (), id="all-done"),
        pytest.param(after(copied_at=NOW - 90), (COPY,), id="a-new-backup"),
        pytest.param(
            after().replace(backups={"a": BackupRecord(at=NOW - 60, seconds=50)}), (COPY,), id="it-ended-after-the-copy"
        ),
        pytest.param(after(pruned_at=WEEK_AGO, verified_at=WEEK_AGO), (VERIFY, PRUNE), id="a-week-later"),
        pytest.param(after(offsite_pruned_at=WEEK_AGO), (PRUNE_OFFSITE,), id="after-the-first"),
        pytest.param(after(offsite_verified_at=WEEK_AGO), (VERIFY_OFFSITE,), id="the-second-is-verified"),
        pytest.param(after(copied_at=0.0, failed_at=NOW - 60), (), id="just-failed"),
        pytest.param(after(copied_at=NOW + DAY_S), (COPY,), id="by-a-wrong-clock"),
        pytest.param(KNOWN.replace(settings=AT_NIGHT), (COPY,), id="the-window-is-closed"),
        pytest.param(after(AT_NIGHT, pruned_at=WEEK_AGO), (), id="waiting-for-the-window"),
        pytest.param(after(AT_NIGHT, pruned_at=WEEK_AGO - DAY_S), (PRUNE,), id="backups-fill-the-window"),
        pytest.param(after(pruned_at=WEEK_AGO, offsite_pruned_at=LONG_AGO, damage="x"), (), id="damaged"),
        pytest.param(
            after(KNOWN.settings.replace(append_only=("repository",)), pruned_at=0.0, offsite_pruned_at=WEEK_AGO),
            (PRUNE_OFFSITE,), id="append-only",
        ),
        pytest.param(KNOWN.replace(settings=KNOWN.settings.replace(offsite="")), (VERIFY, PRUNE), id="no-second-one"),
    ],
)  # fmt: skip
def test_copies_are_made_after_backups_and_old_data_goes_once_a_week(known, tasks):
    assert backup_upkeep.list_due_tasks(known, now=NOW) == tasks


@pytest.mark.parametrize(
    ("known", "problems"),
    [
        (after(), ["", ""]),
        (KNOWN, ["", ""]),
        (after(copied_at=NOW - 3 * DAY_S), ["", "lacks backups, copied 3 days ago"]),
        (after(copied_at=0.0, verified_at=0.0), ["never verified", "lacks backups, never copied"]),
        (after(verified_at=LONG_AGO, offsite_damage="pack 1"), ["verified 20 days ago", "damaged: pack 1"]),
    ],
)
def test_what_was_not_done_for_long_is_a_problem(known, problems):
    assert [place.problem for place in backup_upkeep.judge_repositories(known, now=NOW)] == problems


def test_the_first_usable_node_does_it_while_nobody_makes_a_backup():
    nodes = (Node(name="n1", is_standby=True), Node(name="n2"), Node(name="n3"))
    quiet = ClusterSnapshot(is_quorate=True, nodes=nodes)
    assert backup_upkeep.choose_node(quiet) == "n2"
    assert backup_upkeep.choose_node(quiet.replace(is_quorate=False)) == ""
    busy = quiet.replace(nodes=(*nodes[:2], Node(name="n3", attributes={f"{RUNNING_BACKUP.place}web1": "1"})))
    assert backup_upkeep.choose_node(busy) == ""


def test_what_is_written_is_read_back():
    assert parse_upkeep({blocks.UPKEEP.name: format_record(DONE)}) == DONE
    assert parse_upkeep({}) == parse_upkeep({blocks.UPKEEP.name: "{}"}) == UpkeepRecord()
