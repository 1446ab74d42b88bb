"""The methods of Host that are about any process: its arguments, user, socket, priority and end."""

from __future__ import annotations

import _thread
import errno
import posix
import select

from kvmha.host import OUTPUT_LIMIT, UNREADABLE, CommandTimeout

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host

ARGUMENTS_LIMIT_S = 1.0
"""Seconds that a process has to show its arguments. A tenth of that once three are stuck: a dead server has many."""

_STUCK_READS: dict[int, _thread.LockType] = {}
"""By pid, a lock that is held until the read of its arguments, which was given up, has ended."""


def cmdline(host: Host, pid: int) -> tuple[str, ...]:
    """Return a process's arguments as it got them; nothing for one that has ended or is a zombie.

    The kernel reads them from that process's memory, and waits while that is locked: then they are UNREADABLE. Such
    a wait ends with our process, so a thread can be left in it.
    """
    if host.is_stuck(pid):
        return UNREADABLE if host.process(pid) else ()
    results: list[bytes | OSError] = []

    def read() -> None:
        try:
            results.append(host.read_bytes(f"/proc/{pid}/cmdline", limit=1024 * 1024))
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


def is_stuck(_host: Host, pid: int, *, wait: float = 0.0) -> bool:
    """Tell whether ``cmdline`` has given a process up, and its read still hangs after that many seconds."""
    done = _STUCK_READS.get(pid)
    if done is None:
        return False
    if not done.acquire(timeout=wait):
        return True
    _STUCK_READS.pop(pid, None)
    done.release()
    return False


def hold(_host: Host, pid: int) -> int:
    """Return a pidfd, which means this very process even when its id is used again, for ``is_over``."""
    try:
        return posix.pidfd_open(pid)
    except ProcessLookupError:
        return -1


def is_over(_host: Host, held: int) -> bool:
    """Tell whether a held process has ended with all its threads, and so has let go of all that it held."""
    if held < 0:
        return True
    poll = select.poll()
    poll.register(held, select.POLLIN)
    return bool(poll.poll(0))


def kill(_host: Host, pid: int, signal: int, *, still: Callable[[], bool], wait: float) -> bool:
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


def lower_priority(_host: Host, niceness: int) -> None:
    """Give this process, and all that it starts from now on, at least this nice value."""
    posix.nice(max(niceness - posix.nice(0), 0))


def query_socket(host: Host, path: str, request: str, *, is_complete: Callable[[str], bool], timeout: float) -> str:
    """Send a request to a local socket and return the answer, once it is complete or the socket is closed.

    Raises OSError, and CommandTimeout when it is not enough in time.
    """
    import socket

    until = host.now() + timeout
    answer = b""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as line:
        line.settimeout(timeout)
        line.connect(path)
        line.sendall(request.encode())
        while not is_complete(answer.decode("utf-8", "replace")):
            line.settimeout(max(until - host.now(), 0.001))
            try:
                chunk = line.recv(65536)
            except socket.timeout:  # TimeoutError itself from Python 3.10
                raise CommandTimeout((path,), f"did not answer within {timeout:g} s") from None
            if not chunk or len(answer) > OUTPUT_LIMIT:
                break
            answer += chunk
    return answer.decode("utf-8", "replace")


def find_user(_host: Host, user: str, group: str = "") -> tuple[int, int] | None:
    """Return the ids of a user and of a group, by default the user's own, from names or numbers; or None."""
    import grp
    import pwd

    try:
        entry = pwd.getpwuid(int(user)) if user.isdigit() else pwd.getpwnam(user)
        return entry.pw_uid, int(group) if group.isdigit() else grp.getgrnam(group).gr_gid if group else entry.pw_gid
    except KeyError:
        return None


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
