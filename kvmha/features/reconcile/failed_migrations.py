"""See to the guests whose migration has failed, whoever began it.

| the guest | what is done |
| is on a node that shuts down | it is shut down, and started elsewhere |
| has ended, is to stop, or may stay | it is freed |
| must leave, and it or its replica has failed | it is shut down, and started elsewhere |
| is drawn to another node | it is freed, and a constraint keeps it here until a retry is due |
| is driven from this node, as by a standby | it stays blocked until a retry is due; its monitors run from here |

Only the block keeps a guest running on a node that it must leave, and still lets it fail over.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config.blocked_guest import BlockedGuest, find_source, predict_departure
from kvmha.cluster.description import primary_role
from kvmha.cluster.facts import Facts
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.migration.context import GuestResource, MigrationContext
from kvmha.features.reconcile import blocked_monitors, causes
from kvmha.features.reconcile.dead_moves import is_claimed
from kvmha.features.reconcile.paused_sources import is_paused_for_migration
from kvmha.features.reconcile.retries import Retries
from kvmha.features.reconcile.turns import repair_each
from kvmha.host import CommandError
from kvmha.nodes.lock import HeldError
from kvmha.policy.cluster.claims import MIGRATE
from kvmha.policy.cluster.holds import STAYS
from kvmha.policy.drbd.promotion import FAILED_IN_USE
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.pacemaker import consent, probes
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib import Element, holds, node_status
from kvmha.tools.qemu import qemu_process


def free_guests(context: MigrationContext, facts: Facts, retries: Retries, say: Callable[[str], None]) -> bool:
    """Do this node's part; tell whether no guest is blocked anywhere. Raises CommandError, UserError, OSError."""
    blocked = _find_blocked(context)
    leaving = {node.name for node in context.status.nodes if node.is_shutting_down}
    if leaving.intersection(blocked.values()):
        lift_blocks(MigrationContext(context.host), say)

    def free(name: str) -> None:
        source = blocked[name]
        retries.keep(f"migration of {name}")
        if not is_claimed(context, name) and source == context.here and source not in leaving:
            with contextlib.suppress(HeldError):
                _free(MigrationContext(context.host), facts, name, retries, say)

    repair_each(blocked, free)
    return not blocked


def _find_blocked(context: MigrationContext) -> dict[str, str]:
    """Return the source of each blocked guest that is not in maintenance."""
    live = context.document
    names = (each.id for each in live.records.primitives() if live.records.effective(each).agent == GUEST_AGENT)
    sources = {name: find_source(live.root, context.status.resource(name)) for name in names}
    return {name: node for name, node in sources.items() if node and consent.may_act(live, context.status, name)}


def lift_blocks(context: MigrationContext, say: Callable[[str], None]) -> None:
    """Lift the blocks on the nodes that shut down. Raises CommandError, UserError."""
    leaving = {node.name for node in context.status.nodes if node.is_shutting_down}
    sources = {name: source for name, source in _find_blocked(context).items() if source in leaving}
    if not sources:
        return

    def lift(root: Element) -> None:
        for name, source in sources.items():
            BlockedGuest(context.host, context.document, name, source).lift_block(root)

    # This cannot wait for quiet: the node's other guests may migrate for longer than it has.
    context.edit(lift)
    for name, source in sources.items():
        say(f"{name}: cannot migrate, and {source} is shutting down: the cluster shuts it down and starts it elsewhere")


def _free(context: MigrationContext, facts: Facts, name: str, retries: Retries, say: Callable[[str], None]) -> None:
    host = context.host
    guest = context.guest(name)
    is_blocked_here = _find_blocked(context).get(name) == context.here
    if not is_blocked_here or is_paused_for_migration(guest) or not LiveCluster(host).is_quiet():
        return
    blocked = BlockedGuest(host, context.document, name, context.here)
    failure = _find_failed_replica(context, guest) or _monitor(context, guest, say)
    state = qemu_process.read_status(host, guest.identity)
    is_gone = not qemu_process.find_processes(host, guest.identity)
    has_ended = is_gone or (state is not None and state.state in ("crashed", "shutdown"))
    target = None if has_ended else _find_forced_target(guest, blocked)
    if failure and target:
        _restart(blocked, guest, failure, say)
        return
    subject = f"migration of {name}"
    if target is not None and not retries.is_due(subject, causes.why_no_migration(context, facts, guest, target)):
        return
    if not is_gone and not _may_probe(context, guest, retries):
        return
    with operate(host, "cluster watch", name, kind=MIGRATE, details="failed migration", is_background=True):
        # A command may have come and gone meanwhile.
        if _find_blocked(MigrationContext(host)).get(name) != context.here:
            return
        if target is not None:
            retries.note_attempt(subject)
        blocked.free(is_gone=is_gone)
    say(f"{name}: cleared its failed migration, so the cluster watches it again")


def _find_failed_replica(context: MigrationContext, guest: GuestResource) -> str:
    """Return which replica has failed below a guest, by its agent's own verdict. The block keeps it from a restart."""
    node = context.status.node(context.here)
    scores = node.attributes if node is not None else {}
    disks = primary_role.list_named(guest.resource)
    failed = (disk for disk in disks if scores.get(PROMOTION_SCORE_PREFIX + disk) == FAILED_IN_USE)
    return next((f"{guest.name}: the replica {disk} has failed" for disk in failed), "")


def _monitor(context: MigrationContext, guest: GuestResource, say: Callable[[str], None]) -> str:
    try:
        return blocked_monitors.find_failure(context, guest)
    except (CommandError, OSError) as error:
        say(f"{guest.name}: not monitored: {error}")
        return ""


def _restart(blocked: BlockedGuest, guest: GuestResource, failure: str, say: Callable[[str], None]) -> None:
    with operate(guest.host, "cluster watch", guest.name, kind=MIGRATE, details="failed guest", is_background=True):
        if _find_blocked(MigrationContext(guest.host)).get(guest.name) == guest.blocked_on:
            blocked.shut_down()
            say(f"{failure}; the cluster restarts it on another node")


def _find_forced_target(guest: GuestResource, blocked: BlockedGuest) -> str | None:
    """Return where a free guest would have to migrate; nothing if a standby would stop it, and None if neither."""
    departure = blocked.predict(stays=True)
    if departure is None:
        return None
    if departure.action == "stop":
        return None if blocked.predict(stays=True, without_standby=True) else ""
    return departure.target if guest.is_movable else None


def _may_probe(context: MigrationContext, guest: GuestResource, retries: Retries) -> bool:
    """Tell whether probes can be expected to find the guest on no other node. They need no way to its libvirt."""
    others = sorted(set(guest.listed_nodes) - {context.here})
    cause = ""
    subject = f"probe of {guest.name}"
    for node in others:
        try:
            copy = guest.reusable_libvirt(node, causes.LIBVIRT_TIMEOUT_S).domain(guest.identity)
        except LibvirtError:
            # An attempt behind a cut path, which keeps a copy there, must not put off the one after the path is back.
            subject = f"probe of {guest.name} without libvirt"
            continue
        if copy is not None and copy.is_active:
            cause = f"{node} has a copy"
    results = node_status.operation_results(context.document.root)
    last = {each.node: each for each in results if each.resource == guest.name and each.node in others}
    if not cause and all(each.operation != "monitor" or each.rc in probes.ABSENT for each in last.values()):
        return True
    is_due = retries.is_due(subject, cause)
    if is_due:
        retries.note_attempt(subject)
    return is_due


def end_stays(context: MigrationContext, facts: Facts, retries: Retries) -> bool:
    """Remove the constraints that keep nothing any more, or whose retry is due; tell whether there were none."""
    stays = {hold.resource: hold for hold in holds.read(context.document.root, *STAYS)}

    def end_stay(name: str) -> None:
        seen = context.status.resource(name)
        if seen is None or seen.is_blocked or seen.pending or seen.nodes not in ((), (context.here,)):
            return
        if not consent.is_managed(context.document, context.status, name):
            return
        end = functools.partial(holds.remove, holds=[stays[name]])
        departure = predict_departure(context.host, context.document.edited(end).root, name)
        if stays[name].node == context.here and departure is not None:
            subject = f"migration of {name}"
            cause = causes.why_no_migration(context, facts, context.guest(name), departure.target)
            is_due = retries.is_due(subject, cause) and not is_claimed(context, name)
            if not is_due or not LiveCluster(context.host).is_quiet():
                return
            retries.note_attempt(subject)
        context.edit_when_quiet(end)

    repair_each(stays, end_stay)
    return not stays
