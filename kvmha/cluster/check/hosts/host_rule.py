"""What the rules about hosts have in common: the hosts with what they report, and the guests' disks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from kvmha.cluster.check.rule import Find, not_known
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import GuestFacts, definition_path
from kvmha.policy.hosts.host_facts import GuestDisk, HostFacts, StorageLayer
from kvmha.problem import Problem
from kvmha.remedy import advise, with_remedy

HostCheck = Callable[[Facts, str, HostFacts], Iterable[Problem]]


def for_each_host(field: str) -> Callable[[HostCheck], Find]:
    """Return a decorator that runs a check on each host that reports this field; the others are not known."""

    def decorate(check: HostCheck) -> Find:
        def find(facts: Facts) -> Iterator[Problem]:
            for name, host in _list_hosts(facts, field):
                yield from [host] if isinstance(host, Problem) else check(facts, name, host)

        return find

    return decorate


def _list_hosts(facts: Facts, field: str) -> Iterator[tuple[str, HostFacts | Problem]]:
    """Yield each node with its host if it reports this field, or else with the problem."""
    for name in facts.node_names or tuple(node.node for node in facts.nodes):
        node = facts.facts_of_node(name)
        if node is None:
            yield name, not_known(name, "not asked (add the node to --via, or run this check there)")
        elif node.host is None:
            remedy = "run " + advise("kvmha cluster facts --host", place="there")
            message = node.why_unknown.get("host", with_remedy("not in the node's facts", remedy))
            yield name, not_known(name, message)
        elif getattr(node.host, field) is None:
            yield name, not_known(name, node.host.why_unknown.get(field, f"{field} not known"))
        else:
            yield name, node.host


def known_hosts(facts: Facts, field: str) -> list[tuple[str, HostFacts]]:
    """Return the nodes that report this field; another rule says which do not."""
    return [(name, host) for name, host in _list_hosts(facts, field) if not isinstance(host, Problem)]


def list_layers(facts: Facts) -> Iterator[tuple[str, GuestFacts, StorageLayer]]:
    """Yield each layer of storage below a guest's disk, with the node that reports it and the guest."""
    for node, host in known_hosts(facts, "disks"):
        for guest, disk in disks_of_guests(facts, host):
            yield from ((node, guest, layer) for layer in disk.layers)


def disks_of_guests(facts: Facts, host: HostFacts) -> Iterator[tuple[GuestFacts, GuestDisk]]:
    """Yield the disks that a host reports, each with its guest."""
    guests = {definition_path(guest.resource.params): guest for guest in facts.guests}
    for disk in host.disks or ():
        if disk.definition in guests:
            yield guests[disk.definition], disk
