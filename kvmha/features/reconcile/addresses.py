"""Give the definitions that are stored without addresses those that their guests run with.

That is no change of a guest: the revision stays, and a definition that cluster.yaml has brought still counts as that.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable

from kvmha.actions.admission import device_addresses, safety
from kvmha.actions.command_frame import claims
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config.change import read_definitions
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.nodes.lock import HeldError
from kvmha.policy.cluster.claims import CONTROL
from kvmha.tools.domain import addresses, parse_identity
from kvmha.tools.pacemaker import cib, consent
from kvmha.tools.pacemaker.cib import Element, definition_changes


@on.change_of(on.configuration, on.domains)
def record_addresses(live: LiveCluster, say: Callable[[str], None]) -> bool:
    """Add them for the guests that run here; tell whether nothing had to wait. Raises CommandError, UserError."""
    host = live.host
    device_addresses.remove_stand_in(host)
    own = [each.id for each in live.records.primitives() if each.params.get("definition")]
    own = [name for name in own if live.status.nodes_of(name) == (live.here,)]
    own = [name for name in own if consent.may_act(live.document, live.status, name)]
    due = _find_due(host, live.root, own)
    if not due:
        return True
    claimed = {guest for claim in claims.query(live.access) for guest in claim.guests}
    names = [name for name in due if name not in claimed]
    if not names:
        return False
    try:
        with operate(host, "cluster watch", *names, kind=CONTROL, details="addresses", is_background=True) as operation:
            operation.drop_task()
            is_done = LiveCluster(host).edit_when_quiet(functools.partial(_record, host, names))
    except HeldError:
        return False
    if is_done:
        for name in names:
            say(
                f"{name}: its definition now has the addresses of its devices (such as PCI slots), so a "
                "restart keeps them"
            )
    return is_done and len(names) == len(due)


def _find_due(host: Host, root: Element, names: Iterable[str]) -> dict[str, tuple[str, str]]:
    """Return by guest the definitions that would gain addresses, each with what the guest runs with."""
    records = cib.read_records(root)
    stored = read_definitions(root)
    due = {}
    for resource in filter(None, map(records.resource, names)):
        kept = stored.get(resource.params.get("domain", ""))
        if kept is not None and not addresses.is_complete(kept.xml):
            running = device_addresses.read_running(host, parse_identity(kept.xml.encode()))
            if addresses.inherit(kept.xml, running) != kept.xml:
                due[resource.id] = kept.xml, running
    return due


def _record(host: Host, names: Iterable[str], root: Element) -> None:
    due = _find_due(host, root, names)
    definition_changes.reword(root, {name: device_addresses.record(host, *texts) for name, texts in due.items()})
    safety.refuse_too_large(host, cib.read_records(root), cib.format_tree(root))
