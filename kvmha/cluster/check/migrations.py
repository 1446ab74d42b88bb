"""Rules about live migrations: their timeouts, their network, and that they complete."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping

from kvmha.cluster.check.operations import find_short_timeout
from kvmha.cluster.check.remedies import APPLY, set_timeout
from kvmha.cluster.check.rule import CIB, ERROR, NOTE, RING, WARNING, Rule, in_area, required_ring
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import GuestFacts
from kvmha.policy import migration_prediction, timing
from kvmha.policy.migration_convergence import SCHEDULES, MigrationLimits
from kvmha.policy.migration_prediction import NONE, predict_migration
from kvmha.problem import Problem

DOWNTIME_MS = 300
"""QEMU's default limit of the pause at the end of a migration."""

FAST_MIB_S = 11_000.0
"""A network of 100 Gbit/s."""


def _check_migrate_timeout(facts: Facts) -> Iterator[Problem]:
    for guest in facts.guests:
        if not guest.can_migrate:
            continue
        limits = find_short_timeout("migrate_to", guest, facts)
        is_assumed = bool(limits) and _rests_on_bandwidth(facts, guest)
        if limits and guest.memory_mib is not None:
            bandwidth = facts.bandwidth
            forecast = timing.estimate_precopy(
                guest.memory_mib,
                bandwidth_mib_s=bandwidth,
                dirty_mib_s=guest.dirty_mib_s,
                at_once=facts.migrations_at_once,
            )
            assumed = "" if facts.bandwidth_mib_s else " (bandwidth assumed: 1 Gbit/s)"
            yield Problem(
                subject=guest.id,
                said="timeout too short: every migration is aborted before the memory is copied",
                chain=f"{forecast.chain}{assumed}; with reserves {limits[1]:g} s > migrate_to {limits[0]:g} s",
                yaml="the templates compute the timeout from memory and migration.bandwidth; " + APPLY,
                commands=set_timeout(facts, guest.resource, "migrate_to", limits[2]),
                is_assumed=is_assumed,
            )
        elif limits:
            yield Problem(
                subject=guest.id,
                said="timeout too short: a migration may be aborted before the memory is copied",
                chain=f"memory not known; migrate_to {limits[0]:g} s, at least {limits[1]:g} s",
                yaml="guests: memory",
                commands=set_timeout(facts, guest.resource, "migrate_to", limits[2]),
                is_assumed=is_assumed,
            )


def _rests_on_bandwidth(facts: Facts, guest: GuestFacts) -> bool:
    """Tell whether the bandwidth is the default, and the timeout of migrate_to enough on a faster network."""
    is_default = facts.bandwidth == migration_prediction.DEFAULT_BANDWIDTH_MIB_S
    return is_default and not find_short_timeout("migrate_to", guest, facts.replace(bandwidth_mib_s=FAST_MIB_S))


def _check_arrive_timeout(facts: Facts) -> Iterator[Problem]:
    for guest in facts.guests:
        limits = find_short_timeout("migrate_from", guest, facts) if guest.can_migrate else None
        if limits:
            yield Problem(
                subject=guest.id,
                said="timeout too short: a guest that has arrived counts as failed, is stopped on both nodes, and "
                "boots",
                chain=f"migrate_from {limits[0]:g} s < {limits[1]:g} s",
                yaml="the templates compute the timeout; " + APPLY,
                commands=set_timeout(facts, guest.resource, "migrate_from", limits[2]),
            )


def _check_migration_network(facts: Facts) -> Iterator[Problem]:
    ring = required_ring(facts)
    for guest in facts.guests:
        params = guest.resource.params
        if guest.can_migrate and not (params.get("migration_network_suffix") or params.get("migrateuri")):
            yield Problem(
                subject=guest.id,
                said="migrates over the network of the nodes' names, usually that of corosync's link "
                f"{ring.links[0] if ring.links else 0}: a saturated link delays the token",
                chain=f"no migration_network_suffix or migrateuri; {ring.totem.token_chain}, {facts.bandwidth:g} MiB/s",
                yaml="nodes: a migration_address for each node",
                by_hand=("give each node a name NODE-mig on another network, then set migration_network_suffix=-mig",),
            )


def _check_migration_on_link(facts: Facts) -> Iterator[Problem]:
    """Yield guests whose migrateuri is in the network of link 0."""
    ring = required_ring(facts)
    if not ring.links:
        return
    addresses = {address for number in ring.links for _, address in ring.addresses(number)}
    for guest in facts.guests:
        uri = guest.resource.params.get("migrateuri", "")
        place = uri.partition("://")[2].rpartition(":")[0] or uri.partition("://")[2]
        if place in addresses or (place and _is_in_networks(place, ring.addresses(ring.links[0]))):
            yield Problem(
                subject=guest.id,
                said=f"migrates over corosync's link {ring.links[0]}: a saturated link delays the token",
                chain=f"migrateuri {uri}",
                yaml="nodes: migration_address in a network of its own",
                by_hand=("give each node a name on a separate network first, then use that name in migrateuri",),
            )


def _is_in_networks(text: str, addresses: tuple[tuple[str, str], ...]) -> bool:
    try:
        ip = ipaddress.ip_address(text)
        return any(ip in ipaddress.ip_network(f"{address}/24", strict=False) for _, address in addresses)
    except ValueError:
        return False


def _check_migration_clear(facts: Facts) -> Iterator[Problem]:
    for guest in facts.guests:
        if guest.can_migrate and guest.resource.params.get("migration_transport") == "tcp":
            yield Problem(
                subject=guest.id,
                said="migrates in clear text: anyone on the migration network can read and change the guest's "
                "memory, and control libvirt",
                chain="migration_transport=tcp",
                yaml="migration: {transport: tls}",
                by_hand=("make the certificates on every node first, then set migration_transport=tls",),
            )


def _check_migration_endless(facts: Facts) -> Iterator[Problem]:
    for guest in facts.guests:
        if guest.dirty_mib_s is None or guest.memory_mib is None or not guest.can_migrate:
            continue
        speed = facts.bandwidth / facts.migrations_at_once
        params = guest.resource.params
        is_ours = guest.resource.agent.startswith("ocf:kvmha:")
        if not _cannot_converge(facts, guest, params):
            continue
        options = [("migration_schedule", "default"), ("migration_mode", "hybrid")]
        if not is_ours:
            options = [("migrate_options", "--auto-converge")]
        # Post-copy completes where slowing the guest down does not, but a broken network then costs its memory.
        fit = [
            pair for pair in options if not is_ours or not _cannot_converge(facts, guest, {**params, pair[0]: pair[1]})
        ]
        name, value = fit[0] if fit else options[-1]
        at_once = is_ours and name == "migration_schedule"
        yield Problem(
            subject=guest.id,
            said="writes to memory faster than a migration copies: a migration never completes",
            chain=f"writes {guest.dirty_mib_s:g} MiB/s; {facts.bandwidth:g} MiB/s / {facts.migrations_at_once} "
            f"migrations at once = {speed:g} MiB/s",
            yaml=f"migration: a faster network; or guests: options: {{{name}: {value}}}",
            commands=(f"pcs resource update {guest.id} migration_schedule=default",) if at_once else (),
            # With the shell agent, any change of its parameters restarts the guest.
            by_hand=() if at_once or is_ours else (f"set {name}={value} while {guest.id} is stopped",),
        )


def _cannot_converge(facts: Facts, guest: GuestFacts, params: Mapping[str, str]) -> bool:
    """Tell whether a guest's migration cannot complete with these parameters."""
    memory = guest.memory_mib or 0
    speed = facts.bandwidth / facts.migrations_at_once
    dirty = guest.dirty_mib_s
    if timing.estimate_precopy(memory, bandwidth_mib_s=speed, dirty_mib_s=dirty).is_converging:
        return False
    if not guest.resource.agent.startswith("ocf:kvmha:"):
        return not any(option in params.get("migrate_options", "") for option in ("postcopy", "auto-converge"))
    schedule = SCHEDULES.get(params.get("migration_schedule", ""), SCHEDULES["default"])
    may_post_copy = params.get("migration_mode") == "hybrid"
    if not (schedule.throttle_initial or may_post_copy):
        return True
    prediction = predict_migration(
        memory_mib=memory,
        path_mib_s=speed,
        dirty_mib_s=dirty,
        schedule=schedule,
        limits=MigrationLimits(
            downtime_ms=guest.downtime_ms or DOWNTIME_MS,
            deadline_s=facts.timeout_s(guest.resource, "migrate_to")[0],
            may_post_copy=may_post_copy,
        ),
    )
    return prediction.means == NONE


RULES = in_area(
    "guests",
    Rule(
        id="migrate-timeout",
        severity=ERROR,
        needs=(CIB,),
        find=_check_migrate_timeout,
        looks_at="The timeout of migrate_to against the forecast from size, bandwidth and migration-limit.",
        why="A migration that takes too long is aborted each time, or ends in a stop on both nodes and a boot.",
    ),
    Rule(
        id="arrive-timeout",
        severity=ERROR,
        needs=(CIB,),
        find=_check_arrive_timeout,
        looks_at="The timeout of migrate_from.",
        why="When this timeout expires, the guest already runs on the target.",
    ),
    Rule(
        id="migration-network",
        severity=WARNING,
        needs=(RING, CIB),
        find=_check_migration_network,
        looks_at="That migrations have a network of their own.",
        why="Migrations saturate a link, and must not delay the token.",
    ),
    Rule(
        id="migration-on-link",
        severity=WARNING,
        needs=(RING, CIB),
        find=_check_migration_on_link,
        looks_at="migrateuri against the network of corosync's first link.",
        why="Migrations saturate a link, and must not delay the token.",
    ),
    Rule(
        id="migration-clear",
        severity=NOTE,
        needs=(CIB,),
        find=_check_migration_clear,
        looks_at="migration_transport=tcp.",
        why="tcp is neither encrypted nor authenticated.",
    ),
    Rule(
        id="migration-endless",
        severity=WARNING,
        needs=(CIB,),
        find=_check_migration_endless,
        looks_at="How fast a guest writes to its memory, against the bandwidth.",
        why="Copying must be faster than writing.",
    ),
)
