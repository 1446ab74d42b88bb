"""The batches in which the pieces of a disk are restored."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store.stored_pieces import PieceReader
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.sites.pulled_backups import LARGEST_DISK
from kvmha.policy.values.units import GIB, TIB
from tests.fakes import FakeHost


@pytest.mark.parametrize(("size", "count"), [(GIB, 32), (5 * TIB, 2), (9 * TIB, 1), (LARGEST_DISK, 1)])
def test_the_memory_for_an_encrypted_disk_has_room_for_a_piece_of_any_size(size, count, mocker):
    mocker.patch("shutil.disk_usage").return_value.free = 4 * GIB
    backup = Backup(id="1", guest="web1", uuid="", at=1.0, is_frozen=False, checkpoint="", disks={"vda": size})
    assert PieceReader(FakeHost(), None, backup, "vda", is_secret=True).count_batch() == count
