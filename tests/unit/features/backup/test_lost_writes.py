"""A repository whose server lost its power before the files of the last backup had reached its disk."""

from __future__ import annotations

import random
import shutil

import pytest

from kvmha.actions.backup_store.catalog import find_backups
from kvmha.features.backup.maintenance import copy_backups
from kvmha.tools.restic import RepositoryMissingError, Restic, ResticError
from tests.backup_workplace import MIB, PIECE, leftovers
from tests.unit.features.backup.test_store import restored


def list_files(folder):
    return {path for path in folder.rglob("*") if path.is_file()}


def back_up_and_lose(workplace, kinds):
    """Make two backups, and empty the second one's files of some kinds, as ext4 leaves them; return both."""
    folder = workplace.folder / "repository"
    workplace.restic.can_lose_writes = True
    workplace.write(0, random.Random(1).randbytes(MIB))
    first, _ = workplace.back_up()
    before = list_files(folder)
    second, _ = workplace.back_up(first, [workplace.write(PIECE, random.Random(2).randbytes(MIB))])
    for path in list_files(folder) - before:
        if path.relative_to(folder).parts[0] in kinds:
            path.write_bytes(b"")
    if "locks" in kinds:
        (folder / "locks" / ("ab" * 32)).touch()
    return first, second


def test_only_sftp_is_checked(workplace):
    addresses = ("sftp:nas:/srv", "sftp://nas//srv", "/srv/sftp:a", "s3:https://example.net/a")
    assert [Restic(workplace.host, address, "").can_lose_writes for address in addresses] == [True, True, False, False]


@pytest.mark.parametrize("kinds", ["data", "index", "snapshots", "index snapshots", "data index snapshots locks"])
def test_the_next_backup_is_whole_also_for_a_node_without_the_cache(workplace, kinds):
    first, second = back_up_and_lose(workplace, kinds.split())
    third, _ = workplace.back_up(second, [])
    assert workplace.backups() == [first.id, *([] if "snapshots" in kinds else [second.id]), third.id]
    shutil.rmtree(workplace.folder / "cache")
    assert restored(workplace, third) == workplace.digest()
    assert leftovers(workplace.folder) == []


def test_the_index_of_a_whole_repository_is_left_alone(workplace):
    _, second = back_up_and_lose(workplace, ())
    index = list_files(workplace.folder / "repository/index")
    _, cost = workplace.back_up(second, [])
    assert cost.bytes_read < 2 * PIECE
    assert list_files(workplace.folder / "repository/index") >= index


def test_a_restore_says_how_the_index_is_repaired(workplace):
    first, _ = back_up_and_lose(workplace, ["index"])
    shutil.rmtree(workplace.folder / "cache")
    with pytest.raises(ResticError, match=r"index is damaged \(run restic rebuild-index\)"):
        restored(workplace, first)


def test_the_second_repository_gets_again_what_it_has_lost(workplace):
    backup, _ = workplace.back_up(None, [workplace.write(0, random.Random(1).randbytes(MIB))])
    offsite = workplace.make_repository("offsite")
    offsite.can_lose_writes = True
    copy_backups(workplace.restic, offsite)
    for kind in ("data", "index", "snapshots"):
        for path in list_files(workplace.folder / "offsite" / kind):
            path.write_bytes(b"")
    copy_backups(workplace.restic, offsite)
    shutil.rmtree(workplace.folder / "cache")
    workplace.restic = offsite
    (backup,) = find_backups(offsite)
    assert restored(workplace, backup) == workplace.digest()


def test_another_error_of_the_check_keeps_its_reason(workplace):
    with pytest.raises(RepositoryMissingError):
        workplace.repository("missing").is_index_damaged()
    (workplace.folder / "wrong").write_text("wrong\n")
    with pytest.raises(ResticError, match="wrong password"):
        workplace.repository("repository", "wrong").is_index_damaged()
