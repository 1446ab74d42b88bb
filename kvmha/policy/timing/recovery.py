"""How long a guest is away after the death of its node, phase by phase.

The phases follow each other: the node is out of the membership (corosync), the others have quorum (and the quorum
device has said so), the coordinator has asked for the fencing and it is confirmed, the guest is started, and its
service answers. Each takes a time at the best, as usual, and at the worst that the timeouts allow.
"""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.policy.timing.totem import QuorumDeviceTimes, Totem

# From the new membership to the request for fencing: a new coordinator is elected, nodes join, the scheduler runs.
# Without a transition-delay it is 1.1 s more often than not, else 0.1 s. Measured in the lab with Pacemaker 2.1.5: see
# docs/recovery-time.md.
DECIDE_LEAST_S = 0.1
DECIDE_USUAL_S = 1.0
DECIDE_MOST_S = 3.0

TRANSITION_DELAY_MS = 250
"""transition-delay as the templates set it. While corosync forms a new membership it takes no message, and Pacemaker
sends its own again 0.21 s later or a little more (crm_cs_flush in lib/cluster/cpg.c). If the loss is not recorded when
Pacemaker wants to decide, it sleeps for a second (do_pe_invoke_callback in daemons/controld)."""

# From the word that the node is fenced to a QEMU process of the guest, on a node with nothing else to do.
START_LEAST_S = 0.3
START_USUAL_S = 1.0


class TimeRange(Record):
    """A time in seconds: at the best, as usual, and at the worst that the timeouts allow."""

    least_s: float = 0.0
    usual_s: float = 0.0
    most_s: float = 0.0

    def plus(self, other: TimeRange) -> TimeRange:
        """Return the time when something is over that takes so long and begins now."""
        return TimeRange(
            least_s=self.least_s + other.least_s,
            usual_s=self.usual_s + other.usual_s,
            most_s=self.most_s + other.most_s,
        )

    def latest(self, other: TimeRange) -> TimeRange:
        """Return the later of two, for each of the three by itself."""
        return TimeRange(
            least_s=max(self.least_s, other.least_s),
            usual_s=max(self.usual_s, other.usual_s),
            most_s=max(self.most_s, other.most_s),
        )

    def __str__(self) -> str:
        least = f"{self.least_s:.1f}"
        most = f"{self.most_s:.1f}"
        return f"{most} s" if least == most else f"{least} to {most} s"


class GuestRecovery(Record):
    """When a guest is back, in seconds from its node's death; ``answers`` is None if its boot time is not known."""

    guest: str
    started: TimeRange
    answers: TimeRange | None
    limit_s: float | None = None

    @property
    def back(self) -> TimeRange:
        """When it answers, or when it is started if its boot time is not known."""
        return self.answers or self.started


class Recovery(Record):
    """What is predicted for the loss of a node."""

    lost: TimeRange
    fenced: TimeRange | None
    """None where nothing fences the node: no guest comes back."""
    guests: tuple[GuestRecovery, ...]
    chain: str


def exact_time(seconds: float) -> TimeRange:
    """Return a time that is known."""
    return TimeRange(least_s=seconds, usual_s=seconds, most_s=seconds)


def detect_loss(totem: Totem, device: QuorumDeviceTimes | None = None) -> tuple[TimeRange, str]:
    """Return when the other nodes know that a node is gone and have quorum, and how that comes about.

    A lost token takes its whole time from the moment when it was last passed on, which on a quiet ring is as long ago
    as it rests there; then the others wait for the whole consensus. A quorum device with ffsplit gives no vote while
    the dead node's connection counts as alive: between 0.5 and 1.5 heartbeats after its last one.
    """
    least = (totem.lost_ms - totem.hold) / 1000.0
    most = totem.lost_ms / 1000.0
    chain = totem.lost_chain
    if device is not None:
        forgotten = device.forgotten_ms / 1000.0
        least = max(least, (device.forgotten_ms - device.heartbeat) / 1000.0)
        most = max(most, forgotten)
        chain += f"; {device.chain}"
    return TimeRange(least_s=least, usual_s=(least + most) / 2, most_s=most), chain


def decision_time(transition_delay_s: float) -> TimeRange:
    """Return how long Pacemaker takes from a new membership to its first action.

    With a transition-delay nothing is being written any more when it begins, so that it need not sleep for a second.
    """
    usual = transition_delay_s + DECIDE_LEAST_S if transition_delay_s else DECIDE_USUAL_S
    return TimeRange(
        least_s=transition_delay_s + DECIDE_LEAST_S, usual_s=usual, most_s=transition_delay_s + DECIDE_MOST_S
    )


def start_time(timeout_s: float, measured_s: float | None = None) -> TimeRange:
    """Return how long the start of a guest takes; a start that takes longer than its timeout has failed."""
    usual = START_USUAL_S if measured_s is None else measured_s
    least = START_LEAST_S if measured_s is None else measured_s * 0.8
    return TimeRange(least_s=least, usual_s=usual, most_s=max(timeout_s, usual))


def wait_for_locks(asked: TimeRange, takes: TimeRange, lock_s: float) -> TimeRange:
    """Return when the start of a lost node's guest ends that is asked for then; its timeout includes the wait."""
    unlocked = _unlock_time(lock_s).plus(takes.replace(most_s=takes.usual_s))
    return asked.plus(takes).latest(unlocked)


def _unlock_time(lock_s: float) -> TimeRange:
    """Return when a server lets go of a dead node's locks: so long after it has last heard of the node.

    That is at the node's death if its guests were busy; an idle client of NFS calls after two thirds of its lease.
    """
    return TimeRange(least_s=lock_s / 3, usual_s=lock_s, most_s=lock_s)


def predict_guest_back(
    guest: str,
    fenced: TimeRange,
    *,
    boot_s: float | None,
    start_timeout_s: float,
    start_s: float | None = None,
    limit_s: float | None = None,
    lock_s: float = 0.0,
) -> GuestRecovery:
    """Return when a guest is back whose node was fenced then.

    ``start_s`` is what its start took when it was measured, ``boot_s`` what it takes from there until it answers,
    ``lock_s`` how long its storage keeps the locks of a lost node.
    """
    takes = start_time(start_timeout_s, start_s)
    started = wait_for_locks(fenced, takes, lock_s)
    answers = None if boot_s is None else started.plus(exact_time(boot_s))
    return GuestRecovery(guest=guest, started=started, answers=answers, limit_s=limit_s)
