"""Proof that nothing was stopped: which QEMU process each guest has, and where each resource is, before and after."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial

from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.tools import libvirt
from kvmha.tools.domain import parse_identity
from kvmha.tools.libvirt import migration_uri
from kvmha.tools.pacemaker.cib import Cib
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.qemu import qemu_process

ANSWER_TIMEOUT_S = 5.0
"""Seconds that another node's libvirt may take."""


class Run(Record):
    """One run of a guest on one node, as far as this node can identify it.

    ``process`` and ``started`` (in ticks since the node booted, proc(5) field 22) are its QEMU process on this very
    node; ``number`` is what libvirt on another node says. Either changes with every start.
    """

    guest: str
    node: str
    process: int = 0
    started: int = 0
    number: int = 0
    silence: str = ""
    """Why neither is known; empty if one is."""

    @property
    def is_known(self) -> bool:
        """Whether a change would show."""
        return bool(self.process or self.number)

    def differs_from(self, later: Run) -> bool:
        """Whether ``later`` is another run; False if one of the two is not known."""
        return self.is_known and later.is_known and self.identity() != later.identity()

    def identity(self) -> tuple[int, int, int]:
        """Return what differs between two runs."""
        return self.process, self.started, self.number

    def __str__(self) -> str:
        if self.process:
            return f"process {self.process} on {self.node}, started {self.started} ticks after its boot"
        return (
            f"run {self.number} of {self.node}'s libvirt"
            if self.number
            else f"cannot check that it was not restarted: {self.silence}"
        )


class ResourceState(Record):
    """Where the cluster reports a resource, and in which state."""

    nodes: tuple[tuple[str, str], ...]
    """Node and role of each instance."""
    is_failed: bool
    pending: str


def resource_states(status: ClusterStatus, resources: Iterable[str]) -> dict[str, ResourceState]:
    """Return the state of each resource, with all instances of a clone together."""
    states = {}
    for name in resources:
        instances = [resource for resource in status.resources if resource.name.partition(":")[0] == name]
        nodes = sorted((node, resource.role) for resource in instances for node in resource.nodes)
        states[name] = ResourceState(
            nodes=tuple(nodes),
            is_failed=any(resource.is_failed for resource in instances),
            pending=next((resource.pending for resource in instances if resource.pending), ""),
        )
    return states


def why_not_in_sync(
    resource: str, best: int, nodes: Iterable[str], attributes: Mapping[str, Mapping[str, str]]
) -> str | None:
    """Return why the replicas of a DRBD resource are not in sync, by the promotion scores that the shell agent gave.

    Of two replicas that are not, kvmha's agent promotes neither before they have met: one would be demoted under a
    running guest. The shell agent gives its best score to a replica that knows all disks to be up to date; alone, only
    to a promoted one. ``attributes`` are the transient ones of each node.
    """
    node_names = tuple(nodes)
    if len(node_names) < 2:
        return f"runs on {' '.join(node_names) or 'no node'} and no second node, so its data cannot be in sync"
    for node in node_names:
        score = attributes.get(node, {}).get(SHELL_SCORE_ATTRIBUTE.format(resource=resource), "")
        if not score.lstrip("-").isdigit() or int(score) < best:
            return f"promotion score on {node} is {score or 'not set'}, not {best}: its data may be out of sync"
    return None


SHELL_SCORE_ATTRIBUTE = "master-{resource}"
"""The node attribute in which crm_master keeps a score, with Pacemaker 2.1 and 3.0."""


def never_probed(live: Cib, resource: str, nodes: Iterable[str]) -> set[str]:
    """Return the nodes on which the cluster never probes a resource (resource-discovery, Pacemaker Explained)."""
    names = {resource}
    around = live.resource(resource)
    while around is not None and around.parent:
        names.add(around.parent)
        around = live.resource(around.parent)
    locations = [location for location in live.locations if location.resource in names and location.node]
    never = {location.node for location in locations if location.discovery == "never"}
    only = {location.node for location in locations if location.discovery == "exclusive"}
    return never | (set(nodes) - only if only else set())


def gather_runs(
    host: Host, guests: Mapping[str, Mapping[str, str]], states: Mapping[str, ResourceState]
) -> tuple[Run, ...]:
    """Return the current run of every guest, from its resource's parameters and the nodes where it is reported."""
    here = own_name(host, (node for guest in guests for node, _role in states[guest].nodes))
    calls = [
        partial(_gather_run, host, guest, params, node, here)
        for guest, params in guests.items()
        for node, _role in states[guest].nodes
    ]
    results = host.call_in_parallel(calls, what="libvirt", timeout=ANSWER_TIMEOUT_S + 1.0)
    names = [(guest, node) for guest in guests for node, _role in states[guest].nodes]
    return tuple(
        result if isinstance(result, Run) else Run(guest=guest, node=node, silence=str(result))
        for (guest, node), result in zip(names, results)
    )


def _gather_run(host: Host, guest: str, params: Mapping[str, str], node: str, here: str) -> Run:
    identity = read_identity(host, params)
    if node == here:
        pids = qemu_process.find_processes(host, identity)
        if len(pids) != 1:
            return Run(guest=guest, node=node, silence=f"{len(pids)} QEMU processes found instead of 1")
        return Run(guest=guest, node=node, process=pids[0], started=start_ticks(host, pids[0]))
    try:
        libvirt.import_binding()
        deadline = host.now() + ANSWER_TIMEOUT_S
        far = libvirt.Libvirt(host, libvirt_uri(params, node), lambda: max(deadline - host.now(), 0.0))
        return Run(guest=guest, node=node, number=far.number(identity) or 0, silence="not known to libvirt there")
    except CommandError as error:
        return Run(guest=guest, node=node, silence=str(error))


def start_ticks(host: Host, pid: int) -> int:
    """Return when a process started, in ticks since the boot; 0 if there is none (proc(5), field 22 of stat)."""
    try:
        text = host.read(f"/proc/{pid}/stat")
    except OSError:
        return 0
    return int(text[text.rfind(")") + 1 :].split()[19])


def read_identity(host: Host, params: Mapping[str, str]) -> GuestIdentity:
    """Return who a guest is, by the parameters of its resource. Raises CommandError."""
    if params.get("domain"):
        return GuestIdentity(name=params["domain"], uuid="")
    try:
        return parse_identity(host.read_bytes(params["config"]))
    except (OSError, ValueError, KeyError) as error:
        raise CommandError(("the guest's definition",), f"cannot be read (parameter config): {error}") from None


def libvirt_uri(params: Mapping[str, str], node: str) -> str:
    """Return where another node's libvirt is reached, the way that a migration would take."""
    uri = params.get("remoteuri", "").replace("%n", node)
    if not uri:
        address = migration_uri.name_on_network(node, params.get("migration_network_suffix", ""))
        own = params.get("hypervisor") or "qemu:///system"
        uri = migration_uri.target_uri(
            own, address, params.get("migration_transport", ""), params.get("migration_user", "")
        )
    # Nobody can type a password.
    if "+ssh" in uri.partition("://")[0] and "no_tty" not in uri:
        uri += f"{'&' if '?' in uri else '?'}no_tty=1"
    return uri
