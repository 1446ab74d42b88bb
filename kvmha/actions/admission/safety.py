"""What must hold before the guests' configuration is changed: else the change might be lost, or hurt somebody."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from kvmha.cluster.description import primary_role
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.hosts.program_version import parse_version
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.pacemaker import crm_resource, crm_simulate, pacemaker_ipc
from kvmha.tools.pacemaker.cib import Cib

if TYPE_CHECKING:
    from kvmha.cluster.description.fields import Guest

VALIDATION_TIMEOUT_S = 30.0


def refuse_without_majority(live: LiveCluster) -> None:
    """Raise UserError if the change might be lost: Pacemaker keeps the configuration of one part after a split."""
    status = live.status
    unseen = [node.name for node in status.nodes if node.kind in ("", "member") and not node.is_online]
    if not status.is_quorate:
        missing = f": {live.here} does not see {', '.join(unseen)}" if unseen else ""
        raise UserError(f"no quorum{missing}")
    unclean = [node.name for node in status.nodes if node.is_unclean]
    if unclean:
        raise UserError(
            about(", ".join(unclean), "waiting to be fenced, and a change made now might be lost"),
            "see " + advise("kvmha status"),
        )


def confirm_majority(host: Host) -> None:
    """Raise CommandError if the change that was just made might be lost, so that nothing is built on it.

    A split shows only some seconds after the links have failed. A change waits for that, and is then made in one part.
    """
    live = LiveCluster(host)
    if not live.status.has_majority:
        problem = with_remedy(
            "has lost contact with a node, so its last change may be lost",
            "see " + advise("kvmha status"),
            "repeat the command",
        )
        raise CommandError((f"{live.here}:",), problem)


def refuse_too_large(host: Host, live: Cib, after: str) -> None:
    """Raise UserError for a configuration that Pacemaker's daemons could no longer send each other."""
    error = pacemaker_ipc.limit_error(host, after, parse_version(live.properties.get("dc-version", "")))
    if error:
        raise UserError(error)


def find_refused_options(host: Host, guests: Iterable[Guest], before: Cib, after: Cib) -> Iterator[str]:
    """Yield what the agent says against the new parameters of guests with options: it would not start them again."""
    for guest in guests:
        old = before.resource(guest.name)
        new = after.resource(guest.name)
        if guest.options and new is not None and (old is None or old.params != new.params):
            refusal = crm_resource.validation_error(host, new.agent, dict(new.params), timeout=VALIDATION_TIMEOUT_S)
            if refusal is not None:
                yield about(guest.name, f"options: its agent would not start it: {refusal}")
            added = set(guest.options.get(primary_role.PARAMETER, "").split())
            for other in (other for other in after.primitives() if other.id != guest.name):
                for disk in sorted(added.intersection(primary_role.list_named(other))):
                    yield about(
                        guest.name, f"options.{primary_role.PARAMETER}: {disk} is a disk of {other.id} (remove it)"
                    )


def find_disturbed(host: Host, name: str, before: str, after: str) -> tuple[str, ...]:
    """Return what the cluster would stop, move or restart because of a change of the guest ``name``.

    That guest itself may be migrated: a changed size or preference means that, and it runs on.
    """
    disturbed = [
        change
        for change in crm_simulate.simulate(host, after).disruptions()
        if change.action not in ("start", "promote") and not (change.action == "migrate" and change.subject == name)
    ]
    anyway = crm_simulate.simulate(host, before).disruptions() if disturbed else ()
    expected = {(change.action, change.subject) for change in anyway}
    return tuple(
        about(change.subject, f"the cluster would {change.action} it ({change.reason})")
        for change in disturbed
        if (change.action, change.subject) not in expected
    )
