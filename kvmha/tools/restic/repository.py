"""The commands of restic that kvmha uses."""

from __future__ import annotations

import contextlib
import os
import re
import select
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from kvmha.host import CommandError, CommandTimeout, ending_with_us
from kvmha.tools.restic.answers import (
    ID_LENGTH,
    BackupResult,
    Differences,
    Snapshot,
    StoredFile,
    format_time,
    parse_message,
    parse_nanoseconds,
    parse_snapshots,
)
from kvmha.tools.restic.errors import (
    PROGRAM,
    NotRemovedError,
    RepositoryDamagedError,
    RepositoryLockedError,
    ResticError,
    parse_error,
    parse_refused_removal,
)
from kvmha.tools.restic.process import EXIT_LIMIT, QUERY_LIMIT, STALE_S, WATCH_INTERVAL, ResticRunner, watch_nothing

FUSE_PROGRAM = "fusermount"
"""What ``mount`` needs; it comes with the package fuse3."""

WITH_US = ("setpriv", "--pdeathsig", "KILL")
"""Before restic, so that it ends with this process."""

DATA_LIMIT = 7 * 86_400.0
"""Seconds for what moves data: a first backup or copy of terabytes takes days."""

STALL_LIMIT = 3600.0
"""Seconds for which a backup may report the same progress, as on a disk that hangs. Other guests' backups wait."""

PRUNE_LIMIT = 24 * 3600.0

LOCK_LIMIT = 15.0
"""Seconds after which a reader does without a lock, where a server neither takes nor refuses it."""


MOUNTED = b"Now serving the repository"
"""What ``mount`` says once it has mounted."""

DAMAGE = re.compile(r"error loading index .*invalid data|^pack \w+: (unexpected file size|does not exist)")
"""What ``check`` prints for a damaged index or pack."""

TREES_BEGIN = "check snapshots, trees and blobs"
"""What ``check`` prints before its last part, which takes longest."""

DAMAGED = ("repository contains errors", "LoadIndex returned errors", "invalid data returned")
"""How ``check`` ends if it has found something."""

FINDING = re.compile(r"[Pp]ack (ID|\w{8}).*\S[^:]$|blob \w{8}|invalid data")
"""What a line of ``check`` about a damaged thing has."""

NOT_COMPARED = "error: "
"""What ``diff`` prints for a folder that it cannot read; it ends with 0 all the same."""

NO_SUCH_SNAPSHOT = "no matching ID found"
"""With it ``ls`` of 0.18 fails, where that of 0.14 warns and ends with 0."""

COPIED = re.compile(r"(\d+)\.\d+% +\d+ / \d+ packs copied")
LONG_ID = re.compile(r'"id":"([0-9a-f]{64})"')


class Restic(ResticRunner):
    """One repository, and the file with its password."""

    # -------------------------------------------------------------- repository

    def create(self, like: Restic | None = None) -> None:
        """Make the repository; one that is a copy of another cuts files as that does, and so stores them once."""
        words = ("init", "--copy-chunker-params") if like else ("init",)
        self._run(*words, source=like)

    def snapshots(
        self, *, host: str = "", tags: Sequence[str] = (), timeout: float = QUERY_LIMIT
    ) -> tuple[Snapshot, ...]:
        """Return the snapshots of a host, or of all, with one of these tags; the oldest first."""
        words = [*(("--host", host) if host else ()), *_repeat("--tag", tags)]
        # Without a lock: they are listed while another node cleans up, and from a full or read-only repository.
        out = self._run("--no-lock", "snapshots", *words, *self._cache_options(), timeout=timeout)
        self._long_ids.update((name[:ID_LENGTH], name) for name in LONG_ID.findall(out))
        return parse_snapshots(out)

    def _cache_options(self) -> tuple[str, ...]:
        """Return the options to list snapshots with: the cache would still have one that the server has lost.

        That does no harm to who only copies from it, and for whom each snapshot would cross the line again.
        """
        return ("--no-cache",) if self.can_lose_writes and not self.is_read_only else ()

    def list_files(self, snapshot: str, *folders: str) -> dict[str, StoredFile]:
        """Return the files of a snapshot by path, none if it is gone; with folders those that lie in them directly."""
        files: dict[str, StoredFile] = {}
        try:
            for line in self._lines("--no-lock", "ls", snapshot, *folders, timeout=QUERY_LIMIT):
                node = parse_message(line)
                if node.get("type") == "file":
                    files[node["path"]] = StoredFile(size=node.get("size", 0), stamp=parse_nanoseconds(node["mtime"]))
        except ResticError as error:
            if NO_SUCH_SNAPSHOT not in str(error):
                raise
        return files

    def list_differences(self, old: str, new: str, *, watch: Callable[[], object] = watch_nothing) -> set[str]:
        """Return the paths of what has another content in a snapshot than in an older one, or is new."""
        lines = self._lines("--no-lock", "diff", old, new, timeout=PRUNE_LIMIT, watch=watch)
        return {change["path"] for change in map(parse_message, lines) if {"M", "+"} & {*change.get("modifier", "")}}

    def compare(self, old: str, new: str) -> Differences:
        """Return what differs between two snapshots, but for folders."""
        before = set[str]()
        after = set[str]()
        added = None
        last = ""
        words = ("--json", "--no-lock", "diff", old, new)
        try:
            for line in self._lines(*words, is_text=True, timeout=PRUNE_LIMIT):
                message = parse_message(line)
                path = message.get("path", "/")
                modifier = message.get("modifier", "")
                if line.startswith(NOT_COMPARED):
                    raise RepositoryDamagedError(f"snapshot {old} or {new} cannot be read: {line}")
                if message.get("message_type") == "statistics":
                    added = message["added"]["bytes"]
                elif not path.endswith("/") or "T" in modifier:
                    before.update([path] if modifier != "+" else ())
                    after.update([path] if modifier != "-" else ())
                elif "modifier" not in message:
                    last = f"{last[-2000:]}\n{line}"
        except RepositoryDamagedError:
            raise
        except ResticError:
            raise parse_error(1, last) from None
        if added is None:
            raise ResticError(f"diff: ended without a result for the snapshots {old} and {new}")
        return Differences(old=frozenset(before), new=frozenset(after), bytes_added=added)

    def forget(self, *snapshots: str) -> None:
        """Remove snapshots; their data stays until the next ``prune``. It needs the repository for itself.

        Raises NotRemovedError for those that are still there: 0.17 and 0.18 end with 0 when the server has refused.
        """
        warnings: list[str] = []
        self._run("forget", *snapshots, timeout=PRUNE_LIMIT, on_warnings=warnings.append)
        present = {name[:ID_LENGTH] for name in self._run("--no-lock", "list", "snapshots").split()}
        if left := tuple(name for name in snapshots if name[:ID_LENGTH] in present):
            raise NotRemovedError(left, parse_refused_removal("".join(warnings)))

    def prune(self) -> None:
        """Remove the data that no snapshot needs. Nobody else can write to the repository meanwhile."""
        warnings: list[str] = []
        self._run("prune", timeout=PRUNE_LIMIT, on_warnings=warnings.append)
        if reason := parse_refused_removal("".join(warnings)):
            raise ResticError(f"unused data were not removed ({reason})")

    def verify(self, part: int = 1, parts: int = 1, *, watch: Callable[[], object] = watch_nothing) -> None:
        """Check the repository's structure, and read one of so many parts of its data. Raises RepositoryDamagedError.

        It takes no lock, which would be an exclusive one: backups go on meanwhile.
        """
        words = ("--no-lock", "--no-cache", "check", f"--read-data-subset={part}/{parts}")
        lines: list[str] = []
        try:
            for line in self._lines(*words, is_text=True, timeout=DATA_LIMIT, watch=watch):
                lines = [*lines[:100], *lines[100:][-20:], line]
        except ResticError:
            text = "\n".join(lines)
            findings = [line.strip() for line in lines if FINDING.search(line)]
            if any(words in text for words in DAMAGED):
                raise RepositoryDamagedError(next(iter(findings), lines[-1])) from None
            raise parse_error(1, text) from None

    def is_index_damaged(self, *, watch: Callable[[], object] = watch_nothing) -> bool:
        """Tell whether a file of the index is not whole, or a pack that it names. No data is read."""
        lines = []
        output = self._lines("--no-lock", "--no-cache", "check", is_text=True, timeout=PRUNE_LIMIT, watch=watch)
        try:
            with contextlib.closing(output):
                for line in output:
                    if DAMAGE.search(line) or line == TREES_BEGIN:
                        return line != TREES_BEGIN
                    lines.append(line)
        except ResticError:
            raise parse_error(1, "\n".join(lines)) from None
        return False

    def rebuild_index(self, *, watch: Callable[[], object] = watch_nothing) -> None:
        """Rebuild the index from the packs that are whole. Nobody else can write to the repository meanwhile."""
        self._run("--no-cache", "rebuild-index", timeout=PRUNE_LIMIT, watch=watch)

    def copy_from(self, source: Restic, *, tags: Sequence[str], watch: Callable[[], object] = watch_nothing) -> None:
        """Copy the snapshots with one of these tags that are not yet here from another repository."""
        words = ("copy", *_repeat("--tag", tags), *self._cache_options())
        self._run(*words, source=source, timeout=DATA_LIMIT, watch=watch)

    def copy_snapshot(
        self,
        source: Restic,
        snapshot: str,
        *,
        watch: Callable[[], object] = watch_nothing,
        on_progress: Callable[[str], object] = lambda _text: None,
    ) -> None:
        """Copy one snapshot without a lock in its repository. restic copies nothing, and succeeds, if it is gone."""
        # By its whole id: another snapshot can be made to have the same short one.
        words = ("--no-lock", "copy", source._long_ids.get(snapshot, snapshot), *self._cache_options())

        def run() -> None:
            lines = self._lines(*words, source=source, prefix=WITH_US, must_flow=True, timeout=DATA_LIMIT, watch=watch)
            for line in lines:
                if match := COPIED.search(line):
                    on_progress(f"{match[1]} %")

        self._without_dead_locks(run)

    # -------------------------------------------------------------------- data

    def back_up(
        self,
        folder: str,
        *,
        host: str,
        at: float,
        tags: Sequence[str],
        parent: str = "",
        launcher: tuple[str, ...] = (),
        watch: Callable[[], object] = watch_nothing,
    ) -> BackupResult:
        """Store what is in a folder. A file with the size and time that it has in ``parent`` is not read.

        ``launcher`` is a command that starts another one where the folder can be seen. ``watch`` is called again and
        again; what it raises ends restic. A run that fails may have made a snapshot all the same.
        """
        words = ("--ignore-inode", *(("--parent", parent) if parent else ("--force",)), ".")
        return self._back_up(words, host, at, tags, (*launcher, "env", f"--chdir={folder}"), watch)

    def add_note(self, name: str, *, host: str, at: float, tags: Sequence[str]) -> str:
        """Make a snapshot that has tags, and one small file of that name; return its id.

        Unlike a change of tags, this needs no exclusive lock, and removes nothing.
        """
        return self._back_up(("--stdin", "--stdin-filename", name), host, at, tags, ("env",), watch_nothing, name).id

    def _back_up(
        self,
        words: Sequence[str],
        host: str,
        at: float,
        tags: Sequence[str],
        env: tuple[str, ...],
        watch: Callable[[], object],
        given: str = "",
    ) -> BackupResult:
        words = ("backup", "--host", host, "--time", format_time(at), *_repeat("--tag", tags), *words)
        # With its parent process ends restic too, which would otherwise store what it can still read.
        prefix = (*WITH_US, *env, "TZ=UTC")
        summary: dict[str, Any] = {}

        def run() -> None:
            done = None
            done_at = self._host.now()
            lines = self._lines(*words, prefix=prefix, given=given, timeout=DATA_LIMIT, watch=watch)
            with contextlib.closing(lines):
                for message in map(parse_message, lines):
                    progress = (message.get("bytes_done"), message.get("files_done"))
                    if message.get("message_type") == "summary":
                        summary.update(message)
                    elif message.get("message_type") != "status":
                        continue
                    elif progress != done:
                        done = progress
                        done_at = self._host.now()
                    elif self._host.now() - done_at > STALL_LIMIT:
                        raise CommandTimeout((PROGRAM,), f"has read nothing for {STALL_LIMIT:g} s")

        self._without_dead_locks(run)
        if not summary.get("snapshot_id"):
            raise ResticError("backup: no snapshot was made")
        self._had_lock = True
        stored = summary.get("data_added_packed", summary["data_added"])
        return BackupResult(id=summary["snapshot_id"][:ID_LENGTH], bytes_stored=stored)

    def restore(
        self,
        snapshot: str,
        folder: str,
        *,
        only: Iterable[str] = (),
        without: Iterable[str] = (),
        watch: Callable[[], object] = watch_nothing,
    ) -> None:
        """Write the files of a snapshot to a folder: only these paths, or all but those. Each pack is fetched once.

        It holds a lock, so that nobody cleans up meanwhile, unless the repository is full or read-only.
        """
        words = ("restore", snapshot, "--target", folder, *_repeat("--include", only), *_repeat("--exclude", without))
        prefix = WITH_US if os.geteuid() == 0 else ()
        if self._had_lock or self.can_lock():
            try:
                self._run(*words, prefix=prefix, timeout=DATA_LIMIT, watch=watch)
                return
            except ResticError:
                if self.can_lock():
                    raise
        self._run("--no-lock", *words, prefix=prefix, timeout=DATA_LIMIT, watch=watch)

    def read_file(self, snapshot: str, path: str) -> bytes:
        """Return one file of a snapshot."""
        return b"".join(self._chunks("--no-lock", "dump", snapshot, path, timeout=QUERY_LIMIT))

    def can_lock(self, timeout: float = LOCK_LIMIT) -> bool:
        """Tell whether the repository takes a lock within so many seconds: one that is full or read-only does not.

        Raises RepositoryLockedError while a living run cleans it up: what others read then may vanish.
        """
        if timeout <= self._no_lock_within:
            return False
        try:
            self._run("list", "snapshots", timeout=timeout)
            self._had_lock = True
            self._no_lock_within = 0.0
        except RepositoryLockedError:
            raise
        except (ResticError, CommandTimeout) as error:
            # A server may be slow because of that very run.
            if isinstance(error, CommandTimeout) and (holder := self._find_exclusive_lock()):
                raise RepositoryLockedError(f"repository is already locked exclusively by {holder}") from None
            self._had_lock = False
            self._no_lock_within = timeout
        return self._had_lock

    def _find_exclusive_lock(self) -> str:
        """Return who has the repository for itself, or nothing; it only reads. Raises CommandTimeout."""
        with contextlib.suppress(ResticError):
            for lock in self._list_locks():
                if lock.is_exclusive and self._read_earliest() - lock.at < STALE_S:
                    return f"PID {lock.pid} on {lock.host}"
        return ""

    @contextlib.contextmanager
    def mounted(
        self, folder: str, *, host: str, has_lock: bool = True, over: tuple[str, ...] = ()
    ) -> Iterator[tuple[str, ...]]:
        """Show the snapshots of a host by their ids in ``folder``/ids, in a mount namespace of their own.

        Gives a command that starts another one where they can be seen. Whatever ends this process ends the mount.
        ``over`` is that command of an earlier mount, which the new one covers for files that are opened from now on.
        """
        has_lock = has_lock and self.can_lock()
        options = () if has_lock else ("--no-lock",)
        argv = (
            *ending_with_us(),
            *(over or ("unshare", "--mount", "--propagation", "slave", "--")),
            PROGRAM,
            "--cache-dir",
            self._cache,
            *options,
            "mount",
            "--host",
            host,
            folder,
        )
        pid, fd = self._host.start_streaming(*argv, env=self._with_keepalive(self._environment))
        try:
            self._wait_for_mount(fd)
            yield ("nsenter", f"--mount=/proc/{pid}/ns/mnt", "--")
        finally:
            self._host.end(pid)
            os.close(fd)
            # It was killed, and has left its lock.
            with contextlib.suppress(CommandError):
                if has_lock:
                    self._remove_dead_locks(EXIT_LIMIT)

    def _wait_for_mount(self, fd: int) -> None:
        deadline = self._host.now() + QUERY_LIMIT
        output = b""
        poll = select.poll()
        poll.register(fd, select.POLLIN)
        while MOUNTED not in output:
            if self._host.now() > deadline:
                raise CommandTimeout((PROGRAM,), f"did not mount the repository within {QUERY_LIMIT:g} s")
            if poll.poll(WATCH_INTERVAL * 1000):
                chunk = os.read(fd, 1 << 16)
                if not chunk:
                    raise parse_error(1, output.decode("utf-8", "replace"))
                output += chunk


def _repeat(option: str, values: Iterable[str]) -> list[str]:
    return [word for value in values for word in (option, value)]
