"""Turn a request into the spec of a drill, with its prediction, and check that its targets can carry it out."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from kvmha.cluster.downtime.drill_records import (
    CLUSTER,
    COMMANDS,
    ELSEWHERE,
    ENDURED,
    EVERY,
    FENCED,
    GUEST,
    KEPT,
    LEFT,
    MOVED,
    OTHERS,
    PARTED,
    RESTARTED,
    SURVIVED,
    UNDISTURBED,
    Drill,
    DrillSpec,
    Fate,
    Prediction,
)
from kvmha.cluster.whatif.simulation import Simulation
from kvmha.errors import UserError, no_such
from kvmha.features.drill import catalogue, inject
from kvmha.features.drill.faults.corosync_links import read_links
from kvmha.features.drill.request import DrillRequest
from kvmha.host import CommandError, Host
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.nodes.calls import CallError, refuse_old_nodes
from kvmha.policy import migration_prediction
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.problem import BAD, WELL, Problem
from kvmha.remedy import about

if TYPE_CHECKING:
    from kvmha.cluster.state.cluster_source import Source
    from kvmha.features.drill.context import DrillInputs

TARGET = "target"
"""The gate that the targets can inject the fault on themselves."""

MAX_HOLD_S = 600.0
"""The longest duration of a fault, in seconds."""

OUTCOME_TEXTS = {
    FENCED: "the node is fenced, and its guests run elsewhere",
    UNDISTURBED: "no guest moves or restarts, and no node is fenced",
    SURVIVED: "guests may migrate, none restarts, and no node is fenced",
    RESTARTED: "the guest restarts",
    MOVED: "guests migrate, and keep running",
    LEFT: "guests migrate before the node shuts down, the node returns, and no node is fenced",
    PARTED: "no node has quorum and nothing is started; afterwards everything runs again, "
    "but the last node to reconnect may be fenced",
    KEPT: "the guest keeps running or restarts, and is never active twice",
    ENDURED: "no effect, or the node is fenced and its guests run elsewhere",
}


def make_spec(request: DrillRequest, drill: Drill, snapshot: ClusterSnapshot, host: Host, own_name: str) -> DrillSpec:
    """Return the spec of a drill. Raises UserError for options that do not fit the drill or the cluster."""
    node, guest = _choose_target(request, drill, snapshot)
    hold = _parse_number("--hold", request.hold, 1, MAX_HOLD_S) if request.hold else drill.hold_s
    for name in ("path", "size"):
        if getattr(request, name) and name not in drill.options:
            raise UserError(f"--{name}: not an option of {drill.name}")
    if request.path and not request.path.startswith("/"):
        raise UserError(f"--path: not an absolute path: {request.path}")
    return DrillSpec(
        drill=drill.name,
        node=node,
        guest=guest,
        link=_choose_link(request, drill, host),
        hold_s=hold,
        limit_s=_parse_number("--limit", request.limit, 10, 3600),
        every_s=_parse_number("--every", request.every, 0.1, 60),
        percent=int(_parse_number("--percent", request.percent, 1, 99)),
        delay_ms=int(_parse_number("--delay", request.delay, 1, 10_000)),
        nodes=_acting_nodes(drill, node, snapshot, own_name),
        guests=_moved_guests(drill, node, snapshot),
        path=request.path or "",
        level=request.level,
        size_mib=int(_parse_number("--size", request.size, 1, 1024 * 1024)) if request.size else 0,
    )


def _choose_target(request: DrillRequest, drill: Drill, snapshot: ClusterSnapshot) -> tuple[str, str]:
    if drill.aim == CLUSTER:
        if request.node or request.guest:
            raise UserError(f"--node and --guest: not options of {drill.name}, which is for the whole cluster")
        if drill.leads_to == PARTED and len(snapshot.members) < 3:
            raise UserError(about(drill.name, f"needs three nodes or more ({catalogue.LINKS_CUT} separates two)"))
        if len(snapshot.members) < 2:
            raise UserError(about(drill.name, "needs two nodes or more"))
        return snapshot.cluster or "cluster", ""
    if drill.aim == GUEST:
        guests = {guest.name: guest for guest in snapshot.guests}
        resource = guests[_require("guest", request.guest, guests, drill)]
        if len(resource.nodes) != 1:
            raise UserError(about(request.guest, f"runs on {len(resource.nodes)} nodes (expected one)"))
        return resource.nodes[0], resource.name
    node = _require("node", request.node, [member.name for member in snapshot.members], drill)
    if len(snapshot.members) < 2:
        raise UserError(about(drill.name, "needs two nodes or more"))
    return node, ""


def _require(kind: str, name: str | None, names: Collection[str], drill: Drill) -> str:
    """Return the target's name. Raises UserError if its option is missing, or names nothing that exists."""
    if not name:
        raise UserError(about(drill.name, f"needs --{kind} ({kind}s: {', '.join(names) or 'none'})"))
    if name not in names:
        raise no_such(kind, name, names)
    return name


def _acting_nodes(drill: Drill, node: str, snapshot: ClusterSnapshot, own_name: str) -> tuple[str, ...]:
    """Return the nodes that inject the fault, if not the target; this node last, since it starts the others."""
    names = [member.name for member in snapshot.members]
    other_nodes = [name for name in names if name != own_name]
    if drill.made_on == EVERY:
        return (*other_nodes, own_name)
    if drill.made_on == OTHERS:
        return tuple(other_nodes)
    if drill.made_on == ELSEWHERE:
        return (find_other_node(node, snapshot),)
    return ()


def _moved_guests(drill: Drill, node: str, snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """Return the guests that a drill of several guests moves."""
    if drill.made_by != COMMANDS or drill.aim == GUEST:
        return ()
    movable = [guest for guest in snapshot.guests if len(guest.nodes) == 1]
    return tuple(guest.name for guest in movable if drill.aim == CLUSTER or guest.nodes == (node,))


def find_other_node(node: str, snapshot: ClusterSnapshot) -> str:
    """Return the node to which a node's guest is moved; empty if there is none."""
    return next((member.name for member in snapshot.members if member.is_usable and member.name != node), "")


def _choose_link(request: DrillRequest, drill: Drill, host: Host) -> str:
    if not drill.has_link:
        if request.link:
            raise UserError(f"--link: not an option of {drill.name}")
        return ""
    links = sorted(read_links(host), key=int)
    if len(links) < 2:
        raise UserError(
            about(
                drill.name,
                "corosync has only one link here, so the node would be lost (to test that, run the drill links-cut)",
            )
        )
    if request.link and request.link not in links:
        raise no_such("link", request.link, links, option="--link")
    return request.link or links[-1]


def _parse_number(name: str, text: str, least: float, most: float) -> float:
    try:
        value = float(text)
    except ValueError:
        value = float("nan")
    if not least <= value <= most:
        raise UserError(about(name, f"invalid number: {text} (expected {least:g} to {most:g})"))
    return value


# ------------------------------------------------------------------ prediction


def events_of(drill: Drill, spec: DrillSpec) -> list[str]:
    """Return the drill as events of kvmha whatif; for each node, if it is for the whole cluster."""
    # Of all nodes that are separated, one is left out: it stands for those that continue.
    nodes = spec.targets if drill.aim == CLUSTER and "{node}" in drill.event else (spec.node,)
    nodes = nodes[:-1] if drill.leads_to == PARTED else nodes[:1]
    return [event.format(node=node, guest=spec.guest, link=spec.link) for node in nodes for event in drill.event]


def predict(host: Host, source: Source, drill: Drill, spec: DrillSpec, folder: str) -> Prediction:
    """Return what should happen by kvmha whatif, or why that cannot predict it. Raises CommandError."""
    events = events_of(drill, spec)
    if not events:
        return Prediction(messages=(OUTCOME_TEXTS[drill.leads_to],))
    asking = Simulation(
        host,
        source.text,
        read=source.read,
        folder=folder,
        bandwidth=source.bandwidth or migration_prediction.DEFAULT_BANDWIDTH_MIB_S,
    )
    try:
        phase = asking.run(events).phases[0]
    except UserError as error:
        # The gates decide whether it can be run; without a quorum device there is none to lose.
        return Prediction(messages=(OUTCOME_TEXTS[drill.leads_to], f"no prediction by kvmha whatif: {error}"))
    fates = []
    for fate in phase.fates:
        recovery = fate.answers or fate.back
        fates.append(
            Fate(
                name=fate.name,
                how=fate.how,
                nodes=fate.after,
                limit_s=fate.limit_s,
                back_s=round(recovery.usual_s, 2) if recovery is not None else None,
                most_s=round(recovery.most_s, 2) if recovery is not None else None,
                is_without_boot=fate.answers is None,
            )
        )
    times = {moment.what: round(moment.ends.usual_s, 2) for moment in phase.moments if moment.ends is not None}
    cautions = tuple(map(str, phase.cautions))
    return Prediction(messages=(OUTCOME_TEXTS[drill.leads_to], *cautions), fates=tuple(fates), times=times)


# ----------------------------------------------------------------- gates


def check_targets(access: NodeAccess, drill: Drill, spec: DrillSpec, inputs: DrillInputs) -> Problem:
    """Return the gate that every target can inject the fault on itself; nothing is changed."""
    # All nodes are observed.
    refuse_old_nodes(access, inputs.nodes)
    if drill.made_by == COMMANDS or drill.power:
        return Problem(code=TARGET, level=WELL, said=f"{spec.guest or spec.node}: nothing to check")
    answers = []
    fault = inject.describe_fault(spec, inputs, "plan")
    for node in spec.targets:
        try:
            plan = inject.PLAN.call(access, node, inject.NodeFault(node=node, fault=fault), timeout=LOGIN_TIMEOUT_S)
        except CallError as error:
            remedy = f"choose another drill than {drill.name}"
            return Problem(code=TARGET, level=BAD, said=str(error)[:300], remedy=remedy)
        except CommandError as error:
            return Problem(code=TARGET, level=BAD, said=f"{node}: {error}", remedy="make it reachable by ssh")
        answers.append(f"{node}: {plan.message}" if plan.message else node)
    return Problem(code=TARGET, level=WELL, said="; ".join(answers))
