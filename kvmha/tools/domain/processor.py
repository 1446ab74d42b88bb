"""The processor and the machine type of a definition (libvirt's formatdomain, "CPU model and topology")."""

from __future__ import annotations

from xml.etree import ElementTree

from kvmha.policy.hosts.processors import CUSTOM, UNCHECKED_MODES, Cpu
from kvmha.tools.domain import parse_number, parse_tree
from kvmha.tools.domain.editor import (
    DomainEditor,
    insert_after,
    make,
    prepend,
    remove,
    remove_attributes,
    remove_parts,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from xml.etree.ElementTree import Element


def parse_cpu(xml: str) -> Cpu:
    """Return the processor of a definition; it has no model if QEMU chooses that. Raises DomainXmlError."""
    return read_cpu(parse_tree(xml).find("cpu"))


def read_cpu(element: Element | None) -> Cpu:
    """Return what an element ``<cpu>`` says, or the host-model of the domain capabilities."""
    if element is None:
        return Cpu()
    policies = {each.get("name", ""): each.get("policy", "require") for each in element.findall("feature")}
    return Cpu(
        mode=element.get("mode", CUSTOM),
        model=(element.findtext("model") or "").strip(),
        vendor=(element.findtext("vendor") or "").strip(),
        required=tuple(name for name, policy in policies.items() if policy in ("require", "force")),
        disabled=tuple(name for name, policy in policies.items() if policy in ("disable", "forbid")),
    )


def format_cpu(cpu: Cpu) -> str:
    """Return a processor as an element of its own."""
    return ElementTree.tostring(make("cpu", *_make_parts(cpu), mode=cpu.mode), encoding="unicode")


def _make_parts(cpu: Cpu) -> list[Element]:
    parts = [make("model", cpu.model, fallback="forbid")] if cpu.model else []
    parts += [make("vendor", cpu.vendor)] if cpu.vendor else []
    for policy, names in (("require", cpu.required), ("disable", cpu.disabled)):
        parts += [make("feature", policy=policy, name=name) for name in names]
    return parts


def set_cpu(xml: str, cpu: Cpu) -> str:
    """Return a definition with this processor, and the topology that it had."""
    if cpu == parse_cpu(xml):
        return xml
    editor = DomainEditor(xml)
    if not editor.find("cpu"):
        insert_after((editor.find("os") or editor.find("name"))[0], make("cpu"))
    element = editor.find("cpu")[0]
    remove_attributes(element, "match", "check", "migratable")
    element.set("mode", cpu.mode)
    remove_parts(element, ("model", "vendor", "feature"))
    if cpu.mode not in UNCHECKED_MODES:
        # libvirt passes the host's cache and address size on only with its processor.
        remove(*element.findall("*[@mode='passthrough']"))
    if cpu.model:
        prepend(element, *_make_parts(cpu))
    return editor.xml


def set_machine(xml: str, machine: str) -> str:
    """Return a definition with this machine type."""
    editor = DomainEditor(xml)
    if machine:
        for element in editor.find("os/type"):
            element.set("machine", machine)
    return editor.xml


def has_unlisted_ht(xml: str) -> bool:
    """Tell whether a running guest has several threads in a socket, and a checked list of features without ht."""
    cpu = parse_tree(xml).find("cpu[@check='full']")
    topology = None if cpu is None else cpu.find("topology")
    if topology is None or "ht" in read_cpu(cpu).required:
        return False
    return any(parse_number(topology.get(level, "1")) > 1 for level in ("dies", "clusters", "cores", "threads"))
