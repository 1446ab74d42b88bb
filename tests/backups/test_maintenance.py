"""The repositories are verified, copied and cleaned, and no recovery destroys a backup."""

from __future__ import annotations

import os
import random
import re
import shutil

import pytest

from kvmha.features.backup import maintenance
from kvmha.host import Host
from tests.backups.guest import DAY, MIB
from tests.conftest import CHECKOUT
from tests.zoo.animals import FOLDER

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)

RESTIC = f"restic -r {FOLDER}/repository -p password --no-cache"


def fill(guest, seed, mib):
    """Write data that nothing packs."""
    (guest.folder / "data").write_bytes(random.Random(seed).randbytes(mib * MIB))
    guest.io("vda", f"write -s {FOLDER}/data 0 {mib}M")


def largest_pack(guest, repository="repository"):
    return max((guest.folder / repository).glob("data/*/*"), key=lambda path: path.stat().st_size)


def damage(pack):
    with pack.open("r+b") as file:
        file.seek(100)
        file.write(b"xx")


@pytest.mark.parametrize("harm", [damage, pytest.param(os.remove, marks=pytest.mark.slow(rare="a pack is gone"))])
def test_damage_is_found_and_repaired_as_the_manual_says(guest, harm):
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    fill(guest, 1, 6)
    guest.back_up("--due")
    assert f"{FOLDER}/repository: verified just now" in guest.kvmha("status")
    pack = largest_pack(guest)
    harm(pack)
    if harm is damage:
        # restic tries for minutes to fetch a pack that is gone.
        assert "ciphertext verification failed" in guest.kvmha(f"restore web1 --as {FOLDER}/x", code=1)
    for _ in range(5):
        guest.ahead_s += 7 * DAY + 60
        guest.node.kvmha(("backup", "run", "--due"))
        if guest.alerts:
            break
    assert [alert.kind for alert in guest.alerts] == ["backup-damaged"]
    assert pack.name[:8] in guest.kvmha("status", code=1)
    pack.unlink(missing_ok=True)
    guest.sh(f"{RESTIC} rebuild-index")
    guest.check("--all --full")
    page = (CHECKOUT / "docs/backup.md").read_text()
    (find,) = re.findall(r"^ +(restic check .*)$", page.partition("## Repair a repository")[2], re.MULTILINE)
    ids = guest.sh(f"export HOME=$PWD RESTIC_REPOSITORY=repository RESTIC_PASSWORD_FILE=password\n{find}").split()
    assert guest.backups()[-1]["id"] not in ids
    if ids:
        guest.kvmha(f"remove web1 {' '.join(ids)} --confirm web1")
    assert guest.kvmha("verify").endswith(": whole\n")
    guest.node.kvmha(("backup", "run", "--due"))
    assert [alert.kind for alert in guest.alerts] == ["backup-damaged", "over"]
    for backup in guest.backups():
        assert guest.restored(f"--id {backup['id']}") == guest.digests()
    guest.kvmha("status")


@pytest.mark.slow(rare="a repository that has lost data")
def test_a_backup_reads_all_if_the_repository_has_lost_data_of_the_one_before(guest):
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    fill(guest, 1, 12)
    guest.back_up()
    largest_pack(guest).unlink()
    guest.sh(f"{RESTIC} rebuild-index")
    guest.check()


def test_the_second_repository_gets_copies_beside_backups_and_is_verified(guest, monkeypatch):
    guest.new_cluster(f"offsite: {FOLDER}/offsite, every: 1h")
    guest.workplace.make_repository("offsite")
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    fill(guest, 1, 6)
    monkeypatch.setattr(maintenance, "LOOK_INTERVAL_S", 0.0)
    copy = maintenance.copy_backups

    def copy_for_an_hour(*words):
        guest.ahead_s += 3600
        copy(*words)

    with monkeypatch.context() as patch:
        patch.setattr(maintenance, "copy_backups", copy_for_an_hour)
        guest.back_up("--due")
    assert len(guest.backups()) == 2, "the copy has not kept the next backup waiting"
    guest.kvmha("run --due")
    assert f"{FOLDER}/offsite: copied just now, verified just now" in guest.kvmha("status")
    offsite = f"--repository {FOLDER}/offsite --password-file {FOLDER}/password"
    assert [each["at"] for each in guest.backups(offsite)] == [each["at"] for each in guest.backups()]
    assert guest.restored(offsite) == guest.digests()
    guest.kvmha(f"remove web1 {guest.backups()[0]['id']} --confirm web1")
    assert len(guest.backups()) == len(guest.backups(offsite)) == 1
    assert "no usable backup would be left" in guest.kvmha(f"remove web1 {guest.backups()[0]['id']}", code=2)
    damage(largest_pack(guest, "offsite"))
    assert f"{FOLDER}/offsite: damaged: " in guest.kvmha("verify", code=1)


@pytest.mark.slow(rare="a new cluster meets the backups of a lost one, with a guest of the same name")
@pytest.mark.parametrize("survivor", ["repository", "offsite"])
def test_a_new_cluster_leaves_the_backups_of_the_old_one_alone_until_it_has_restored(guest, survivor):
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    guest.back_up("--due")
    good = guest.digests()
    where = f"--repository {FOLDER}/{survivor} --password-file {FOLDER}/password"
    guest.stop()
    if survivor == "offsite":
        guest.sh("mv repository offsite")
        guest.workplace.make_repository("repository")
    (backup,) = guest.backups(where)
    guest.new_cluster(
        f"offsite: {FOLDER}/offsite, keep: {{within: 0m}}" if survivor == "offsite" else "keep: {within: 0m}"
    )
    guest.start(vda=guest.image("a.qcow2", 0, 16, 0))
    for words in ("--due", "web1"):
        assert f"this cluster did not make its backup {backup['id']}" in guest.kvmha(f"run {words}", code=1)
    assert "did not make" in guest.kvmha("status", code=1)
    assert [alert.kind for alert in guest.alerts] == ["backup-failed"]
    guest.stop()
    guest.kvmha(f"restore web1 --confirm web1 {where}")
    assert guest.digests() == good
    guest.start()
    guest.ahead_s += DAY
    guest.check("--due")


@pytest.mark.slow(rare="a new cluster overrides the backups of a lost one")
def test_a_cluster_that_is_told_to_go_on_keeps_the_last_backup_of_the_old_one(guest):
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    guest.back_up("--due")
    good = guest.digests()
    guest.new_cluster("keep: {within: 0m, by_hand: 0}")
    guest.io("vda", "write -P 0 0 16M")
    guest.back_up("web1 --override")
    guest.back_up()
    old, first, last = guest.backups()
    assert f"would remove backup {first['id']}" in guest.kvmha("prune --dry-run")
    guest.kvmha("run --due")
    assert [each["id"] for each in guest.backups()] == [old["id"], last["id"]]
    assert [line for line in guest.journal if f"web1: removed backup {first['id']} of 2027-01-15" in line]
    assert guest.restored(f"--id {old['id']}") == good


@pytest.mark.slow(rare="ransomware in a guest")
def test_a_guest_that_is_being_encrypted_raises_an_alert_and_keeps_the_backup_before(guest):
    guest.new_cluster("keep: {within: 0m, by_hand: 0}")
    guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
    for seed, mib in enumerate((12, 1, 1)):
        fill(guest, seed, mib)
        guest.back_up()
    assert guest.alerts == []
    good = guest.backups()[-1]["id"]
    fill(guest, 9, 16)
    assert f"backup {good} is now protected" in guest.kvmha("run web1")
    assert [alert.kind for alert in guest.alerts] == ["backup-unusual"]
    guest.back_up()
    guest.kvmha("prune")
    assert [each["is_protected"] and each["id"] for each in guest.backups()] == [good, False]


def test_a_repository_from_which_the_nodes_cannot_remove(guest):
    if not shutil.which("rclone"):
        pytest.skip("rclone is not installed")
    argv = ("rclone", "serve", "restic", "--append-only", "--addr", "127.0.0.1:8000", f"{FOLDER}/repository")
    server = Host.start(guest.node, *argv, log=f"{FOLDER}/rclone.log")
    try:
        guest.sh("for _ in $(seq 100); do ss -Hltn sport 8000 | grep -q . && exit; sleep 0.1; done; exit 1")
        guest.new_cluster("append_only: [repository], keep: {within: 0m, by_hand: 0}", "'rest:http://127.0.0.1:8000/'")
        guest.start(vda=guest.image("a.qcow2", 1, 16, 12))
        for words in ("web1", "--due", "web1"):
            guest.ahead_s += 3600
            guest.check(words)
        assert "verified 60 minutes ago" in guest.kvmha("status")
        # Whoever has taken a node over can remove nothing.
        assert guest.node.kvmha(("backup", "prune")).rc == 1
        assert len(guest.backups()) == 2
        (guest.folder / "cluster.yaml").write_text(guest.description)
        assert "removed backup" in guest.kvmha(f"prune {FOLDER}/cluster.yaml --repository {FOLDER}/repository")
    finally:
        guest.node.end(server)
    assert len(guest.backups(f"--repository {FOLDER}/repository --password-file {FOLDER}/password")) == 1
