"""Run restic on one repository: its environment, its output as it comes, its timeout, and the locks of dead runs."""

from __future__ import annotations

import contextlib
import math
import os
import re
import select
import tempfile
from collections.abc import Callable, Generator, Iterator, Mapping
from typing import Any, TypeVar

from kvmha.host import PATH, CommandTimeout, Host
from kvmha.store.files import RESTIC_CACHE
from kvmha.tools.restic.answers import Lock, parse_lock
from kvmha.tools.restic.errors import PROGRAM, RepositoryLockedError, ResticError, parse_error

T = TypeVar("T")

SSH = """\
#!/bin/sh
PATH=${PATH#*:}
exec ssh -o ServerAliveInterval=15 -o ServerAliveCountMax=8 "$@"
"""


QUERY_LIMIT = 300.0
"""Seconds for what only reads or writes lists."""


WATCH_INTERVAL = 0.25
EXIT_LIMIT = 30.0
"""Seconds to end for a process that has closed its output."""


READ_ONLY = "read-only file system"

LOCK_REFUSED = re.compile(r"Save\(<lock/\w+>\) returned error, retrying after \S+ (.*)")
"""What restic prints before the reason of any backend. 0.14 goes on trying for a minute, 0.17 and later for 15."""

LOCK_RETRY_S = 4.0
"""Seconds for which restic may try again to write its lock."""

STALE_S = 1800.0
"""restic calls a lock dead that was not renewed for so long."""

LOCK_RENEWAL_S = 300.0
"""When restic first renews its lock. A run that has come so far is left to its own patience."""

FLOW_S = 1800.0
FLOW_BYTES = 512 << 10
"""A copy that reads less in so many seconds stands still: that is 2 kbit/s, and more than restic's locks need."""


def watch_nothing() -> None:
    """Be the ``watch`` of a run that nothing ends early."""


class _Flow:
    """What one restic reads from files, pipes and sockets. Its own count of packs may stand for long on a slow line."""

    def __init__(self, host: Host, pid: int) -> None:
        self._host = host
        self._pid = pid
        self._count = 0
        self._counted_at = host.now()

    def check(self) -> None:
        """Raise CommandTimeout if it stands still."""
        if self._host.now() - self._counted_at < FLOW_S:
            return
        self._counted_at = self._host.now()
        try:
            # The first line is rchar (proc(5)).
            count = int(self._host.read(f"/proc/{self._pid}/io").split()[1])
        except OSError:
            return
        if count - self._count < FLOW_BYTES:
            raise CommandTimeout((PROGRAM,), f"has made no progress for {FLOW_S / 60:g} minutes")
        self._count = count


class ResticRunner:
    """Runs restic on one repository, with the file that has its password."""

    def __init__(
        self,
        host: Host,
        repository: str,
        password_file: str,
        environment: Mapping[str, str] | None = None,
        cache: str = RESTIC_CACHE.path,
        *,
        is_read_only: bool = False,
        read_earliest: Callable[[], float] | None = None,
    ) -> None:
        """One that ``is_read_only`` is another site's: it is never locked, and its locks are never removed.

        ``read_earliest`` returns the earliest time that a living run, on any node, may have written into its lock.
        """
        self._host = host
        self._read_earliest = read_earliest or host.wall_clock
        self.is_read_only = is_read_only
        self._no_lock_within = math.inf if is_read_only else 0.0
        """Seconds for which a lock was asked in vain; nobody waits as long again."""
        self._had_lock = False
        self._long_ids: dict[str, str] = {}
        self.repository = repository
        self.password_file = password_file
        self.can_lose_writes = repository.startswith("sftp:")
        """restic does not flush files there: a power cut of the server leaves the last ones empty."""
        self.deadline = math.inf
        """By ``Host.now``: each run that reads this repository is ended then, also a copy from it."""
        self._cache = cache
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

    def _run(self, *words: str, source: ResticRunner | None = None, timeout: float = QUERY_LIMIT, **how: Any) -> str:
        """Return what restic prints; ``how`` is as for ``_chunks``."""

        def run() -> str:
            return "\n".join(self._lines(*words, source=source, timeout=timeout, **how))

        return self._without_dead_locks(run, source, min(timeout, QUERY_LIMIT))

    def _without_dead_locks(
        self, run: Callable[[], T], source: ResticRunner | None = None, timeout: float = QUERY_LIMIT
    ) -> T:
        """Return what a call returns. If the repository is locked, the locks of dead runs are removed first."""
        try:
            return run()
        except RepositoryLockedError:
            for repository in (self, source):
                if repository is not None and not repository.is_read_only:
                    repository._remove_dead_locks(timeout)
            return run()

    def _remove_dead_locks(self, timeout: float) -> None:
        """Have restic remove the locks of runs whose process is gone, or that were not renewed for half an hour.

        It judges that by this node's clock. If that is ahead, it is not asked while it would remove a living run's.
        """
        earliest = self._read_earliest()
        old = self._host.wall_clock() - STALE_S + LOCK_RENEWAL_S  # Locks also age between the two calls.
        locks = self._list_locks() if earliest - 2 * LOCK_RENEWAL_S < old else ()
        if not any(earliest - STALE_S < lock.at < old and not self._has_ended(lock) for lock in locks):
            list(self._lines("unlock", timeout=timeout))

    def _has_ended(self, lock: Lock) -> bool:
        return lock.host == self._host.name() and not self._host.exists(f"/proc/{lock.pid}")

    def _list_locks(self) -> Iterator[Lock]:
        """Yield the locks; it only reads. Raises CommandError."""
        for name in self._run("--no-lock", "list", "locks").split():
            # Each renewal gives a lock a new name.
            with contextlib.suppress(ResticError, KeyError, ValueError):
                yield parse_lock(self._run("--no-lock", "cat", "lock", name))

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
        source: ResticRunner | None = None,
        with_errors: bool = False,
        given: str = "",
        must_flow: bool = False,
        timeout: float,
        watch: Callable[[], object] = watch_nothing,
        on_warnings: Callable[[str], object] | None = None,
    ) -> Iterator[bytes]:
        """Yield what restic prints. Raises ResticError once it has failed, and whatever ``watch`` raises.

        ``on_warnings`` gets the standard error of a run that has ended with 0. One that ``must_flow`` is ended if it
        stands still.
        """
        environment = dict(self._environment)
        if source is not None:
            environment = {**source._environment, **environment}
            environment["RESTIC_FROM_REPOSITORY"] = source.repository
            environment["RESTIC_FROM_PASSWORD_FILE"] = source.password_file
        argv = (*prefix, PROGRAM, "--cache-dir", self._cache, "--cleanup-cache", *words)
        timeout = min(timeout, max((source or self).deadline - self._host.now(), 0.0))
        begun = self._host.now()
        refused_at = math.inf
        deadline = begun + timeout
        with tempfile.NamedTemporaryFile(prefix="kvmha-restic-") as errors:
            log = "" if with_errors else errors.name
            pid, fd = self._host.start_streaming(*argv, env=self._with_keepalive(environment), given=given, log=log)
            code = None
            flow = _Flow(self._host, pid)
            try:
                poll = select.poll()
                poll.register(fd, select.POLLIN)
                while True:
                    watch()
                    if must_flow:
                        flow.check()
                    if self._host.now() > deadline:
                        last = f" ({_last_line(errors.name)[-160:]})"
                        raise CommandTimeout((PROGRAM,), f"did not end within {timeout:g} s{last}")
                    if not poll.poll(WATCH_INTERVAL * 1000):
                        last = _last_line(errors.name)
                        now = self._host.now()
                        if READ_ONLY in last:
                            # restic would go on trying for a quarter of an hour.
                            raise ResticError(f"the repository is on a {READ_ONLY}")
                        refusal = LOCK_REFUSED.search(last) if now - begun < LOCK_RENEWAL_S else None
                        refused_at = min(refused_at, now) if refusal else math.inf
                        if refusal and now - refused_at > LOCK_RETRY_S:
                            raise ResticError(f"cannot write a lock to the repository: {refusal[1][-160:]}")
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
                raise parse_error(code, _read(errors.name))
            if on_warnings:
                on_warnings(_read(errors.name))


def _read(path: str) -> str:
    with open(path, encoding="utf-8", errors="replace") as file:
        return file.read()


def _last_line(path: str) -> str:
    return _read(path).strip().rpartition("\n")[2].strip()
