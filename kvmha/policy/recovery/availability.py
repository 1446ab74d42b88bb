"""What a guest did in each moment of a period, by what the nodes have recorded: it ran, was stopped, or was away.

Invariant: a guest counts as running only on a node whose records cover that time. What no record tells is unknown.
Times are seconds since the epoch, on one clock.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, Literal

from kvmha.record import Record

EventKind = Literal[
    "runs",
    "arrived",
    "left",
    "stopped",
    "absent",
    "failed",
    "start failed",
    "trouble",
    "paused",
    "node down",
    "given up",
    "new",
]
RUNS: Final = "runs"
ARRIVED: Final = "arrived"
LEFT: Final = "left"
"""Its migration has ended on the source."""
STOPPED: Final = "stopped"
ABSENT: Final = "absent"
"""A probe has not found it."""
FAILED: Final = "failed"
"""A monitor has found it dead, or standing still."""
START_FAILED: Final = "start failed"
TROUBLE: Final = "trouble"
"""A migration or a stop has failed, which the guest may survive."""
PAUSED: Final = "paused"
"""On purpose."""
NODE_DOWN: Final = "node down"
GIVEN_UP: Final = "given up"
"""A person has stopped it, whether it ran or not."""
NEW: Final = "new"
"""From here on the name is another guest's."""

SpanState = Literal["running", "planned", "outage", "unknown"]
RUNNING: Final = "running"
PLANNED: Final = "planned"
OUTAGE: Final = "outage"
UNKNOWN: Final = "unknown"

NEVER = float("-inf")

HANDOVER_S = 60.0
"""How far the ends of a migration on its two nodes may lie apart in their records."""

CONSEQUENCE_S = 300.0
"""How long after a trouble a stop is taken to follow from it."""

RECOVERY_S = 900.0
"""An outage that a start ends so soon was one all the time, whatever a node without records did."""


class RunEvent(Record):
    """Something that has happened to a resource, or to all that a node ran."""

    at: float
    kind: EventKind
    node: str = ""
    resource: str = ""
    cause: str = ""


class Window(Record):
    """A time in which something holds."""

    since: float
    until: float
    node: str = ""
    """Where it holds; empty for everywhere."""
    cause: str = ""

    def has(self, event: RunEvent) -> bool:
        """Tell whether an event lies in it."""
        return self.since <= event.at <= self.until and self.node in ("", event.node)


class Span(Record):
    """A time in which a guest was in one state."""

    since: float
    until: float
    state: SpanState
    cause: str = ""

    @property
    def seconds(self) -> float:
        """Its length."""
        return self.until - self.since


class GuestHistory(Record):
    """All that tells of one guest."""

    events: tuple[RunEvent, ...] = ()
    """Its own, and the deaths of nodes."""
    orders: tuple[Window, ...] = ()
    """When commands stopped or restarted it: no end is a failure then."""
    commands: tuple[Window, ...] = ()
    """When people's commands worked on it: a stop then is theirs, unless the guest itself is in trouble."""
    troubles: tuple[Window, ...] = ()
    """When the cluster had a reason to stop it, such as a lost quorum."""
    nodes: tuple[str, ...] = ()
    """Where it runs now."""
    is_wanted: bool = True
    """Whether it is meant to run now."""


class Coverage(Record):
    """What the nodes' records cover."""

    first_boots: Mapping[str, Window] = {}
    """By node that has records, its oldest boot. A guest may have started there before the records begin."""
    blind: tuple[Window, ...] = ()
    """When a node without records may have run guests."""


class _Tracer:
    """Follows one guest through its events."""

    def __init__(self, history: GuestHistory, coverage: Coverage) -> None:
        self.history = history
        self.coverage = coverage
        self.spans: list[Span] = []
        self.since = NEVER
        self.state: SpanState = UNKNOWN
        self.cause = ""
        self.node = ""
        """Where its process is."""
        self.seen_at = NEVER
        """When it was last seen to run."""
        self.left_at = NEVER
        self.born_at = NEVER
        self.trouble: RunEvent | None = None
        self.heard: set[str] = set()
        """The nodes that have told of it."""

    def change(self, at: float, state: SpanState, cause: str = "") -> None:
        """End the present span. An outage keeps its first cause."""
        if state != self.state:
            at = max(at, self.since)
            self.spans.append(Span(since=self.since, until=at, state=self.state, cause=self.cause))
            self.since, self.state, self.cause = at, state, cause

    def assume_running(self, node: str, at: float) -> None:
        """Take it as running since a node's records begin, if they have lost its start and tell nothing else."""
        boot = self.coverage.first_boots.get(node)
        if boot and boot.since <= at <= boot.until and node not in self.heard and not self.spans and not self.node:
            self.change(max(boot.since, self.born_at), RUNNING)
            self.node, self.seen_at = node, self.since

    def go_down(self, event: RunEvent, cause: str) -> None:
        """Begin an outage; without a cause, or on somebody's order, a planned stop."""
        is_ordered = any(order.has(event) for order in self.history.orders)
        self.change(event.at, OUTAGE if cause and not is_ordered else PLANNED, cause)

    def find_cause(self, stop: RunEvent) -> str:
        """Return why the cluster has stopped the guest; empty if nothing speaks against a plan."""
        if self.trouble is not None and stop.at - self.trouble.at <= CONSEQUENCE_S:
            return self.trouble.cause
        if any(command.has(stop) for command in self.history.commands):
            return ""
        return next((trouble.cause for trouble in self.history.troubles if trouble.has(stop)), "")

    def take(self, event: RunEvent) -> None:
        """Go on to the next event."""
        if event.kind in (LEFT, STOPPED, FAILED, PAUSED, TROUBLE):
            self.assume_running(event.node, event.at)
        if event.kind in (RUNS, ARRIVED):
            is_handed_over = event.kind == ARRIVED and event.at - self.left_at <= HANDOVER_S
            if is_handed_over and self.state == UNKNOWN:
                self.state = RUNNING
            self.change(event.at, RUNNING)
            self.node, self.seen_at = event.node, event.at
        elif event.kind == NEW:
            self.spans, self.since, self.state, self.node, self.born_at = [], NEVER, UNKNOWN, "", event.at
        elif event.kind == GIVEN_UP and self.state != RUNNING:
            self.change(event.at, PLANNED)
        elif event.kind == TROUBLE:
            self.trouble = event
        elif event.kind == START_FAILED and self.state != RUNNING:
            self.change(event.at, OUTAGE, event.cause)
        elif event.node == self.node:
            self.take_end(event)
        if event.resource:
            self.heard.add(event.node)

    def take_end(self, event: RunEvent) -> None:
        """Go on to an event on the guest's own node."""
        if event.kind == PAUSED:
            self.change(event.at, PLANNED)
        elif event.kind == FAILED:
            self.go_down(event, event.cause)
        elif event.kind in (LEFT, ABSENT, STOPPED, NODE_DOWN):
            self.node = ""
            if event.kind == LEFT:
                self.left_at, self.trouble = event.at, None
                self.change(event.at, UNKNOWN)
            elif event.kind == ABSENT and self.state == RUNNING:
                self.change(self.seen_at, UNKNOWN)
            elif self.state == RUNNING:
                self.go_down(event, event.cause or self.find_cause(event))

    def finish(self, now: float) -> list[Span]:
        """Return all spans, the last one held against how the guest is now."""
        nodes, is_wanted = self.history.nodes, self.history.is_wanted
        for node in nodes:
            self.assume_running(node, now)
        if self.state == RUNNING and self.node not in nodes:
            self.change(self.seen_at, UNKNOWN)
        elif self.state == PLANNED and is_wanted and not nodes:
            # Only a command tells since when it should run again.
            start = max((command.since for command in self.history.commands), default=NEVER)
            if start > self.since:
                self.change(start, OUTAGE, "the cluster does not start it")
            elif not any(order.until >= now for order in self.history.orders):
                self.change(self.since, UNKNOWN)
        elif self.state != RUNNING and not self.node and (nodes or (self.state == OUTAGE and not is_wanted)):
            # It has ended, and no record says when.
            self.change(self.since, UNKNOWN)
        return [*self.spans, Span(since=self.since, until=max(now, self.since), state=self.state, cause=self.cause)]


def trace_guest(history: GuestHistory, coverage: Coverage, *, now: float) -> list[Span]:
    """Return a guest's spans up to now, in order and without gaps. An outage whose end is unknown has no length."""
    tracer = _Tracer(history, coverage)
    for event in sorted((event for event in history.events if event.at <= now), key=lambda event: event.at):
        tracer.take(event)
    spans = tracer.finish(now)
    doubts = [
        doubt
        for span, following in zip(spans, [*spans[1:], None])
        if not (following is not None and following.state == RUNNING and span.seconds <= RECOVERY_S)
        for doubt in _find_doubts(span, coverage.blind)
    ]
    return paint(spans, doubts)


def _find_doubts(span: Span, blind: Iterable[Window]) -> Iterator[Span]:
    """Yield the times of a stop or an outage in which the guest may have run on a node without records."""
    for window in blind if span.state in (PLANNED, OUTAGE) else ():
        since, until = max(span.since, window.since), min(span.until, window.until)
        if since < until:
            yield Span(since=since, until=until, state=UNKNOWN)


def paint(spans: Sequence[Span], better: Iterable[Span]) -> list[Span]:
    """Return spans with the times of others in their place. Each outage leaves at least its beginning."""
    painted = list(spans)
    for new in better:
        before = [
            span if span.until <= new.since else span.replace(until=new.since)
            for span in painted
            if span.since < new.since or (span.since == new.since and span.state == OUTAGE != new.state)
        ]
        after = [
            span if span.since >= new.until else span.replace(since=new.until)
            for span in painted
            if span.until > new.until
        ]
        painted = [*before, new, *after]
    return painted


def clip(spans: Iterable[Span], since: float, until: float) -> list[Span]:
    """Return the parts of spans that lie in a period."""
    return [
        span.replace(since=max(span.since, since), until=min(span.until, until))
        for span in spans
        if span.since <= until and (span.until > since or span.since == since)
    ]


def join_outages(spans: Sequence[Span]) -> Iterator[tuple[Span, Span | None]]:
    """Yield each outage with the span after it, if there is one. Outages that touch are one, with the first cause."""
    outage = None
    for span in spans:
        if span.state == OUTAGE:
            outage = span if outage is None else outage.replace(until=span.until)
        elif outage is not None and span.seconds:
            yield outage, span
            outage = None
    if outage is not None:
        yield outage, None
