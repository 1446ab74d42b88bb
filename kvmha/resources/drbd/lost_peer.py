"""Carry out the verdicts on a lost peer, for all replicas at one time.

Invariant: a replica is told to go on only if the peer is powered off, or itself has the constraint that keeps it from
promotion. No mark or record that cannot be written holds that up.
"""

from __future__ import annotations

from kvmha.host import CommandError, CommandFailed
from kvmha.policy.drbd.peer_fencing import CLAIM, CONSTRAIN, FENCE_PEER, FENCED, GIVE_UP, STEP_DOWN
from kvmha.resources.drbd import migrating_guest, peer_data_store, unfence_peer
from kvmha.resources.drbd.fencing_cases import gather_cases, query_limit
from kvmha.tools.pacemaker import promotion_constraints, stonith_admin

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from kvmha.resources.drbd.fencing_cases import Case
    from kvmha.resources.drbd.fencing_queue import Request
    from kvmha.resources.drbd.handler_call import HandlerCall

ANSWER_LIMIT = 10.0
"""Seconds for a peer's answer through the cluster, which usually takes a tenth of a second."""

BATCH = 100
"""The most constraints in one command, whose argument must stay below 128 KiB."""


class LostPeer:
    """The dealings of one process with one peer."""

    def __init__(self, call: HandlerCall, peer: str, *, may_fence: bool) -> None:
        self._call = call
        self._host = call.host
        self._peer = peer
        self._may_fence = may_fence
        self._cases: list[Case] = []
        self._constrained: list[Case] = []
        self._logged: dict[str, str] = {}

    def check(self, requests: Sequence[Request]) -> dict[Request, int]:
        """Look at the cluster once, and write the constraints; return the exit codes of the requests that are done."""
        self._cases = []
        try:
            self._cases = gather_cases(self._call, self._peer, requests)
        except (CommandError, ValueError) as error:
            self._log_state(self._call, requests[0].resource, str(error))
        for case in self._cases:
            self._log_state(case.call, case.resource, case.step.reason)
        acts = (CONSTRAIN, CLAIM, FENCE_PEER) if self._may_fence else (CONSTRAIN, CLAIM)
        self._constrained = self._constrain([case for case in self._cases if case.step.act in acts])
        excluded = self._confirm([case for case in self._constrained if case.step.act == CONSTRAIN])
        for case in excluded:
            self._record_behind(case)
        return {case.request: case.step.code for case in self._cases if case in excluded or case.step.act == GIVE_UP}

    def clear_way(self) -> list[str]:
        """Do what the other requests of the last check wait for; return the resources that the caller has to demote."""
        stepping_down = [case for case in self._cases if case.step.act == STEP_DOWN]
        for case in stepping_down:
            self._end_qemus(case)
        # Of two nodes that would fence each other, only the one that has written the constraint does.
        for node in {case.peer_node for case in self._constrained if case.step.act == FENCE_PEER}:
            self._fence(node)
        return [case.resource for case in stepping_down]

    @property
    def is_unfenced(self) -> bool:
        """Tell whether the cluster has lost the peer and has not fenced it, by the last check."""
        return any(case.node and case.node.is_unclean and not case.node.is_online for case in self._cases)

    def _constrain(self, cases: list[Case]) -> list[Case]:
        """Write the constraints that are missing; return the cases that have theirs."""
        missing = {}
        for case in cases:
            if case.exclusion is not None:
                continue
            if case.holder is None:
                self._warn(f"{case.resource}: no clone of it in the cluster")
                continue
            # The mark comes first: the monitor does not look for a constraint without one.
            unfence_peer.write_mark(case.call, case.resource)
            missing[case.resource] = promotion_constraints.exclusion_xml(
                case.resource, case.holder, own=case.own_node, peer=case.peer_node
            )
        written = self._create(dict(list(missing.items())[:BATCH])) if missing else []
        for name in written:
            self._call.report.log(f"{name}: {self._peer} must not be promoted until it has this node's data")
        return [case for case in cases if case.exclusion is not None or case.resource in written]

    def _create(self, constraints: dict[str, str]) -> list[str]:
        """Add constraints to the configuration; return the resources for which that has worked."""
        try:
            self._host.run(*promotion_constraints.create_argv(*constraints.values()), timeout=query_limit(self._call))
        except CommandError as error:
            if isinstance(error, CommandFailed) and error.done.rc in promotion_constraints.ALREADY_EXISTS:
                # If the peer was first the next check shows it.
                return []
            if isinstance(error, CommandFailed) and len(constraints) > 1:
                # One that the cluster refuses must not hold up the others.
                return [
                    name for name, xml in constraints.items() if self._call.time_left() and self._create({name: xml})
                ]
            self._warn(f"{', '.join(constraints)}: {error}")
            return []
        return list(constraints)

    def _confirm(self, cases: list[Case]) -> list[Case]:
        """Return the cases whose peer is off, or has the constraint in its own copy of the configuration.

        DRBD notices a cut sooner than the cluster. Where that has lost the peer as well, the constraint is written on
        this side alone, and the peer may have this node fenced and be promoted.
        """
        online = {case.peer_node for case in cases if case.step.code != FENCED}
        copies = {node: self._query_copy(node) for node in online}

        def is_in_copy(case: Case) -> bool:
            name = promotion_constraints.exclusion_id(case.resource, case.own_node, case.peer_node)
            return f'id="{name}"' in copies[case.peer_node]

        return [case for case in cases if case.step.code == FENCED or is_in_copy(case)]

    def _query_copy(self, node: str) -> str:
        argv = promotion_constraints.query_node_argv(node)
        try:
            return self._host.run(*argv, timeout=query_limit(self._call, ANSWER_LIMIT)).out
        except CommandError as error:
            self._warn(f"{node} has not confirmed the constraint against its promotion: {error}")
            return ""

    def _record_behind(self, case: Case) -> None:
        try:
            peer_data_store.set_behind_fenced(self._host, case.resource, (self._peer,), self._host.wall_clock())
        except OSError as error:
            self._warn(f"{case.resource}: cannot record that {self._peer} is behind: {error}")

    def _end_qemus(self, case: Case) -> None:
        try:
            if case.replica is not None:
                migrating_guest.end_qemus(case.call, case.replica, case.guest)
        except OSError as error:
            self._warn(f"{case.resource}: cannot end its QEMU: {error}")

    def _fence(self, node: str) -> None:
        self._warn(f"fencing {node}")
        try:
            self._host.run(*stonith_admin.reboot_argv(node), timeout=max(self._call.time_left(1.0), 1.0))
        except CommandError as error:
            self._warn(f"{node}: fencing failed: {error}")

    def _log_state(self, call: HandlerCall, resource: str, reason: str) -> None:
        if self._logged.get(resource) != reason:
            self._logged[resource] = reason
            call.report.log(f"{resource}: {self._peer} is not connected: {reason}", warning=True)

    def _warn(self, text: str) -> None:
        self._call.report.log(text, warning=True)
