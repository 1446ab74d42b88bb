"""Commands, files, the clock and processes of this machine; no other module starts or signals processes.

Invariant: no command and no foreign process is waited for without a bound. A child in D state, the ordinary failure of
a storage stack, costs a caller its timeout plus one second and never more. A file on a file server gets its bound from
``call_with_timeout``, and a write to a local disk from ``call_in_child``.

This module is hot: it is loaded by every monitor, and so it imports nothing that an idle interpreter has to search for.
The system calls come from posix, where os has them from: os itself and what it loads are a ninth of what a monitor
costs, and only what is about paths or the environment needs it. For the same reason commands, files and processes share
one module: each more takes a hundredth of a monitor's time to find and load.
"""

from __future__ import annotations

import _thread
import errno
import posix
import select
import time

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from typing import Any, TypeVar

    T = TypeVar("T")

PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
OUTPUT_LIMIT = 8 * 1024 * 1024
"""Bytes of one stream of one command; nothing that we ask answers with more."""

HOSTNAME = "/proc/sys/kernel/hostname"
"""proc(5): the name in the UTS namespace of whoever reads."""

UNREADABLE = ("?",)
"""Stands for the arguments of a process that is there, and so stuck that the kernel does not tell them."""

ARGUMENTS_LIMIT_S = 1.0
"""Seconds that a process has to show its arguments. A tenth of that once three are stuck: a dead server has many."""

NOTE_LIMIT_S = 2.0
"""Seconds that an action waits for the disk to take what only people and statistics read."""

_STUCK_READS: dict[int, _thread.LockType] = {}
"""By pid, a lock that is held until the read of its arguments, which was given up, has ended."""


# The module signal loads enum, so the numbers stand here; signal(7) has them, the same on every Linux we support.
SIGKILL = 9
SIGPIPE = 13
SIGTERM = 15
SIGCONT = 18
SIGSTOP = 19


class Completed(Record):
    """What a command did: its exit code and its two streams as text."""

    argv: tuple[str, ...]
    rc: int
    out: str
    err: str


class Process(Record):
    """What the kernel shows of a process."""

    state: str
    """One letter of proc(5): D waits for a device and hears no signal, T is stopped, Z has ended."""
    threads: int
    is_kernel: bool = False
    is_ending: bool = False
    """It was killed, or ends by itself, and may still wait for a device."""


class CommandError(Exception):
    """A command failed; the message names it, its exit code and its last words.

    Where kvmha's own work has failed, ``argv`` is the subject with its colon: ``("web1:",)``.
    """

    problem = ""
    """The message without the program or the subject."""

    def __init__(self, argv: tuple[str, ...], message: str) -> None:
        program = _name_program(argv)
        if program.endswith(":"):
            from kvmha.remedy import about

            super().__init__(about(program[:-1], message))
        else:
            super().__init__(program + " " + message)
        self.argv = argv
        self.problem = message


class CommandMissing(CommandError):
    """The program is not installed."""


class CommandTimeout(CommandError):
    """The command, or a call into a foreign library, did not end in its time."""


class CommandFailed(CommandError):
    """The command ended with an exit code that is not an answer."""

    def __init__(self, done: Completed) -> None:
        if _DRBD_SECRET in done.err:
            done = done.replace(err=_hide_drbd_secret(done.err))
        lines = [line.strip() for line in (done.err or done.out).splitlines() if line.strip()]
        how = f"exited with {done.rc}" if done.rc >= 0 else f"was killed by signal {-done.rc}"
        super().__init__(done.argv, f"{how}: {lines[-1][:160]}" if lines else how)
        self.done = done


_DRBD_SECRET = "--shared-secret="
"""drbdadm prints the whole command line of a step that has failed."""


def _hide_drbd_secret(text: str) -> str:
    first, *parts = text.split(_DRBD_SECRET)
    return f"{_DRBD_SECRET}... ".join((first, *(part.partition(" ")[2] for part in parts)))


def decode_user_text(content: bytes, path: str) -> str:
    """Return what people typed, without the byte-order mark of some editors. Raises OSError for UTF-16."""
    # Without a mark every other byte is a NUL, which no text has.
    if content[:2] in (b"\xff\xfe", b"\xfe\xff") or b"\0" in content[:4]:
        raise OSError(errno.EILSEQ, "UTF-16 text (save the file as UTF-8)", path)
    return content.decode("utf-8-sig", "replace")


def ending_with_us() -> tuple[str, ...]:
    """Return the words before a server's command that end the server when this process dies, even by SIGKILL.

    The kernel sends no signal for a parent that has died before setpriv asks for one, so the parent is checked after.
    """
    return ("setpriv", "--pdeathsig", "KILL", "sh", "-c", '[ "$PPID" = "$0" ] && exec "$@"', str(posix.getpid()))


def _name_program(argv: tuple[str, ...]) -> str:
    """Return the program of a command. setpriv only starts another one: as a user, or by ``ending_with_us``."""
    while argv[0] == "setpriv" and argv[1:]:
        if argv[: len(ending := ending_with_us())] == ending:
            argv = argv[len(ending) :]
        else:
            argv = argv[next(n for n, word in enumerate(argv) if n and word[:2] != "--" and word != "KILL") :]
    return argv[0].rpartition("/")[2]


class Host:
    """One machine: run, read, write, look at processes, tell the time."""

    def now(self) -> float:
        """Seconds on a clock that never steps (CLOCK_MONOTONIC)."""
        return time.monotonic()

    def wall_clock(self) -> float:
        """Seconds since the epoch, for what is compared with other machines or with a log."""
        return time.time()

    def sleep(self, seconds: float) -> None:
        """Wait that many seconds."""
        time.sleep(seconds)

    def poll(self, timeout: float, interval: float) -> Iterator[None]:
        """Yield once for each try: at once, then after each interval, until a try ends at or after the timeout.

        The caller leaves the loop when it has what it waits for; a loop that ends by itself has timed out.
        """
        deadline = self.now() + timeout
        while True:
            yield
            left = deadline - self.now()
            if left <= 0:
                return
            self.sleep(min(interval, left))

    def name(self) -> str:
        """Return this machine's host name, as ``uname -n`` prints it. Raises OSError."""
        return self.read(HOSTNAME).strip()

    def find_user(self, user: str, group: str = "") -> tuple[int, int] | None:
        """Return the ids of a user and of a group, by default the user's own, from names or numbers; or None."""
        import grp
        import pwd

        try:
            entry = pwd.getpwuid(int(user)) if user.isdigit() else pwd.getpwnam(user)
            return entry.pw_uid, int(group) if group.isdigit() else grp.getgrnam(
                group
            ).gr_gid if group else entry.pw_gid
        except KeyError:
            return None

    # ---------------------------------------------------------------- commands

    def which(self, program: str) -> str | None:
        """Return the absolute path of a program on the fixed PATH, or None."""
        if "/" in program:
            return program if posix.access(program, posix.X_OK) else None
        for directory in PATH:
            path = f"{directory}/{program}"
            if posix.access(path, posix.X_OK):
                return path
        return None

    def run(
        self,
        *argv: str,
        timeout: float,
        ok: tuple[int, ...] | None = (0,),
        given: str = "",
        env: dict[str, str] | None = None,
        on_output: Callable[[bytes], object] | None = None,
    ) -> Completed:
        """Run a command to its end, its whole process group killed after ``timeout`` seconds.

        ``ok`` are the exit codes that are answers, None for all of them; ``given`` becomes its standard input;
        ``env`` is added to the fixed PATH and locale; ``on_output`` gets its standard output as it comes.

        Raises CommandMissing, CommandTimeout, CommandFailed.
        """
        program = self._find_program(argv)
        until = self.now() + timeout
        files, close_after = _stdin_actions(given)
        out_read, out_write = posix.pipe()
        err_read, err_write = posix.pipe()
        actions = [*files, (posix.POSIX_SPAWN_DUP2, out_write, 1), (posix.POSIX_SPAWN_DUP2, err_write, 2)]
        try:
            pid = _spawn(program, argv, actions, env)
        except BaseException:
            _close(out_read, err_read)
            raise
        finally:
            _close(out_write, err_write, *close_after)
        try:
            streams = self._read_streams(pid, argv, (out_read, err_read), until, on_output)
            status = self._reap(pid, until)
        except BaseException:
            kill_group(pid)
            # One second for the kernel to take it away; a child in D state is left behind, and the caller goes on.
            self._reap(pid, self.now() + 1.0)
            raise
        finally:
            _close(out_read, err_read)
        if status is None:
            kill_group(pid)
            self._reap(pid, self.now() + 1.0)
            raise CommandTimeout(argv, f"did not end within {timeout:g} s")
        done = Completed(argv=argv, rc=posix.waitstatus_to_exitcode(status), out=streams[0], err=streams[1])
        if ok is not None and done.rc not in ok:
            raise CommandFailed(done)
        return done

    def start(self, *argv: str, log: str, env: dict[str, str] | None = None) -> int:
        """Start a command that outlives us, in a session of its own with its output in ``log``; return its pid."""
        program = self._find_program(argv)
        actions = [
            (posix.POSIX_SPAWN_OPEN, 0, "/dev/null", posix.O_RDONLY, 0),
            (posix.POSIX_SPAWN_OPEN, 1, log, posix.O_WRONLY | posix.O_CREAT | posix.O_APPEND, 0o644),
            (posix.POSIX_SPAWN_DUP2, 1, 2),
        ]
        return _spawn(program, argv, actions, env, session=True)

    def start_streaming(
        self, *argv: str, env: dict[str, str] | None = None, given: str = "", log: str = ""
    ) -> tuple[int, int]:
        """Start a command whose output the caller reads as it comes; return its pid and the descriptor to read.

        ``given`` becomes its standard input; ``log`` is a file for its standard error, which else is in the output.
        """
        program = self._find_program(argv)
        files, close_after = _stdin_actions(given)
        read, write = posix.pipe()
        errors = (posix.POSIX_SPAWN_OPEN, 2, log, posix.O_WRONLY | posix.O_CREAT | posix.O_APPEND, 0o600)
        actions = [*files, (posix.POSIX_SPAWN_DUP2, write, 1), errors if log else (posix.POSIX_SPAWN_DUP2, write, 2)]
        try:
            return _spawn(program, argv, actions, env), read
        except BaseException:
            _close(read)
            raise
        finally:
            _close(write, *close_after)

    def end(self, pid: int) -> None:
        """End a command of ``stream`` with all that it started, and take its exit status."""
        kill_group(pid)
        self._reap(pid, self.now() + 1.0)

    def wait(self, pid: int, *, timeout: float) -> int | None:
        """Return the exit code of a child that start or stream made; None if it still runs, or is not our child."""
        try:
            status = self._reap(pid, self.now() + timeout)
        except ChildProcessError:
            return None
        return None if status is None else posix.waitstatus_to_exitcode(status)

    def run_interactive(self, *argv: str, env: dict[str, str] | None = None, stdio: int | None = None) -> int:
        """Run a command on the caller's own terminal until the person is done; return its exit code.

        ``stdio`` is a descriptor that becomes its standard input and output instead.
        """
        import os

        actions = [] if stdio is None else [(posix.POSIX_SPAWN_DUP2, stdio, number) for number in (0, 1)]
        pid = posix.posix_spawn(self._find_program(argv), argv, {**os.environ, **(env or {})}, file_actions=actions)
        return posix.waitstatus_to_exitcode(posix.waitpid(pid, 0)[1])

    def call_with_timeout(self, call: Callable[[], T], *, what: str, timeout: float) -> T:
        """Return what a call into a foreign library returns, or give it up after ``timeout`` seconds.

        The call runs in a thread that is abandoned when it hangs: a C library waiting for a stopped daemon cannot be
        interrupted from outside. The agent's main() therefore leaves by os._exit.
        """
        result = self.call_in_parallel([call], what=what, timeout=timeout)[0]
        if isinstance(result, BaseException):
            raise result
        return result

    def call_in_parallel(
        self, calls: Sequence[Callable[[], T]], *, what: str, timeout: float
    ) -> list[T | BaseException]:
        """Make several such calls at one time; return for each what it returned or raised, or CommandTimeout."""
        until = self.now() + timeout
        results: list[T | BaseException] = [
            CommandTimeout((what,), f"did not answer within {timeout:.1f} s") for _ in calls
        ]
        locks = []

        def body(index: int, call: Callable[[], T], done: Any) -> None:
            try:
                results[index] = call()
            except BaseException as error:  # handed over to the caller's thread, whatever it is
                results[index] = error
            finally:
                done.release()

        for index, call in enumerate(calls):
            done = _thread.allocate_lock()
            done.acquire()
            locks.append(done)
            _thread.start_new_thread(body, (index, call, done))
        for done in locks:
            done.acquire(timeout=max(until - self.now(), 0.001))
        # A copy, because what was given up may still end.
        return list(results)

    def call_aside(self, call: Callable[[], object]) -> None:
        """Make a call in a thread that nobody waits for; not at all if the machine has no thread to spare."""
        try:
            _thread.start_new_thread(call, ())
        except RuntimeError:
            pass

    def call_in_child(
        self, call: Callable[[], object], *, what: str, timeout: float = NOTE_LIMIT_S, lock: int | None = None
    ) -> None:
        """Make a call that changes files in a process of its own, which goes on if it takes longer than ``timeout``.

        A thread would not do: one that waits for a disk cannot be killed, and Pacemaker waits for the agent's last one.
        The child keeps ``lock`` until it ends, and nothing else that is open here. Raises the call's OSError, and
        TimeoutError.
        """
        until = self.now() + timeout
        pid = posix.fork()
        if not pid:
            code = errno.EIO
            try:
                _detach(lock)
                call()
                code = 0
            except OSError as error:
                code = error.errno or code
            finally:
                posix._exit(code)
        status = self._reap(pid, until)
        if status is None:
            raise TimeoutError(errno.ETIMEDOUT, f"its disk has not answered for {timeout:.0f} s", what)
        if code := posix.waitstatus_to_exitcode(status):
            code = code if code > 0 else errno.EINTR
            raise OSError(code, posix.strerror(code), what)

    def write_note(self, path: str, text: str, mode: int = 0o644) -> None:
        """Do as ``write`` does, with a file for which no guest may wait. Raises OSError, also if the disk is slow."""
        self.call_in_child(lambda: self.write(path, text, mode), what=path)

    def call_watched(
        self, call: Callable[[], T], watch: Callable[[], object], *, interval: float, what: str, timeout: float
    ) -> T:
        """Make such a call, and meanwhile another one here, again and again, with that many seconds between."""
        until = self.now() + timeout
        results: list[T | BaseException] = []
        done = _thread.allocate_lock()
        done.acquire()

        def body() -> None:
            try:
                results.append(call())
            except BaseException as error:  # handed over to the caller's thread, whatever it is
                results.append(error)
            finally:
                done.release()

        _thread.start_new_thread(body, ())
        while not done.acquire(timeout=max(min(interval, until - self.now()), 0.001)):
            if self.now() >= until:
                raise CommandTimeout((what,), f"did not answer within {timeout:.1f} s")
            watch()
        if isinstance(results[0], BaseException):
            raise results[0]
        return results[0]

    def _find_program(self, argv: tuple[str, ...]) -> str:
        program = self.which(argv[0])
        if program is None:
            raise CommandMissing(argv[:1] if argv[0] == "setpriv" else argv, "is not installed")
        return program

    def _read_streams(
        self,
        pid: int,
        argv: tuple[str, ...],
        ends: tuple[int, int],
        until: float,
        on_output: Callable[[bytes], object] | None,
    ) -> list[str]:
        """Read both streams until they close, or the child has ended and is silent, or the time is up."""
        chunks: dict[int, list[bytes]] = {end: [] for end in ends}
        sizes = dict.fromkeys(ends, 0)
        exit_fd = posix.pidfd_open(pid)
        poll = select.poll()
        for fd in (*ends, exit_fd):
            poll.register(fd, select.POLLIN)
        open_ends = set(ends)
        try:
            while open_ends:
                left = until - self.now()
                if left <= 0:
                    break
                ready = [fd for fd, _ in poll.poll(left * 1000)]
                # A grandchild may keep the pipes open for ever; what the child itself wrote is there once it has ended.
                if ready == [exit_fd]:
                    break
                for fd in ready:
                    if fd == exit_fd:
                        continue
                    chunk = posix.read(fd, 65536)
                    if not chunk:
                        poll.unregister(fd)
                        open_ends.discard(fd)
                        continue
                    chunks[fd].append(chunk)
                    if on_output is not None and fd == ends[0]:
                        on_output(chunk)
                    sizes[fd] += len(chunk)
                    if sizes[fd] > OUTPUT_LIMIT:
                        raise CommandError(argv, f"printed more than {OUTPUT_LIMIT} bytes")
        finally:
            posix.close(exit_fd)
        return [b"".join(chunks[end]).decode("utf-8", "replace") for end in ends]

    def _reap(self, pid: int, until: float) -> int | None:
        """Return the child's wait status, or None if it has not ended by then."""
        try:
            exit_fd = posix.pidfd_open(pid)
        except ProcessLookupError:
            return None
        try:
            poll = select.poll()
            poll.register(exit_fd, select.POLLIN)
            poll.poll(max(until - self.now(), 0) * 1000)
            ended_pid, status = posix.waitpid(pid, posix.WNOHANG)
            return status if ended_pid else None
        finally:
            posix.close(exit_fd)

    # ------------------------------------------------------------------- files

    def read(self, path: str) -> str:
        """Return the text of a file that a program writes. Raises OSError."""
        return self._read_whole(path, OUTPUT_LIMIT).decode("utf-8", "replace")

    def read_user_text(self, path: str, limit: int = OUTPUT_LIMIT) -> str:
        """Return the text of a file that people write. Raises OSError, also if it is not UTF-8."""
        return decode_user_text(self._read_whole(path, limit), path)

    def _read_whole(self, path: str, limit: int) -> bytes:
        content = self.read_bytes(path, limit + 1)
        if len(content) > limit:
            raise OSError(errno.EFBIG, f"larger than {limit >> 20} MiB", path)
        return content

    def read_bytes(self, path: str, limit: int = OUTPUT_LIMIT) -> bytes:
        """Return a file's first ``limit`` bytes. Raises OSError."""
        fd = posix.open(path, posix.O_RDONLY | posix.O_CLOEXEC)
        try:
            chunks = []
            while limit > 0:
                chunk = posix.read(fd, min(limit, 65536))
                if not chunk:
                    break
                chunks.append(chunk)
                limit -= len(chunk)
            return b"".join(chunks)
        finally:
            posix.close(fd)

    def size(self, path: str) -> int:
        """Return a file's size in bytes. Raises OSError."""
        return posix.stat(path).st_size

    def write(self, path: str, text: str | bytes, mode: int = 0o644) -> None:
        """Replace a file as a whole and durably, its folder made if need be: readers see the old text or the new."""
        parent = _parent_of(path)
        _make_folder(parent)
        draft = f"{path}.{posix.getpid()}.new"
        # What has that name already is not written through: it may be another user's link.
        self.remove(draft)
        fd = posix.open(draft, posix.O_WRONLY | posix.O_CREAT | posix.O_EXCL | posix.O_CLOEXEC, mode)
        try:
            try:
                rest = text.encode() if isinstance(text, str) else text
                while rest:
                    rest = rest[posix.write(fd, rest) :]
                posix.fsync(fd)
            finally:
                posix.close(fd)
            posix.rename(draft, path)
        except BaseException:
            posix.unlink(draft)
            raise
        # The name is in the folder, which the power may otherwise take away after the text has reached the disk.
        folder = posix.open(parent, posix.O_RDONLY | posix.O_DIRECTORY | posix.O_CLOEXEC)
        try:
            posix.fsync(folder)
        finally:
            posix.close(folder)

    def overwrite(self, path: str, text: str) -> None:
        """Write a few lines durably over a file that is there, which most file systems allow when they are full.

        Empty lines take the place of a longer rest. Raises OSError.
        """
        fd = posix.open(path, posix.O_WRONLY | posix.O_NOFOLLOW | posix.O_CLOEXEC)
        try:
            rest = text.encode().ljust(posix.fstat(fd).st_size, b"\n")
            while rest:
                rest = rest[posix.write(fd, rest) :]
            posix.fsync(fd)
        finally:
            posix.close(fd)

    def make_private_folder(self, path: str) -> bool:
        """Make a folder that only this user can enter, and tell whether there is one now that can be written."""
        try:
            _make_folder(_parent_of(path))
            if not self.exists(path):
                posix.mkdir(path, 0o700)
            return self.mode_and_owner(path) == (0o700, posix.geteuid()) and posix.access(path, posix.W_OK)
        except OSError:
            return False

    def remove(self, path: str) -> None:
        """Remove a file; one that is not there is fine."""
        try:
            posix.unlink(path)
        except FileNotFoundError:
            pass
        except OSError as error:
            # A read-only file system refuses before it looks.
            if error.errno != errno.EROFS or self.exists(path):
                raise

    def rename(self, path: str, new: str) -> None:
        """Give a file another name in the same file system, in the place of whatever has that name. Raises OSError."""
        posix.rename(path, new)

    def rewrite(self, path: str, text: str) -> None:
        """Replace the text of a file that is there, as ``write`` does, and keep its mode and what links to it."""
        import os

        real = os.path.realpath(path)
        self.write(real, text, mode=posix.stat(real).st_mode & 0o777)

    def exists(self, path: str) -> bool:
        """Tell whether anything has this path."""
        try:
            posix.stat(path)
        except (OSError, ValueError):
            return False
        return True

    def may_exist(self, path: str) -> bool:
        """Tell whether anything has this path, or that cannot be told: SELinux or a failed disk may hide it."""
        try:
            self.kind(path)
        except OSError as error:
            return error.errno not in (errno.ENOENT, errno.ENOTDIR)
        return True

    def kind(self, path: str) -> str:
        """Return what a path leads to: ``file``, ``folder``, ``block device`` or ``special file``. Raises OSError."""
        # What stat.S_IFMT and its kin make of the mode (inode(7)); the module stat is C behind a door of Python.
        kinds = {0o100000: "file", 0o040000: "folder", 0o060000: "block device"}
        return kinds.get(posix.stat(path).st_mode & 0o170000, "special file")

    def link(self, path: str) -> str:
        """Return the target of a symbolic link, without following it; empty if there is no such link."""
        try:
            return posix.readlink(path)
        except OSError:
            return ""

    def is_same_file(self, path: str, other: str) -> bool:
        """Tell whether two paths lead to one file, or to one device. Raises OSError."""
        one = posix.stat(path)
        two = posix.stat(other)
        return (one.st_dev, one.st_ino) == (two.st_dev, two.st_ino) or 0 != one.st_rdev == two.st_rdev

    def inode(self, path: str) -> tuple[int, int]:
        """Return the numbers of file system and file that a path leads to. Raises OSError."""
        status = posix.stat(path)
        return status.st_dev, status.st_ino

    def mode_and_owner(self, path: str) -> tuple[int, int]:
        """Return the permissions of a file and the user it belongs to, as numbers. Raises OSError."""
        status = posix.stat(path)
        return status.st_mode & 0o7777, status.st_uid

    def selinux_type(self, path: str) -> str:
        """Return the type in a file's label of SELinux. Raises OSError."""
        return posix.getxattr(path, "security.selinux").rstrip(b"\0").decode().split(":")[2]

    def set_owner(self, path: str, user: int, group: int) -> None:
        """Give a file to a user and a group. Raises OSError."""
        posix.chown(path, user, group)

    def query_file_system(self, path: str) -> None:
        """Return when the file system of a path has said how full it is: of NFS, its server. Raises OSError."""
        posix.statvfs(path)

    def changed_at(self, path: str) -> float:
        """Return when a file was written last, as seconds of the wall clock. Raises OSError."""
        return posix.stat(path).st_mtime

    def device_number(self, path: str) -> tuple[int, int]:
        """Return major and minor number of a device, without opening it. Raises OSError."""
        number = posix.stat(path).st_rdev
        return posix.major(number), posix.minor(number)

    def try_open(self, path: str, *, write: bool, is_exclusive: bool = False) -> None:
        """Open a file or device as it is, and close it again. Raises OSError, which says why that cannot be.

        ``is_exclusive`` refuses a block device that is mounted or belongs to another device (open(2), O_EXCL).
        """
        flags = (posix.O_RDWR if write else posix.O_RDONLY) | (posix.O_EXCL if is_exclusive else 0) | posix.O_CLOEXEC
        posix.close(posix.open(path, flags | posix.O_NONBLOCK | posix.O_NOCTTY))

    def open_to_read(self, path: str) -> int:
        """Return the descriptor of a file for who reads it in parts; the caller closes it. Raises OSError."""
        return posix.open(path, posix.O_RDONLY | posix.O_CLOEXEC)

    def close(self, fd: int) -> None:
        """Close what ``open_to_read`` has opened."""
        posix.close(fd)

    def lock(self, path: str, *, timeout: float, is_shared: bool = False) -> int | None:
        """Take a lock that other processes respect, for ``unlock``; None if they held it for ``timeout`` seconds."""
        import fcntl
        import os

        os.makedirs(os.path.dirname(path), exist_ok=True)
        fd = posix.open(path, posix.O_RDWR | posix.O_CREAT | posix.O_CLOEXEC, 0o600)
        until = self.now() + timeout
        while True:
            try:
                fcntl.flock(fd, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
                return fd
            except BlockingIOError:
                if self.now() >= until:
                    posix.close(fd)
                    return None
                self.sleep(0.01)

    def unlock(self, lock: int | None) -> None:
        """Let go of a lock; the end of the process does so as well."""
        if lock is not None:
            posix.close(lock)

    def list_names(self, path: str) -> list[str]:
        """Return the names in a folder, sorted; none if there is no such folder."""
        try:
            return sorted(posix.listdir(path))
        except (FileNotFoundError, NotADirectoryError):
            return []

    # --------------------------------------------------------------- processes

    def lower_priority(self, niceness: int) -> None:
        """Give this process, and all that it starts from now on, at least this nice value."""
        posix.nice(max(niceness - posix.nice(0), 0))

    def pids(self) -> Iterator[int]:
        """Yield the ids of all processes."""
        return (int(name) for name in posix.listdir("/proc") if name.isdigit())

    def cmdline(self, pid: int) -> tuple[str, ...]:
        """Return a process's arguments as it got them; nothing for one that has ended or is a zombie.

        The kernel reads them from that process's memory, and waits while that is locked: then they are UNREADABLE. Such
        a wait ends with our process, so a thread can be left in it.
        """
        if self.is_stuck(pid):
            return UNREADABLE if self.process(pid) else ()
        results: list[bytes | OSError] = []

        def read() -> None:
            try:
                results.append(self.read_bytes(f"/proc/{pid}/cmdline", limit=1024 * 1024))
            except OSError as error:
                results.append(error)

        done = _Reader.start_read(read)
        if not done.acquire(timeout=ARGUMENTS_LIMIT_S if len(_STUCK_READS) < 3 else ARGUMENTS_LIMIT_S / 10):
            _STUCK_READS[pid] = done
            return UNREADABLE
        raw = results[0]
        if isinstance(raw, (FileNotFoundError, ProcessLookupError)):
            return ()
        if isinstance(raw, OSError):
            raise raw
        return tuple(part.decode("utf-8", "surrogateescape") for part in raw.split(b"\0")[:-1])

    def is_stuck(self, pid: int, *, wait: float = 0.0) -> bool:
        """Tell whether ``cmdline`` has given a process up, and its read still hangs after that many seconds."""
        done = _STUCK_READS.get(pid)
        if done is None:
            return False
        if not done.acquire(timeout=wait):
            return True
        _STUCK_READS.pop(pid, None)
        done.release()
        return False

    def query_socket(self, path: str, request: str, *, is_complete: Callable[[str], bool], timeout: float) -> str:
        """Send a request to a local socket and return the answer, once it is complete or the socket is closed.

        Raises OSError, and CommandTimeout when it is not enough in time.
        """
        import socket

        until = self.now() + timeout
        answer = b""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as line:
            line.settimeout(timeout)
            line.connect(path)
            line.sendall(request.encode())
            while not is_complete(answer.decode("utf-8", "replace")):
                line.settimeout(max(until - self.now(), 0.001))
                try:
                    chunk = line.recv(65536)
                except socket.timeout:  # TimeoutError itself from Python 3.10
                    raise CommandTimeout((path,), f"did not answer within {timeout:g} s") from None
                if not chunk or len(answer) > OUTPUT_LIMIT:
                    break
                answer += chunk
        return answer.decode("utf-8", "replace")

    def exe(self, pid: int) -> str:
        """Return the path of the program that a process runs, or nothing where the kernel does not tell."""
        try:
            return posix.readlink(f"/proc/{pid}/exe")
        except OSError:
            return ""

    def process(self, pid: int) -> Process | None:
        """Return what the kernel shows of a process, or None if there is none."""
        try:
            text = self.read(f"/proc/{pid}/stat")
        except OSError:
            return None
        # The name stands in parentheses and may itself hold any of them. PF_KTHREAD is 0x200000 (linux/sched.h).
        fields = text[text.rfind(")") + 1 :].split()
        flags = int(fields[6])
        pending = int(fields[28])
        return Process(
            state=fields[0],
            threads=int(fields[17]),
            is_kernel=bool(flags & 0x200000),
            # PF_EXITING, or a SIGKILL that waits for it to leave the kernel.
            is_ending=bool(flags & 0x4 or pending & 1 << SIGKILL - 1),
        )

    def hold(self, pid: int) -> int:
        """Return a pidfd, which means this very process even when its id is used again, for ``is_over``."""
        try:
            return posix.pidfd_open(pid)
        except ProcessLookupError:
            return -1

    def is_over(self, held: int) -> bool:
        """Tell whether a held process has ended with all its threads, and so has let go of all that it held."""
        if held < 0:
            return True
        poll = select.poll()
        poll.register(held, select.POLLIN)
        return bool(poll.poll(0))

    def kill(self, pid: int, signal: int, *, still: Callable[[], bool], wait: float) -> bool:
        """Send a signal to a process if ``still()`` says that it is the right one; tell whether it has ended.

        The process is held by a pidfd before it is looked at, so that the signal cannot hit one that got its number.
        """
        try:
            fd = posix.pidfd_open(pid)
        except ProcessLookupError:
            return True
        try:
            if not still():
                return True
            # signal.pidfd_send_signal lives in the module signal; the C module below it does not load enum.
            import _signal  # type: ignore[import-not-found]

            try:
                _signal.pidfd_send_signal(fd, signal)
            except OSError as error:
                if error.errno != errno.ESRCH:
                    raise
                return True
            poll = select.poll()
            poll.register(fd, select.POLLIN)
            return bool(poll.poll(wait * 1000))
        finally:
            posix.close(fd)


class _Reader:
    """A thread that makes one read after another, so that a look at all processes does not start one for each."""

    IDLE_S = 1.0

    def __init__(self) -> None:
        self._asked = _thread.allocate_lock()
        self._asked.acquire()
        self._jobs: list[tuple[Callable[[], None], _thread.LockType]] = []
        _thread.start_new_thread(self._serve, ())

    @classmethod
    def start_read(cls, read: Callable[[], None]) -> _thread.LockType:
        """Have an idle thread, or a new one, make a read; return a lock that is held until that has ended."""
        done = _thread.allocate_lock()
        try:
            reader = _IDLE_READERS.pop()
        except IndexError:
            try:
                reader = cls()
            except RuntimeError:
                # The machine has no thread to spare.
                read()
                return done
        done.acquire()
        reader._jobs.append((read, done))
        reader._asked.release()
        return done

    def _serve(self) -> None:
        while True:
            if self._asked.acquire(timeout=self.IDLE_S):
                read, done = self._jobs.pop()
                read()
                _IDLE_READERS.append(self)
                done.release()
                continue
            try:
                _IDLE_READERS.remove(self)
                return
            except ValueError:
                # Somebody has taken it just now.
                continue


_IDLE_READERS: list[_Reader] = []
posix.register_at_fork(after_in_child=_IDLE_READERS.clear)


def _add_system_calls() -> None:
    from kvmha import system_calls

    system_calls.add_missing()


if not (hasattr(posix, "pidfd_open") and hasattr(posix, "memfd_create")):
    _add_system_calls()


def _parent_of(path: str) -> str:
    parent, slash, _ = path.rstrip("/").rpartition("/")
    return parent or slash or "."


def _make_folder(path: str) -> None:
    """Make a folder and those above it, unless it exists: os.makedirs, whose import would delay a floating IP."""
    if posix.access(path, posix.F_OK):
        return
    if _parent_of(path) != path:
        _make_folder(_parent_of(path))
    try:
        posix.mkdir(path)
    except FileExistsError:
        # Another process was faster.
        pass


def _detach(kept: int | None) -> None:
    """Have a forked child leave its parent's process group, and let go of the parent's pipes and other locks."""
    posix.setsid()
    null = posix.open("/dev/null", posix.O_RDWR)
    for fd in map(int, posix.listdir("/proc/self/fd")):
        if fd not in (null, kept):
            posix.dup2(null, fd)


def _stdin_actions(given: str) -> tuple[list[tuple[Any, ...]], list[int]]:
    """Return the spawn actions for standard input, and the descriptors to close once the child has them."""
    if not given:
        return [(posix.POSIX_SPAWN_OPEN, 0, "/dev/null", posix.O_RDONLY, 0)], []
    # A file in memory needs no writer beside the reader, whatever its size.
    memory = posix.memfd_create("given")
    posix.write(memory, given.encode())
    posix.lseek(memory, 0, 0)
    return [(posix.POSIX_SPAWN_DUP2, memory, 0)], [memory]


def _spawn(
    program: str,
    argv: tuple[str, ...],
    actions: list[tuple[Any, ...]],
    env: dict[str, str] | None,
    *,
    session: bool = False,
) -> int:
    environment = {"PATH": ":".join(PATH), "LC_ALL": "C", **(env or {})}
    # Python ignores SIGPIPE, and an ignored signal stays ignored across exec: tools would then not end with their pipe.
    fate = {"setsigdef": [SIGPIPE], "setsigmask": []}
    if session:
        try:
            return posix.posix_spawn(program, argv, environment, file_actions=actions, setsid=True, **fate)  # type: ignore[arg-type]
        except NotImplementedError:
            # A Python that was built for an old C library, as those of conda-forge are.
            words = ("setsid", program, *argv[1:])
            pid = posix.posix_spawnp("setsid", words, environment, file_actions=actions, **fate)  # type: ignore[arg-type]
            _wait_for_session(pid)
            return pid
    return posix.posix_spawn(program, argv, environment, file_actions=actions, setpgroup=0, **fate)  # type: ignore[arg-type]


def _wait_for_session(pid: int) -> None:
    """Wait until a child leads its own session, or has ended. Before that, a signal to its group would miss it."""
    has_ended = posix.WEXITED | posix.WNOHANG | posix.WNOWAIT
    while posix.getsid(pid) != pid and posix.waitid(posix.P_PID, pid, has_ended) is None:
        time.sleep(0.001)


def kill_group(pid: int) -> None:
    try:
        posix.killpg(pid, SIGKILL)
    except (ProcessLookupError, PermissionError):
        pass


def _close(*descriptors: int) -> None:
    for descriptor in descriptors:
        posix.close(descriptor)
