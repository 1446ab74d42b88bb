"""Write a folder of rendered files: as a whole or not at all, and never over other files."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterator, Mapping

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.remedy import about

MANIFEST = "SHA256SUMS"
"""Names and digests of the rendered files, as sha256sum writes them; a later rendering may replace only these."""

DRAFT_FOLDER = ".rendering"
"""The folder inside it that holds the files until all of them are written."""


def write(
    host: Host,
    folder: str,
    files: Mapping[str, str],
    mode: Callable[[str], int],
    *,
    option: str = "--out",
    is_dry_run: bool = False,
) -> None:
    """Write rendered files into a folder that is new, empty, or holds an earlier, unchanged rendering.

    Raises UserError for any other folder, and if writing fails; what was there before is then unchanged. ``option`` is
    that by which the folder was given. A dry run only refuses.
    """
    folder = folder.rstrip("/") or "/"
    former = _former_files(host, folder, option)
    if is_dry_run:
        _refuse_unwritable(folder, option)
        return
    sums = "".join(f"{_digest(text)}  {name}\n" for name, text in sorted(files.items()))
    wanted = {**files, MANIFEST: sums}
    is_new = not host.exists(folder)
    # Write a draft on the same disk first: then only renames remain, which do not fail on a full disk.
    draft = f"{folder}/{DRAFT_FOLDER}"
    try:
        for name, text in wanted.items():
            host.write(f"{draft}/{name}", text, mode(name))
        for name in wanted:
            os.makedirs(os.path.dirname(f"{folder}/{name}"), exist_ok=True)
            os.replace(f"{draft}/{name}", f"{folder}/{name}")
        _remove_empty_tree(draft)
    except OSError as error:
        for name in _files_below(host, draft):
            host.remove(f"{draft}/{name}")
        made = (draft, folder) if is_new else (draft,)
        for path in made:
            if host.exists(path):
                _remove_empty_tree(path)
        raise _write_error(folder, option, str(error.strerror)) from error
    for name in former:
        if name not in wanted:
            host.remove(f"{folder}/{name}")
    _remove_empty_folders(folder)


def _refuse_unwritable(folder: str, option: str) -> None:
    """Raise UserError if the folder cannot be written, or made in the nearest one above it."""
    nearest = os.path.abspath(folder)
    while not os.path.lexists(nearest):
        nearest = os.path.dirname(nearest)
    if not os.path.isdir(nearest):
        raise _write_error(folder, option, f"{nearest} is not a folder")
    if not os.access(nearest, os.W_OK | os.X_OK):
        raise _write_error(folder, option, f"{nearest} is not writable")


def _write_error(folder: str, option: str, reason: str) -> UserError:
    return UserError(about(folder, f"cannot write: {reason} (give {option} a folder that can be written)"))


def _former_files(host: Host, folder: str, option: str) -> list[str]:
    """Return the files of an earlier rendering. Raises UserError for a folder that holds anything else."""
    if host.exists(folder) and not os.path.isdir(folder):
        raise UserError(about(folder, f"not a folder (give {option} a folder that is new or empty)"))
    first = [name for name in host.list_names(folder) if name != DRAFT_FOLDER]
    if first and MANIFEST not in first:
        # Before everything below it is read, which may be a whole disk.
        problem = f"{folder}: holds {first[0]}, which kvmha did not write"
        raise UserError(f"{problem} (give {option} a folder that is new or empty)")
    names = sorted(_files_below(host, folder))
    if not names:
        return []
    lines = host.read(f"{folder}/{MANIFEST}").splitlines() if MANIFEST in names else []
    sums = dict(line.split("  ", 1)[::-1] for line in lines if "  " in line)
    for name in names:
        if name != MANIFEST and name not in sums:
            problem = f"{folder}: holds {name}, which kvmha did not write"
            raise UserError(f"{problem} (give {option} a folder that is new or empty)")
        if name != MANIFEST and sums[name] != _digest(host.read(f"{folder}/{name}")):
            problem = f"{folder}/{name}: changed since kvmha wrote it"
            raise UserError(f"{problem} (move the folder away, or give {option} another one)")
    return names


def _files_below(host: Host, folder: str) -> Iterator[str]:
    """Yield the files below a folder by their names relative to it."""
    for name in host.list_names(folder):
        if os.path.isdir(f"{folder}/{name}") and not os.path.islink(f"{folder}/{name}"):
            yield from (f"{name}/{inner}" for inner in _files_below(host, f"{folder}/{name}"))
        else:
            yield name


def _remove_empty_tree(folder: str) -> None:
    for path, _, _ in os.walk(folder, topdown=False):
        os.rmdir(path)


def _remove_empty_folders(folder: str) -> None:
    """Remove folders that are empty because files of the earlier rendering are gone."""
    for path, _, _ in os.walk(folder, topdown=False):
        if path != folder and not os.listdir(path):
            os.rmdir(path)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
