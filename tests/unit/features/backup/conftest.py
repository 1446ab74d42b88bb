"""What the tests of backups share."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from tests.backup_workplace import Workplace, leftovers, missing_parts


@pytest.fixture
def workplace():
    """Return a workplace; when the test is over, nothing of it runs or is mounted."""
    missing = list(missing_parts())
    if missing:
        pytest.skip(f"needs {', '.join(missing)}")
    # In memory: restic waits for the disk after each file that it writes.
    with tempfile.TemporaryDirectory(prefix="kvmha-test-", dir="/dev/shm") as folder:
        yield Workplace(Path(folder))
        assert leftovers(folder) == []
