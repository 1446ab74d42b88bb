"""The processor and the machine type of an imported guest: those that it had, if all of its nodes have them."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from kvmha.actions.guest_config.guest_processor import OF_NEW_GUEST, GuestNodes
from kvmha.policy.hosts import cluster_processor
from kvmha.policy.hosts.cluster_processor import describe_cpu, describe_lacks
from kvmha.policy.imports.foreign_machine import Machine
from kvmha.tools.domain import find_attribute, parse_tree
from kvmha.tools.domain.imported_definition import name_machine_type
from kvmha.tools.domain.processor import parse_cpu, set_cpu


def fit_processor(
    nodes: GuestNodes, machine: Machine, xml: str, given: Mapping[str, str], warn: Callable[[str], None]
) -> tuple[str, list[str]]:
    """Return a machine's definition with the cpu and the machine that are ``given`` or fit, and what has changed.

    Raises UserError.
    """
    values = {**OF_NEW_GUEST, **given}
    was = machine.cpu.partition(",")[0] or "that of its host"
    changed = []
    try:
        own = cluster_processor.parse_cpu_name(machine.cpu) if "cpu" not in given else None
    except ValueError:
        own = None
    lacks = describe_lacks(nodes.find_lacks(own)) if own is not None else ""
    # A generic one was chosen for what the guest's programs need; libvirt refuses it where it would not start.
    if own is not None and (not lacks or cluster_processor.is_generic(own)):
        xml = set_cpu(xml, own)
        del values["cpu"]
        if lacks:
            warn(f"{machine.name}: cpu: {was}: {lacks} (cpu=cluster gives it what all nodes have)")
    old = name_machine_type(machine)
    if machine.version and "machine" not in given and nodes.has_machine(old):
        del values["machine"]
    xml = nodes.set_values(xml, values)
    if "cpu" in values and (now := describe_cpu(parse_cpu(xml))) != was:
        changed.append(f"cpu: {now}, was {was}{f': {lacks}' if lacks else ''}")
    if machine.version and (now := find_attribute(parse_tree(xml), "os/type", "machine")) != old:
        changed.append(f"machine: {now}, was {old}")
    return xml, changed
