"""libvirt's calls of kvmha's hook, as far as packaging/libvirt-hook/kvmha passes them on to the handler."""

from __future__ import annotations

from kvmha import DUAL_PRIMARY_MARKS
from tests.sim.programs import installed
from tests.sim.tools import libvirt_xml
from tests.sim.tools.libvirt_constants import libvirtError

HOOK = "/etc/libvirt/hooks/qemu.d/kvmha"
HANDLER = "/usr/lib/kvmha/libvirt-hook"


@installed
class Hook:
    """Puts the hook on a node."""

    def __init__(self, node):
        node.files.put(HOOK, "", 0o755)


def migrate(node, definition):
    """Call the hook for a guest that is to arrive, before anything else is done for it. Raises libvirtError."""
    hook = _start(node, ("migrate", "begin"), definition)
    if hook is not None:
        node.world.wait_until(lambda: not hook.is_alive)
    if hook is not None and hook.rc:
        command = f"LC_ALL=C PATH={hook.env['PATH']} {HOOK} {' '.join(hook.argv[1:])}"
        end = f"exit status {hook.rc}" if hook.rc > 0 else f"fatal signal {-hook.rc}"
        message = f"internal error: Child process ({command}) unexpected {end}: {hook.err.text()}"
        raise libvirtError("HOOK_SCRIPT_FAILED", message, "HOOK")


def release(node, definition):
    """Start the hook for a QEMU that has ended."""
    # Not by the node's Host: the process that runs just now may be the dead client of this guest.
    marks = node.is_up and node.files.find(DUAL_PRIMARY_MARKS)
    if marks and marks.names():
        _start(node, ("release", "end"), definition)


def wait(node, name):
    """Wait for the hook of a guest, as the call does that has ended its QEMU."""
    for hook in [each for each in node.processes.values() if each.argv[:2] == (HANDLER, name)]:
        node.world.wait_until(lambda hook=hook: not hook.is_alive)


def _start(node, operation, definition):
    xml = libvirt_xml.format_domain(definition, is_migratable=True)
    if " drbd_resources=" not in xml or not node.files.find(HOOK):
        return None
    return node.spawn((HANDLER, definition.findtext("name"), *operation, "-"), given=xml)
