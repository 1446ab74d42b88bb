"""Try the cluster's ports between the hosts, before any of them is changed.

Invariant: only hosts on which corosync could not meet are refused. Any other closed port is a warning, and so is what
the trial cannot tell for sure.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence

from kvmha.cluster.description.fields import ClusterDescription, Node
from kvmha.cluster.description.host_network import (
    COROSYNC_PORT,
    LIBVIRT_PORTS,
    MIGRATION_PORTS,
    PCSD_PORT,
    firewall_ports,
)
from kvmha.features.apply.host_survey import BARE, HostSurvey
from kvmha.features.apply.root_shell import RootShell
from kvmha.host import CommandError, Host
from kvmha.nodes.calls import Call
from kvmha.record import Record
from kvmha.remedy import advise, join, with_remedy
from kvmha.tools.network import port_trial
from kvmha.tools.network.port_trial import Target

TRIAL_S = 10.0
"""How long a silent port is tried."""

LEAST_OVERLAP_S = 2.0
"""How long two hosts must have sent at the same time before their silence counts."""


class Targets(Record):
    """Ports to try, or those of them that are blocked."""

    targets: tuple[Target, ...]


TRY_PORTS = Call("cluster-try-ports", Targets, Targets)


@TRY_PORTS.answered_by
def _answer(_host: Host, request: Targets) -> Targets:
    return Targets(targets=tuple(port_trial.find_blocked(request.targets, TRIAL_S)))


def check_ports(
    shell: RootShell, description: ClusterDescription, surveys: Mapping[str, HostSurvey], warn: Callable[[str], None]
) -> list[str]:
    """Warn of the closed ports of new hosts, and return the errors: the pairs between which corosync has no link."""
    # kvmha's own table may know other addresses, until this command renews it.
    new = [
        node
        for node in description.nodes
        if surveys[node.name].state(description.cluster) == BARE and not surveys[node.name].has_own_firewall
    ]
    if not new:
        return []
    targets = {
        node.name: {other.name: _list_targets(description, node, other, new) for other in new if other != node}
        for node in description.nodes
    }
    begun_at = shell.host.now()
    blocked = shell.on_each(targets, lambda name: query_blocked(shell, name, targets[name]))
    # Each side of a blocked link has sent for the whole of TRIAL_S.
    is_sure = 2 * TRIAL_S - (shell.host.now() - begun_at) >= LEAST_OVERLAP_S
    errors = []
    for one, other in itertools.combinations(new, 2):
        links = list(zip(_list_links(one, other), _list_links(other, one)))
        closed = [there.port for there, back in links if there in blocked[one.name] and back in blocked[other.name]]
        if closed:
            problem = f"{one.name}, {other.name}: corosync's packets do not pass: UDP {', '.join(map(str, closed))}"
            message = with_remedy(problem, advise_opening(description, (surveys[one.name], surveys[other.name])))
            if is_sure and len(closed) == len(links):
                errors.append(message)
            else:
                warn(message)
    for warning in _list_tcp_warnings(description, surveys, targets, blocked):
        warn(warning)
    return errors


def _list_links(node: Node, other: Node) -> list[Target]:
    pairs = enumerate(zip(node.addresses, other.addresses))
    return [Target(address=there, port=COROSYNC_PORT + link, source=here) for link, (here, there) in pairs]


def _list_targets(description: ClusterDescription, node: Node, other: Node, new: Sequence[Node]) -> dict[Target, str]:
    """Return what a node tries of a new host, each with its use; of a range the first port."""
    migration = other.migration_address or other.addresses[0]
    ports = [(other.addresses[0], str(PCSD_PORT), "pcsd"), (migration, MIGRATION_PORTS, "migrations")]
    if description.migration.transport in LIBVIRT_PORTS:
        ports.append((migration, str(LIBVIRT_PORTS[description.migration.transport]), "libvirt"))
    drbd = [pool.ports for pool in description.pools if pool.ports] + [str(disk.port) for disk in description.drbd]
    ports += [(other.addresses[description.replication.link], text, "DRBD") for text in drbd]
    tcp = {Target(address=address, port=int(text.partition("-")[0])): use for address, text, use in ports}
    return {**tcp, **dict.fromkeys(_list_links(node, other) if node in new else (), "corosync")}


def query_blocked(shell: RootShell, node: str, by_host: Mapping[str, Mapping[Target, str]]) -> Sequence[Target]:
    """Return the targets that a node does not reach; none if it cannot try them."""
    request = Targets(targets=tuple(target for each in by_host.values() for target in each))
    try:
        return TRY_PORTS.call(shell.access, node, request, timeout=shell.timeout_s).targets if request.targets else ()
    except CommandError:
        return ()


def _list_tcp_warnings(
    description: ClusterDescription,
    surveys: Mapping[str, HostSurvey],
    targets: Mapping[str, Mapping[str, Mapping[Target, str]]],
    blocked: Mapping[str, Sequence[Target]],
) -> Iterator[str]:
    for name, survey in surveys.items():
        closed = [
            (source, f"{target.port} of {use}")
            for source, by_host in targets.items()
            for target, use in by_host.get(name, {}).items()
            if not target.source and target in blocked[source]
        ]
        if closed:
            sources, ports = (", ".join(dict.fromkeys(column)) for column in zip(*closed))
            yield with_remedy(
                f"{name}: cannot be reached from {sources}: TCP {ports}", advise_opening(description, (survey,))
            )


def advise_opening(description: ClusterDescription, surveys: Sequence[HostSurvey]) -> str:
    """Return what opens all ports of the cluster on these hosts."""
    _, tcp, udp = firewall_ports(description)
    options = [f"--add-port={ports}/{protocol}" for protocol, each in (("udp", udp), ("tcp", tcp)) for ports, _ in each]
    line = f"firewall-cmd --permanent {' '.join(options)} && firewall-cmd --reload"
    remedies = [advise(("sh", "-c", line), node=survey.node) for survey in surveys if "firewalld" in survey.active]
    return join("; ", remedies) or "check cables and firewalls; docs/files-ports-security.md has the ports"
