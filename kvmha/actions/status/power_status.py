"""The line power: the UPSes, and what a shutdown or a fencing has begun and not ended."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial

from kvmha.alert import boot_loop
from kvmha.cluster.state.cluster_source import Source
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.nodes.parallel import run_parallel
from kvmha.policy.maintenance.shutdown import UpsState
from kvmha.policy.values.formats import format_duration
from kvmha.problem import BAD, REDUCED, UNKNOWN, WELL, Level, Problem
from kvmha.remedy import advise
from kvmha.store.attributes import SHUTTING_DOWN
from kvmha.tools import nut
from kvmha.tools.pacemaker.cib import Cib, Element, shutdown_hold, ups_drain
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

TIMEOUT_S = 1.0
"""Seconds for a UPS's server, which is asked while the scheduler is, and answers in milliseconds."""

END_IT = "kvmha cluster start"


def gather_points(host: Host, source: Source) -> tuple[Problem, ...]:
    """Return the points of the running cluster; none without a UPS and with nothing under way."""
    status = source.status
    root = source.document.root
    now = host.wall_clock()
    if status is None:
        return ()
    return (
        *_judge_upses(host, source.upses, status),
        *_judge_hold(root, status, now),
        *_judge_drains(root, status, now),
        *_judge_notes(host, source.document.records, status),
        *_count_fencings(host, status),
    )


def _point(level: Level, text: str, remedy: str = "", guests: Iterable[str] = ()) -> Problem:
    return Problem(code="power", level=level, said=text, remedy=remedy, guests=tuple(guests))


def _judge_upses(host: Host, by_node: Mapping[str, str], status: ClusterStatus) -> Iterator[Problem]:
    """Ask the UPSes of the nodes that are online; without a description of them, the one that upsmon watches here."""
    away = {node.name for node in status.nodes if not node.is_online}
    fed: dict[str, list[str]] = {}
    for node, ups in (by_node or {own_name(host): nut.read_monitored(host)[0]}).items():
        if ups and node not in away:
            fed.setdefault(ups, []).append(node)
    # A server that is an offline node would use all of the time.
    asked = [ups for ups in fed if ups.partition("@")[2].partition(":")[0] not in away]
    states = dict(zip(asked, run_parallel(*(partial(nut.query_state, host, ups, TIMEOUT_S) for ups in asked))))
    problems = [_judge_ups(ups, ", ".join(nodes), states.get(ups)) for ups, nodes in fed.items()]
    yield from filter(None, problems)
    if fed and not any(problems):
        yield _point(WELL, f"{', '.join(fed)}: on mains").replace(summary="each UPS is on mains")


def _judge_ups(ups: str, nodes: str, state: UpsState | None) -> Problem | None:
    if state is None:
        return _point(
            UNKNOWN, f"{ups} does not answer: {nodes} would not shut down in time", advise(("upsc", ups), "shows why")
        )
    if state.is_forced:
        return _point(BAD, f"{ups} is about to switch {nodes} off")
    if not state.is_on_battery:
        return None
    left = "" if state.runtime_s is None else f", {format_duration(state.runtime_s)} left"
    is_low = state.runtime_s is not None and state.runtime_s <= (state.warning_s or 0.0)
    remedy = "restore mains power; " + advise("kvmha cluster shutdown --dry-run", "shows what happens at a low battery")
    return _point(BAD if is_low else REDUCED, f"{ups} feeds {nodes} from its battery{left}", remedy)


def _format_age(since: float | None, now: float) -> str:
    return f" for {format_duration(now - since)}" if since else ""


def _judge_hold(root: Element, status: ClusterStatus, now: float) -> Iterator[Problem]:
    held = sorted(shutdown_hold.list_held(root))
    left_s = shutdown_hold.read_end(root) - now
    if not held:
        return
    if left_s <= 0:
        yield _point(WELL, f"the hold of a shutdown expired {format_duration(-left_s)} ago")
        return
    names = ", ".join(held[:3]) + (" ..." if len(held) > 3 else "")
    hold = f"{names}: held{_format_age(shutdown_hold.read_beginning(root), now)}"
    owners = [node.name for node in status.nodes if node.is_online and SHUTTING_DOWN.place in node.attributes]
    if owners:
        text = f"{hold} by the shutdown of {', '.join(owners)}, until the next boot"
        yield _point(BAD, text, advise("journalctl --unit=kvmha-shutdown", "shows how far it is", node=owners[0]), held)
    else:
        text = f"{hold} by a shutdown that no node is continuing, for {format_duration(left_s)} more at most"
        # Without their Pacemaker they may still be shutting down.
        away = ", ".join(node.name for node in status.nodes if node.is_pending or not node.is_online)
        condition = f"once the shutdown of {away} has ended," if away else ""
        yield _point(BAD, text, advise(END_IT, "removes the hold", condition=condition), held)


def _judge_drains(root: Element, status: ClusterStatus, now: float) -> Iterator[Problem]:
    marks = ups_drain.read_marks(root)
    for node in (node for node in status.nodes if node.name in marks and node.is_standby):
        text = f"{node.name}: drained{_format_age(marks[node.name], now)}, as its UPS has failed; until its next boot"
        yield _point(REDUCED, text, advise(END_IT, condition="when it has mains power again:"))
    places = {resource.name: resource.nodes for resource in status.resources}
    for move in ups_drain.read_cold_moves(root):
        text = f"{move.guest}: kept from migrating{_format_age(move.since, now)} by the drain of {move.node}"
        if move.node in places.get(move.guest, ()):
            yield _point(REDUCED, f"{text}, until it has left that node", guests=[move.guest])
        else:
            yield _point(REDUCED, f"{text}, for another minute", guests=[move.guest])


def _judge_notes(host: Host, live: Cib, status: ClusterStatus) -> Iterator[Problem]:
    away = {node.name for node in status.nodes if not node.is_online}
    if not away:
        return
    from kvmha.alert import power_on

    for node, age_s in power_on.read_notes(host).items():
        is_due = node in away and power_on.find_reason_against(host, status, node) in ("", power_on.NO_FENCING)
        if not is_due or power_on.is_set_aside(host, status, live, node):
            continue
        if (fencings := boot_loop.read(host, node)).is_loop:
            yield _point(REDUCED, *boot_loop.describe(node, fencings)).replace(part="host", subjects=(node,))
        else:
            when = f"this node does it in {format_duration(power_on.OVERDUE_S + 60 - age_s)} at the latest"
            text = f"{node}: fenced {format_duration(age_s)} ago, and not switched on yet; {when}"
            yield _point(REDUCED, text).replace(part="host" if status.is_quorate else "", subjects=(node,))


def _count_fencings(host: Host, status: ClusterStatus) -> Iterator[Problem]:
    for node in status.nodes:
        fencings = boot_loop.read(host, node.name)
        count = len(fencings.list_recent(host.now()))
        if count > 1 and (node.is_online or not fencings.is_loop):
            text = f"{node.name}: fenced {count} times in the last hour; after one more it stays off"
            yield _point(WELL, text)
