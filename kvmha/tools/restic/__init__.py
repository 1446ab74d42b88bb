"""restic, which keeps backups in a repository: what it is told, and how its answers are read.

This is for restic 0.14 (Debian 12) to 0.18 (Debian 13). The older one ends with 1 whatever is wrong, so errors are told
apart by their words too. Repository and password file go through the environment, as other users can read arguments.
"""

from __future__ import annotations

from kvmha.tools.restic.answers import Differences, Snapshot, StoredFile, format_time, parse_snapshots, parse_time
from kvmha.tools.restic.errors import (
    PROGRAM,
    IncompleteBackupError,
    NotRemovedError,
    RepositoryDamagedError,
    RepositoryLockedError,
    RepositoryMissingError,
    ResticError,
    parse_error,
)
from kvmha.tools.restic.process import QUERY_LIMIT
from kvmha.tools.restic.repository import FUSE_PROGRAM, Restic

__all__ = [
    "Differences",
    "FUSE_PROGRAM",
    "IncompleteBackupError",
    "NotRemovedError",
    "PROGRAM",
    "QUERY_LIMIT",
    "RepositoryDamagedError",
    "RepositoryLockedError",
    "RepositoryMissingError",
    "Restic",
    "ResticError",
    "Snapshot",
    "StoredFile",
    "format_time",
    "parse_error",
    "parse_snapshots",
    "parse_time",
]
