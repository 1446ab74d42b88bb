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
from collections.abc import Callable

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.actions.command_frame import claims
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config.blocked_guest import BlockedGuest, find_source
from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cluster.description import primary_role
from kvmha.cluster.facts import Facts
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import blocked_monitors, causes
from kvmha.features.reconcile import triggers as on
from kvmha.features.reconcile.paused_sources import is_paused_for_migration
from kvmha.features.reconcile.retries import Retries
from kvmha.features.reconcile.turns import repair_each
from kvmha.host import CommandError
from kvmha.nodes.lock import HeldError
from kvmha.policy.cluster.claims import MIGRATE
from kvmha.policy.drbd.promotion import FAILED_IN_USE
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.pacemaker import consent, probes
from kvmha.tools.pacemaker.agent_names import GUEST_AGENT
from kvmha.tools.pacemaker.cib import Element, node_status
from kvmha.tools.qemu import qemu_process


@on.change_of(*on.CAUSES)
def free_guests(live: LiveCluster, facts: Facts, retries: Retries, say: Callable[[str], None]) -> bool:
    """Do this node's part; tell whether no guest is blocked anywhere. Raises CommandError, UserError, OSError."""
    blocked = _find_blocked(live)
    leaving = {node.name for node in live.status.nodes if node.is_shutting_down}
    if leaving.intersection(blocked.values()):
        lift_blocks(LiveCluster(live.host).read(), say)

    def free(name: str) -> None:
        source = blocked[name]
        retries.keep(f"migration of {name}")
        if not claims.is_guest_claimed(live.access, name) and source == live.here and source not in leaving:
            with contextlib.suppress(HeldError):
                _free(LiveCluster(live.host).read(), facts, name, retries, say)

    repair_each(blocked, free)
    return not blocked


def _find_blocked(live: LiveCluster) -> dict[str, str]:
    """Return the source of each blocked guest that is not in maintenance."""
    document = live.document
    names = (each.id for each in document.records.primitives() if document.records.effective(each).agent == GUEST_AGENT)
    sources = {name: find_source(document.root, live.status.resource(name)) for name in names}
    return {name: node for name, node in sources.items() if node and consent.may_act(document, live.status, name)}


def lift_blocks(live: LiveCluster, say: Callable[[str], None]) -> None:
    """Lift the blocks on the nodes that shut down. Raises CommandError, UserError."""
    leaving = {node.name for node in live.status.nodes if node.is_shutting_down}
    sources = {name: source for name, source in _find_blocked(live).items() if source in leaving}
    if not sources:
        return

    def lift(root: Element) -> None:
        for name, source in sources.items():
            BlockedGuest(live.host, live.document, name, source).lift_block(root)

    # This cannot wait for quiet: the node's other guests may migrate for longer than it has.
    live.edit(lift)
    for name, source in sources.items():
        say(f"{name}: cannot migrate, and {source} is shutting down: the cluster shuts it down and starts it elsewhere")


def _free(live: LiveCluster, facts: Facts, name: str, retries: Retries, say: Callable[[str], None]) -> None:
    host = live.host
    guest = GuestResource(live, name)
    is_blocked_here = _find_blocked(live).get(name) == live.here
    if not is_blocked_here or is_paused_for_migration(guest) or not LiveCluster(host).is_quiet():
        return
    blocked = BlockedGuest(host, live.document, name, live.here)
    failure = _find_failed_replica(live, guest) or _monitor(live, guest, say)
    state = qemu_process.read_status(host, guest.identity)
    is_gone = not qemu_process.find_processes(host, guest.identity)
    has_ended = is_gone or (state is not None and state.state in ("crashed", "shutdown"))
    target = None if has_ended else _find_forced_target(guest, blocked)
    if failure and target:
        _restart(blocked, guest, failure, say)
        return
    subject = f"migration of {name}"
    if target is not None and not retries.is_due(subject, causes.why_no_migration(live, facts, guest, target)):
        return
    if not is_gone and not _may_probe(live, guest, retries):
        return
    with operate(host, "cluster watch", name, kind=MIGRATE, details="failed migration", is_background=True):
        # A command may have come and gone meanwhile.
        if _find_blocked(LiveCluster(host).read()).get(name) != live.here:
            return
        if target is not None:
            retries.note_attempt(subject)
        blocked.free(is_gone=is_gone)
    say(f"{name}: cleared its failed migration, so the cluster watches it again")


def _find_failed_replica(live: LiveCluster, guest: GuestResource) -> str:
    """Return which replica has failed below a guest, by its agent's own verdict. The block keeps it from a restart."""
    node = live.status.node(live.here)
    scores = node.attributes if node is not None else {}
    disks = primary_role.list_named(guest.resource)
    failed = (disk for disk in disks if scores.get(PROMOTION_SCORE_PREFIX + disk) == FAILED_IN_USE)
    return next((f"{guest.name}: the replica {disk} has failed" for disk in failed), "")


def _monitor(live: LiveCluster, guest: GuestResource, say: Callable[[str], None]) -> str:
    try:
        return blocked_monitors.find_failure(live, guest)
    except (CommandError, OSError) as error:
        say(f"{guest.name}: not monitored: {error}")
        return ""


def _restart(blocked: BlockedGuest, guest: GuestResource, failure: str, say: Callable[[str], None]) -> None:
    with operate(guest.host, "cluster watch", guest.name, kind=MIGRATE, details="failed guest", is_background=True):
        if _find_blocked(LiveCluster(guest.host).read()).get(guest.name) == guest.blocked_on:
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


def _may_probe(live: LiveCluster, guest: GuestResource, retries: Retries) -> bool:
    """Tell whether probes can be expected to find the guest on no other node. They need no way to its libvirt."""
    others = sorted(set(guest.listed_nodes) - {live.here})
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
    results = node_status.operation_results(live.root)
    last = {each.node: each for each in results if each.resource == guest.name and each.node in others}
    if not cause and all(each.operation != "monitor" or each.rc in probes.ABSENT for each in last.values()):
        return True
    is_due = retries.is_due(subject, cause)
    if is_due:
        retries.note_attempt(subject)
    return is_due
