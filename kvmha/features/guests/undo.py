"""Go back to earlier definitions: of one guest, or of all whose definitions are damaged or gone."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from kvmha.actions.admission import conflicts
from kvmha.actions.guest_config import change, old_configurations, renamed_definition
from kvmha.actions.guest_config.guest_store import ChangeOptions, claim_guests
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests import overview
from kvmha.features.guests.update_definition import Update, store_definition
from kvmha.host import Host
from kvmha.policy.cluster.claims import CONTROL
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.storage import definition_copies
from kvmha.storage.definition_copies import NodeCopy
from kvmha.store.blocks import DEFINITIONS
from kvmha.tools.domain import boot_order, graphics_passwords
from kvmha.tools.domain.genid import follow_genid
from kvmha.tools.domain.pool_paths import follow_paths
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.cib import Element, own_properties, pool_disks
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition


class Restoration(Record):
    """The definitions that were taken back."""

    guests: tuple[str, ...]
    errors: Mapping[str, str]
    """By guest, why it has no definition, or does not run."""


def list_revisions(live: LiveCluster, name: str, warn: Callable[[str], None]) -> tuple[StoredDefinition, ...]:
    """Return the definitions of a guest, the newest first; also of one that was removed."""
    resource = live.records.resource(name)
    domain = name if resource is None else overview.domain_name(resource)
    kept = change.read_definitions(live.root).get(domain)
    revisions = old_configurations.History(live, name, warn).revisions(domain, kept)
    if not revisions:
        change.read_kept_definition(live.document, name)
    return revisions


def undo_change(host: Host, name: str, revision: int | None, options: ChangeOptions) -> Update:
    """Give a guest an earlier definition again, by default the one before. Raises UserError, CommandError."""
    details = "" if revision is None else f"--revision {revision}"
    with claim_guests(host, options, name, kind=CONTROL, details=details) as (operation, store):
        current = change.read_kept_definition(store.live.document, name)
        revisions = list_revisions(store.live, name, options.warn)
        followed = [each.replace(xml=old_configurations.follow_disks(revisions, each)) for each in revisions]
        followed = [each.replace(xml=renamed_definition.follow_rename(each.xml, current.xml)) for each in followed]
        followed = [each.replace(xml=follow_paths(each.xml, pool_disks.read(store.live.records))) for each in followed]
        followed = [each.replace(xml=follow_genid(each.xml, current.xml)) for each in followed]
        if not boot_order.read_boot_once(current.xml):
            # That start is over.
            followed = [each.replace(xml=boot_order.with_boot_once(each.xml, "")) for each in followed]
        others = [each for each in followed if each.xml != current.xml and revision in (None, each.revision)]
        if not others and any(each.revision == revision for each in followed):
            raise UserError(about(name, f"revision {revision} is the same as its current definition"))
        if not others:
            which = "earlier definition" if revision is None else f"revision {revision}"
            raise UserError(
                about(name, f"no {which} on any node"), advise(f"kvmha guest log {name}", "lists its revisions")
            )
        xml = graphics_passwords.put_back(others[0].xml, others[0].passwords)
        return store_definition(operation, store, name, xml, source=f"revision {others[0].revision}")


def restore_all(host: Host, options: ChangeOptions) -> Restoration:
    """Take back the definitions that guests need and the cluster has no more, and start the guests that are down."""
    live = LiveCluster(host).require()
    stored = _readable_definitions(live.root)
    guests = {
        guest.id: overview.domain_name(guest)
        for guest in live.records.primitives()
        if guest.agent in GUEST_AGENTS and guest.params.get("definition") and overview.domain_name(guest) not in stored
    }
    if not guests:
        raise UserError(
            "the guests' definitions are not damaged",
            "to go back for one guest, run " + advise("kvmha guest undo GUEST", blanks=["GUEST"]),
        )
    remedy = "the definitions are back; kvmha guest start starts a guest that is down"
    with claim_guests(host, options, *guests, kind=CONTROL, details="--all", remedy=remedy) as (operation, store):
        history = store.history(next(iter(guests)))
        own = definition_copies.query(host, store.live.here)
        copies = [own, *history.read_other_copies()]
        known = _find_last_definitions(history, copies) | own.current
        newest = max(copies, key=lambda copy: _rank_records(copy, guests.values()))
        restored = {domain: known[domain] for domain in guests.values() if domain in known}
        if not restored:
            raise UserError("no node has readable definitions")
        away = [node.name for node in store.live.status.nodes if node.kind == "member" and not node.is_online]
        if away and not restored.keys() <= own.current.keys():
            options.warn(f"{', '.join(away)}: offline, and may have later definitions")

        def edit(new: Element) -> None:
            definitions = guest_definitions.to_properties({**restored, **_readable_definitions(new)})
            own_properties.write(new, DEFINITIONS, definitions)
            own_properties.put_back(new, newest.lost_records)

        live = store.live
        store.refuse(conflicts.find_objections(host, live.text, live.document.edited(edit).text, warn=options.report))
        errors = {
            name: "no earlier definition on any node" for name, domain in guests.items() if domain not in restored
        }
        if operation.proceed(by_transaction=True):
            live.edit(edit)
            for name in sorted(guests.keys() - errors.keys()):
                seen = store.live.status.resource(name)
                reason = "" if seen is not None and seen.nodes else store.wait_for_start(name)[1]
                errors |= {name: f"not running: {reason}"} if reason else {}
        operation.end(bool(errors))
        return Restoration(guests=tuple(sorted(restored)), errors=errors)


def _find_last_definitions(
    history: old_configurations.History, copies: Iterable[NodeCopy]
) -> dict[str, StoredDefinition]:
    """Return each domain's definition from the latest configuration that had one."""
    seen = [(old.version, *item) for old in history.configurations for item in old.definitions.items()]
    copied = [(each.seen_in, name, each.stored) for copy in copies for name, each in copy.guests.items()]
    return {name: stored for _version, name, stored in sorted((*seen, *copied), key=lambda each: each[0])}


def _rank_records(copy: NodeCopy, domains: Iterable[str]) -> tuple[bool, tuple[int, ...]]:
    """Return what is highest for the copy that has the last records from before the loss of these definitions."""
    versions = [copy.guests[name].seen_in for name in domains if name in copy.guests]
    return bool(copy.lost_records), max(versions, default=())


def _readable_definitions(root: Element) -> dict[str, StoredDefinition]:
    """Return the definitions that the cluster keeps; none if they are damaged."""
    try:
        return change.read_definitions(root)
    except UserError:
        return {}
