"""The tasks of this node: who ran which command, and how it ended. One file each, so none is ever half written.

A task holds a lock on a file in /run for as long as its process lives, and removes the file at its end. So a file
without a lock is that of a killed process, and a running task without a file has lost its node.

A task has no arguments and no error messages, which may hold secrets. One that cannot be written runs all the same.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import Final, Literal

from kvmha.host import Host
from kvmha.record import Record
from kvmha.store.file_row import File
from kvmha.store.files import TASK_LOCKS, TASKS

TIMER = "timer"
"""The user of background work."""

TaskResult = Literal["running", "done", "refused", "failed", "unfinished", "interrupted", "killed", "node died"]
RUNNING: Final = "running"
DONE: Final = "done"
REFUSED: Final = "refused"
FAILED: Final = "failed"
UNFINISHED: Final = "unfinished"
INTERRUPTED: Final = "interrupted"
KILLED: Final = "killed"
NODE_DIED: Final = "node died"


class Task(Record):
    """One run of a command."""

    id: str
    verb: str
    guests: tuple[str, ...]
    details: str
    """What else tells it from others, such as a disk and a pool."""
    user: str
    node: str
    pid: int
    started_at: float
    ended_at: float | None = None
    result: TaskResult = RUNNING
    remedy: str = ""
    """How to go on, if it has left something unfinished."""


def choose_id(host: Host, node: str) -> str:
    """Return an id that no task has, and that sorts by time."""
    milliseconds = int(host.wall_clock() * 1000)
    while True:
        name = f"{milliseconds:014d}-{node}-{os.getpid()}"
        if not any(map(host.exists, (lock_path(name), _file(name, "").path, _file(name, TIMER).path))):
            return name
        milliseconds += 1


def lock_path(task_id: str) -> str:
    """Return the file whose lock a task holds."""
    return f"{TASK_LOCKS.path}/{task_id}"


def _folder(user: str) -> File:
    """Timers have their own, so that their tasks displace none of a person."""
    return TASKS.replace(place=f"{TASKS.path}/{'timers' if user == TIMER else 'people'}/")


def _file(task_id: str, user: str) -> File:
    return _folder(user).entry(task_id)


@contextlib.contextmanager
def running(host: Host, task_id: str) -> Iterator[None]:
    """Have a task count as running. Raises OSError."""
    held = host.lock(lock_path(task_id), timeout=1.0)
    try:
        yield
    finally:
        try:
            with contextlib.suppress(OSError):
                host.remove(lock_path(task_id))
        finally:
            host.unlock(held)


def is_running(host: Host, task_id: str) -> bool:
    """Tell whether a task of this node runs; a user who may not look is told that it does."""
    if not host.exists(lock_path(task_id)):
        return False
    try:
        held = host.lock(lock_path(task_id), timeout=0.0)
    except OSError:
        return True
    host.unlock(held)
    return held is None


def write(host: Host, task: Task) -> None:
    """Write a task if that is possible, and remove the oldest ones at its end."""
    folder = _folder(task.user)
    with contextlib.suppress(OSError):
        try:
            folder.entry(task.id).write(host, task)
        except OSError:
            if task.result != RUNNING:
                # It would say for ever that its node has died.
                folder.entry(task.id).remove(host)
        if task.result != RUNNING:
            for name in host.list_names(folder.path)[: -folder.most_entries]:
                if not is_running(host, old := name.partition(".json")[0]):
                    host.remove(f"{folder.path}/{name}")
                    host.remove(lock_path(old))


def remove(host: Host, task: Task) -> None:
    """Remove a task if that is possible."""
    with contextlib.suppress(OSError):
        _file(task.id, task.user).remove(host)


def read_own(host: Host) -> Iterator[Task]:
    """Yield the tasks of this node that can be read."""
    for folder in (_folder(""), _folder(TIMER)):
        for file in map(folder.entry, folder.list_entries(host)):
            task = file.read(host, Task)
            if task is not None and task.result == RUNNING and not is_running(host, task.id):
                # It may have ended just now.
                task = file.read(host, Task)
                if task is not None and task.result == RUNNING:
                    task = task.replace(result=KILLED if host.exists(lock_path(task.id)) else NODE_DIED)
                    # After a reboot the two would look the same.
                    with contextlib.suppress(OSError):
                        file.write(host, task)
            if task is not None:
                yield task
