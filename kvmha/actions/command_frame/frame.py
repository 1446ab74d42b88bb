"""The frame of a command that changes something: claim, check, plan, do.

    with operate(host, "disk grow", guest, is_dry_run=is_dry_run) as operation:
        plan = check_and_plan(operation.check_unfinished(LiveCluster(host).document))
        if operation.proceed():
            do(plan)

The frame knows whether anything has changed: from ``proceed``, and from each transaction of the CIB. Until then a
UserError says that nothing was changed, and the exit code is 2. Afterwards each error is an UnfinishedError that says
how to go on, and the exit code is 1. Ctrl-C says the same. The frame also writes the task.

A frame within another one is a step of that: it adds its claims for its own time, and leaves all else to the outer one.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable, Iterator

from kvmha import running_command
from kvmha.actions.admission.author import find_author
from kvmha.actions.command_frame import progress, tasks, unfinished
from kvmha.actions.command_frame.claims import Claimant
from kvmha.actions.command_frame.tasks import TaskResult
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UNCHANGED, UserError, advise_again, says_unchanged, without_unchanged
from kvmha.host import CommandError, Host
from kvmha.host.interruption import InterruptibleByDefault
from kvmha.nodes import lock
from kvmha.nodes.access import NodeAccess
from kvmha.policy.cluster.claims import CHANGE, DRAIN, STOP, Claim, ClaimKind
from kvmha.policy.cluster.secret_names import hide_addresses, hide_logins
from kvmha.policy.cluster.unfinished_work import UnfinishedWork
from kvmha.remedy import about, with_remedy
from kvmha.tools.pacemaker.cib import Document

FENCING_WAIT_S = 60.0

CALLER = "KVMHA_TASK"
"""The variable by which a command tells another one that this is a step of it."""

SAME_COMMAND = "the same command continues it"

LONGEST_WORD = 200
"""Of a name, and of the details, in a task."""

RESULTS: dict[int, TaskResult] = {0: tasks.DONE, 2: tasks.REFUSED, 130: tasks.INTERRUPTED}


class UnfinishedError(CommandError):
    """A command has failed after it began to change things; the message says why, and how to go on."""

    def __init__(self, message: str) -> None:
        Exception.__init__(self, message)
        self.argv = ("kvmha",)


class Operation:
    """A command within its frame."""

    def __init__(
        self,
        host: Host,
        task: tasks.Task,
        outer: Operation | None,
        *,
        is_dry_run: bool,
        verb: str = "",
        guests: tuple[str, ...] = (),
    ) -> None:
        self._verb = verb
        self._guests = guests
        self._access = NodeAccess(host, task.node)
        self._task = task
        self._outer = outer
        self._top: Operation = outer._top if outer is not None else self
        self._stack = contextlib.ExitStack()
        self._locks: set[str] = set(outer._locks) if outer is not None else set()
        self._kept: dict[str, contextlib.ExitStack] = {}
        self._may_write: bool = not is_dry_run and (outer is None or outer._may_write)
        self._is_written = False
        self._claimant: Claimant | None = None
        self.is_dry_run: bool = is_dry_run or (outer is not None and outer.is_dry_run)
        self.has_changed = False
        self.remedy = task.remedy
        """How to go on, or back, if the command ended now."""

    def check_unfinished(self, live: Document, *, disk: str = "", order: str = "") -> Document:
        """Raise UserError if a CIB, read under the claim, has unfinished work that refuses this command; return it.

        ``disk`` is the target of a verb on one disk; ``order`` is as in the record that this command would leave.
        """
        try:
            unfinished.refuse(live, self._verb, *self._guests, disk=disk, order=order)
        except UserError:
            # Not at the top: the timers load this module in each run.
            from kvmha.actions.admission import safety
            from kvmha.cluster.state.live import LiveCluster

            # Nothing continues that work without a majority, so that is said first.
            with contextlib.suppress(CommandError):
                safety.refuse_without_majority(LiveCluster(self._access.host))
            raise
        return live

    def find_begun(self, live: Document, kind: str) -> tuple[UnfinishedWork, ...]:
        """Return the work of a kind that an earlier command has left on the guests of this one, which continues it."""
        return tuple(work for work in unfinished.find(live, self._guests) if work.kind == kind)

    def proceed(self, *, by_transaction: bool = False) -> bool:
        """End the plan, and tell whether to carry it out: not in a dry run. From here on something has changed.

        ``by_transaction``: the first change is a transaction of the CIB, which can still refuse.
        """
        if not self.is_dry_run and not by_transaction:
            self.note_change()
        return not self.is_dry_run

    def note_change(self) -> None:
        """Take note that something has changed, or may have."""
        self.has_changed = True

    def note_reverted(self) -> None:
        """Take note that all which was changed within this frame is as it was before."""
        self.has_changed = False

    def end(self, code: int) -> int:
        """Give the task the result of an exit code, for a command that fails without an error; return the code."""
        self._task = self._task.replace(result=RESULTS.get(code, tasks.FAILED))
        return code

    def name_guests(self, *guests: str) -> None:
        """Have the task name guests that the command does not claim, as it only reads their backups."""
        self._top._write_task(guests)

    def drop_task(self) -> None:
        """Leave no task, for a timer that has found nothing to do."""
        if self._may_write:
            self._may_write = False
            tasks.remove(self._access.host, self._task)

    def hold_lock(self, name: str, nodes: Iterable[str], refusal: str) -> None:
        """Hold a lock until the frame ends, for what shares its claim or has none; that needs ssh to these nodes.

        Raises UserError.
        """
        if name not in self._locks:
            self._stack.enter_context(lock.hold_everywhere(self._access, nodes, name, refusal, self._is_off))
            self._locks.add(name)

    def _is_off(self, node: str) -> bool:
        """Tell whether a silent node has just died, and is fenced by now or soon."""
        live = LiveCluster(self._access.host)
        status = live.try_status()
        if status is not None and any(each.is_unclean for each in status.nodes):
            live.wait_until(lambda now: now.status.has_majority, FENCING_WAIT_S, 1.0)
        return status is not None and node in live.status.off_nodes

    def hold_disks_lock(self, guest: str, nodes: Iterable[str]) -> None:
        """Be the only one that works on a guest's disks, of the commands whose claims of kind READ share it."""
        self.hold_lock(f"disks-{guest}", nodes, about(guest, "another command works on its disks"))

    def keep(self, name: str, context: contextlib.AbstractContextManager[object]) -> None:
        """Enter a context until the frame ends, or until ``release`` is called with this name."""
        if name not in self._kept:
            self._kept[name] = self._stack.enter_context(contextlib.ExitStack())
        self._kept[name].enter_context(context)

    def release(self, name: str) -> None:
        """Leave what this frame, and those around it, keep under a name."""
        if name in self._kept:
            self._kept.pop(name).close()
        if self._outer is not None:
            self._outer.release(name)

    def find_waiter(self) -> Claim | None:
        """Return the claim of a command that waits for the end of this one, which gives way. Raises CommandError."""
        return self._claimant.find_waiter() if self._claimant is not None else None

    def _claim(
        self, guests: tuple[str, ...], kind: ClaimKind, wait_s: float, say: progress.Say, *, gives_way: bool
    ) -> None:
        task = self._top._task
        host = self._access.host
        claim = Claim(
            guests=guests,
            kind=kind,
            verb=task.verb,
            user=task.user,
            node=task.node,
            pid=task.pid,
            since=round(host.wall_clock()),
            task=task.id,
            caller=os.environ.get(CALLER, ""),
            gives_way=gives_way,
        )
        claimant = self._claimant = Claimant(self._access, claim)
        if self._may_write:
            self._stack.enter_context(lock.hold_when_free(host, claimant.hold, wait_s, say))
        elif kind != STOP:
            claimant.check()

    def _write_task(self, guests: Iterable[str] = ()) -> None:
        known = self._task.guests
        self._task = self._task.replace(guests=tuple(dict.fromkeys((*known, *(g[:LONGEST_WORD] for g in guests)))))
        if self._may_write and (not self._is_written or self._task.guests != known):
            self._is_written = True
            tasks.write(self._access.host, self._task)

    @contextlib.contextmanager
    def _run_task(self, *, may_be_unknown: bool) -> Iterator[None]:
        """Have the task count as running, and give it its result; with ``may_be_unknown`` that fails no command."""
        with contextlib.ExitStack() as stack:
            try:
                if self._may_write:
                    stack.enter_context(tasks.running(self._access.host, self._task.id))
            except OSError as error:
                # Who is not root is refused by a claim all the same, and by whatever the command writes first.
                if not may_be_unknown and not isinstance(error, PermissionError):
                    raise
                self._may_write = False
            result: TaskResult = tasks.FAILED
            try:
                yield
                result = tasks.DONE if self._task.result == tasks.RUNNING else self._task.result
            except KeyboardInterrupt:
                result = tasks.INTERRUPTED
                raise
            except (UserError, CommandError, OSError) as error:
                if self.has_changed or isinstance(error, UserError):
                    result = tasks.UNFINISHED if self.has_changed else tasks.REFUSED
                raise
            finally:
                self._end_task(result)

    @contextlib.contextmanager
    def _conclude(self) -> Iterator[None]:
        """Say what an error or an interruption leaves."""
        names = ", ".join(self._task.guests)
        subject = f"{names}: {self._task.verb}" if names else self._task.verb
        try:
            yield
        except KeyboardInterrupt as interruption:
            interruption.args = (
                with_remedy(f"{subject} was interrupted", self.remedy if self.has_changed else UNCHANGED),
            )
            raise
        except (UserError, CommandError, OSError) as error:
            if isinstance(error, UserError):
                error.is_unchanged = not self.has_changed
                error.says_unchanged |= says_unchanged(error.problem)
            if self.has_changed and not isinstance(error, (UnfinishedError, BrokenPipeError)):
                reason = without_unchanged(_describe(error))
                raise UnfinishedError(with_remedy(reason + f"\n{subject} is unfinished", self.remedy)) from None
            raise
        finally:
            progress.clear_bar()

    def _end_task(self, result: TaskResult) -> None:
        # A timer that finds its guest claimed comes back.
        if self._may_write and (self._is_written or self._task.user != tasks.TIMER):
            remedy = hide_logins(self.remedy) if self.has_changed and result != tasks.DONE else ""
            host = self._access.host
            tasks.write(host, self._task.replace(result=result, ended_at=host.wall_clock(), remedy=remedy))


def step_environment() -> dict[str, str]:
    """Return the variables for a program, on any node, whose commands of kvmha the claims of this one do not refuse."""
    operation: Operation | None = running_command.operation.get()
    return {CALLER: os.environ.get(CALLER) or operation._task.id} if operation is not None else {}


def _make_task(
    host: Host, verb: str, guests: Iterable[str], details: str, remedy: str = "", *, is_background: bool = False
) -> tasks.Task:
    author = find_author(host)
    return tasks.Task(
        id=tasks.choose_id(host, author.node),
        verb=verb,
        guests=tuple(name[:LONGEST_WORD] for name in guests),
        details=hide_addresses(details)[:LONGEST_WORD],
        user=tasks.TIMER if is_background else author.name,
        node=author.node,
        pid=os.getpid(),
        started_at=author.at,
        remedy=hide_logins(remedy),
    )


def _describe(error: Exception) -> str:
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename or 'a file'}: {error.strerror}"
    return str(error)


@contextlib.contextmanager
def operate(
    host: Host,
    verb: str,
    *guests: str,
    kind: ClaimKind = CHANGE,
    details: str = "",
    remedy: str = SAME_COMMAND,
    is_dry_run: bool = False,
    is_background: bool = False,
    gives_way: bool = False,
    wait_s: float = 0.0,
    say: progress.Say = progress.say_nothing,
) -> Iterator[Operation]:
    """Claim guests for a command, and be its frame. A dry run is refused alike, and holds and writes nothing.

    Raises HeldError if another command still has one of them after ``wait_s``; ``say`` is told of the wait.
    ``details`` and ``remedy`` go into the task, which every user can read. A command that ``gives_way`` asks
    ``find_waiter`` every few seconds, and ends if there is one.
    """
    outer: Operation | None = running_command.operation.get()
    task = outer._task if outer else _make_task(host, verb, guests, details, remedy, is_background=is_background)
    operation = Operation(host, task, outer, is_dry_run=is_dry_run, verb=verb, guests=guests)
    if outer is None:
        operation.remedy = advise_again(remedy) if remedy == SAME_COMMAND else remedy
    with contextlib.ExitStack() as stack:
        stack.callback(running_command.operation.reset, running_command.operation.set(operation))
        if outer is None:
            stack.enter_context(InterruptibleByDefault())
            stack.enter_context(operation._run_task(may_be_unknown=kind == STOP))
            stack.enter_context(operation._conclude())
        else:
            stack.callback(lambda: outer.note_change() if operation.has_changed else None)
        stack.enter_context(operation._stack)
        if guests or kind == DRAIN:
            operation._claim(guests, kind, wait_s, say, gives_way=gives_way)
        operation._top._write_task(guests)
        yield operation


@contextlib.contextmanager
def record_task(
    host: Host, verb: str, *guests: str, details: str = "", is_dry_run: bool = False, is_background: bool = False
) -> Iterator[Operation]:
    """Only write the task of a command that claims no guest, and sees to its signals and its errors itself."""
    task = _make_task(host, verb, guests, details, is_background=is_background)
    operation = Operation(host, task, None, is_dry_run=is_dry_run)
    with operation._run_task(may_be_unknown=True):
        operation._write_task()
        yield operation


class Repairs:
    """What a timer has changed in this run."""

    def __init__(self, say: progress.Say) -> None:
        self._say = say
        self.subjects: list[str] = []
        self.has_failed = False

    def saying(self, subject: str) -> Callable[[str], None]:
        """Return the ``say`` for a step that speaks only of what it has changed; the task then names the subject."""

        def say(line: str) -> None:
            if subject not in self.subjects:
                self.subjects.append(subject)
            self._say(line)

        return say


@contextlib.contextmanager
def record_repairs(host: Host, verb: str, say: progress.Say) -> Iterator[Repairs]:
    """Write the task of a timer after its run, and only if it has changed something.

    So an idle run touches no file, and no repair waits for /var.
    """
    repairs = Repairs(say)
    started_at = host.wall_clock()
    result: TaskResult = tasks.FAILED
    try:
        yield repairs
        result = tasks.FAILED if repairs.has_failed else tasks.DONE
    finally:
        if repairs.subjects:
            task = _make_task(host, verb, (), ", ".join(repairs.subjects), is_background=True)
            tasks.write(host, task.replace(started_at=started_at, ended_at=host.wall_clock(), result=result))
