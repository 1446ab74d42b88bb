"""libvirt's call of kvmha's hook, as far as packaging/libvirt/kvmha passes it on."""

from __future__ import annotations

from tests.sim.tools import libvirt_xml


def start(node, operation, definition):
    """Start the hook, and return its process; None for a guest that it does not look at."""
    xml = libvirt_xml.format_domain(definition, is_migratable=True)
    if " drbd_resources=" not in xml:
        return None
    phase = "begin" if operation == "migrate" else "end"
    return node.spawn(("/usr/lib/kvmha/libvirt-hook", definition.findtext("name"), operation, phase, "-"), given=xml)
