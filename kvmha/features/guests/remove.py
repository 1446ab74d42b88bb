"""Remove a guest from the cluster: stopped first, while the cluster still knows how. Its disks stay.

Those of pools begin their seven days, after which kvmha pool prune deletes them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from kvmha.actions.command_frame import unfinished
from kvmha.actions.command_frame.frame import Operation, UnfinishedError, operate
from kvmha.actions.guest_config import failures, live_description, resource_change
from kvmha.actions.guest_config.change import find_guest, read_definitions
from kvmha.actions.guest_config.guest_store import ChangeOptions, claim_guests
from kvmha.actions.guest_data.guest_shutdown import GuestShutdown, advise_power_cut
from kvmha.actions.pools import waiting_writes
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.cluster.description import stored_description
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests import overview
from kvmha.host import Host
from kvmha.policy.cluster.holds import EXCLUSION
from kvmha.policy.disks.pool_users import is_named
from kvmha.policy.disks.pools import PoolDisk
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.blocks import ANSWERED, FIRMWARE
from kvmha.store.files import GUEST_FILES
from kvmha.tools.domain import graphics_passwords, parse_identity
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import (
    Element,
    disk_records,
    holds,
    kept_stopped,
    own_properties,
    pool_disks,
    target_role,
)
from kvmha.tools.pacemaker.cib import guest_definitions as cib_definitions

IDLE_TIMEOUT_S = 600.0
"""Seconds for the cluster to stop a guest: its own timeout may be long."""


class Removal(Record):
    """What was removed."""

    name: str
    definition: str
    """The file with its definition; empty if none was found."""
    constraints: tuple[str, ...]
    pool_disks: tuple[str, ...] = ()
    """The disks of pools that have no guest any more."""


def remove_guest(
    host: Host,
    name: str,
    options: ChangeOptions,
    *,
    is_forced: bool = False,
    confirm: Callable[[str], None] = lambda _question: None,
) -> Removal:
    """Stop a guest, keep its definition in a file, and remove it from the cluster. Raises UserError, CommandError.

    ``confirm`` gets a question if the guest is in use, and raises UserError unless a person agrees.
    """
    with claim_guests(host, options, name) as (operation, store):
        live = store.live
        described = store.described
        seen = live.status.resource(name)
        resource = find_guest(live.records, name)
        stored = read_definitions(live.root)
        if seen is not None and seen.nodes and not seen.is_managed:
            raise _still_running_error(name, seen.nodes, "not managed")
        node = failures.find_node(live.root, seen)
        shutdown = _plan_shutdown(host, live.document, name, node, is_forced=is_forced) if node else None
        if node and not target_role.is_stopped(live.records, resource):
            confirm(f"{name} runs on {node}. It will be stopped, and removed from the cluster.")
        domain = overview.domain_name(resource)
        path = resource.params.get("config", "")
        # A run that was interrupted may have left a definition that the guest does not start from.
        is_kept = bool(resource.params.get("definition"))
        if is_kept and domain in stored:
            path = _definition_path(domain)
        pools = ClusterPools(live, described, options.report)
        unused = _find_own_pool_disks(live.document, name)
        removed = tuple(_remove_from_configuration(host, live.document.copy_tree(), name, domain, described))

        def edit(root: Element) -> tuple[str, ...]:
            if is_kept:
                # Its stop may have taken over disks that had moved.
                _write_definition(host, root, domain)
            constraints = tuple(_remove_from_configuration(host, root, name, domain, described))
            for disk in unused:
                pools.give_up(root, disk)
            return constraints

        if operation.proceed(by_transaction=True):
            options.report(f"{name}: stopping it")
            if is_kept:
                _write_definition(host, live.root, domain)
            with shutdown.shut_down(options.report, cuts_power=is_forced) if shutdown else contextlib.nullcontext():
                _stop_guest(operation, host, name, is_down=shutdown is not None and shutdown.is_down)
            removed = live.edit(edit)
    disks = tuple(disk.name for disk in unused)
    return Removal(name=name, definition=path, constraints=removed, pool_disks=disks)


def _plan_shutdown(host: Host, live: cib.Document, name: str, node: str, *, is_forced: bool) -> GuestShutdown:
    waiting_writes.refuse_guest_stop(host, live, name, node)
    power_cut = advise_power_cut("guest", "remove", name, "--force", "--confirm", name)
    shutdown = GuestShutdown(host, live, name, node, power_cut=power_cut)
    if not is_forced:
        shutdown.refuse_paused()
    return shutdown


def forget_unfinished(host: Host, name: str, options: ChangeOptions) -> bool:
    """Forget a guest that never finished its first boot, and tell whether it is one."""
    if (
        all(work.guest != name for work in unfinished.read_notes(host))
        or LiveCluster(host).require().records.resource(name) is not None
    ):
        return False
    with operate(host, options.command, name, is_dry_run=options.is_dry_run) as operation:
        if operation.proceed():
            unfinished.remove_note(host, name)
    return True


def _find_own_pool_disks(live: cib.Document, name: str) -> tuple[PoolDisk, ...]:
    """Return the disks of pools that a guest's definition names, and no other that the cluster keeps."""
    disks = pool_disks.read(live.records)
    stored = read_definitions(live.root)
    resource = find_guest(live.records, name)
    own = stored.pop(overview.domain_name(resource), None)
    if not disks or own is None or not resource.params.get("definition"):
        # For any other guest kvmha pool prune finds it out.
        return ()
    named = (disk for disk in disks.values() if is_named(disk, own.xml))
    return tuple(disk for disk in named if not any(is_named(disk, other.xml) for other in stored.values()))


def _remove_from_configuration(
    host: Host, root: Element, name: str, domain: str, described: ClusterDescription | None
) -> tuple[str, ...]:
    """Remove all that a configuration has about a guest; return the ids of the constraints made by hand that go too."""
    definitions = read_definitions(root)
    if domain in definitions:
        disk_records.remove(root, parse_identity(definitions[domain].xml.encode()).uuid)
        cib_definitions.write(root, {other: kept for other, kept in definitions.items() if other != domain})
    live = cib.read_records(root)
    before = live_description.complete(host, live, described)
    resource_change.ResourceChange(name, before, resource_change.without_guest(before, name)).apply(root)
    own_properties.put(root, FIRMWARE, name, "")
    own_properties.put(root, ANSWERED, name, "")
    _keep_drbd_exclusions(root, name)
    constraints = resource_change.remove_resource(root, name)
    stored_description.remove_guest(root, name)
    return constraints


def _keep_drbd_exclusions(root: Element, name: str) -> None:
    """Have the constraints of DRBD's fence handler name no guest: the replica that they exclude is still behind."""
    for location in root.findall("configuration/constraints/rsc_location"):
        if location.get("rsc") == name and holds.find_kind(location.get("id", ""), name, "") == EXCLUSION:
            del location.attrib["rsc"]
            location.set("rsc-pattern", "^$")


def _definition_path(domain: str) -> str:
    return f"{GUEST_FILES.path}/{domain}.xml"


def _write_definition(host: Host, root: Element, domain: str) -> None:
    """Write a definition, passwords included, to a file, if the configuration has it."""
    kept = read_definitions(root).get(domain)
    if kept is not None:
        host.write(_definition_path(domain), graphics_passwords.put_back(kept.xml, kept.passwords), mode=0o600)


def _still_running_error(name: str, nodes: tuple[str, ...], state: str) -> UserError:
    return UserError(
        about(name, f"not removed: it is on {', '.join(nodes)}, and is {state}"), "see " + advise("kvmha status")
    )


def _stop_guest(operation: Operation, host: Host, name: str, *, is_down: bool) -> None:
    """Stop a guest. Raises UserError if it runs on; after that and any interruption the cluster runs it again.

    Raises CommandError if quorum is lost: the other nodes may go on with the stop.
    """
    LiveCluster(host).edit(lambda root: kept_stopped.stop_resources(root, [name]))
    try:
        cluster = LiveCluster(host).wait_until_idle(timeout=IDLE_TIMEOUT_S).status
        status = cluster.resource(name)
        if status is not None and status.nodes:
            if not cluster.is_quorate:
                remedy = "once quorum is back, repeat the command; to keep the guest, run " + advise(
                    f"kvmha guest start {name}"
                )
                raise UnfinishedError(
                    with_remedy(about(name, "not removed, and may be stopped: quorum is lost"), remedy)
                )
            state = "not managed" if not status.is_managed else "still running after its stop"
            raise _still_running_error(name, status.nodes, state)
    except BaseException as error:
        LiveCluster(host).edit(lambda root: kept_stopped.cancel_removal(root, [name]))
        operation.remedy = "it is not removed, and runs again if it did before; the same command removes it"
        if isinstance(error, UserError) and not is_down:
            operation.note_reverted()
        raise
