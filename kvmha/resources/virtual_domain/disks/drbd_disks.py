"""A guest's DRBD disks, whose Primary roles follow it inside its own actions (the parameter ``drbd_resources``).

Invariant: a start promotes all disks or none. Two primaries are allowed only inside migrate_to, which takes that back
whatever becomes of the migration. No stop fails for a disk, or takes longer than its time for one: while a replica is
promoted no other node starts the guest.
"""

from __future__ import annotations

import contextlib
import functools
import re

from kvmha.host import CommandError
from kvmha.ocf import codes
from kvmha.ocf.agent import OcfError
from kvmha.resources.drbd import dual_primary, fencing_wait, held_mark, openers
from kvmha.resources.drbd.held_role import HeldRole
from kvmha.tools.qemu import qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from kvmha.host import Host
    from kvmha.policy.guests.guest import GuestIdentity
    from kvmha.resources.virtual_domain import VirtualDomain

AGREEMENT_LIMIT = 20.0
"""Seconds to allow two primaries; for half of them the replicas may still be getting in step."""

RELEASE_LIMIT = 20.0
"""Seconds to demote the disks."""

TARGET_LIMIT = 10.0
"""Seconds for the target of a failed migration to be demoted. After them the monitors of the replicas see to it."""

LOOK_LIMIT = 5.0
"""Seconds for the look at DRBD before a stop."""

HOOK_PREFIX = "kvmha's hook: "
"""What the hook writes before the reason of a refusal; libvirt passes that on behind a command line."""

NOT_PROMOTED = r"'/dev/drbd[^']*': (Wrong medium type|Read-only file system)"
"""QEMU's words for a device that is not promoted."""


def find_fencing_wait(agent: VirtualDomain) -> str:
    """Return that DRBD on this node waits for a fencing, or did so a moment ago; or nothing."""
    return "I/O on this node has had to wait for a fencing" if fencing_wait.is_recent(agent) else ""


def for_each(host: Host, roles: Sequence[HeldRole], act: Callable[[HeldRole], object]) -> None:
    """Do the same for all roles at one time; raise the first error when all have ended, or their time has."""
    if roles:
        calls = [functools.partial(act, role) for role in roles]
        for answer in host.call_in_parallel(calls, what="DRBD", timeout=roles[0].time_left() + 1.0):
            if isinstance(answer, BaseException):
                raise answer


def explain_failure(error: str, target: str) -> str:
    """Return why the target has not promoted a disk, if libvirt's error is about that; else the error."""
    if HOOK_PREFIX in error:
        return f"{target}: {error.rpartition(HOOK_PREFIX)[2]}"
    if re.search(NOT_PROMOTED, error):
        return f"{target} has not run kvmha's hook (upgrade kvmha, reload libvirtd)"
    return error


def list_named(agent: VirtualDomain) -> list[str]:
    """Return the resources of the parameter."""
    return list(dict.fromkeys(agent.param("drbd_resources").split()))


def list_held(agent: VirtualDomain, guest: GuestIdentity | None) -> list[str]:
    """Return the resources to demote after a stop: also one that has left the parameter, and is still open."""
    resources = list_named(agent)
    with contextlib.suppress(CommandError, OSError):
        if guest is not None and set(held_mark.list_marked(agent.host)) - set(resources):
            resources += find_open(agent, guest, min(LOOK_LIMIT, agent.time_left() / 10))
    return list(dict.fromkeys(resources))


def find_open(agent: VirtualDomain, guest: GuestIdentity, limit: float = AGREEMENT_LIMIT) -> list[str]:
    """Return the resources that the guest holds and has open: its definition may have changed since its start.

    Raises CommandError.
    """
    from kvmha.tools import drbd

    resources = {*list_named(agent), *held_mark.list_marked(agent.host)}
    pids = qemu_process.find_processes(agent.host, guest)
    replicas = drbd.replicas(agent.host, timeout=min(limit, agent.time_left())) if pids else ()
    return [
        replica.resource
        for replica in replicas
        if replica.resource in resources and any(openers.is_open_in(agent.host, pid, replica) for pid in pids)
    ]


def is_waiting_for_fencing(agent: VirtualDomain, status_xml: str) -> bool:
    """Tell whether a guest writes to devices of DRBD only, and one of them holds its I/O until a fencing."""
    from kvmha.storage.disks import find_disks, find_drbd_minor
    from kvmha.tools import drbd
    from kvmha.tools.domain import DomainXmlError

    try:
        disks = find_disks(agent.host, status_xml)
        minors = {find_drbd_minor(agent.host, disk) for disk in disks if disk.is_written}
        if not minors or None in minors:
            return False
        replicas = drbd.replicas(agent.host, timeout=max(agent.time_left(), 0.1))
    except (CommandError, DomainXmlError):
        return False
    return any(replica.waits_for_fencing and minors.intersection(replica.minors) for replica in replicas)


class DrbdDisks:
    """The disks of a guest during one action."""

    def __init__(self, agent: VirtualDomain) -> None:
        self._agent = agent
        self._host = agent.host
        self._named = list_named(agent)

    @contextlib.contextmanager
    def promoted(self) -> Iterator[None]:
        """Have all disks promoted for a start; demote those that no QEMU has open at its end. Raises OcfError."""
        roles = self._make_roles(self._named, self._agent.time_left() * 0.7)
        try:
            with contextlib.ExitStack() as locks:
                for role in roles:
                    locks.enter_context(role.locked())
                try:
                    if len(roles) > 1:
                        # A disk that is promoted without its peer is lost to that node, which may have the others.
                        for_each(self._host, roles, HeldRole.check)
                    for_each(self._host, roles, HeldRole.promote)
                except OcfError as error:
                    raise OcfError(codes.ERR_GENERIC, error.reason) from None
                yield
        except Exception:
            self.release(self._named)
            raise

    def take_over(self) -> None:
        """Hold the roles of a guest that runs already: they were promoted by hand, or by DRBD 9 itself."""
        unmarked = (resource for resource in self._named if not held_mark.is_marked(self._host, resource))
        self._try(unmarked, HeldRole.take_over)

    @contextlib.contextmanager
    def two_primaries(self, resources: Sequence[str]) -> Iterator[None]:
        """Allow two primaries for a migration, in which the target's libvirt promotes them. Raises OcfError."""
        roles = self._make_roles(resources, min(AGREEMENT_LIMIT, self._agent.time_left() / 2))
        try:
            with contextlib.ExitStack() as locks:
                for role in roles:
                    locks.enter_context(role.migrating())
                for_each(self._host, roles, HeldRole.allow_target)
                yield
        except (OcfError, CommandError, OSError) as error:
            self._try(resources, lambda role: role.take_back(TARGET_LIMIT))
            raise OcfError(codes.ERR_GENERIC, str(error)) from None
        self.release(resources)

    def end_migration(self) -> None:
        """Allow one primary only on the node on which the guest has arrived."""
        # DRBD 9 with auto-promote needs no hook.
        self.take_over()
        marked = (resource for resource in self._named if dual_primary.is_marked(self._host, resource))
        self._try(marked, dual_primary.close)

    def release(self, resources: Iterable[str]) -> None:
        """Demote the resources that nothing uses any more."""
        self._try((resource for resource in resources if held_mark.is_marked(self._host, resource)), HeldRole.release)

    def _try(self, resources: Iterable[str], act: Callable[[HeldRole], object]) -> None:
        """Do what the monitors of the replicas would do later, so that a failure is only logged."""
        timeout = min(RELEASE_LIMIT, self._agent.time_left(1.0))
        try:
            for_each(self._host, self._make_roles(resources if timeout else (), timeout), act)
        except (OcfError, CommandError, OSError) as error:
            self._agent.report.log(f"DRBD: {error}", warning=True)

    def _make_roles(self, resources: Iterable[str], timeout: float) -> list[HeldRole]:
        return [HeldRole(self._host, resource, self._agent.env, timeout=timeout) for resource in resources]
