"""The methods of Host for commands without a timeout: servers, streams, and what a person types into."""

from __future__ import annotations

import posix

from kvmha.host import close_all, kill_group, make_stdin_actions, spawn

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host


def start(host: Host, *argv: str, log: str, env: dict[str, str] | None = None) -> int:
    """Start a command that outlives us, in a session of its own with its output in ``log``; return its pid."""
    program = host.find_program(argv)
    actions = [
        (posix.POSIX_SPAWN_OPEN, 0, "/dev/null", posix.O_RDONLY, 0),
        (posix.POSIX_SPAWN_OPEN, 1, log, posix.O_WRONLY | posix.O_CREAT | posix.O_APPEND, 0o644),
        (posix.POSIX_SPAWN_DUP2, 1, 2),
    ]
    return spawn(program, argv, actions, env, session=True)


def start_streaming(
    host: Host, *argv: str, env: dict[str, str] | None = None, given: str = "", log: str = ""
) -> tuple[int, int]:
    """Start a command whose output the caller reads as it comes; return its pid and the descriptor to read.

    ``given`` becomes its standard input; ``log`` is a file for its standard error, which else is in the output.
    """
    program = host.find_program(argv)
    files, close_after = make_stdin_actions(given)
    read, write = posix.pipe()
    errors = (posix.POSIX_SPAWN_OPEN, 2, log, posix.O_WRONLY | posix.O_CREAT | posix.O_APPEND, 0o600)
    actions = [*files, (posix.POSIX_SPAWN_DUP2, write, 1), errors if log else (posix.POSIX_SPAWN_DUP2, write, 2)]
    try:
        return spawn(program, argv, actions, env), read
    except BaseException:
        close_all(read)
        raise
    finally:
        close_all(write, *close_after)


def end(host: Host, pid: int) -> None:
    """End a command of ``start_streaming`` with all that it started, and take its exit status."""
    kill_group(pid)
    host.reap(pid, host.now() + 1.0)


def wait(host: Host, pid: int, *, timeout: float) -> int | None:
    """Return the exit code of a child that was started here; None if it still runs, or is not our child."""
    try:
        status = host.reap(pid, host.now() + timeout)
    except ChildProcessError:
        return None
    return None if status is None else posix.waitstatus_to_exitcode(status)


def run_interactive(host: Host, *argv: str, env: dict[str, str] | None = None, stdio: int | None = None) -> int:
    """Run a command on the caller's own terminal until the person is done; return its exit code.

    ``stdio`` is a descriptor that becomes its standard input and output instead.
    """
    import os

    actions = [] if stdio is None else [(posix.POSIX_SPAWN_DUP2, stdio, number) for number in (0, 1)]
    pid = posix.posix_spawn(host.find_program(argv), argv, {**os.environ, **(env or {})}, file_actions=actions)
    return posix.waitstatus_to_exitcode(posix.waitpid(pid, 0)[1])
