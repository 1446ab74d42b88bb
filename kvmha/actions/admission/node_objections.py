"""What speaks against a guest on each node that may run it: what the node lacks, and domains that are in its way."""

from __future__ import annotations

import contextlib
import functools
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from kvmha.actions.admission import definition as definitions
from kvmha.actions.admission import libvirt_access, other_nodes
from kvmha.actions.admission.definition import Definition
from kvmha.actions.admission.other_nodes import OtherNode
from kvmha.cluster.state.missing_files import STORAGE_LIMIT, find_missing_files, find_missing_objects
from kvmha.errors import UserError
from kvmha.host import CommandError, CommandTimeout, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain.memory import parse_memory
from kvmha.tools.libvirt import is_waiting_for_memory
from kvmha.tools.libvirt.start_objects import SECRET
from kvmha.tools.linux import capacity
from kvmha.tools.qemu import qemu_process


def find_objections(
    host: Host,
    name: str,
    new: Definition,
    params: Mapping[str, str],
    *,
    here: str,
    nodes: Collection[str],
    unreachable: set[str],
    warn: Callable[[str], object],
    is_changed: bool = True,
    future_files: Collection[str] = (),
) -> Iterator[str]:
    """Yield what speaks against the definition of the guest ``name`` and can be overridden. Raises UserError for the
    rest.

    ``nodes`` are those that may run it and are online, ``here`` is this node; ``params`` of its resource say how the
    libvirt of others is reached. Nodes in ``unreachable`` are not asked, and those that do not answer are added to it.
    What libvirt says of the definition counts only if that ``is_changed``. ``future_files`` are not made yet, and
    no node is expected to have them.
    """
    own = _query_here(host, new, params, here) if here in nodes else None
    asked = [node for node in nodes if node != here and node not in unreachable]
    others = [_add_devices(host, here, node, new, warn) for node in other_nodes.query(host, asked, params, new.xml)]
    answers = (*filter(None, (own,)), *others)
    if is_changed:
        yield from _judge(name, new, [node for node in answers if not node.silence])
    have = capacity.total_kib() // 1024 if here in nodes else 0
    if have and new.memory_mib > have:
        yield about(name, f"needs {new.memory_mib} MiB of memory, and {here} has {have} MiB")
    running = [here] if _runs_here(host, GuestIdentity(name=new.name, uuid=new.uuid)) else []
    running += [
        node.node
        for node in others
        if node.domain is not None and node.domain.is_active and not is_waiting_for_memory(node.domain.seen)
    ]
    if len(running) > 1:
        raise UserError(about(name, f"runs on {' and on '.join(running)} (stop it on all but one node)"))
    for node in answers:
        if node.silence:
            unreachable.update({node.node} - {here})
            warn(f"{node.node}: not checked: {node.silence}")
        yield from (
            about(name, f"{node.node} has no {_describe(need)}") for need in node.missing if need not in future_files
        )
        if node.domain is not None and node.domain.identity.uuid != new.uuid:
            remedy = advise(
                f"virsh undefine {shlex.quote(new.name)}",
                node=node.node,
                place="there",
                condition="if it is not needed, run",
            )
            yield with_remedy(about(name, f"libvirt on {node.node} has another domain of that name"), remedy)
        if node.starts_with_host:
            yield definitions.autostart_error(new.name, node.node)


def refuse_mistake(host: Host, name: str, new: Definition, here: str) -> None:
    """Raise UserError if this node's libvirt finds a mistake in a definition; its silence is none."""
    with contextlib.suppress(CommandError):
        verdict = libvirt_access.domains_at(host).judge_definition(new.xml)
        if verdict.is_mistake:
            raise UserError(about(name, f"libvirt on {here} refuses its definition: {verdict.error}"))


def _runs_here(host: Host, guest: GuestIdentity) -> bool:
    """Tell whether a guest runs on this node; one that is moving here does not yet."""
    status = qemu_process.read_status(host, guest)
    return bool(qemu_process.find_processes(host, guest)) and not (status is not None and is_waiting_for_memory(status))


def _query_here(host: Host, new: Definition, params: Mapping[str, str], here: str) -> OtherNode:
    """Return what this node lacks, and what its libvirt says; a storage whose server is away never answers."""
    call = functools.partial(find_missing_files, host, new.xml)
    try:
        node = OtherNode(node=here, missing=host.call_with_timeout(call, what="storage", timeout=STORAGE_LIMIT))
    except CommandTimeout:
        node = OtherNode(node=here, missing=(f"answer from its storage within {STORAGE_LIMIT:.0f} s",))
    try:
        libvirt = libvirt_access.domains_at(host)
        node = node.replace(missing=(*node.missing, *find_missing_objects(host, libvirt, new.xml, params)))
        return node.replace(verdict=libvirt.judge_definition(new.xml))
    except CommandError as error:
        return node.replace(silence=str(error))


def _add_devices(host: Host, here: str, node: OtherNode, new: Definition, warn: Callable[[str], object]) -> OtherNode:
    """Return another node's answer with the devices that it lacks."""
    try:
        missing = () if node.silence else other_nodes.find_missing_devices(NodeAccess(host, here), node.node, new.xml)
    except CommandError as error:
        warn(
            with_remedy(
                f"{node.node}: its devices are not checked: {error}",
                advise("kvmha status", "checks them once the guest is added"),
            )
        )
        return node
    return node.replace(missing=(*node.missing, *missing))


def _judge(name: str, new: Definition, nodes: Sequence[OtherNode]) -> Iterator[str]:
    """Yield what the libvirt of each node says against a definition. Raises UserError if none would take it."""
    if nodes and all(node.verdict.is_mistake for node in nodes):
        raise UserError(about(name, f"libvirt refuses its definition: {nodes[0].verdict.error}"))
    for node in nodes:
        if node.verdict.error and not node.missing:
            yield about(name, f"libvirt on {node.node} would not start it: {node.verdict.error}")
    counted_mib = parse_memory(new.xml).most_kib / 1024
    given_mib = max((node.verdict.memory_kib // 1024 for node in nodes), default=0)
    # libvirt rounds each NUMA cell up.
    if given_mib > counted_mib * 1.01 + 1:
        sizes = f"libvirt gives it {given_mib} MiB, and the cluster would count {counted_mib:.0f}"
        yield about(name, f"{sizes} (correct <memory>)")


def _describe(missing: str) -> str:
    if missing.startswith(SECRET):
        return f"{missing} (virsh secret-define and secret-set-value there)"
    return f"file {missing}" if missing.startswith("/") else missing
