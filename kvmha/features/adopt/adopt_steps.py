"""Replace the shell agents by kvmha's while their resources run, and back.

Invariant: from the first change to the last one the cluster starts and stops nothing that is adopted. Before that
change every resource is in maintenance, by a block of its own in the configuration. That block is removed only when
the new agents have found everything where the old ones had it, every guest has the same QEMU process, no probe has
cost a resource a node, and the scheduler, asked beforehand, would change nothing. In every other case the old agents
come back.

Only the resources themselves are in maintenance, not the whole cluster: a node that dies meanwhile is fenced, and
everything else is recovered. Each step may be repeated: an interrupted run leaves its state in the configuration, and
the next run, on any node and in either direction, goes on from there.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from kvmha.cluster.state import guest_processes, stopped_resources
from kvmha.cluster.state.guest_processes import ResourceState, Run
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.resources import read_score_scale
from kvmha.features.adopt import adopt_plan
from kvmha.features.adopt.adopt_plan import AdoptPlan
from kvmha.features.adopt.start_places import StartPlaces
from kvmha.host import CommandError, Host
from kvmha.policy.cluster.adoption import TO_KVMHA
from kvmha.record import Record
from kvmha.remedy import advise, join, with_remedy
from kvmha.resources.virtual_domain.guest_name import DOUBT
from kvmha.store.files import ORIGINALS
from kvmha.tools.pacemaker import cib, crm_resource, crm_simulate
from kvmha.tools.pacemaker.cib import node_status

IDLE_TIMEOUT_S = 300.0
"""Seconds that the cluster may take to finish what it is doing."""

PROBE_TIMEOUT_S = 120.0
"""Seconds until the new agents have answered on every node."""

REFRESH_TIMEOUT_S = 60.0
"""Seconds that the cluster may take to forget what it knows of a resource."""


class AdoptError(Exception):
    """The adoption did not succeed; the message says why, and how things stand now."""


class Original(Record):
    """A resource before its adoption, as its file in ``ORIGINALS`` has it."""

    resource: str
    agent: str
    params: dict[str, str]
    utilization: dict[str, str] | None = None
    """Only of guests, and earlier versions did not write it down."""


class Proof(Record):
    """Where one resource was before and after its adoption."""

    resource: str
    agent: str
    before: tuple[tuple[str, str], ...]
    after: tuple[tuple[str, str], ...]
    """Node and role of each instance."""
    runs: tuple[tuple[Run, Run], ...]
    """For a guest: its run before and after."""
    restarts_on: tuple[str, ...] = ()
    """Nodes on which the next change of any parameter restarts it, until it has been moved or started once."""

    _json_properties = ("is_same", "is_proven")

    @property
    def is_same(self) -> bool:
        """Whether it is where it was, and every guest has the same process."""
        return self.before == self.after and not any(first.differs_from(last) for first, last in self.runs)

    @property
    def is_proven(self) -> bool:
        """Whether every guest's run was identified, before and after."""
        return self.is_same and all(first.is_known and last.is_known for first, last in self.runs)


def read_originals(host: Host) -> dict[str, tuple[str, Mapping[str, str]]]:
    """Return agent and parameters of resources before their adoption, as far as this node has them."""
    return {original.resource: (original.agent, original.params) for original in _read_state_files(host)}


def read_original_utilization(host: Host) -> dict[str, Mapping[str, str]]:
    """Return the utilization that guests had before their adoption, as far as this node has it."""
    return {each.resource: each.utilization for each in _read_state_files(host) if each.utilization is not None}


def _read_state_files(host: Host) -> Iterator[Original]:
    return filter(None, (ORIGINALS.entry(name).read(host, Original) for name in ORIGINALS.list_entries(host)))


class Adoption:
    """Carry out an adoption plan; ``progress`` gets each step before it is taken."""

    def __init__(self, host: Host, plan: AdoptPlan, progress: Callable[[str], None]) -> None:
        self._host = host
        self._live = LiveCluster(host)
        self._plan = plan
        self._report_progress = progress
        self._names = tuple(swap.resource for swap in plan.swaps)
        self._states: dict[str, ResourceState] = {}
        self._runs: dict[tuple[str, str], Run] = {}

    def run(self) -> tuple[Proof, ...]:
        """Adopt the resources and return the proofs. Raises AdoptError, and CommandError without an answer."""
        self._report_progress("wait until the cluster is idle")
        self._live.wait_until_idle(timeout=IDLE_TIMEOUT_S)
        self._record_initial_state()
        old_bans = self._query_old_bans()
        self._save_originals()
        self._report_progress(f"put {', '.join(self._names)} into maintenance, and nothing else")
        self._live.edit(lambda root: adopt_plan.start_maintenance(root, self._plan))
        self._live.wait_until_idle(timeout=IDLE_TIMEOUT_S)
        try:
            self._report_progress("replace the agents")
            self._live.edit(lambda root: adopt_plan.replace_agents(root, self._plan))
            self._probe_again({swap.resource: swap.new_agent for swap in self._plan.swaps})
            self._require_no_change()
            self._require_no_new_ban(old_bans)
        except (AdoptError, CommandError) as error:
            self._revert(error)
        self._end_maintenance()
        return tuple(self._with_restarts(proof) for proof in self._gather_proofs(may_start=True))

    # ------------------------------------------------------------------- steps

    def _record_initial_state(self) -> None:
        """Record where everything runs. Raises AdoptError for what is not healthy."""
        status = self._live.refresh().status
        if not status.is_quorate:
            raise AdoptError("no quorum: the cluster accepts no change (nothing was changed)")
        unclean = [node.name for node in status.nodes if node.is_unclean]
        if unclean:
            raise AdoptError(f"{', '.join(unclean)}: waiting to be fenced (nothing was changed)")
        self._states = guest_processes.resource_states(status, self._names)
        failed = [name for name, place in self._states.items() if place.is_failed]
        if failed:
            remedy = (
                "once the cause is gone, clear the failure: kvmha guest start for a guest, a cleanup for other "
                "resources"
            )
            raise AdoptError(f"{', '.join(failed)}: failed ({remedy}; nothing was changed)")
        self._require_replicas_in_sync()
        self._runs = {(run.guest, run.node): run for run in self._gather_runs()}

    def _require_replicas_in_sync(self) -> None:
        """Raise AdoptError for replicas that are not in sync: the new agent would remove their scores."""
        replicas = [swap for swap in self._plan.swaps if swap.is_replica and self._plan.direction == TO_KVMHA]
        attributes = node_status.transient_attributes(self._live.refresh().root) if replicas else {}
        for swap in replicas:
            best = read_score_scale(swap.new_params).best
            nodes = sorted({node for node, _role in self._states[swap.resource].nodes})
            why = guest_processes.why_not_in_sync(swap.resource, best, nodes, attributes)
            if why:
                raise AdoptError(
                    with_remedy(f"{swap.resource}: {why}", "see " + advise("kvmha drbd status"), "nothing was changed")
                )

    def _gather_runs(self) -> tuple[Run, ...]:
        guests = {swap.resource: {**swap.new_params, **swap.old_params} for swap in self._plan.swaps if swap.is_guest}
        return guest_processes.gather_runs(self._host, guests, self._states)

    def _save_originals(self) -> None:
        """Save agent and parameters of each resource for the way back; what an earlier run saved stays."""
        for swap in self._plan.swaps:
            if self._plan.direction == TO_KVMHA and not swap.is_done:
                values: dict[str, object] = {
                    "resource": swap.resource,
                    "agent": swap.old_agent,
                    "params": dict(swap.old_params),
                }
                if swap.is_guest:
                    values["utilization"] = dict(swap.old_utilization)
                ORIGINALS.entry(swap.resource).write(self._host, values)

    def _probe_again(self, agents: Mapping[str, str]) -> None:
        """Have the cluster probe everything again, and wait until these agents have answered on every node."""
        for name in self._names:
            self._report_progress(f"{name}: probe with {agents[name]} on every node")
            crm_resource.refresh(self._host, name, timeout=REFRESH_TIMEOUT_S)
        online = {node.name for node in self._live.refresh().status.nodes if node.is_online and not node.is_guest}
        live = self._live.records
        never_probed = {name: guest_processes.never_probed(live, name, online) for name in self._names}
        missing = {(node, name) for name in self._names for node in online - never_probed[name]}
        for _ in self._host.poll(PROBE_TIMEOUT_S, 0.3):
            executed = node_status.operation_results(self._live.refresh().root)
            probed_by = {
                (result.node, result.resource.partition(":")[0]): result.agent
                for result in executed
                if result.rc != node_status.PENDING
            }
            missing = {(node, name) for node, name in missing if probed_by.get((node, name)) != agents[name]}
            if not missing:
                break
        else:
            unprobed = ", ".join(f"{name} on {node}" for node, name in sorted(missing))
            raise AdoptError(f"not probed within {PROBE_TIMEOUT_S:.0f} s: {unprobed}")
        self._live.wait_until_idle(timeout=IDLE_TIMEOUT_S)

    def _require_no_change(self) -> None:
        """Raise AdoptError unless everything is where it was, and the scheduler would leave it there."""
        self._gather_proofs()
        root = self._live.refresh().document.copy_tree()
        adopt_plan.end_maintenance(root, self._plan)
        planned = [
            change
            for change in crm_simulate.simulate(self._host, cib.format_tree(root)).disruptions(*self._names)
            # A guest that was down because of what its old agent had written may start.
            if change.action != "start" or self._states[change.subject.partition(":")[0]].nodes
        ]
        if planned:
            stops = any(change.action == "stop" for change in planned)
            reasons = (stopped_resources.predict_stopped(self._host, cib.format_tree(root)) if stops else None) or {}
            actions = "; ".join(
                f"{change.action} {change.subject} ({reasons.get(change.subject.partition(':')[0], change.reason)})"
                for change in planned
            )
            raise AdoptError(f"at the end of the maintenance mode, the cluster would {actions}")

    def _query_old_bans(self) -> set[tuple[str, str]]:
        """Return resource and node of each ban that no adoption has caused, not an interrupted one either."""
        bans = _find_bans(self._live.refresh().text)
        return {(name, node) for name, node in bans if name not in self._list_replaced()}

    def _list_replaced(self) -> list[str]:
        """Return the resources that have got kvmha's agent from an interrupted run."""
        is_forth = self._plan.direction == TO_KVMHA
        return [swap.resource for swap in self._plan.swaps if swap.is_done and is_forth]

    def _require_no_new_ban(self, old_bans: set[tuple[str, str]]) -> None:
        """Raise AdoptError if a probe has taken a node from a resource. Pacemaker shows that as no failure."""
        text = self._live.refresh().text
        bans = {key: why for key, why in _find_bans(text).items() if key[0] in self._names and key not in old_bans}
        if not bans:
            return
        places = StartPlaces(text, self._live.status)
        errors = [
            f"{name}: banned from {node} by its probe: {why}"
            for (name, node), why in bans.items()
            # A doubt on any node can keep a guest from all the others.
            if node in places.list_nodes(name) or why.startswith(DOUBT)
        ]
        if errors:
            raise AdoptError("; ".join(errors))

    def _end_maintenance(self) -> None:
        self._report_progress("end the maintenance")
        self._live.edit(lambda root: adopt_plan.end_maintenance(root, self._plan))
        self._live.wait_until_idle(timeout=IDLE_TIMEOUT_S)

    def _revert(self, error: Exception) -> None:
        """Restore the old agents, and raise AdoptError with the state of things."""
        self._report_progress(f"{error}; restore the old agents")
        try:
            self._live.edit(lambda root: adopt_plan.restore_agents(root, self._plan))
            self._probe_again(
                {swap.resource: swap.new_agent if swap.is_done else swap.old_agent for swap in self._plan.swaps}
            )
            lost = self._accept_lost_nodes()
            self._require_no_change()
        except (AdoptError, CommandError) as second:
            state = f"{', '.join(self._names)} stay in maintenance"
            todo = "remove the cause, then run the same command again"
            raise AdoptError(f"{error}; the old agents could not be restored: {second}; {state} ({todo})") from None
        self._end_maintenance()
        if replaced := self._list_replaced():
            remedy = advise(("kvmha", "adopt", *replaced, "--back"), "takes that back")
            state = f"{error}; {', '.join(replaced)}: still adopted, by the interrupted run"
            raise AdoptError(with_remedy(state, remedy)) from None
        outcome = f"the cluster recovers what ran on {', '.join(lost)}" if lost else "goes on running"
        raise AdoptError(f"{error}; everything has its old agent again, and {outcome}") from None

    def _accept_lost_nodes(self) -> list[str]:
        """Return the nodes that were lost and fenced under a resource, and record what is left of those resources.

        Maintenance would keep them down.
        """
        status = self._live.refresh().status
        off = {node.name for node in status.nodes if not node.is_online and not node.is_unclean}
        lost = {name: off & {node for node, _role in state.nodes} for name, state in self._states.items()}
        hit = [name for name, nodes in lost.items() if nodes]
        if hit:
            self._states.update(guest_processes.resource_states(status, hit))
            self._runs = {key: run for key, run in self._runs.items() if run.guest not in hit}
        return sorted(set().union(*lost.values()))

    # ------------------------------------------------------------------- proof

    def _gather_proofs(self, *, may_start: bool = False) -> tuple[Proof, ...]:
        """Return a proof for each resource. Raises AdoptError if one is elsewhere; ``may_start`` allows new starts."""
        states = guest_processes.resource_states(self._live.refresh().status, self._names)
        runs = {(run.guest, run.node): run for run in self._gather_runs()}
        proofs = tuple(
            Proof(
                resource=swap.resource,
                agent=swap.new_agent,
                before=self._states[swap.resource].nodes,
                after=states[swap.resource].nodes,
                runs=tuple((self._runs[key], runs[key]) for key in sorted(self._runs) if key[0] == swap.resource),
            )
            for swap in self._plan.swaps
        )
        changed = [proof for proof in proofs if not proof.is_same and (proof.before or not may_start)]
        failed = [name for name, place in states.items() if place.is_failed]
        if changed or failed:
            errors = [
                f"{proof.resource}: was {_format_places(proof.before)}, now {_format_places(proof.after)}"
                for proof in changed
            ]
            errors += [f"{old}, now {new}" for proof in changed for old, new in proof.runs if old.differs_from(new)]
            raise AdoptError(join("; ", [*errors, *(f"{name}: failed" for name in failed)]))
        return proofs

    def _with_restarts(self, proof: Proof) -> Proof:
        """Add the nodes where Pacemaker has no list of reloadable parameters (seen after probes with 3.0)."""
        if not proof.agent.startswith("ocf:kvmha:"):
            return proof
        results = node_status.operation_results(self._live.refresh().root)
        reloadable = {
            result.node
            for result in results
            if result.resource.partition(":")[0] == proof.resource and result.can_reload
        }
        return proof.replace(restarts_on=tuple(node for node, _role in proof.after if node not in reloadable))


def _find_bans(text: str) -> dict[tuple[str, str], str]:
    """Return, by resource and node, the reason of each failed probe or start in a CIB."""
    return {
        (result.resource.partition(":")[0], result.node): result.reason or f"exit code {result.rc}"
        for result in node_status.operation_results(cib.parse_tree(text))
        if result.operation in ("monitor", "start")
        and not result.interval_ms
        and result.rc not in (*node_status.PROBE_ANSWERS, node_status.PENDING)
    }


def _format_places(nodes: tuple[tuple[str, str], ...]) -> str:
    return ", ".join(f"{role.lower()} on {node}" for node, role in nodes) or "nowhere"
