"""Hold DRBD disks for a command: where guests promote their own disks, one that no guest has open is Secondary.

Invariant: no role outlasts its command. On this node it is a lock of the process; on another one it is a lease, which
ends by itself. Disks that a resource of the cluster promotes, and all that are not DRBD, are passed over.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from kvmha import DRBD_MAJOR, PROMOTION_SCORE_PREFIX, running_command
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, advise_again
from kvmha.host import CommandError, Host, ending_with_us
from kvmha.host.interruption import Interruptible
from kvmha.nodes import calls
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.nodes.calls import Call, Named, Nothing
from kvmha.ocf.agent import OcfError
from kvmha.policy.drbd.replica import Replica
from kvmha.remedy import about, advise
from kvmha.resources.drbd import held_mark, held_role
from kvmha.store.attributes import HELD_ROLE
from kvmha.tools import drbd
from kvmha.tools.domain.disks import Disk
from kvmha.tools.pacemaker import node_attributes, promotion_constraints
from kvmha.tools.pacemaker.cib import comparisons

if TYPE_CHECKING:
    from kvmha.actions.command_frame.frame import Operation

TIMEOUT_S = 30.0

# A lease ends so long after its last renewal: a cut line tells a node nothing. A guest's start waits longer.
LEASE_S = 45.0
POLL_S = 0.5

WATCH_INTERVAL_S = 5.0
"""Between two looks of a long copy at the cluster, and between two renewals."""

GRANTED = "lease: "
"""What the line begins with by which a node names the file of a lease."""

LEASE = Call("drbd-lease", Named, Nothing)
RELEASE = Call("drbd-release", Named, Nothing)


def choose_held(host: Host, resources: Iterable[str]) -> list[str]:
    """Return those resources whose Primary role a guest or a command holds. Raises CommandError."""
    names = list(dict.fromkeys(filter(None, resources)))
    text = LiveCluster(host).text if names else ""
    holders = ((name, promotion_constraints.parse(text, name).holder) for name in names)
    return [name for name, holder in holders if holder is not None and holder.is_held]


def is_current_on(attributes: Mapping[str, str], resources: Iterable[str]) -> bool:
    """Tell by a node's attributes whether all these resources may be promoted there."""
    return all(attributes.get(f"{PROMOTION_SCORE_PREFIX}{name}") for name in resources)


def refuse_unavailable(host: Host, resources: Iterable[str], node: str = "") -> list[str]:
    """Return what ``choose_held`` does. Raises UserError unless a node, by default this one, can hold them now."""
    held = choose_held(host, resources)
    if not held:
        return held
    live = LiveCluster(host)
    status = live.status
    node = node or live.here
    compared = comparisons.read(live.records)
    for name in held:
        if name in compared and node in compared[name].lacking_kib:
            raise UserError(about(name, f"its replica on {node} lacks data"), advise(f"kvmha drbd mend {name}"))
        promoted = node_attributes.of_all_nodes(host, HELD_ROLE.of(name), timeout=TIMEOUT_S)
        for other in sorted(promoted.keys() - {node}):
            remedy = "a guest or a command uses it there: wait until that ends, or see " + advise("kvmha drbd status")
            raise UserError(about(name, f"is Primary on {other}"), remedy)
        current = [each.name for each in status.nodes if each.is_online and is_current_on(each.attributes, [name])]
        if node not in current:
            remedy = (
                advise_again(f"run the command on {current[0]}", node=current[0])
                if current
                else "see " + advise("kvmha drbd status")
            )
            raise UserError(about(name, f"its replica on {node} is down, or not current"), remedy)
    return held


def is_dry_run() -> bool:
    """Tell whether the command is a dry run, which promotes nothing, and so cannot open a device that is closed."""
    operation: Operation | None = running_command.operation.get()
    return operation is not None and operation.is_dry_run


@contextlib.contextmanager
def hold(host: Host, resources: Iterable[str], node: str = "") -> Iterator[Callable[[], None] | None]:
    """Have resources promoted on a node, by default this one; a dry run is only refused alike.

    Gives None if there is nothing to hold, else a function that renews the lease: on another node a device has to be
    opened by a guest, or this be called, within LEASE_S. Raises UserError, CommandError.
    """
    held = refuse_unavailable(host, resources, node)
    if not held or is_dry_run():
        yield None
        return
    access = NodeAccess(host)
    with contextlib.ExitStack() as stack:
        leases = []
        for name in held:
            if node in ("", access.here):
                _hold_here(stack, host, name)
            else:
                leases.append(stack.enter_context(_lease(access, node, name)))

        def renew() -> None:
            if leases:
                access.run(node, "touch", *leases, timeout=LOGIN_TIMEOUT_S)

        yield renew


def _hold_here(stack: contextlib.ExitStack, host: Host, resource: str) -> None:
    try:
        stack.enter_context(held_role.hold(host, resource))
    except OcfError as error:
        raise UserError(error.reason, "see " + advise(f"kvmha drbd promote {resource}")) from None


def keep(host: Host, resources: Iterable[str], frame: Operation | None = None) -> None:
    """Hold resources on this node until ``release``, or the end of a frame: by default of the innermost one.

    Raises as ``hold``.
    """
    operation: Operation = frame or running_command.operation.get()
    for name in resources:
        operation.keep(f"drbd {name}", hold(host, [name]))


def release(resources: Iterable[str]) -> None:
    """End the roles of ``keep``, as before a guest is started on these resources."""
    operation: Operation | None = running_command.operation.get()
    if operation is not None:
        for name in resources:
            operation.release(f"drbd {name}")


def demote_unused(host: Host, resource: str, node: str) -> None:
    """Demote a resource that a guest has closed, sooner than its monitor would. A failure is left to that."""
    access = NodeAccess(host)
    with contextlib.suppress(CommandError):
        if not choose_held(host, [resource]):
            return
        if node == access.here:
            held_role.HeldRole(host, resource).release()
        else:
            RELEASE.call(access, node, Named(name=resource), timeout=LOGIN_TIMEOUT_S + held_role.LIMIT)


# ------------------------------------------------------------------- by their paths


def find_replicas(host: Host, paths: Iterable[str]) -> dict[str, Replica]:
    """Return this node's replicas by path, for those paths that are their devices. Raises CommandError."""
    minors = {}
    for path in filter(None, paths):
        with contextlib.suppress(OSError):
            if host.kind(path) == "block device" and (number := host.device_number(path))[0] == DRBD_MAJOR:
                minors[path] = number[1]
    events = host.run(*drbd.events_argv(statistics=True), timeout=TIMEOUT_S).out if minors else ""
    replicas = drbd.parse_events(events)
    return {path: replica for path, minor in minors.items() for replica in replicas if minor in replica.minors}


def hold_disks(host: Host, disks: Iterable[Disk]) -> contextlib.AbstractContextManager[Callable[[], None] | None]:
    """Hold the disks of a definition on this node."""
    return hold(host, (replica.resource for replica in find_replicas(host, (disk.path for disk in disks)).values()))


def query_closed_size(host: Host, disk: Disk) -> int:
    """Return the bytes of a disk that is closed, if a check can or must do without opening it; else 0.

    Raises as ``hold``.
    """
    size = query_closed(host, [disk.path]).get(disk.path, 0)
    return size if disk.image.is_plain or is_dry_run() else 0


def query_closed(host: Host, paths: Iterable[str]) -> dict[str, int]:
    """Return the bytes of those devices that only ``hold`` would open on this node, by path. Raises as ``hold``."""
    replicas = {path: replica for path, replica in find_replicas(host, paths).items() if not replica.is_promoted}
    held = refuse_unavailable(host, (replica.resource for replica in replicas.values()))
    return {
        path: (volume.size_kib or 0) * 1024
        for path, replica in replicas.items()
        for volume in replica.volumes
        if replica.resource in held and volume.minor == host.device_number(path)[1]
    }


# ------------------------------------------------------------------- on another node


@contextlib.contextmanager
def _lease(access: NodeAccess, node: str, resource: str) -> Iterator[str]:
    """Have another node hold a resource, and give the file of the lease there."""
    host = access.host
    code = None
    request = Named(name=resource)
    argv = access.argv(node, *LEASE.choose_command(access, node, request))
    pid, fd = host.start_streaming(*ending_with_us(), *argv, given=calls.format_request(request))
    try:
        with open(fd, encoding="utf-8", errors="replace") as output:
            last = "no answer"
            while not (line := output.readline()).startswith(GRANTED):
                if not line:
                    reply = calls.parse_reply(last)
                    reason = reply.error.message if reply is not None and reply.error else last
                    raise CommandError((f"{node}:",), f"cannot make {resource} Primary: {reason}")
                last = line.strip() or last
            path = line.removeprefix(GRANTED).strip()
            try:
                yield path
            finally:
                with contextlib.suppress(CommandError):
                    access.run(node, "rm", "-f", path, timeout=LOGIN_TIMEOUT_S)
                    code = host.wait(pid, timeout=held_role.LIMIT)
    finally:
        if code is None:
            host.end(pid)


@RELEASE.answered_by
def _answer_release(host: Host, resource: Named) -> Nothing:
    held_role.HeldRole(host, resource.name).release()
    return Nothing()


@LEASE.answered_by
def _serve_lease(host: Host, resource: Named) -> Nothing:
    """Hold a resource until the file of its lease is removed or no longer touched, or the caller has gone."""
    path = f"{held_mark.lock_path(resource.name)}-{os.getpid()}"
    with Interruptible(), hold(host, [resource.name]):
        host.write(path, "")
        try:
            calls.say(f"{GRANTED}{path}")
            stamp = 0.0
            renewed_at = host.now()
            with contextlib.suppress(FileNotFoundError):
                while host.now() - renewed_at < LEASE_S:
                    if stamp != (stamp := host.changed_at(path)):
                        renewed_at = host.now()
                    # Only a write shows that the caller was killed.
                    calls.say("")
                    host.sleep(POLL_S)
        finally:
            host.remove(path)
    return Nothing()
