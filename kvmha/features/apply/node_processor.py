"""What the processor of a host that joins the cluster means for its guests."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.facts.records import GUEST_AGENTS, KEPT, definition_path
from kvmha.cluster.state import node_processors
from kvmha.cluster.state.missing_files import URI
from kvmha.cluster.state.node_facts import query_kept_definitions
from kvmha.features.apply.root_shell import RootShell
from kvmha.host import Host
from kvmha.policy.hosts import cluster_processor
from kvmha.policy.hosts.cluster_processor import describe_cpu, describe_harm, describe_lacks, find_differences
from kvmha.policy.hosts.processors import HOST_MODEL, Cpu
from kvmha.remedy import advise, with_remedy
from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.domain.processor import parse_cpu
from kvmha.tools.pacemaker.cib import Cib


def find_warnings(shell: RootShell, description: ClusterDescription, live: Cib, new: str) -> Iterator[str]:
    """Yield how the new node differs from the others, and which guests cannot move to it or from it."""
    allowed = {guest.name: guest.nodes for guest in description.guests}
    definitions = {
        name: xml for name, xml in _read_definitions(shell.host, live) if new in (allowed.get(name) or [new])
    }
    cpus = {name: parse_cpu(xml) for name, xml in definitions.items()}
    uris = {node: URI if node == shell.here else f"qemu+ssh://root@{node}/system?no_tty=1" for node in shell.names}
    answers, errors = node_processors.query_nodes(shell.host, uris, models={cpu.model for cpu in cpus.values()})
    for node, error in errors.items():
        yield with_remedy(
            f"{node}: its processor is not compared: libvirt {error}",
            advise("kvmha cluster check --live", "does that later"),
        )
    if new not in answers:
        return
    nodes = {name: node for name, node in answers.items() if node.kind == answers[new].kind}
    if lacks := find_differences(Cpu(mode=HOST_MODEL), nodes):
        model = describe_cpu(cluster_processor.choose_cpu(list(nodes.values())))
        yield f"{new}: the nodes' processors differ: {describe_lacks(lacks)} (all have {model})"
    guests: dict[tuple[str, str], list[str]] = {}
    for name, xml in definitions.items():
        domain = parse_tree(xml)
        own = {each: nodes[each] for each in allowed.get(name) or nodes if each in nodes}
        if domain.get("type") == answers[new].kind and (lacks := find_differences(cpus[name], own)):
            guests.setdefault((f"{describe_harm(cpus[name])}: {describe_lacks(lacks)}", "cpu"), []).append(name)
        if cluster_processor.is_too_new(machine := find_attribute(domain, "os/type", "machine"), answers[new]):
            guests.setdefault((f"cannot run on {new}, whose QEMU has no {machine}", "machine"), []).append(name)
    for (harm, field), names in guests.items():
        yield with_remedy(
            f"{', '.join(names)}: {harm}",
            "run " + advise(f"kvmha guest set GUEST {field}=cluster", blanks=["GUEST"]) + ", then restart the guest",
        )


def _read_definitions(host: Host, live: Cib) -> Iterator[tuple[str, str]]:
    """Yield each guest with its definition, if this node can read that."""
    paths = {each.id: definition_path(each.params) for each in live.primitives() if each.agent in GUEST_AGENTS}
    kept = query_kept_definitions(host, paths.values())
    for name, path in sorted(paths.items()):
        try:
            xml = (kept[path] if path.startswith(KEPT) else host.read_bytes(path)).decode(errors="replace")
            parse_tree(xml)
        except (KeyError, OSError, ValueError):
            continue
        yield name, xml
