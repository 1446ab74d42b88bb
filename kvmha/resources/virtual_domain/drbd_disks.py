"""A guest's DRBD disks, whose Primary roles follow it inside its own actions (the parameter ``drbd_resources``).

Invariant: a start promotes all disks or none. Two primaries are allowed only inside migrate_to, which takes that back
whatever becomes of the migration. No stop fails for a disk: DRBD promotes no peer beside one that is still open.
"""

from __future__ import annotations

import contextlib
import functools

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.policy import dual_primary_rules
from kvmha.resources.drbd import dual_primary, held_mark, openers
from kvmha.resources.drbd.held_role import HeldRole
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from kvmha.host import Host
    from kvmha.policy.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

AGREEMENT_LIMIT = 20.0
"""Seconds to allow two primaries; for half of them the replicas may still be getting in step."""

RELEASE_LIMIT = 20.0
"""Seconds to demote the disks."""

TARGET_LIMIT = 10.0
"""Seconds for the target of a failed migration to be demoted. After them the monitors of the replicas see to it."""

POLL = 0.25


def for_each(host: Host, roles: Sequence[HeldRole], act: Callable[[HeldRole], object]) -> None:
    """Do the same for all roles at one time, and raise the first error when all have ended."""
    if len(roles) == 1:
        act(roles[0])
    elif roles:
        calls = [functools.partial(act, role) for role in roles]
        for answer in host.call_in_parallel(calls, what="DRBD", timeout=roles[0].time_left() + 1.0):
            if isinstance(answer, BaseException):
                raise answer


class DrbdDisks:
    """The disks of a guest during one action."""

    def __init__(self, agent: VirtualDomain) -> None:
        self._agent, self._host = agent, agent.host
        self._named: list[str] = list(dict.fromkeys(agent.param("drbd_resources").split()))

    @contextlib.contextmanager
    def promoted(self) -> Iterator[None]:
        """Have all disks promoted for a start; demote those that no QEMU has open at its end. Raises OcfError."""
        roles = self._make_roles(self._named, self._agent.time_left() * 0.7)
        try:
            with contextlib.ExitStack() as locks:
                for role in roles:
                    locks.enter_context(role.locked())
                try:
                    for_each(self._host, roles, HeldRole.promote)
                except OcfError as error:
                    raise OcfError(codes.ERR_GENERIC, error.reason) from None
                yield
        except Exception:
            self.release(self._named)
            raise

    def take_over(self) -> None:
        """Hold the roles of a guest that runs already: they were promoted by hand, or by a DRBDPrimary."""
        unmarked = (resource for resource in self._named if not held_mark.is_marked(self._host, resource))
        self._try(unmarked, HeldRole.take_over)

    def find_open(self, guest: GuestIdentity) -> list[str]:
        """Return the resources that the guest holds and has open: its definition may have changed since its start.

        Raises CommandError.
        """
        from kvmha.tools import drbd

        known = {*self._named, *held_mark.list_marked(self._host)}
        pids = qemu_process.find_processes(self._host, guest)
        replicas = drbd.replicas(self._host, timeout=min(AGREEMENT_LIMIT, self._agent.time_left())) if pids else ()
        return [
            replica.resource
            for replica in replicas
            if replica.resource in known and any(openers.is_open_in(self._host, pid, replica) for pid in pids)
        ]

    @contextlib.contextmanager
    def released_after_stop(self, guest: GuestIdentity | None) -> Iterator[None]:
        """Demote the disks once the guest has stopped."""
        resources = list(self._named)
        with contextlib.suppress(CommandError):
            if guest is not None and set(held_mark.list_marked(self._host)) - set(resources):
                resources += self.find_open(guest)
        yield
        self.take_over()
        self.release(dict.fromkeys(resources))

    @contextlib.contextmanager
    def two_primaries(self, resources: Sequence[str]) -> Iterator[None]:
        """Allow two primaries for a migration, in which the target's libvirt promotes them. Raises OcfError."""
        self.take_over()
        try:
            roles = self._make_roles(resources, min(AGREEMENT_LIMIT, self._agent.time_left() / 2))
            for_each(self._host, roles, HeldRole.migrate_to)
            yield
        except Exception:
            self._try(resources, self._take_back)
            raise
        self.release(resources)

    def _take_back(self, role: HeldRole) -> None:
        """Leave one primary after a migration that has failed, on whichever node the guest is."""
        role.release(wait=0.0)
        for _ in self._host.poll(min(TARGET_LIMIT, role.time_left() / 2), POLL):
            replica = role.read_replica()
            if replica is None or not replica.is_promoted or not dual_primary_rules.has_promoted_peer(replica):
                break
        dual_primary.close(role, now=True)

    def end_migration(self) -> None:
        """Allow one primary only on the node on which the guest has arrived."""
        marked = (resource for resource in self._named if dual_primary.is_marked(self._host, resource))
        self._try(marked, dual_primary.close)

    def release(self, resources: Iterable[str]) -> None:
        """Demote the resources that nothing uses any more."""
        self._try((resource for resource in resources if held_mark.is_marked(self._host, resource)), HeldRole.release)

    def _try(self, resources: Iterable[str], act: Callable[[HeldRole], object]) -> None:
        """Do what the monitors of the replicas would do later, so that a failure is only logged."""
        try:
            for_each(self._host, self._make_roles(resources, min(RELEASE_LIMIT, self._agent.time_left(1.0))), act)
        except (OcfError, CommandError, OSError) as error:
            self._agent.report.log(f"DRBD: {error}", warning=True)

    def _make_roles(self, resources: Iterable[str], timeout: float) -> list[HeldRole]:
        return [HeldRole(self._host, resource, self._agent.env, timeout=timeout) for resource in resources]
