"""Values of placement: nodes with their capacity, guests with their demand, and the reasons against a place.

All memory is in MiB. None is "not known" and counts as the worse case: a host of which nobody knows how much memory it
has takes no guest, and a guest of unknown size fits nowhere. An empty collection is "there is none".
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.values.formats import format_list, format_mib
from kvmha.problem import PLACEMENT_KEYS, Problem
from kvmha.record import Record

BASE_MIB = 160
"""What QEMU takes beside its guest's memory for its own code, heap and devices: an estimate on the high side, for a
plan has to hold. What a start is refused for (policy/guests/start_checks) is one on the low side."""

PAGE_TABLES_SHARE = 128
"""The part of the guest's memory that comes on top for page tables, vhost and migration buffers."""

UP_TO_DATE = "UpToDate"

MEMORY_UNKNOWN = "memory-unknown"
"""The code of the reason that a size is not known."""


class HostCapacity(Record):
    """A node, and what it has for guests."""

    name: str
    memory_mib: int | None = None
    """All that the kernel has (MemTotal of proc(5)), huge pages included."""
    reserved_mib: int = 0
    """What the host keeps for itself and for programs that are not guests of the cluster."""
    huge_pages: Mapping[str, int] = {}
    """By the size of the pages in KiB: the MiB of the whole pool."""
    cpus: int | None = None
    features: tuple[str, ...] | None = None
    """What its processors can do, in libvirt's words: a model or a feature."""
    devices: tuple[str, ...] | None = None
    networks: tuple[str, ...] | None = None
    storage: tuple[str, ...] | None = None
    capacity: Mapping[str, int] = {}
    """The utilization attributes of the node in the CIB; what it does not name, it has none of."""
    is_available: bool = True
    """Whether the cluster may start guests there: online, clean, and not in standby or maintenance."""
    why_unavailable: str = ""


class GuestDemand(Record):
    """A guest, and what it needs of a host."""

    name: str
    memory_mib: int | None = None
    overhead_mib: int | None = None
    """What QEMU takes beside it; None has it estimated."""
    page_kib: int = 0
    """The size of the huge pages that its memory is taken from, 0 for ordinary memory."""
    cpus: int = 0
    features: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    networks: tuple[str, ...] = ()
    storage: tuple[str, ...] = ()
    replicas: Mapping[str, str] | None = None
    """By node, the state of the disk under it in DRBD's words; None for a guest that is not on DRBD."""
    missing: Mapping[str, tuple[str, ...]] = {}
    """By host that was looked at, the files that it needs to start and that are not there."""
    utilization: Mapping[str, int] = {}
    scores: Mapping[str, int] = {}
    """Location scores by node; -INFINITY and less is a ban."""
    default_score: int = 0
    """The score of a node that ``scores`` does not name; -INFINITY in a cluster where guests opt in."""
    apart: tuple[str, ...] = ()
    """Guests that must not run on the same node."""
    together: tuple[str, ...] = ()
    """Guests that must run on the same node."""
    priority: int = 0
    node: str = ""
    """Where it runs, empty for nowhere."""

    @property
    def taken_mib(self) -> int | None:
        """What its QEMU takes of ordinary memory, rounded up."""
        if self.memory_mib is None:
            return None
        beside = BASE_MIB - (-self.memory_mib // PAGE_TABLES_SHARE) if self.overhead_mib is None else self.overhead_mib
        return beside + (0 if self.page_kib else self.memory_mib)


class PlacementCluster(Record):
    """All hosts and all guests that are to run."""

    hosts: tuple[HostCapacity, ...]
    guests: tuple[GuestDemand, ...]
    utilization: tuple[str, ...] = ()
    """The utilization attributes that Pacemaker counts; none where placement-strategy is default."""
    processors_shared: int | None = None
    """How many virtual processors may share one of a host; None limits no sum, only what one guest has."""
    server_rooms: Mapping[str, tuple[str, ...]] = {}
    """By server room without which the cluster keeps quorum, its hosts."""

    def host(self, name: str) -> HostCapacity | None:
        """Return the host of that name, or None."""
        return next((host for host in self.hosts if host.name == name), None)

    def guest(self, name: str) -> GuestDemand | None:
        """Return the guest of that name, or None."""
        return next((guest for guest in self.guests if guest.name == name), None)


class StrandedGuest(Record):
    """A guest for which no host is left, and why not on each."""

    guest: str
    short_mib: int | None
    """How much memory lacks on the host that comes nearest; None where memory is not what lacks, or not known."""
    nearest: str
    """That host; empty for none."""
    reasons: tuple[Problem, ...]

    _problem_keys = PLACEMENT_KEYS

    @property
    def is_unknown(self) -> bool:
        """Whether it might have a place if all sizes were known."""
        against: dict[str, set[str]] = {}
        for reason in self.reasons:
            against.setdefault(reason.node, set()).add(reason.code)
        return any(place and codes == {MEMORY_UNKNOWN} for place, codes in against.items())


class Remedy(Record):
    """A change after which a plan would hold."""

    code: str
    """move, memory, shrink, or the code of a reason that has to be taken away."""
    guest: str
    place: str
    mib: int
    said: str


class LossPlan(Record):
    """What becomes of the guests of some hosts when these are lost."""

    lost: tuple[str, ...]
    placed: Mapping[str, str]
    """Host by guest."""
    stranded: tuple[StrandedGuest, ...]
    helps: tuple[Remedy, ...] = ()
    """The smallest change first; empty where the plan holds."""
    is_proven: bool = True
    """Whether it is certain that nobody could pack better; False where the search ended before its end."""

    @property
    def holds(self) -> bool:
        """Whether every guest has a place."""
        return not self.stranded


class NPlusOne(Record):
    """The plans for the loss of every host, or of every few."""

    depth: int
    plans: tuple[LossPlan, ...]

    @property
    def holds(self) -> bool | None:
        """Whether all plans hold; None where nothing but sizes that nobody knows speaks against it."""
        if self.is_protected:
            return True
        left = [stranded for plan in self.plans for stranded in plan.stranded]
        return None if left and all(stranded.is_unknown for stranded in left) else False

    @property
    def said(self) -> str:
        """The state in one sentence."""
        loss = "any node" if self.depth == 1 else f"any {self.depth} nodes"
        if not self.plans:
            return "there is no node to lose" if self.depth == 1 else f"there are no {self.depth} nodes to lose"
        if self.is_protected:
            return f"the loss of {loss} leaves capacity for every guest"
        worst = next(plan for plan in self.plans if not plan.holds)
        names = ", ".join(stranded.guest for stranded in worst.stranded)
        lost = f"without {format_list(worst.lost)} no capacity is left for {names}"
        first = worst.stranded[0]
        if self.holds is None:
            return f"not known whether {loss} may be lost: {first.reasons[0].said}"
        if first.short_mib is not None:
            lost += f": {first.nearest} is short of {format_mib(first.short_mib)} for {first.guest}"
        return f"{lost} (remedy: {worst.helps[0].said})" if worst.helps else lost

    @property
    def is_protected(self) -> bool:
        """Whether all plans hold; a cluster with nothing to lose is not protected."""
        return bool(self.plans) and all(plan.holds for plan in self.plans)

    def plan(self, *lost: str) -> LossPlan | None:
        """Return the plan for the loss of these hosts, or None."""
        return next((plan for plan in self.plans if set(plan.lost) == set(lost)), None)
