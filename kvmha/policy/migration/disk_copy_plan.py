"""Which disk images to copy when a guest moves to a node that does not share them, or why that is refused.

Invariant: no file of the target is ever written over, and nothing is copied that would not be the whole disk: what
stands on another file, or is not a plain file, is refused. A file that others may read as well stays where it is.
"""

from __future__ import annotations

from kvmha.policy.migration.migration_devices import make_refusal
from kvmha.policy.values.units import MIB
from kvmha.problem import PREFLIGHT_KEYS, Problem
from kvmha.record import Record


class DiskFile(Record):
    """A file that a guest is started from."""

    path: str
    kind: str = "file"
    """What it is on the source: ``file``, or what else was found there."""
    size: int = 0
    allocated: int = 0
    """Bytes; less than the size where it has holes."""
    owner: tuple[int, int, int] = (0o600, 0, 0)
    """Mode, user and group."""
    is_read_only: bool = False
    backing: str = ""
    """The file that it stands on."""
    is_there: bool | None = None
    """The target has a file of that path; None where that is not known."""


class DiskCopyContext(Record):
    """The inputs of the decision."""

    guest: str
    source: str
    target: str
    is_on_source: bool
    """The command runs on the source."""
    files: tuple[DiskFile, ...]
    free_bytes: dict[str, int | None]
    """What the target's folders have free; None for one that is yet to be made."""
    has_definition: bool | None = None
    """The target has what the guest is started from; None where that is not known."""


class DiskCopyPlan(Record):
    """The files to copy, or the reasons why none is."""

    files: tuple[DiskFile, ...]
    reasons: tuple[Problem, ...]

    _problem_keys = PREFLIGHT_KEYS


def plan_disk_copy(view: DiskCopyContext) -> DiskCopyPlan:
    """Return the files to copy; with any reason against it, none is."""
    reasons: list[Problem] = []
    if not view.is_on_source:
        message = f"{view.guest}: its disks can only be copied by a command that runs on {view.source}"
        reasons.append(make_refusal("not-on-source", message))
    if view.has_definition is False:
        reasons.append(make_refusal("definition-missing", f"{view.target}: no definition of {view.guest}"))
    for file in view.files:
        reasons += _file_reasons(file, view.target)
    going = tuple(file for file in view.files if not (file.is_read_only and file.is_there))
    reasons += _storage_reasons(going, view)
    if not going and not reasons:
        message = f"{view.guest}: nothing to copy: it has no disk file that {view.target} lacks"
        reasons.append(make_refusal("nothing-to-copy", message))
    return DiskCopyPlan(files=() if reasons else going, reasons=tuple(reasons))


def _file_reasons(file: DiskFile, target: str) -> list[Problem]:
    if file.kind != "file":
        message = (
            f"{file.path}: a {file.kind} and not a regular file (create one of that size on {target} and copy it there)"
        )
        return [make_refusal("no-file", message)]
    if file.backing:
        return [
            make_refusal(
                "has-backing",
                f"{file.path}: has the backing file {file.backing} (merge the two files into one image first)",
            )
        ]
    if file.is_there and not file.is_read_only:
        message = (
            f"{target}: already has a file {file.path} (a shared disk needs no --copy-disks; remove "
            "what another guest or an earlier migration left)"
        )
        return [make_refusal("file-there", message)]
    if file.is_there is None:
        return [make_refusal("unknown-there", f"{target}: cannot check whether {file.path} exists there already")]
    return []


def _storage_reasons(files: tuple[DiskFile, ...], view: DiskCopyContext) -> list[Problem]:
    """Return the reasons for missing space; folders with exactly the same free space count as one file system."""
    needs: dict[int, int] = {}
    for file in files:
        free = view.free_bytes.get(file.path.rpartition("/")[0])
        if free is not None:
            needs[free] = needs.get(free, 0) + min(file.allocated, file.size)
    return [
        make_refusal(
            "storage-short",
            f"{view.target}: short of {(need - free) / MIB:.0f} MiB for the disks of {view.guest} "
            f"({free / MIB:.0f} MiB free)",
            need=need / MIB,
            free=free / MIB,
        )
        for free, need in sorted(needs.items())
        if need > free
    ]
