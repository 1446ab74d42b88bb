"""What would have made a failover shorter: settings that it waited for, and parts that took longer than usual."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kvmha.policy import timing
from kvmha.policy.cluster import action_times
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.fencing import fencing_levels
from kvmha.remedy import advise, with_remedy

NOTICED_S = 2.9
"""Token and consensus of the templates: a lost node is noticed in less than three seconds."""

WORTHWHILE_S = 0.5
"""Less is not worth a change."""

# From which ratio and difference on something took longer than usual.
SLOW_RATIO = 1.5
SLOW_S = 1.0


def find_savings(snapshot: ClusterSnapshot, node: str, phases: Mapping[str, float]) -> tuple[str, ...]:
    """Return what would have brought the guests of a lost node back sooner, what saves most first.

    ``snapshot`` is the cluster before, and ``phases`` are the seconds that detection, fencing and start really took.
    """
    if not phases:
        return ()
    savings = (
        *_find_waits(snapshot, node),
        *_find_slow_fencing(snapshot, node, phases.get("fencing", 0.0)),
        *_find_slow_start(snapshot, node, phases.get("start", 0.0)),
    )
    return tuple(message for saved_s, message in sorted(savings, reverse=True) if saved_s >= WORTHWHILE_S)


def _find_waits(snapshot: ClusterSnapshot, node: str) -> Iterator[tuple[float, str]]:
    """Yield what settings make everybody wait for, with the seconds that it costs."""
    totem = snapshot.totem
    if totem is not None:
        saved_s = action_times.time_to_detect_loss(snapshot).usual_s - NOTICED_S
        message = f"corosync waits {totem.lost_ms / 1000:.1f} s for a silent node (token {totem.token} ms, consensus "
        message += f"{totem.consensus} ms); the token of kvmha's templates saves {saved_s:.1f} s"
        yield saved_s, message
    if not snapshot.seconds("transition-delay"):
        delay_ms = timing.TRANSITION_DELAY_MS
        saved_s = timing.decision_time(0.0).usual_s - timing.decision_time(delay_ms / 1000).usual_s
        yield saved_s, f"the property transition-delay={delay_ms}ms spares Pacemaker a pause of {saved_s:.1f} s"
    course = fencing_levels.predict_usual_course(snapshot, node)
    for device in course.failed:
        wait_s = fencing_levels.failure_s(device)
        message = f"{device.name} waits {wait_s:g} s for a crash of {node} before the next level is tried"
        yield wait_s, f"{message}; its pcmk_reboot_timeout limits that"
    for device in course.tried:
        message = (
            f"{device.name} waits {device.delay_s:g} s before it fences {node}, so that two nodes do not fence each "
            "other; "
        )
        yield device.delay_s, f"{message}a quorum device makes the delay unnecessary"


def _find_slow_fencing(snapshot: ClusterSnapshot, node: str, seconds: float) -> Iterator[tuple[float, str]]:
    course = fencing_levels.predict_usual_course(snapshot, node)
    usual_s = course.least_s
    if course.level is not None and course.level.switches and _is_slow(seconds, usual_s):
        remedy = advise(f"kvmha fence prove --node {node}", "tries its fence devices")
        yield seconds - usual_s, with_remedy(f"fencing took {seconds:.1f} s instead of {usual_s:.1f} s", remedy)


def _find_slow_start(snapshot: ClusterSnapshot, node: str, seconds: float) -> Iterator[tuple[float, str]]:
    usual_s = max((resource.start_s or 0.0 for resource in snapshot.on(node)), default=0.0)
    if usual_s and _is_slow(seconds, usual_s):
        message = f"what ran on {node} took {seconds:.1f} s to start instead of {usual_s:.1f} s"
        yield seconds - usual_s, f"{message}: the other nodes were busy"


def _is_slow(seconds: float, usual_s: float) -> bool:
    return seconds > SLOW_RATIO * usual_s and seconds > usual_s + SLOW_S
