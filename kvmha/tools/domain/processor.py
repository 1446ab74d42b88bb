"""The processor and the machine type of a definition (libvirt's formatdomain, "CPU model and topology")."""

from __future__ import annotations

import html

from kvmha.policy.processors import CUSTOM, UNCHECKED_MODES, Cpu
from kvmha.tools.domain import parse_number, parse_tree
from kvmha.tools.domain.text import DomainText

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
    return f"<cpu mode='{cpu.mode}'>{''.join(_format_parts(cpu))}</cpu>"


def _format_parts(cpu: Cpu) -> list[str]:
    parts = [f"<model fallback='forbid'>{html.escape(cpu.model)}</model>"] if cpu.model else []
    parts += [f"<vendor>{html.escape(cpu.vendor)}</vendor>"] if cpu.vendor else []
    for policy, names in (("require", cpu.required), ("disable", cpu.disabled)):
        parts += [f"<feature policy='{policy}' name='{html.escape(name)}'/>" for name in names]
    return parts


def set_cpu(xml: str, cpu: Cpu) -> str:
    """Return a definition with this processor, and the topology that it had."""
    if cpu == parse_cpu(xml):
        return xml
    text = DomainText(xml)
    if not text.find("cpu"):
        text.insert_after((text.find("os") or text.find("name"))[0], "<cpu/>")
        text = DomainText(text.text)
    element = text.find("cpu")[0]
    for name in ("mode", "match", "check", "migratable"):
        text.remove_attribute(element, name)
    for child in text.children(element):
        # libvirt passes the host's cache and address size on only with its processor.
        is_of_host = child.attributes.get("mode") == "passthrough" and cpu.mode not in UNCHECKED_MODES
        if child.path[-1] in ("model", "vendor", "feature") or is_of_host:
            text.remove(child)
    text = DomainText(text.text)
    text.set_attribute(text.find("cpu")[0], "mode", cpu.mode)
    text = DomainText(text.text)
    if cpu.model:
        text.insert_into(text.find("cpu")[0], "\n    ".join(_format_parts(cpu)))
    return text.text


def set_machine(xml: str, machine: str) -> str:
    """Return a definition with this machine type."""
    text = DomainText(xml)
    if machine:
        for element in text.find("os/type"):
            text.set_attribute(element, "machine", machine)
    return text.text


def has_unlisted_ht(xml: str) -> bool:
    """Tell whether a running guest has several threads in a socket, and a checked list of features without ht."""
    cpu = parse_tree(xml).find("cpu[@check='full']")
    topology = None if cpu is None else cpu.find("topology")
    if topology is None or "ht" in read_cpu(cpu).required:
        return False
    return any(parse_number(topology.get(level, "1")) > 1 for level in ("dies", "clusters", "cores", "threads"))
