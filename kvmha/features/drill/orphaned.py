"""Revert drills whose runner has died, or could not revert them: the next command does it, and systemd at once.

Invariant: a node is switched on, or taken out of standby, only where it is as good as certain that the drill has left
it so. After hours it may be off because somebody has opened it.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import AT_NODE
from kvmha.errors import UserError
from kvmha.features.drill import catalogue, revert
from kvmha.host import SIGTERM, CommandError, Host
from kvmha.nodes import calls, lock
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.values.formats import format_age
from kvmha.remedy import advise
from kvmha.store.files import DRILL_UNDER_WAY
from kvmha.tools.linux import processes

COMMAND_TIMEOUT_S = 90.0
"""For a command of ours to undo what it has begun, such as a move."""

MAX_AGE_S = 3600.0
"""Longer ago than this, a node that is off or in standby may be so for another reason."""

POLL_INTERVAL_S = 1.0


class TooOld(UserError):
    """Whether a drill is to be undone, only a person can tell."""


def revert_orphaned(access: NodeAccess, *, is_confirmed: bool = False) -> tuple[str, ...]:
    """Undo what drills have left whose runner has died; return sentences. The caller holds the lock of drills.

    ``is_confirmed``: however old they are. Raises UserError for what could not be reverted, which the next command
    retries; and TooOld.
    """
    host = access.host
    messages = []
    for record in drill_store.find_unfinished(host):
        name = str(record["id"])
        spec = drill_store.parse_spec(record["order"])
        drill = catalogue.find_drill(spec.drill)
        is_old = not is_confirmed and _check_age(host, record)
        _stop_commands(host, name)
        try:
            # A node has undone by itself what it did to itself, or has forgotten it with a reboot.
            undone = () if is_old and drill.made_by == AT_NODE else revert.revert_fault(access, spec)
            revert.clean_up_failures(access, spec)
        except (CommandError, OSError) as error:
            raise _cannot_revert(name, error) from None
        drill_store.record_reverted(host, record)
        if "outcome" not in record:
            drill_store.log_event(name, spec, "has ended: its process died")
        reverted = ", ".join(undone) or "nothing to revert"
        reason = "not reverted at its end" if "outcome" in record else "its process died"
        messages.append(f"drill {name}: {reason}: {reverted}")
    return tuple(messages)


def describe_orphaned(host: Host, *, is_confirmed: bool = False) -> tuple[str, ...]:
    """Return a sentence on each drill that ``revert_orphaned`` would revert. Raises TooOld, UserError."""
    records = drill_store.find_unfinished(host)
    for record in records:
        if not is_confirmed:
            _check_age(host, record)
        try:
            revert.check_revert(host, drill_store.parse_spec(record["order"]))
        except CommandError as error:
            raise _cannot_revert(str(record["id"]), error) from None
    return tuple(f"drill {record['id']}: would be reverted" for record in records)


def _cannot_revert(name: str, error: Exception) -> UserError:
    return UserError(f"drill {name}: cannot revert: {error} (try again)")


def try_revert_orphaned(host: Host) -> tuple[str, ...]:
    """Revert the drills whose runner has died, unless the lock is held; return sentences, also on a failure."""
    if not drill_store.find_unfinished(host):
        return ()
    with lock.try_to_hold(host) as is_free:
        try:
            return revert_orphaned(NodeAccess(host)) if is_free else ()
        except (UserError, CommandError) as error:
            return (str(error),)


GUARD_RUNNER = Call("drill-guard-runner", Nothing, Nothing)
"""kvmha-lost-drill.service makes this call."""


@GUARD_RUNNER.answered_by
def _answer(host: Host, _request: Nothing) -> Nothing:
    for sentence in guard_runner(NodeAccess(host)):
        calls.say(sentence)
    return Nothing()


def guard_runner(access: NodeAccess) -> Iterator[str]:
    """Wait until the drill that is run here is undone, or its runner has died, and then undo it; yield sentences.

    Raises UserError for what could not be undone.
    """
    host = access.host
    had_runner = False
    for _ in host.poll(float("inf"), POLL_INTERVAL_S):
        if not DRILL_UNDER_WAY.exists(host):
            return
        with lock.try_to_hold(host) as is_free:
            if not is_free:
                had_runner = True
                continue
            try:
                yield from revert_orphaned(access, is_confirmed=had_runner)
            except TooOld as error:
                yield str(error)
        DRILL_UNDER_WAY.remove(host)
        return


def _check_age(host: Host, record: dict[str, Any]) -> bool:
    """Tell whether a drill is old. Raises TooOld if an old one may have left a node off or in standby."""
    spec = drill_store.parse_spec(record["order"])
    age = host.wall_clock() - _recorded_at(record)
    drill = catalogue.find_drill(spec.drill)
    if age > MAX_AGE_S and (drill.takes_node or drill.name == catalogue.DRAIN):
        raise TooOld(
            f"drill {record['id']}: its process died {format_age(age)}; {spec.node} may still be off or in standby",
            advise("kvmha drill abort", "reverts that"),
        )
    return age > MAX_AGE_S


def _recorded_at(record: dict[str, Any]) -> float:
    try:
        return float(record.get("at", 0.0))
    except (TypeError, ValueError):
        return 0.0


def _stop_commands(host: Host, drill_id: str) -> None:
    """End what a runner has started that has died: it goes on, and would put a node into standby later. Raises
    UserError where it does not end.
    """
    for pid in list(host.pids()):
        if not _is_command_of(pid, drill_id):
            continue
        command = " ".join(host.cmdline(pid)).rpartition("/")[2]
        if not host.kill(pid, SIGTERM, still=partial(_is_command_of, pid, drill_id), wait=COMMAND_TIMEOUT_S):
            raise UserError(f"drill {drill_id}: {command} does not end (kill process {pid}, and try again)")


def _is_command_of(pid: int, drill_id: str) -> bool:
    """Tell whether a process was started by the runner of that drill."""
    return processes.read_environment(pid).get(drill_store.ENVIRONMENT_MARK) == drill_id
