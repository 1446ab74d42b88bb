"""A dry run of each verb leaves the cluster, the repository and the guest as they are."""

from __future__ import annotations

import json

import pytest

from kvmha.tools.pacemaker import cib
from tests.backups.guest import DAY
from tests.zoo.animals import FOLDER

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)


def read_state(guest):
    """Return what a command could change. A lock of restic's that has come and gone does not count."""
    files = guest.sh("find . -type f -not -path './cache/*' -printf '%p %s %C@\\n' | sort")
    blocks = guest.sh("""virsh qemu-monitor-command web1 '{"execute":"query-block"}'""") if guest.runs else "{}"
    configuration = cib.format_tree(guest.node.pacemaker.root)
    return files, json.loads(blocks).get("return"), configuration, list(guest.journal), list(guest.alerts)


def dry(guest, line, code=0):
    before = read_state(guest)
    output = guest.kvmha(f"{line} --dry-run", code)
    assert read_state(guest) == before
    return json.loads(output) if "--json" in line else output


@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
def test_a_backup_is_checked_and_not_made(guest, is_running):
    guest.new_cluster(repository=f"{FOLDER}/first")
    (guest.start if is_running else guest.define)(vda=guest.image("a.qcow2", 1, 16, 12))
    assert dry(guest, "run web1") == "web1: would be backed up\ndry run: nothing was changed\n"
    assert [(each["record"], each["dry_run"]) for each in dry(guest, "run web1 --json")] == [(None, True)]


def test_backups_of_another_cluster_are_refused_and_not_protected(guest):
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    guest.back_up()
    guest.new_cluster()
    assert "this cluster did not make its backup" in dry(guest, "run web1", code=1)
    assert "would be backed up" in dry(guest, "run web1 --override")


def test_the_verbs_on_existing_backups(guest):
    guest.new_cluster("keep: {within: 0m, by_hand: 0}")
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    guest.back_up()
    guest.back_up()
    first, last = (backup["id"] for backup in guest.backups())
    assert dry(guest, "verify --json") == [{"address": f"{FOLDER}/repository", "damage": "", "dry_run": True}]
    for line, ids in (("prune", [first]), (f"remove web1 {first}", [first]), ("remove web1 --all", [first, last])):
        assert [(each["id"], each["dry_run"]) for each in dry(guest, f"{line} --json")] == [(id_, True) for id_ in ids]
    assert f"web1: would be started from backup {last}" in dry(guest, "prove web1")
    assert dry(guest, "prove web1 --json")["dry_run"] is True
    assert "has to be stopped" in dry(guest, "restore web1", code=2)
    guest.ahead_s += 2 * DAY
    due = dry(guest, "run --due")
    for line in ("web1: would be backed up", "repository: would be verified", "web1: would be started from its backup"):
        assert line in due
    guest.stop()
    assert "would overwrite vda" in dry(guest, "restore web1 --verify")
