"""End a guest that was started from its backup as soon as the cluster needs the node."""

from __future__ import annotations

import contextlib
import functools
import shutil
import threading

from kvmha import gather
from kvmha.backup import schedule
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy import backup_plan
from kvmha.tools import nbdkit, qemu_memory, qemu_process
from kvmha.tools.cib import move_constraint

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.policy.guest import GuestIdentity

INTERVAL_S = 0.3

GUESTS_MOVED = "guests are being moved (try again once that is over)"

CLUSTER_INTERVAL_S = 10.0
"""Seconds between two looks at the cluster's state. A new configuration, as of a move or a drain, is looked at at once.
"""

KILL_LIMIT_S = 1.0

SIGKILL = 9


class ProofInterruptedError(CommandError):
    """The guest was not started, or not for long enough, which says nothing about its backup."""

    def __init__(self, guest: str, reason: str) -> None:
        super().__init__((f"{guest}:",), f"not started from its backup: {reason}")


def node_obstacle(host: Host, snapshot: ClusterSnapshot) -> str:
    """Return why no guest can be started from a backup on this node now."""
    if snapshot.is_quorate is not True:
        return "no quorum"
    if schedule.are_guests_moved(snapshot):
        return GUESTS_MOVED
    return backup_plan.node_obstacle(snapshot, own_name(host))


class ProofWatch:
    """A context in which a guest can be started from its backup. It ends once the node is needed, or its disk is full.

    The look-outs are threads of their own: whoever started the guest may be waiting for libvirt, or for the repository,
    and the cluster answers slowly just when it needs the node.
    """

    def __init__(self, host: Host, guest: str, proof: GuestIdentity) -> None:
        self._host, self._guest, self._proof = host, guest, proof
        self._is_over = threading.Event()
        self._threads = [
            threading.Thread(target=self._run, args=(find_reason,), daemon=True)
            for find_reason in (self._find_reason_here, self._find_reason_in_cluster)
        ]
        self._configured_at, self._next = self._read_change(), host.now() + CLUSTER_INTERVAL_S
        self._claims, self._guests = self._read_claims(), self._find_guests()
        self._least_free = shutil.disk_usage(nbdkit.SCRATCH).free // 2
        self._reason = ""

    def __enter__(self) -> ProofWatch:
        self._reason = node_obstacle(self._host, schedule.gather_snapshot(self._host))
        self.check()
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join(KILL_LIMIT_S)

    def check(self) -> None:
        """Raise ProofInterruptedError if the node is needed for something else."""
        if self._reason:
            raise ProofInterruptedError(self._guest, self._reason)

    def _run(self, find_reason: Callable[[], str]) -> None:
        while not self._is_over.wait(INTERVAL_S):
            reason = self._reason or find_reason()
            if not reason:
                continue
            self._reason = reason
            # It may only be starting: whoever does that learns the reason later.
            for pid in qemu_process.find_processes(self._host, self._proof):
                is_it = functools.partial(qemu_process.is_process_of_guest, self._host, pid, self._proof)
                self._host.kill(pid, SIGKILL, still=is_it, wait=KILL_LIMIT_S)

    def _find_reason_here(self) -> str:
        if self._read_claims().items() - self._claims.items():
            return "a guest of the cluster starts on this node"
        if self._find_guests() - self._guests:
            return "another guest has started on this node, or moves to it"
        if shutil.disk_usage(nbdkit.SCRATCH).free < self._least_free:
            return f"what it writes fills {nbdkit.SCRATCH}"
        return ""

    def _find_reason_in_cluster(self) -> str:
        changed_at, now = self._read_change(), self._host.now()
        if changed_at == self._configured_at and now < self._next:
            return ""
        self._configured_at, self._next = changed_at, now + CLUSTER_INTERVAL_S
        if self._are_guests_moved():
            return GUESTS_MOVED
        try:
            return node_obstacle(self._host, schedule.gather_snapshot(self._host))
        except (CommandError, UserError, OSError) as error:
            return str(error)

    def _read_change(self) -> float:
        """Return when the cluster's configuration changed last; Pacemaker then writes this node's copy of it anew."""
        try:
            return self._host.changed_at(gather.CIB_COPY)
        except OSError:
            return 0.0

    def _are_guests_moved(self) -> bool:
        """Tell whether the copy has the constraint of a move, which may be over before the cluster is gathered."""
        try:
            return move_constraint.PREFIX in self._host.read(gather.CIB_COPY)
        except OSError:
            return False

    def _find_guests(self) -> set[int]:
        """Return the QEMU processes of this node that do not prove a backup."""
        return set(qemu_process.find_guests_and_proofs(self._host)[0])

    def _read_claims(self) -> dict[str, float]:
        claims = {}
        for name in self._host.list_names(qemu_memory.CLAIMS):
            with contextlib.suppress(OSError):
                claims[name] = self._host.changed_at(f"{qemu_memory.CLAIMS}/{name}")
        return claims
