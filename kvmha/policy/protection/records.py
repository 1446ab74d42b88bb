"""The protection of a guest and of the cluster, and the causes of its problems."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Literal

from kvmha.policy.guests import run_state
from kvmha.policy.guests.run_state import RunState
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL, Level, Part, Problem
from kvmha.record import Record
from kvmha.remedy import Remedy, remedies_of

if TYPE_CHECKING:
    from kvmha.policy.disks.pool_state import PoolState
    from kvmha.policy.sites.site_status import SiteStatus


ROOM = "room"

NOT_BACK = "it would not come back"
NOT_PROTECTED = "not protected"


class Cause(Record):
    """A part that is broken, a host that is away, or the loss of quorum."""

    part: Part
    subjects: tuple[str, ...]
    """The names of the nodes, pools, devices or guests."""
    said: str
    remedy: str
    effects: tuple[str, ...] = ()
    """What it costs, and what kvmha has done and will do."""
    since: float | None = None

    _json_properties = ("remedies",)

    @property
    def remedies(self) -> tuple[Remedy, ...]:
        """The commands that ``remedy`` advises."""
        return remedies_of(self.remedy)


class StartWait(Record):
    """A guest's wait for those of its field ``after``, which is under way."""

    guests: tuple[str, ...]
    waited_s: float

    def describe(self, verb: str) -> str:
        """Return it in words, such as ``waits for db1 (40 s)``."""
        return f"{verb} for {', '.join(self.guests)} ({self.waited_s:.0f} s)"


class GuestProtection(Record):
    """A guest: where it runs, and its outage if its node died now."""

    name: str
    nodes: tuple[str, ...]
    state: str
    """running, stopped, away (at the standby), failed, lost (with a node that was not fenced), or what is under way."""
    usual_s: float | None = None
    """Until its start has ended, or until it answers where a description says how long it boots."""
    limit_s: float | None = None
    is_within: bool | None = None
    said: str = ""
    """What the time is counted to, or why there is none; of a guest that does not run, the reason."""
    wait: str = ""
    """How much of that time it waits for which guests of its field ``after``."""
    run_state: RunState | Literal[""] = ""
    """What it does, in a word of ``run_state``: a guest whose ``state`` is running may be paused, or frozen."""
    remark: str = ""
    """Why that is its run state, or what else its monitor says."""
    is_managed: bool = True
    current_wait: StartWait | None = None

    @property
    def shown_state(self) -> str:
        """Its state for people."""
        if self.current_wait:
            return self.current_wait.describe(run_state.WAITING)
        word = "runs twice" if self.run_state == run_state.TWICE else self.run_state or self.state
        # A blocked guest is always unmanaged, and ``state`` says it itself.
        is_said = self.is_managed or self.run_state in ("", run_state.BLOCKED)
        return word if is_said else f"{word}, unmanaged"


class NodeLoss(Record):
    """A node that is lost, or that the cluster has fenced a short while ago."""

    node: str
    level: Level
    said: str
    fenced_at: float | None = None
    """None while it is not fenced."""
    guests: tuple[str, ...] = ()
    """Those that may still run there; after its fencing, those that were started at that time."""
    outcome: str = ""
    """The same as a sentence."""


class ProtectionStatus(Record):
    """The protection of the cluster: all points, and all guests."""

    points: tuple[Problem, ...]
    guests: tuple[GuestProtection, ...]
    pools: tuple[PoolState, ...] = ()
    """The numbers behind the points of the pools."""
    site: SiteStatus | None = None
    """Those behind the point of a second site."""
    double_runs: tuple[str, ...] = ()
    """The guests that run on more than one node."""
    failed_rules: tuple[str, ...] = ()
    """The rules of the cluster's check that count for the status, and have found something."""
    losses: tuple[NodeLoss, ...] = ()
    causes: tuple[Cause, ...] = ()

    @property
    def level(self) -> Level:
        """The worst of all points; what is unknown counts as reduced."""
        levels = {point.level for point in self.points}
        return BAD if BAD in levels else REDUCED if levels & {REDUCED, UNKNOWN} else WELL

    def with_point(self, point: Problem | None) -> ProtectionStatus:
        """Return the same with one point in the place of its namesake."""
        if point is None:
            return self
        return self.replace(points=tuple(point if old.code == point.code else old for old in self.points))

    def with_more(self, *points: Problem) -> ProtectionStatus:
        """Return the same with further points at the end."""
        return self.replace(points=(*self.points, *points))


def format_first_three(items: Sequence[str]) -> str:
    """Return the first three of a list for a sentence."""
    return ", ".join(items[:3]) + (" ..." if len(items) > 3 else "")
