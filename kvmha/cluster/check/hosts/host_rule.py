"""What the rules about hosts have in common: the hosts with what they report, and the guests' disks."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.rule import Unknown
from kvmha.cluster.facts import Facts
from kvmha.cluster.facts.records import GuestFacts, definition_path
from kvmha.policy.hosts.host_facts import GuestDisk, HostFacts
from kvmha.remedy import advise, with_remedy


def hosts_with(facts: Facts, field: str) -> Iterator[tuple[str, HostFacts | None, Unknown | None]]:
    """Yield each node with its host if it reports this field, or the Unknown for one that does not."""
    for name in facts.node_names or tuple(node.node for node in facts.nodes):
        node = facts.facts_of_node(name)
        if node is None:
            yield (
                name,
                None,
                Unknown(subject=name, message="not asked (add the node to --via, or run this check there)"),
            )
        elif node.host is None:
            yield (
                name,
                None,
                Unknown(
                    subject=name,
                    message=node.why_unknown.get(
                        "host",
                        with_remedy(
                            "not in the node's facts", "run " + advise("kvmha cluster facts --host", place="there")
                        ),
                    ),
                ),
            )
        elif getattr(node.host, field) is None:
            yield name, None, Unknown(subject=name, message=node.host.why_unknown.get(field, f"{field} not known"))
        else:
            yield name, node.host, None


def known_hosts(facts: Facts, field: str) -> list[tuple[str, HostFacts]]:
    """Return the nodes that report this field; another rule says which do not."""
    return [(name, host) for name, host, _ in hosts_with(facts, field) if host is not None]


def disks_of_guests(facts: Facts, host: HostFacts) -> Iterator[tuple[GuestFacts, GuestDisk]]:
    """Yield the disks that a host reports, each with its guest."""
    guests = {definition_path(guest.resource.params): guest for guest in facts.guests}
    for disk in host.disks or ():
        if disk.definition in guests:
            yield guests[disk.definition], disk
