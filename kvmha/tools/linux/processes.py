"""The processes of this machine, from psutil; agents use ``Host``, which costs no import.

Reading an environment waits while that process waits for lost storage.
"""

from __future__ import annotations


def find_by_program(program: str) -> list[int]:
    """Return the pids of the processes that run a program, also if an update has replaced its file."""
    import psutil

    pids = []
    # process_iter remembers processes from call to call, and with them the program that they ran before an exec.
    for pid in psutil.pids():
        try:
            path = psutil.Process(pid).as_dict(("exe",))["exe"] or ""
        except psutil.NoSuchProcess:
            continue
        if path.rpartition("/")[2] == program:
            pids.append(pid)
    return pids


def list_children(pid: int | None = None) -> list[int]:
    """Return the pids of the processes that a process has started, by default this one."""
    import psutil

    try:
        return [child.pid for child in psutil.Process(pid).children()]
    except psutil.NoSuchProcess:
        return []


def read_environment(pid: int) -> dict[str, str]:
    """Return the environment that a process was started with; an empty one if it has ended or may not be read."""
    import psutil

    try:
        return dict(psutil.Process(pid).environ())
    except (psutil.Error, OSError):
        return {}
