"""The backups of a guest follow its new name, in the repository itself."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.backup_store import catalog, cluster_records, repository
from kvmha.errors import UserError
from kvmha.features.backup.renamed_guest import BackupArchive
from kvmha.store import blocks
from kvmha.tools.pacemaker.cib import own_properties
from tests.zoo.animals import FOLDER

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/guests/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)


def test_backups_until_the_rename_have_the_new_name_and_later_ones_are_of_another_guest(guest):
    node = guest.node
    copies = BackupArchive(guest.node)
    guest.define(vda=guest.image("a.qcow2", 1, 4, 2))
    # No repository is there yet.
    assert copies.find_objections("web1", "shop") == []
    guest.back_up()
    (first,) = guest.backups()
    digests = guest.digests()
    assert "an earlier guest has backups" in copies.find_objections("db1", "web1")[0]

    at = guest.wall_clock()
    for _ in range(2):
        copies.follow("web1", "shop", at)
    assert "no backup" in guest.kvmha("list web1", code=1)
    guest.io("vda", "write -P 7 0 1M")
    guest.back_up()
    assert first["id"] not in [backup["id"] for backup in guest.backups()]
    guest.kvmha("prune")

    place = f"--repository {FOLDER}/repository --password-file {FOLDER}/password"
    (kept,) = json.loads(guest.kvmha(f"list shop --json {place}"))
    assert kept == {**first, "guest": "shop", "made_as": "web1"}
    guest.kvmha(f"restore shop --as {FOLDER}/restored {place}")
    assert guest.sh("sha256sum restored/vda.img").split()[0] == digests["vda"]

    restic = repository.open_repository(node, cluster_records.read_known(node).settings)
    catalog.protect_backup(restic, catalog.find_backups(restic, "shop")[0])
    assert catalog.find_backups(restic, "shop")[0].is_protected
    assert len(restic.snapshots(tags=(catalog.RENAMED,))) == 1


def test_the_backups_of_another_cluster_are_not_taken_from_its_guest(guest, monkeypatch):
    copies = BackupArchive(guest.node)
    guest.define(vda=guest.image("a.qcow2", 1, 4, 2))
    guest.back_up()
    assert copies.find_objections("web1", "shop") == []
    # A cluster with another key, and without the record.
    monkeypatch.setattr(repository, "name_cluster", lambda _host: "other")
    own_properties.write(guest.node.pacemaker.root, blocks.BACKUPS, {})
    with pytest.raises(UserError, match="this cluster did not make its backup"):
        copies.find_objections("web1", "shop")
