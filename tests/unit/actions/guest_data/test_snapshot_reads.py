"""A restore takes no part of a snapshot for zeros that it could not read."""

from __future__ import annotations

import pytest

from kvmha.features.snapshots import snapshot_restore
from kvmha.host import CommandError


@pytest.mark.parametrize("mode", ["rb", "ab"], ids=["short read", "error"])
def test_a_read_that_fails_ends_the_restore(tmp_path, mode):
    path = tmp_path / "volume"
    path.write_bytes(bytes(1000))
    with path.open(mode) as volume, pytest.raises(CommandError, match="read error at byte 512"):
        snapshot_restore._read(volume.fileno(), "vda", 512, 512)
