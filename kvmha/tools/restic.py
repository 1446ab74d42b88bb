"""restic, which keeps backups in a repository: what it is told, and how its answers are read.

This is for restic 0.14 (Debian 12) to 0.18 (Debian 13). The older one ends with 1 whatever is wrong, so errors are told
apart by their words too. Repository and password file go through the environment, as other users can read arguments.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import select
import tempfile
import time

from kvmha.host import PATH, CommandError, CommandTimeout
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
    from typing import Any, TypeVar

    from kvmha.host import Host

    T = TypeVar("T")

PROGRAM = "restic"

FUSE_PROGRAM = "fusermount"
"""What ``mount`` needs; it comes with the package fuse3."""

CACHE = "/var/cache/kvmha/restic"
"""Lists of files and indexes of the repositories, which restic would fetch again and again; it may be deleted."""

SSH = """\
#!/bin/sh
PATH=${PATH#*:}
exec ssh -o ServerAliveInterval=15 -o ServerAliveCountMax=8 "$@"
"""

ID_LENGTH = 8
"""Letters of an id that restic prints for people, and takes as well."""

QUERY_LIMIT = 300.0
"""Seconds for what only reads or writes lists."""

DATA_LIMIT = 7 * 86_400.0
"""Seconds for what moves data: a first backup or copy of terabytes takes days."""

PRUNE_LIMIT = 24 * 3600.0

WATCH_INTERVAL = 0.25
EXIT_LIMIT = 30.0
"""Seconds to end for a process that has closed its output."""

# Exit codes, as restic's page on scripting has them: 10 to 12 are given by 0.17 and later.
SOURCE_UNREADABLE, REPOSITORY_MISSING, LOCKED = 3, 10, 11

READ_ONLY = "read-only file system"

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

NOT_RESTORED = "ignoring error for "
"""What ``restore`` prints before a file that it could not write whole."""

TIME = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?(Z|[+-]\d\d:\d\d)", re.ASCII)


class ResticError(CommandError):
    """restic could not do it; the message has its reason."""

    def __init__(self, message: str) -> None:
        super().__init__((f"{PROGRAM}:",), message)


class RepositoryMissingError(ResticError):
    """There is no repository in this place."""


class RepositoryLockedError(ResticError):
    """Another run of restic works on the repository, and lives."""


class RepositoryDamagedError(ResticError):
    """Data in the repository are lost, or are not what was stored."""


class IncompleteBackupError(ResticError):
    """A file was not read, or one that was taken for unchanged lacks its data in the repository."""


class Snapshot(Record):
    """One backup in a repository."""

    id: str
    """Its short form, the first 8 letters."""
    at: float
    """When it was begun, as seconds since the epoch."""
    host: str
    tags: tuple[str, ...]


class StoredFile(Record):
    """One file of a snapshot."""

    size: int
    stamp: int
    """When it was changed, as nanoseconds since the epoch."""


class BackupResult(Record):
    """What a backup has added."""

    id: str
    bytes_stored: int


def _nothing() -> None:
    pass


class Restic:
    """One repository, and the file with its password."""

    def __init__(
        self,
        host: Host,
        repository: str,
        password_file: str,
        environment: Mapping[str, str] | None = None,
        cache: str = CACHE,
    ) -> None:
        self._host = host
        self.repository, self.password_file = repository, password_file
        self.can_lose_writes = repository.startswith("sftp:")
        """restic does not flush files there: a power cut of the server leaves the last ones empty."""
        self._cache = cache
        self._lock_options: tuple[str, ...] = ()
        self._environment = {
            # rclone and the keys of clouds are found by it.
            "HOME": os.environ.get("HOME", "/root"),
            # ssh must not wait for a password at somebody's terminal.
            "SSH_ASKPASS": "/bin/false",
            "SSH_ASKPASS_REQUIRE": "force",
            "RESTIC_PROGRESS_FPS": "0.1",
            **(environment or {}),
            "RESTIC_REPOSITORY": repository,
            "RESTIC_PASSWORD_FILE": password_file,
        }

    def _with_keepalive(self, environment: dict[str, str]) -> dict[str, str]:
        """Return an environment in which restic finds an ssh that notices a dead server, if it needs one.

        restic has no option for that before 0.16.1, and would wait for hours for the answer of one that lost its power.
        """
        addresses = (self.repository, environment.get("RESTIC_FROM_REPOSITORY", ""))
        if not any(address.startswith("sftp:") for address in addresses):
            return environment
        folder = f"{self._cache}-programs"
        with contextlib.suppress(OSError):
            if not self._host.exists(f"{folder}/ssh"):
                self._host.write(f"{folder}/ssh", SSH, mode=0o755)
        if self._host.which(f"{folder}/ssh") is None:
            return environment
        return {**environment, "PATH": f"{folder}:{environment.get('PATH', ':'.join(PATH))}"}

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
        return parse_snapshots(self._run("--no-lock", "snapshots", *words, *self._cache_options(), timeout=timeout))

    def _cache_options(self) -> tuple[str, ...]:
        """Return the options to list snapshots with: the cache would still have one that the server has lost."""
        return ("--no-cache",) if self.can_lose_writes else ()

    def list_files(self, snapshot: str) -> dict[str, StoredFile]:
        """Return the files of a snapshot by path."""
        files: dict[str, StoredFile] = {}
        for line in self._lines("--no-lock", "ls", snapshot, timeout=QUERY_LIMIT):
            node = _parse_message(line)
            if node.get("type") == "file":
                files[node["path"]] = StoredFile(size=node.get("size", 0), stamp=parse_nanoseconds(node["mtime"]))
        return files

    def list_differences(self, old: str, new: str, *, watch: Callable[[], object] = _nothing) -> set[str]:
        """Return the paths of what has another content in a snapshot than in an older one, or is new."""
        lines = self._lines("--no-lock", "diff", old, new, timeout=PRUNE_LIMIT, watch=watch)
        return {change["path"] for change in map(_parse_message, lines) if {"M", "+"} & {*change.get("modifier", "")}}

    def forget(self, *snapshots: str) -> None:
        """Remove snapshots; their data stays until the next ``prune``. It needs the repository for itself."""
        self._run("forget", *snapshots, timeout=PRUNE_LIMIT)

    def prune(self) -> None:
        """Remove the data that no snapshot needs. Nobody else can write to the repository meanwhile."""
        self._run("prune", timeout=PRUNE_LIMIT)

    def verify(self, part: int = 1, parts: int = 1, *, watch: Callable[[], object] = _nothing) -> None:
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

    def is_index_damaged(self, *, watch: Callable[[], object] = _nothing) -> bool:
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

    def rebuild_index(self, *, watch: Callable[[], object] = _nothing) -> None:
        """Rebuild the index from the packs that are whole. Nobody else can write to the repository meanwhile."""
        self._run("--no-cache", "rebuild-index", timeout=PRUNE_LIMIT, watch=watch)

    def copy_from(self, source: Restic, *, tags: Sequence[str], watch: Callable[[], object] = _nothing) -> None:
        """Copy the snapshots with one of these tags that are not yet here from another repository."""
        words = ("copy", *_repeat("--tag", tags), *self._cache_options())
        self._run(*words, source=source, timeout=DATA_LIMIT, watch=watch)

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
        watch: Callable[[], object] = _nothing,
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
        return self._back_up(("--stdin", "--stdin-filename", name), host, at, tags, ("env",), _nothing, name).id

    def _back_up(
        self, words: Sequence[str], host: str, at: float, tags: Sequence[str], env: tuple[str, ...],
        watch: Callable[[], object], given: str = "",
    ) -> BackupResult:  # fmt: skip
        words = ("backup", "--host", host, "--time", format_time(at), *_repeat("--tag", tags), *words)
        # With its parent process ends restic too, which would otherwise store what it can still read.
        prefix = ("setpriv", "--pdeathsig", "KILL", *env, "TZ=UTC")
        summary: dict[str, Any] = {}

        def run() -> None:
            for line in self._lines(*words, prefix=prefix, given=given, timeout=DATA_LIMIT, watch=watch):
                message = _parse_message(line)
                if message.get("message_type") == "summary":
                    summary.update(message)

        self._without_dead_locks(run)
        if not summary.get("snapshot_id"):
            raise ResticError("backup: no snapshot was made")
        stored = summary.get("data_added_packed", summary["data_added"])
        return BackupResult(id=summary["snapshot_id"][:ID_LENGTH], bytes_stored=stored)

    def restore(
        self, snapshot: str, folder: str, *, only: Iterable[str] = (), without: Iterable[str] = (),
        watch: Callable[[], object] = _nothing,
    ) -> None:  # fmt: skip
        """Write the files of a snapshot to a folder: only these paths, or all but those. Each pack is fetched once.

        It holds a lock, so that nobody cleans up meanwhile, unless the repository is full or read-only.
        """
        words = ("restore", snapshot, "--target", folder, *_repeat("--include", only), *_repeat("--exclude", without))
        prefix = ("setpriv", "--pdeathsig", "KILL") if os.geteuid() == 0 else ()
        try:
            self._run(*self._lock_options, *words, prefix=prefix, timeout=DATA_LIMIT, watch=watch)
        except ResticError:
            if self._lock_options or self.can_lock():
                raise
            self._lock_options = ("--no-lock",)
            self._run(*self._lock_options, *words, prefix=prefix, timeout=DATA_LIMIT, watch=watch)

    def read_file(self, snapshot: str, path: str) -> bytes:
        """Return one file of a snapshot."""
        return b"".join(self._chunks("--no-lock", "dump", snapshot, path, timeout=QUERY_LIMIT))

    def can_lock(self) -> bool:
        """Tell whether the repository takes a lock: one that is full or read-only does not.

        Raises RepositoryLockedError while a living run cleans it up: what others read then may vanish.
        """
        try:
            self._run("list", "snapshots")
        except RepositoryLockedError:
            raise
        except ResticError:
            return False
        return True

    def _read_options(self) -> tuple[str, ...]:
        """Return the options to read data with: a lock, so that nobody cleans up meanwhile, if there can be one."""
        return () if self.can_lock() else ("--no-lock",)

    @contextlib.contextmanager
    def mounted(self, folder: str, *, host: str) -> Iterator[tuple[str, ...]]:
        """Show the snapshots of a host by their ids in ``folder``/ids, in a mount namespace of their own.

        Gives a command that starts another one where they can be seen. Whatever ends this process ends the mount.
        """
        argv = (
            "setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--propagation", "slave", "--",
            PROGRAM, "--cache-dir", self._cache, *self._read_options(), "mount", "--host", host, folder,
        )  # fmt: skip
        pid, fd = self._host.start_streaming(*argv, env=self._with_keepalive(self._environment))
        try:
            self._wait_for_mount(fd)
            yield ("nsenter", f"--mount=/proc/{pid}/ns/mnt", "--")
        finally:
            self._host.end(pid)
            os.close(fd)
            # It was killed, and has left its lock.
            with contextlib.suppress(CommandError):
                list(self._lines("unlock", timeout=EXIT_LIMIT))

    def _wait_for_mount(self, fd: int) -> None:
        deadline, output = self._host.now() + QUERY_LIMIT, b""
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

    # --------------------------------------------------------------------- run

    def _run(
        self,
        *words: str,
        source: Restic | None = None,
        timeout: float = QUERY_LIMIT,
        **how: Any,
    ) -> str:
        """Return what restic prints."""

        def run() -> str:
            return "\n".join(self._lines(*words, source=source, timeout=timeout, **how))

        return self._without_dead_locks(run, source)

    def _without_dead_locks(self, run: Callable[[], T], source: Restic | None = None) -> T:
        """Return what a call returns. If the repository is locked, the locks of dead runs are removed, and only those.

        restic calls a run dead whose process is gone, or whose lock was not renewed for half an hour.
        """
        try:
            return run()
        except RepositoryLockedError:
            for repository in (self, source):
                if repository is not None:
                    list(repository._lines("unlock", timeout=QUERY_LIMIT))
            return run()

    def _lines(self, *words: str, is_text: bool = False, **how: Any) -> Generator[str, None, None]:
        """Yield the lines of restic's JSON; with ``is_text`` those that it prints for people, and its errors."""
        rest = b""
        for chunk in self._chunks(*(() if is_text else ("--json",)), *words, with_errors=is_text, **how):
            *lines, rest = (rest + chunk).split(b"\n")
            for line in lines:
                yield line.decode("utf-8", "replace")
        if rest:
            yield rest.decode("utf-8", "replace")

    def _chunks(
        self,
        *words: str,
        prefix: tuple[str, ...] = (),
        source: Restic | None = None,
        with_errors: bool = False,
        given: str = "",
        timeout: float,
        watch: Callable[[], object] = _nothing,
    ) -> Iterator[bytes]:
        """Yield what restic prints. Raises ResticError once it has failed, and whatever ``watch`` raises."""
        environment = dict(self._environment)
        if source is not None:
            environment = {**source._environment, **environment}
            environment["RESTIC_FROM_REPOSITORY"] = source.repository
            environment["RESTIC_FROM_PASSWORD_FILE"] = source.password_file
        argv = (*prefix, PROGRAM, "--cache-dir", self._cache, "--cleanup-cache", *words)
        deadline = self._host.now() + timeout
        with tempfile.NamedTemporaryFile(prefix="kvmha-restic-") as errors:
            log = "" if with_errors else errors.name
            pid, fd = self._host.start_streaming(*argv, env=self._with_keepalive(environment), given=given, log=log)
            code = None
            try:
                poll = select.poll()
                poll.register(fd, select.POLLIN)
                while True:
                    watch()
                    if self._host.now() > deadline:
                        last = f" ({_last_words(errors.name)})"
                        raise CommandTimeout((PROGRAM,), f"did not end within {timeout:g} s{last}")
                    if not poll.poll(WATCH_INTERVAL * 1000):
                        if READ_ONLY in _last_words(errors.name):
                            # restic would go on trying for a quarter of an hour.
                            raise ResticError(f"the repository is on a {READ_ONLY}")
                        continue
                    chunk = os.read(fd, 1 << 20)
                    if not chunk:
                        break
                    yield chunk
                code = self._host.wait(pid, timeout=EXIT_LIMIT)
            finally:
                os.close(fd)
                if code is None:
                    self._host.end(pid)
            if code:
                with open(errors.name, encoding="utf-8", errors="replace") as file:
                    raise parse_error(code or -1, file.read())


def _repeat(option: str, values: Iterable[str]) -> list[str]:
    return [word for value in values for word in (option, value)]


def _last_words(path: str) -> str:
    """Return the end of the last line of a file."""
    with open(path, encoding="utf-8", errors="replace") as file:
        lines = file.read().split("\n")
    return next((line.strip()[-160:] for line in reversed(lines) if line.strip()), "")


def _parse_message(line: str) -> dict[str, Any]:
    """Return a message in JSON; empty for a line that is none."""
    try:
        message = json.loads(line) if line.startswith("{") else {}
    except ValueError:
        return {}
    return message if isinstance(message, dict) else {}


def parse_error(code: int, errors: str) -> ResticError:
    """Return the error for a run that failed, from its exit code and its standard error."""
    lines = [line.strip() for line in errors.splitlines() if line.strip()]
    messages = [_parse_message(line) for line in lines]
    unwritten = [line.partition(NOT_RESTORED)[2] for line in lines if line.startswith(NOT_RESTORED)]
    unwritten += [each["error"].get("message", "") for each in messages if each.get("during") == "restore"]
    # 0.17 and later say why they end in JSON, the older ones in a line that begins with Fatal.
    reasons = unwritten[:1] + [
        message["message"] for message in messages if message.get("message_type") == "exit_error"
    ]
    reasons += [line for line in lines if line.startswith("Fatal: ")]
    # What could not be read, or stored, comes before.
    reasons += [message["error"].get("message", "") for message in messages if isinstance(message.get("error"), dict)]
    reasons += [line for line, message in zip(lines, messages) if not message]
    text = next((reason for reason in reasons if reason), f"ended with {code}").splitlines()[0]
    text = text.replace("Fatal: ", "")
    if code == LOCKED or "already locked" in errors:
        reason = next((line for line in (text, *lines) if "already locked" in line), text)
        return RepositoryLockedError(reason.partition("unable to create lock in backend: ")[2] or reason)
    if code == REPOSITORY_MISSING or "Is there a repository at the following location?" in errors:
        return RepositoryMissingError(f"no repository in this place ({text})")
    if "<index/" in text and "invalid data" in text:
        return ResticError(f"the repository's index is damaged (run restic rebuild-index): {text}")
    return IncompleteBackupError(text) if code == SOURCE_UNREADABLE else ResticError(text)


def format_time(at: float) -> str:
    """Return a moment as restic takes it where its time zone is UTC, to the millisecond."""
    seconds, milliseconds = divmod(round(at * 1000), 1000)
    return f"{time.strftime('%Y-%m-%d %H:%M:%S', time.gmtime(seconds))}.{milliseconds:03}"


def parse_time(text: str) -> float:
    """Return the seconds since the epoch of a time as restic writes it (RFC 3339). Raises ValueError."""
    return parse_nanoseconds(text) / 10**9


def parse_nanoseconds(text: str) -> int:
    """Return the same as nanoseconds."""
    from datetime import datetime

    match = TIME.fullmatch(text)
    if match is None:
        raise ValueError(text)
    # Python before 3.11 knows neither nanoseconds nor Z.
    seconds = int(datetime.fromisoformat(match[1] + match[3].replace("Z", "+00:00")).timestamp())
    return seconds * 10**9 + int((match[2] or ".")[1:10].ljust(9, "0"))


def parse_snapshots(out: str) -> tuple[Snapshot, ...]:
    """Return the snapshots that ``snapshots`` prints, the oldest first."""
    snapshots = [
        Snapshot(
            id=each["id"][:ID_LENGTH],
            at=parse_time(each["time"]),
            host=each["hostname"],
            tags=tuple(each.get("tags") or ()),
        )
        for each in json.loads(out) or ()
    ]
    return tuple(sorted(snapshots, key=lambda snapshot: snapshot.at))
