"""This machine: its commands, files, clock and processes. No other folder starts or signals processes.

Invariant: no command and no foreign process is waited for without a bound. A child in D state, the ordinary failure of
a storage stack, costs a caller its timeout plus one second and never more. A file on a file server gets its bound from
``call_with_timeout``, and a write to a local disk from ``call_in_child``.

This module has what a healthy monitor needs: to run a command, to read, and the time. Each more would take a hundredth
of a monitor's time to find and load. The other methods of Host are functions of modules that their first call loads.
The system calls come from posix, where os has them from: os and what it loads are a ninth of what a monitor costs.
"""

from __future__ import annotations

import errno
import posix
import select
import time

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
OUTPUT_LIMIT = 8 * 1024 * 1024
"""Bytes of one stream of one command; nothing that we ask answers with more."""

HOSTNAME = "/proc/sys/kernel/hostname"
"""proc(5): the name in the UTS namespace of whoever reads."""

UNREADABLE = ("?",)
"""Stands for the arguments of a process that is there, and so stuck that the kernel does not tell them."""

NOTE_LIMIT_S = 2.0
"""Seconds that an action waits for the disk to take what only people and statistics read."""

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


class _Deferred:
    """Stands for a module whose functions become methods: the first call of one imports it."""

    def __init__(self, load: Callable[[], object]) -> None:
        self._load = load

    def __getattr__(self, name: str) -> Callable[..., object]:
        return lambda *arguments, **options: getattr(self._load(), name)(*arguments, **options)


if TYPE_CHECKING:
    from kvmha.host import file_changes as _file_changes
    from kvmha.host import file_details as _file_details
    from kvmha.host import long_commands as _long_commands
    from kvmha.host import processes as _processes
    from kvmha.host import threads as _threads
else:

    @_Deferred
    def _file_changes():
        from kvmha.host import file_changes

        return file_changes

    @_Deferred
    def _file_details():
        from kvmha.host import file_details

        return file_details

    @_Deferred
    def _long_commands():
        from kvmha.host import long_commands

        return long_commands

    @_Deferred
    def _processes():
        from kvmha.host import processes

        return processes

    @_Deferred
    def _threads():
        from kvmha.host import threads

        return threads


class Host:
    """One machine: run, read, write, look at processes, tell the time."""

    start = _long_commands.start
    start_streaming = _long_commands.start_streaming
    end = _long_commands.end
    wait = _long_commands.wait
    run_interactive = _long_commands.run_interactive

    call_with_timeout = _threads.call_with_timeout
    call_in_parallel = _threads.call_in_parallel
    call_watched = _threads.call_watched
    call_aside = _threads.call_aside

    write = _file_changes.write
    write_note = _file_changes.write_note
    overwrite = _file_changes.overwrite
    rewrite = _file_changes.rewrite
    remove = _file_changes.remove
    rename = _file_changes.rename
    set_owner = _file_changes.set_owner
    make_private_folder = _file_changes.make_private_folder
    call_in_child = _file_changes.call_in_child
    lock = _file_changes.lock
    unlock = _file_changes.unlock

    size = _file_details.size
    is_same_file = _file_details.is_same_file
    inode = _file_details.inode
    mode_and_owner = _file_details.mode_and_owner
    selinux_type = _file_details.selinux_type
    device_number = _file_details.device_number
    open_to_read = _file_details.open_to_read
    close = _file_details.close

    cmdline = _processes.cmdline
    is_stuck = _processes.is_stuck
    hold = _processes.hold
    is_over = _processes.is_over
    kill = _processes.kill
    lower_priority = _processes.lower_priority
    query_socket = _processes.query_socket
    find_user = _processes.find_user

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
        program = self.find_program(argv)
        until = self.now() + timeout
        files, close_after = make_stdin_actions(given)
        out_read, out_write = posix.pipe()
        err_read, err_write = posix.pipe()
        actions = [*files, (posix.POSIX_SPAWN_DUP2, out_write, 1), (posix.POSIX_SPAWN_DUP2, err_write, 2)]
        try:
            pid = spawn(program, argv, actions, env)
        except BaseException:
            close_all(out_read, err_read)
            raise
        finally:
            close_all(out_write, err_write, *close_after)
        try:
            streams = self._read_streams(pid, argv, (out_read, err_read), until, on_output)
            status = self.reap(pid, until)
        except BaseException:
            kill_group(pid)
            # One second for the kernel to take it away; a child in D state is left behind, and the caller goes on.
            self.reap(pid, self.now() + 1.0)
            raise
        finally:
            close_all(out_read, err_read)
        if status is None:
            kill_group(pid)
            self.reap(pid, self.now() + 1.0)
            raise CommandTimeout(argv, f"did not end within {timeout:g} s")
        done = Completed(argv=argv, rc=posix.waitstatus_to_exitcode(status), out=streams[0], err=streams[1])
        if ok is not None and done.rc not in ok:
            raise CommandFailed(done)
        return done

    def find_program(self, argv: tuple[str, ...]) -> str:
        """Return the path of a command's program. Raises CommandMissing."""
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

    def reap(self, pid: int, until: float) -> int | None:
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

    def query_file_system(self, path: str) -> None:
        """Return when the file system of a path has said how full it is: of NFS, its server. Raises OSError."""
        posix.statvfs(path)

    def changed_at(self, path: str) -> float:
        """Return when a file was written last, as seconds of the wall clock. Raises OSError."""
        return posix.stat(path).st_mtime

    def try_open(self, path: str, *, write: bool, is_exclusive: bool = False) -> None:
        """Open a file or device as it is, and close it again. Raises OSError, which says why that cannot be.

        ``is_exclusive`` refuses a block device that is mounted or belongs to another device (open(2), O_EXCL).
        """
        flags = (posix.O_RDWR if write else posix.O_RDONLY) | (posix.O_EXCL if is_exclusive else 0) | posix.O_CLOEXEC
        posix.close(posix.open(path, flags | posix.O_NONBLOCK | posix.O_NOCTTY))

    def list_names(self, path: str) -> list[str]:
        """Return the names in a folder, sorted; none if there is no such folder."""
        try:
            return sorted(posix.listdir(path))
        except (FileNotFoundError, NotADirectoryError):
            return []

    # --------------------------------------------------------------- processes

    def pids(self) -> Iterator[int]:
        """Yield the ids of all processes."""
        return (int(name) for name in posix.listdir("/proc") if name.isdigit())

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


def read_or_empty(host: Host, path: str) -> str:
    """Return the text of a file; empty if it cannot be read, as one of /proc or /sys that has just gone."""
    try:
        return host.read(path)
    except OSError:
        return ""


def make_stdin_actions(given: str) -> tuple[list[tuple[Any, ...]], list[int]]:
    """Return the spawn actions for standard input, and the descriptors to close once the child has them."""
    if not given:
        return [(posix.POSIX_SPAWN_OPEN, 0, "/dev/null", posix.O_RDONLY, 0)], []
    # A file in memory needs no writer beside the reader, whatever its size.
    memory = posix.memfd_create("given")
    posix.write(memory, given.encode())
    posix.lseek(memory, 0, 0)
    return [(posix.POSIX_SPAWN_DUP2, memory, 0)], [memory]


def spawn(
    program: str,
    argv: tuple[str, ...],
    actions: list[tuple[Any, ...]],
    env: dict[str, str] | None,
    *,
    session: bool = False,
) -> int:
    """Start a program in a process group of its own, or in a session; return its pid."""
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


def close_all(*descriptors: int) -> None:
    """Close descriptors."""
    for descriptor in descriptors:
        posix.close(descriptor)


def _add_system_calls() -> None:
    from kvmha.host import system_calls

    system_calls.add_missing()


if not (hasattr(posix, "pidfd_open") and hasattr(posix, "memfd_create")):
    _add_system_calls()
