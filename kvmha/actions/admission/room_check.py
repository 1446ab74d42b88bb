"""Check whether a change of the configuration leaves a guest without room after the loss of a node."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state import cluster
from kvmha.cluster.state.stopped_resources import simulate_until_idle
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy import placement
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.placement import PlacementCluster, admission
from kvmha.record import Record
from kvmha.remedy import about, join, with_remedy
from kvmha.store import decision_journal
from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.cib import Cib, Element, target_role


class ConfigurationChange(Record):
    """A change of the running cluster that is to be admitted."""

    before: str
    after: str
    """The CIB as it is, and as it would be before the cluster reacts."""
    subject: str
    """The command and what it is about, for the journal: ``guest add web1``."""
    is_overridden: bool = False
    is_dry_run: bool = False
    future_files: tuple[str, ...] = ()
    """What the command is still to make, and so no node lacks."""
    needs_place: bool = False
    """Whether a new guest that would start nowhere is an error, and not only an objection."""


def find_objections(host: Host, change: ConfigurationChange) -> tuple[str, ...]:
    """Return the reasons to refuse a change, and write the decision into the journal, except in a dry run.

    Guests of unknown size are not a reason; a scheduler that fails is one.
    """
    try:
        before, after = (
            cluster.gather_snapshot(host, text, nodes=cluster.gather_definitions(host, text))
            for text in (change.before, change.after)
        )
        if not any(node.is_online for node in before.nodes):
            # The cluster was started a moment ago, and has no coordinator yet.
            return ()
        after = _with_new_replicas_in_step(before, after)
        placed_after = with_new_guests_placed(host, change.after, cluster.with_own_votes(host, after))
    except (OSError, CommandError, UserError) as error:
        return (f"cannot tell whether the cluster still has capacity for every guest: {error}",)
    placed_before = placement.cluster_from_snapshot(before)
    # What the nodes have reported under the name of a new guest is about an earlier one.
    known = {guest.name for guest in placed_before.guests}
    guests = tuple(
        guest.replace(missing=_without_files(guest.missing, change.future_files) if guest.name in known else {})
        for guest in placed_after.guests
    )
    placed_after = placed_after.replace(guests=guests)
    answer = admission.judge_admission(placed_before, placed_after)
    without_place = tuple(_guests_without_place(placed_before, placed_after))
    if without_place and change.needs_place:
        raise UserError(
            join("\n", (with_remedy(text, "stop other guests here, or make it smaller") for text in without_place))
        )
    objections = (*(() if answer.is_admitted else (reason.said for reason in answer.reasons)), *without_place)
    if change.is_dry_run:
        return objections
    decision_journal.record(
        host,
        "admission",
        {"before": placed_before, "after": placed_after},
        answer,
        subject=change.subject,
        summary="; ".join(objections) or "admitted",
        guests=sorted({reason.subject for reason in answer.reasons}),
        overridden=bool(objections) and change.is_overridden,
    )
    return objections


def guard_edit(
    host: Host, change: ConfigurationChange, edit: Callable[[Element], object], refuse: Callable[[Sequence[str]], None]
) -> Callable[[Element], None]:
    """Return the edit of an admitted change, which is judged again if other commands have taken memory since.

    The transaction fits only the configuration that was judged, so two commands cannot both take the last capacity.
    """
    judged = [_list_demands(cib.parse(change.before))]

    def guarded(root: Element) -> None:
        demands = _list_demands(cib.read_records(root))
        before = "" if demands in judged else cib.format_tree(root)
        edit(root)
        if before:
            refuse(find_objections(host, change.replace(before=before, after=cib.format_tree(root))))
            # The scheduler takes its time: the next try of the transaction must be quick.
            judged.append(demands)

    return guarded


def _list_demands(live: Cib) -> dict[str, Mapping[str, str]]:
    """Return the sizes of the guests that should run."""
    guests = (each for each in live.primitives() if each.agent in GUEST_AGENTS)
    return {guest.id: guest.utilization for guest in guests if not target_role.is_stopped(live, guest)}


def _with_new_replicas_in_step(before: ClusterSnapshot, after: ClusterSnapshot) -> ClusterSnapshot:
    """Count on the DRBD resources that the change itself brings: they have no score until they are started."""
    known = {replica.disk for replica in before.replicas}
    replicas = tuple(
        replica.replace(score=replica.scale.best) if replica.disk not in known and replica.score is None else replica
        for replica in after.replicas
    )
    return after.replace(replicas=replicas)


def _without_files(missing: Mapping[str, tuple[str, ...]], files: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
    return {node: tuple(need for need in needs if need not in files) for node, needs in missing.items()}


def with_new_guests_placed(host: Host, cib: str, after: ClusterSnapshot) -> PlacementCluster:
    """Return the cluster of a CIB with each guest that does not run yet where Pacemaker will start it.

    Raises CommandError, UserError and OSError.
    """
    if all(guest.nodes for guest in after.guests):
        return placement.cluster_from_snapshot(after)
    with crm_simulate.temporary_folder() as folder:
        idle = simulate_until_idle(host, cib, folder=folder)
    nodes = {resource.name: resource.nodes for resource in idle.resources}
    resources = tuple(
        resource.replace(nodes=nodes.get(resource.name, ()))
        if resource in after.guests and not resource.nodes
        else resource
        for resource in after.resources
    )
    return placement.cluster_from_snapshot(after.replace(resources=resources))


def _guests_without_place(placed_before: PlacementCluster, placed_after: PlacementCluster) -> Iterator[str]:
    """Yield a message for each new guest that no node has room for."""
    known_names = {guest.name for guest in placed_before.guests}
    new = [guest for guest in placed_after.guests if guest.name not in known_names and not guest.node]
    for guest in new:
        choices = placement.rank_hosts(placed_after, guest.name)
        reasons = [reason for choice in choices for reason in choice.reasons]
        if all(choice.reasons for choice in choices) and any(reason.code != "memory-unknown" for reason in reasons):
            yield about(guest.name, f"no node has capacity for it: {'; '.join(reason.said for reason in reasons)}")
