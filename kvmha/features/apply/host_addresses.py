"""What follows the nodes' addresses beside corosync and DRBD: the firewall, and the names in /etc/hosts."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator, Mapping

from kvmha.cluster.description import render
from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.description.host_network import COROSYNC_PORT, list_node_addresses, migration_names
from kvmha.features.apply import host_ports
from kvmha.features.apply.host_files import HOSTS
from kvmha.features.apply.host_preparation import HostPreparation
from kvmha.policy.networks.network_links import normalize_address
from kvmha.store.files import FIREWALL_RULES
from kvmha.tools.network import network_path
from kvmha.tools.network.port_trial import Target

SPARE_PORT = COROSYNC_PORT + 7
"""That of the last link: a firewall that knows corosync lets it pass, and kvmha's own does not mind it."""

SSH_PORT = 22

FIND_ROUTES = 'for address; do ip -o route get "$address" 2>/dev/null; done; :'

# In a container the file is a mount, which cannot be renamed.
WRITE_HOSTS = f"""\
set -e
cp -p {HOSTS} {HOSTS}.new
cat >{HOSTS}.new
sync {HOSTS}.new
[ -e {HOSTS}.before-kvmha ] || cp -p {HOSTS} {HOSTS}.before-kvmha
mv {HOSTS}.new {HOSTS} 2>/dev/null || {{ cat {HOSTS}.new >{HOSTS} && rm {HOSTS}.new; }}
"""


def list_addresses(description: ClusterDescription) -> set[str]:
    """Return all addresses of the nodes."""
    return set(map(normalize_address, list_node_addresses(description)))


def list_names(description: ClusterDescription) -> dict[str, str]:
    """Return the address of each name by which the nodes call each other."""
    names = migration_names(description)
    pairs = [(node.name, node.addresses[0]) for node in description.nodes]
    pairs += [(names[node.name], node.migration_address) for node in description.nodes if node.migration_address]
    return {name: normalize_address(address) for name, address in pairs}


def find_unreached(hosts: HostPreparation, old: Collection[str]) -> Iterator[str]:
    """Yield the new addresses between which no packet passes, neither of UDP nor of ssh."""
    targets: dict[str, dict[str, dict[Target, str]]] = {name: {} for name in hosts.shell.names}
    for node, other in itertools.permutations(hosts.description.nodes, 2):
        own = targets[node.name].setdefault(other.name, {})
        for here, there in zip((*node.addresses, node.migration_address), (*other.addresses, other.migration_address)):
            if here and there and not {normalize_address(here), normalize_address(there)} <= {*old}:
                own[Target(address=there, port=SPARE_PORT, source=here)] = "corosync"
                own[Target(address=there, port=SSH_PORT)] = "ssh"
    answers = hosts.shell.on_each(targets, lambda name: host_ports.query_blocked(hosts.shell, name, targets[name]))
    for name, blocked in answers.items():
        for target in blocked:
            if target.source and Target(address=target.address, port=SSH_PORT) in blocked:
                problem = f"{name}: does not reach {target.address} from {target.source}"
                yield f"{problem} (check cables, routes and firewalls)"


def open_firewalls(hosts: HostPreparation, addresses: Collection[str]) -> None:
    """Have the firewalls admit these addresses beside the described ones."""
    table = render.render_open_firewall(hosts.description, addresses)
    nodes = [name for name, survey in hosts.surveys.items() if survey.has_own_firewall]
    if nodes and hosts.announce("have the firewall admit the old and the new addresses"):
        path = FIREWALL_RULES.path
        hosts.shell.on_each(nodes, lambda node: hosts.put_file(node, path, table, then=("nft", "--file", path)))


def find_other_sources(hosts: HostPreparation) -> dict[str, list[str]]:
    """Return by node the addresses from which it calls the others by their names, and which the firewall would drop.

    Of two addresses in one network the kernel takes the older one.
    """
    description = hosts.description

    def query(name: str) -> list[str]:
        others = description.replace(nodes=tuple(node for node in description.nodes if node.name != name))
        routes = hosts.shell.run(name, FIND_ROUTES, *list_names(others).values()).splitlines()
        return sorted(set(map(network_path.parse_source, routes)) - list_addresses(description) - {""})

    answers = hosts.shell.on_each(hosts.shell.names if description.hosts.firewall else (), query)
    return {name: sources for name, sources in answers.items() if sources}


def replace_names(text: str, old: Collection[str], wanted: Mapping[str, str]) -> str:
    """Return an /etc/hosts in which the ``old`` entries, each ``ADDRESS NAME``, have their wanted addresses.

    Other names of a line, such as that with the domain, go with the first name that moves.
    """
    lines = []
    for line in text.splitlines():
        entry, sign, comment = line.partition("#")
        address, *names = entry.split() or [""]
        known = {name: wanted[name] for name in names if name in wanted and f"{address} {name}" in old}
        moved = [new for new in known.values() if new != address]
        if not moved:
            lines.append(line)
            continue
        homes = {name: known.get(name, address if name in wanted else moved[0]) for name in names}
        groups = {home: [name for name in names if homes[name] == home] for home in homes.values()}
        lines += (" ".join((home, *group, sign + comment)).rstrip() for home, group in groups.items())
    return "".join(f"{line}\n" for line in lines)


def update_names(hosts: HostPreparation, old: Collection[str]) -> None:
    """Have the names of the nodes lead to their new addresses on all hosts."""
    for node, survey in hosts.surveys.items():
        text = replace_names(survey.names, old, list_names(hosts.description))
        if text.split() != survey.names.split() and hosts.announce(
            f"give the names in {HOSTS} of {node} their addresses"
        ):
            hosts.shell.run(node, WRITE_HOSTS, given=text)
