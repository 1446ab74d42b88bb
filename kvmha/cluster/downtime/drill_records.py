"""What a drill is, what is expected of it, and what came of it. Times are seconds; moments count from the fault on."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal

from kvmha.policy.recovery.failover_timeline import Moment
from kvmha.policy.recovery.outage_end import OutageEnd
from kvmha.problem import Problem
from kvmha.record import MESSAGE_AS_SAID, Record

BEGINS = "begins"
"""The last word of a drill's first line in the journal. Nodes of other versions write it too: it never changes."""

# What a drill is aimed at.
NODE = "NODE"
GUEST = "GUEST"
CLUSTER = "CLUSTER"

# What a drill should lead to.
FENCED = "fenced"  # the node is fenced, and its guests run elsewhere
UNDISTURBED = "undisturbed"  # nobody notices
RESTARTED = "restarted"  # the guest restarts
MOVED = "moved"  # guests move and return
LEFT = "left"  # nodes go and come back in good order
PARTED = "parted"  # nobody has quorum until it is over
ENDURED = "endured"  # nobody notices, or the node is fenced
KEPT = "kept"  # the guest keeps running, or restarts
SURVIVED = "survived"  # guests keep running, where they are or after a migration

# How a drill is made: nodes do it to themselves, by a fault of its name; by the fence device; by commands of ours.
AT_NODE = "at-node"
POWER = "power"
COMMANDS = "commands"

# Which nodes do it to themselves: the target; all but the one that runs the drill; all; where the guest goes.
TARGET = "target"
OTHERS = "others"
EVERY = "every"
ELSEWHERE = "elsewhere"

# What a drill makes the cluster note as failed: the guest; what fences the node; what the node has to fence others.
FAILS_GUEST = "guest"
FAILS_FENCING = "fence devices"
FAILS_FENCING_THERE = "fence devices there"

# How a drill ended: as it should; an invariant did not hold; the cluster was not well again in time; somebody ended
# it; or it could not be carried out.
DrillResult = Literal["passed", "broken", "late", "aborted", "error"]
PASSED: Final = "passed"
BROKEN: Final = "broken"
LATE: Final = "late"
ABORTED: Final = "aborted"
ERROR: Final = "error"

NODE_LOSS_DRILLS = frozenset(
    {
        "power-cut",
        "reset",
        "kernel-crash",
        "hang",
        "links-cut",
        "links-one-way",
        "self-fencing",
        "corosync-killed",
        "corosync-stopped",
        "agent-killed-stop",
    }
)
"""The drills of the catalogue that lead to FENCED: they measure the outage after the loss of a node."""

BREACH_KEYS = ("rule", "subject", "said", "at")


class Drill(Record):
    """A drill, as a row of the catalogue."""

    _json_keys = MESSAGE_AS_SAID

    name: str
    message: str
    """What it does to its target."""
    undone: str
    """How that ends, whichever node has died meanwhile."""
    aim: str
    leads_to: str
    is_destructive: bool
    """It interrupts a guest, or takes a node away."""
    event: tuple[str, ...] = ()
    """The same as words of kvmha whatif, with {node}, {guest} and {link}."""
    hold_s: float = 0.0
    """How long the fault lasts before it is undone; 0 where it is over at once."""
    has_link: bool = False
    family: str = ""
    made_by: str = AT_NODE
    power: str = ""
    """What the fence device is told: off, or reboot."""
    made_on: str = TARGET
    cuts_off: bool = False
    """Its targets cannot answer any more once it is made."""
    hunts: bool = False
    """It waits for something, and is made when that comes."""
    fails: str = ""
    """What it makes the cluster note as failed, which is cleaned up afterwards: one of the FAILS_ words."""
    options: tuple[str, ...] = ()
    """What else it can be told: path, size."""

    @property
    def takes_node(self) -> bool:
        """Whether the cluster loses its target."""
        return self.leads_to in (FENCED, LEFT, ENDURED)


class DrillSpec(Record):
    """A drill with its checked options and its targets."""

    drill: str
    node: str
    """The target, or the node on which the guest runs; the cluster's name where it is about all of it."""
    guest: str = ""
    link: str = ""
    hold_s: float = 0.0
    limit_s: float = 300.0
    """Until the cluster has to be well again."""
    every_s: float = 0.1
    """Between two questions to each service."""
    percent: int = 20
    """The loss, where packets are lost."""
    delay_ms: int = 100
    nodes: tuple[str, ...] = ()
    """The nodes that do it to themselves, where it is not the target alone."""
    guests: tuple[str, ...] = ()
    """All that it moves."""
    path: str = ""
    size_mib: int = 0
    level: int = 0
    """The fencing level that switches the power; 0 for the first that can."""

    @property
    def targets(self) -> tuple[str, ...]:
        """The nodes that do it to themselves."""
        return self.nodes or (self.node,)


class Fate(Record):
    """What should become of a guest or an address."""

    name: str
    how: str
    nodes: tuple[str, ...]
    back_s: float | None = None
    most_s: float | None = None
    limit_s: float | None = None
    """What was promised to its clients."""
    is_without_boot: bool = False
    """The times end when it runs, since its boot time is not known."""


class Prediction(Record):
    """What should happen, as kvmha whatif predicts it."""

    _json_keys = (("messages", "said"),)

    messages: tuple[str, ...] = ()
    fates: tuple[Fate, ...] = ()
    times: Mapping[str, float] = {}
    """By phase, where it should be reached."""


class Recovery(Record):
    """What a guest or an address went through; None for what was not seen."""

    name: str
    node: str = ""
    """Where it ran afterwards."""
    storage_ready: float | None = None
    """When its replicated disk could be written there; None for a guest without one."""
    start_asked: float | None = None
    process_up: float | None = None
    guest_agent: float | None = None
    started: float | None = None
    answers: float | None = None
    gap_s: float | None = None
    """The longest time without an answer that a client saw."""
    expected_s: float | None = None
    limit_s: float | None = None
    is_without_boot: bool = False
    """The prediction ends when it runs, and its clients wait for longer."""
    began_at: float | None = None
    """In the report of an incident, as the next three: the time of its fault, in seconds since the epoch."""
    cause: str = ""
    ended_by: OutageEnd | None = None
    """Whose answer ``answers`` is; without an answer, that is until when the guest is known to have been away."""
    is_awaited: bool = False
    """An answer may still come."""

    @property
    def prediction(self) -> str:
        """The prediction in words; empty if there is none."""
        if self.expected_s is None:
            return ""
        until = " until it runs" if self.is_without_boot and self.answers is not None else ""
        return f"predicted {self.expected_s:.1f} s{until}"

    @property
    def is_late(self) -> bool:
        """Tell whether it was away for longer than was promised."""
        return self.limit_s is not None and self.took is not None and self.took > self.limit_s

    @property
    def took(self) -> float | None:
        """How long it was away: for its clients, where one asked it all the time; or else until the cluster had it
        started. A guest that moves late in a drill was not away from the fault on.
        """
        if self.answers is not None:
            return self.gap_s if self.gap_s is not None else self.answers
        return self.started


class WriteResult(Record):
    """What came of the records that were written to a service during a drill."""

    _json_keys = MESSAGE_AS_SAID

    name: str
    acknowledged: int
    lost: tuple[int, ...] = ()
    """Numbers that were acknowledged and are not there, or are something else."""
    message: str = ""
    """Why that could not be found out; nothing where it was."""


class Outcome(Record):
    """A drill that is over."""

    _json_keys = MESSAGE_AS_SAID

    id: str
    order: DrillSpec
    cluster: str
    version: str
    begun_at: float
    """Seconds since the epoch."""
    struck_at: float | None
    result: DrillResult
    message: str
    expected: Prediction
    gates: tuple[tuple[str, bool, str], ...] = ()
    """Name, whether it was open, and its message."""
    moments: tuple[Moment, ...] = ()
    recoveries: tuple[Recovery, ...] = ()
    breaches: tuple[Problem, ...] = ()
    offsets: Mapping[str, float] = {}
    """By node, how far its clock is ahead of the runner's."""
    looks: int = 0
    """How often the nodes were looked at."""
    longest_pause_s: float = 0.0
    """Between two looks at a node that was there: what could have hidden was shorter."""
    written: tuple[WriteResult, ...] = ()
    stalled_s: float = 0.0
    """How long the runner's machine itself stood still, so that nobody was asked; it counts as nobody's absence."""
    took_s: float = 0.0
    log: tuple[str, ...] = ()

    _problem_keys = BREACH_KEYS

    @property
    def recovery_s(self) -> float | None:
        """The longest recovery of any guest or address; None where nobody was away."""
        return max((recovery.took for recovery in self.recoveries if recovery.took is not None), default=None)
