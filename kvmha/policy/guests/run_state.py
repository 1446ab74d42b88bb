"""What a guest does, in one word, and where it has copies: by the cluster, its monitor, and the nodes' libvirt.

Invariant: a guest that the cluster is starting, stopping or migrating has a second copy only if both copies execute.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, Literal

from kvmha.policy.cluster.cluster_snapshot import PendingAction
from kvmha.policy.guests import guest_state
from kvmha.policy.values.formats import format_list
from kvmha.record import Record

if TYPE_CHECKING:
    from kvmha.policy.guests.guest import DomainState, GuestState, StateReason


RunState = Literal[
    "running",
    "booting",
    "stopped",
    "failed",
    "lost",
    "blocked",
    "paused",
    "asleep",
    "frozen",
    "crashed",
    "waiting",
    "gone",
    "twice",
    "starting",
    "stopping",
    "migrating",
    "promoting",
    "demoting",
    "monitoring",
    "away",
]
RUNNING: Final = "running"
BOOTING: Final = "booting"
STOPPED: Final = "stopped"
FAILED: Final = "failed"
LOST: Final = "lost"
BLOCKED: Final = "blocked"
PAUSED: Final = "paused"
ASLEEP: Final = "asleep"
FROZEN: Final = "frozen"
CRASHED: Final = "crashed"
WAITING: Final = "waiting"
GONE: Final = "gone"
TWICE: Final = "twice"

STANDSTILLS: tuple[RunState, ...] = (PAUSED, ASLEEP, FROZEN, CRASHED, WAITING)
"""Those in which a guest has its process, and does not execute."""

BY_LIBVIRT: dict[DomainState, RunState] = {"paused": PAUSED, "pmsuspended": ASLEEP, "crashed": CRASHED}

BY_MONITOR: dict[str, RunState] = {
    " is frozen": FROZEN,
    " is paused": PAUSED,
    " is suspended": ASLEEP,
    " is crashed": CRASHED,
    " still waits for": WAITING,
}
"""By the words after the guest's name in a monitor's exit reason."""

IN_TRANSIT: tuple[StateReason, ...] = ("migration", "post-copy", "post-copy failed", "starting up")
"""libvirt's reasons for the pause of a copy that waits for its memory, or has sent it."""


class DiskWriter(Record):
    """A domain that the cluster does not know, and that writes to a disk of a guest: a second copy by another name."""

    domain: str
    node: str
    disk: str

    @property
    def said(self) -> str:
        """What it does, in words that follow the guest's name."""
        return f"the domain {self.domain} on {self.node}, which the cluster does not know, writes to {self.disk}"


class LibvirtAnswers(Record):
    """What the libvirt daemons of the nodes have of the cluster's guests."""

    answered: tuple[str, ...] = ()
    silent: Mapping[str, str] = {}
    """By node whose daemon gives no answer, the error."""
    unreached: tuple[str, ...] = ()
    """Other nodes whose answer has timed out: the fault may be the network's."""
    unasked: tuple[str, ...] = ()
    """Nodes that are online, and whose daemon this user has no way to."""
    copies: Mapping[str, Mapping[str, GuestState]] = {}
    """By guest and by node, its active domains. A guest that is left out changed meanwhile, or cannot be identified."""
    disk_writers: Mapping[str, tuple[DiskWriter, ...]] = {}
    """By guest."""


class ClusterGuest(Record):
    """A guest as the cluster has it."""

    name: str
    nodes: tuple[str, ...] = ()
    pending: PendingAction = ""
    is_lost: bool = False
    """All its nodes are lost, and not fenced."""
    is_failed: bool = False
    is_blocked: bool = False
    has_failed_migration: bool = False
    """The cluster has it on the target too, where it may never have run."""
    remark: str = ""
    """What its monitor says beside the exit code 190."""


def find_copies(guest: ClusterGuest, answers: LibvirtAnswers) -> tuple[str, ...]:
    """Return the nodes that run a guest: by their libvirt, and by the cluster where that has not answered."""
    is_seen = guest.name in answers.copies
    copies = answers.copies.get(guest.name, {})
    seen = [
        node
        for node, state in copies.items()
        if state.state in guest_state.AWAKE or not (guest.pending or _is_in_transit(state))
    ]
    assumed = [node for node in guest.nodes if not is_seen or node not in answers.answered]
    if guest.pending or guest.has_failed_migration:
        assumed = [] if seen else assumed[:1]
    return tuple(sorted({*seen, *assumed}))


def _is_in_transit(state: GuestState) -> bool:
    return state.state == "paused" and state.reason in IN_TRANSIT


def find_strays(guest: ClusterGuest, answers: LibvirtAnswers) -> tuple[str, ...]:
    """Return the nodes on which a guest runs without the cluster's knowledge."""
    return () if guest.pending else tuple(node for node in find_copies(guest, answers) if node not in guest.nodes)


def judge_run_state(guest: ClusterGuest, answers: LibvirtAnswers) -> tuple[RunState, str]:
    """Return a guest's run state, and the reason for it if there is more to say."""
    nodes = find_copies(guest, answers)
    if len(nodes) > 1:
        return TWICE, f"it runs on {format_list(nodes)}"
    if guest.nodes and guest.name in answers.disk_writers:
        return TWICE, answers.disk_writers[guest.name][0].said
    if guest.pending:
        action: Any = guest.pending.lower()
        return action, ""
    if guest.is_lost:
        return LOST, ""
    if not guest.nodes:
        return FAILED if guest.is_failed else STOPPED, ""
    if guest.is_blocked or guest.is_failed:
        return BLOCKED if guest.is_blocked else FAILED, ""
    by_monitor = _parse_remark(guest.remark)
    # libvirt takes a frozen QEMU for a running one.
    if by_monitor == FROZEN or guest.name not in answers.copies or guest.nodes[0] not in answers.answered:
        return by_monitor, guest.remark
    state = next((state for node, state in answers.copies[guest.name].items() if node in guest.nodes), None)
    if state is None:
        return GONE, f"the cluster has it on {guest.nodes[0]}, where libvirt does not run it"
    word = BY_LIBVIRT.get(state.state, RUNNING)
    if word == by_monitor:
        return word, guest.remark
    # The monitor tells of a change some seconds later, and of a new reason only with a new exit code.
    return word, "" if word == RUNNING else f"{guest.name} is {describe_state(state)}"


def describe_state(state: GuestState) -> str:
    """Return a domain's state in the monitor's words, whatever its parameters make of it."""
    return guest_state.judge_state(state).reason or RUNNING


def _parse_remark(remark: str) -> RunState:
    after_name = f" {remark.partition(' ')[2]}"
    return next((word for words, word in BY_MONITOR.items() if after_name.startswith(words)), RUNNING)


def find_remark(remarks: Sequence[tuple[str, str]], nodes: Sequence[str]) -> str:
    """Return, of the nodes and reasons of a guest's degraded monitors, the reason on a node that runs it."""
    return next((reason for node, reason in remarks if node in nodes), "")
