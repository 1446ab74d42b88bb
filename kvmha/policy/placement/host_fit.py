"""Which guest may run where, and why not.

Invariant: a guest gets no host on which anything that it needs lacks or is not known. Reasons of two sorts are told
apart: those in guest and node alone (``static_reasons``), and those that depend on what else runs there (Bins).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kvmha.policy.cluster.cluster_snapshot import INFINITY
from kvmha.policy.networks import vlan_bridges
from kvmha.policy.placement.hosts_and_guests import (
    MEMORY_UNKNOWN,
    UP_TO_DATE,
    GuestDemand,
    HostCapacity,
    PlacementCluster,
)
from kvmha.policy.values.formats import format_mib
from kvmha.problem import PLACEMENT_KEYS, Problem
from kvmha.record import Record

MEMORY = "memory"
CPUS = "cpus"
HUGE_PAGES = "huge-pages"
UTILIZATION = "utilization"
UNAVAILABLE = "unavailable"
BANNED = "banned"
FILES = "files"


def guest_usage(guest: GuestDemand, cluster: PlacementCluster) -> dict[str, int] | None:
    """Return what a guest takes of each countable thing; None where its size is not known."""
    taken = guest.taken_mib
    if taken is None or guest.memory_mib is None:
        return None
    amounts = {MEMORY: taken}
    if guest.page_kib:
        amounts[f"{HUGE_PAGES} {guest.page_kib}"] = guest.memory_mib
    if guest.cpus and cluster.processors_shared is not None:
        amounts[CPUS] = guest.cpus
    for name in cluster.utilization:
        if guest.utilization.get(name, 0) > 0:
            amounts[f"{UTILIZATION} {name}"] = guest.utilization[name]
    return amounts


def host_room(host: HostCapacity, cluster: PlacementCluster) -> dict[str, int] | None:
    """Return what a host has of each countable thing while it is empty; None where its memory is not known."""
    if host.memory_mib is None:
        return None
    amounts = {MEMORY: host.memory_mib - host.reserved_mib - sum(host.huge_pages.values())}
    for size, mib in host.huge_pages.items():
        amounts[f"{HUGE_PAGES} {size}"] = mib
    if cluster.processors_shared is not None:
        amounts[CPUS] = (host.cpus or 0) * cluster.processors_shared
    for name in cluster.utilization:
        amounts[f"{UTILIZATION} {name}"] = host.capacity.get(name, 0)
    return amounts


def location_score(guest: GuestDemand, host: str) -> int:
    """Return the location score of a guest on a host."""
    return guest.scores.get(host, guest.default_score)


def static_reasons(guest: GuestDemand, host: HostCapacity) -> Iterator[Problem]:
    """Yield what keeps a guest from a host even if nothing else runs there."""
    if not host.is_available:
        yield _reason(UNAVAILABLE, guest, host, f"is {host.why_unavailable or 'not available'}")
    if location_score(guest, host.name) <= -INFINITY:
        yield _reason(BANNED, guest, host, f"a location constraint bans {guest.name}")
    elif location_score(guest, host.name) < 0:
        # The scheduler starts nothing where all scores add up to less than 0 (pcmk_sched_primitive.c).
        message = (
            f"the location score of {guest.name} is {location_score(guest, host.name)}, and nothing starts below 0"
        )
        yield _reason(BANNED, guest, host, message, score=location_score(guest, host.name))
    if guest.memory_mib is None:
        yield _reason(MEMORY_UNKNOWN, guest, host, f"the memory of {guest.name} is not known")
    if host.memory_mib is None:
        yield _reason(MEMORY_UNKNOWN, guest, host, "its memory is not known")
    if guest.cpus and host.cpus is not None and guest.cpus > host.cpus:
        message = f"{guest.name} has {guest.cpus} processors, and the node has {host.cpus}"
        yield _reason(CPUS, guest, host, message, need=guest.cpus, has=host.cpus)
    yield from _missing_features("cpu-feature", guest, host, guest.features, host.features, "its processors lack")
    yield from _missing_features("device", guest, host, guest.devices, host.devices, "it has no device")
    networks = tuple(vlan_bridges.find_needed(name, host.networks or ()) for name in guest.networks)
    yield from _missing_features("network", guest, host, networks, host.networks, "it has no network")
    covered = tuple(path for path in guest.storage if any(_covers(folder, path) for folder in host.storage or ()))
    there = None if host.storage is None else (*host.storage, *covered)
    yield from _missing_features("storage", guest, host, guest.storage, there, "it has no storage")
    yield from _missing_files(guest, host)
    if guest.replicas is not None:
        disk = guest.replicas.get(host.name, "")
        if disk != UP_TO_DATE:
            replica = f"replica of {guest.name}'s disk"
            yield _reason("replica", guest, host, f"its {replica} is {disk}" if disk else f"it has no {replica}")


def _missing_files(guest: GuestDemand, host: HostCapacity) -> Iterator[Problem]:
    """Yield that a host lacks files of a guest, or that nobody knows it and another host that may run it lacks them."""
    missing = guest.missing.get(host.name)
    if missing:
        message = f"{guest.name} does not start there: missing {', '.join(missing)}"
        yield _reason(FILES, guest, host, message, missing=len(missing))
    elif missing is None:
        others = [(name, files) for name, files in guest.missing.items() if files and location_score(guest, name) >= 0]
        for name, files in others[:1]:
            message = f"not known whether it has {', '.join(files)}, which {guest.name} needs and {name} lacks"
            yield _reason(FILES, guest, host, message)


def _covers(folder: str, path: str) -> bool:
    """Tell whether a path is in a folder, or in a group of volumes such as /dev/vg0."""
    return path.startswith(f"{folder.rstrip('/')}/")


def _missing_features(
    code: str,
    guest: GuestDemand,
    host: HostCapacity,
    wanted: tuple[str, ...],
    there: tuple[str, ...] | None,
    problem: str,
) -> Iterator[Problem]:
    if not wanted:
        return
    if there is None:
        yield _reason(code, guest, host, f"not known whether it has the {code} {', '.join(wanted)}")
        return
    lacking = [name for name in wanted if name not in there]
    if lacking:
        yield _reason(code, guest, host, f"{problem} {', '.join(lacking)}")


def _reason(code: str, guest: GuestDemand, host: HostCapacity, message: str, **numbers: int) -> Problem:
    return Problem(code=code, subject=guest.name, node=host.name, numbers=numbers, said=f"{host.name}: {message}")


class Bins:
    """What is left on each host while guests are put there and taken away.

    A host on which a guest of unknown size runs is full: nobody can say what is left of its memory.
    """

    def __init__(self, cluster: PlacementCluster, *, without: tuple[str, ...] = ()) -> None:
        self.cluster = cluster
        self.hosts = {host.name: host for host in cluster.hosts if host.name not in without}
        self.left = {name: host_room(host, cluster) or {} for name, host in self.hosts.items()}
        self.guests: dict[str, set[str]] = {name: set() for name in self.hosts}
        self.unknown: dict[str, set[str]] = {name: set() for name in self.hosts}
        self.usages = {guest.name: guest_usage(guest, cluster) for guest in cluster.guests}
        for guest in cluster.guests:
            if guest.node in self.hosts:
                self.put(guest.name, guest.node)

    def put(self, guest: str, host: str) -> None:
        """Put a guest on a host, whether it fits or not."""
        self._change(guest, host, -1)
        self.guests[host].add(guest)

    def take(self, guest: str, host: str) -> None:
        """Take a guest away from a host."""
        self._change(guest, host, 1)
        self.guests[host].discard(guest)

    def _change(self, guest: str, host: str, sign: int) -> None:
        usage = self.usages[guest]
        if usage is None:
            (self.unknown[host].add if sign < 0 else self.unknown[host].discard)(guest)
            return
        left = self.left[host]
        for kind, amount in usage.items():
            left[kind] = left.get(kind, 0) + sign * amount

    def fits(self, usage: Mapping[str, int], host: str) -> bool:
        """Tell whether so much more fits on a host."""
        if self.unknown[host]:
            return False
        left = self.left[host]
        for kind, amount in usage.items():  # noqa: SIM110 (all() with a generator takes twice as long)
            if left.get(kind, 0) < amount:
                return False
        return True

    def short(self, usage: Mapping[str, int], host: str) -> dict[str, int]:
        """Return by how much a host is short of each thing that lacks."""
        left = self.left[host]
        lacks = {kind: amount - left.get(kind, 0) for kind, amount in usage.items()}
        return {kind: amount for kind, amount in lacks.items() if amount > 0}

    def why_full(self, guest: GuestDemand, host: str, usage: Mapping[str, int]) -> Iterator[Problem]:
        """Yield what keeps a guest from a host because of what else runs there."""
        room_of = self.hosts[host]
        if self.unknown[host]:
            named = ", ".join(sorted(self.unknown[host]))
            message = f"the memory of {named}, which runs there, is not known"
            yield _reason(MEMORY_UNKNOWN, guest, room_of, message)
        # Of a host whose memory is not known static_reasons says so, and no number would mean anything.
        lacks = {} if room_of.memory_mib is None else self.short(usage, host)
        for name, lack in lacks.items():
            left = self.left[host].get(name, 0)
            kind, _, detail = name.partition(" ")
            numbers = {"short": lack, "need": usage[name], "free": left}
            yield _reason(kind, guest, room_of, _describe_shortage(kind, detail, lack, guest.name), **numbers)
        for other in guest.apart:
            if other in self.guests[host]:
                yield _reason("apart", guest, room_of, f"{other} runs there, and {guest.name} is kept apart from it")


def _describe_shortage(kind: str, detail: str, lack: int, guest: str) -> str:
    if kind == MEMORY:
        return f"short of {format_mib(lack)} for {guest}"
    if kind == HUGE_PAGES:
        return f"short of {format_mib(lack)} in huge pages of {detail} KiB for {guest}"
    if kind == CPUS:
        return f"short of {lack} processors for {guest}"
    return f"short of {lack} of the utilization {detail} for {guest}"


def find_separations(cluster: PlacementCluster) -> dict[str, set[str]]:
    """Return by guest from whom it is kept apart; what one says holds for both."""
    return _both_ways(cluster, [(guest.name, other) for guest in cluster.guests for other in guest.apart])


def _both_ways(cluster: PlacementCluster, pairs: list[tuple[str, str]]) -> dict[str, set[str]]:
    partners: dict[str, set[str]] = {guest.name: set() for guest in cluster.guests}
    for one, other in pairs:
        if other in partners and other != one:
            partners[one].add(other)
            partners[other].add(one)
    return partners


def find_colocated(cluster: PlacementCluster) -> dict[str, tuple[str, ...]]:
    """Return by guest all guests, itself included, that must run where it does."""
    joined = _both_ways(cluster, [(guest.name, other) for guest in cluster.guests for other in guest.together])
    groups: dict[str, tuple[str, ...]] = {}
    for guest in cluster.guests:
        if guest.name in groups:
            continue
        members = {guest.name}
        waiting = [guest.name]
        while waiting:
            more = joined[waiting.pop()] - members
            members |= more
            waiting += more
        for member in members:
            groups[member] = tuple(sorted(members))
    return groups


def reasons_against(cluster: PlacementCluster, guest: str, host: str) -> tuple[Problem, ...]:
    """Return everything that keeps a guest from a host, with all that runs there; empty if it may run there.

    Guests that must run where it does are counted with it. A guest or host that is not in the cluster has the reason
    ``unknown``.
    """
    need = cluster.guest(guest)
    place = cluster.host(host)
    if need is None or place is None:
        message = f"no such guest: {guest}" if need is None else f"no such node: {host}"
        return (Problem(code="unknown", subject=guest, node=host, said=message),)
    bins = Bins(cluster)
    kept_apart = find_separations(cluster)
    members = [member for member in map(cluster.guest, find_colocated(cluster)[guest]) if member is not None]
    for member in members:
        if member.node == host:
            bins.take(member.name, host)
    reasons: list[Problem] = []
    for member in members:
        demand = member.replace(apart=tuple(sorted(kept_apart[member.name])))
        reasons += static_reasons(demand, place)
        reasons += bins.why_full(demand, host, bins.usages[member.name] or {})
        bins.put(member.name, host)
    by_message: dict[str, Problem] = {}
    for reason in reasons:
        by_message.setdefault(reason.said, reason)
    return tuple(by_message.values())


def find_missing_files(cluster: PlacementCluster, guest: str, *, without: str = "") -> tuple[Problem, ...]:
    """Return for each host on which a guest could start, but for one, which files it lacks; empty if one lacks none.

    A reason without numbers says that this is not known.
    """
    need = cluster.guest(guest)
    if need is None or not any(need.missing.values()):
        return ()
    obstacles = []
    for host in cluster.hosts:
        reasons = {reason.code: reason for reason in static_reasons(need, host)}
        if host.name == without or UNAVAILABLE in reasons or BANNED in reasons:
            continue
        if FILES not in reasons:
            return ()
        obstacles.append(reasons[FILES])
    return tuple(obstacles)


class HostChoice(Record):
    """A host for a guest: what would be left of its memory, how it is preferred, and what speaks against it."""

    host: str
    score: int
    left_mib: int | None
    """What would be free beside the guest; negative where it does not fit, None where that is not known."""
    reasons: tuple[Problem, ...]

    _problem_keys = PLACEMENT_KEYS


def rank_hosts(cluster: PlacementCluster, guest: str) -> tuple[HostChoice, ...]:
    """Return every host for a guest, those that may have it first, the preferred and then the emptiest at the top."""
    need = cluster.guest(guest)
    if need is None:
        return ()
    bins = Bins(cluster)
    if need.node in bins.hosts:
        bins.take(guest, need.node)
    choices = []
    for host in cluster.hosts:
        usage = bins.usages[guest]
        is_known = usage is not None and host.memory_mib is not None and not bins.unknown[host.name]
        left = bins.left[host.name][MEMORY] - usage[MEMORY] if is_known and usage is not None else None
        reasons = reasons_against(cluster, guest, host.name)
        choices.append(
            HostChoice(host=host.name, score=location_score(need, host.name), left_mib=left, reasons=reasons)
        )
    return tuple(
        sorted(choices, key=lambda choice: (bool(choice.reasons), -choice.score, -(choice.left_mib or 0), choice.host))
    )
