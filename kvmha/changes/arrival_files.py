"""What the nodes need of a guest of a backup before it is added: its firmware's state, and the command of its probe."""

from __future__ import annotations

from kvmha.admission import safety
from kvmha.description import node_files, render
from kvmha.guest_data import guest_files
from kvmha.host import CommandError
from kvmha.nodes.access import LOGIN_TIMEOUT_S, NodeAccess
from kvmha.policy.migrated_guest import PROBE_FOLDER
from kvmha.tools.pacemaker import cib

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from kvmha.changes.change import GuestChange
    from kvmha.host import Host
    from kvmha.tools.pacemaker.crm_mon import ClusterStatus

INSTALL = 'mkdir -p "${0%/*}" && cat >"$0.new" && chmod 755 "$0.new" && sync "$0.new" && mv "$0.new" "$0"'


def install_firmware(host: Host, planned: GuestChange, files: Mapping[str, bytes]) -> list[str]:
    """Give all nodes the guest's UEFI variables and TPM; return a sentence on each thing to know.

    Raises CommandError.
    """
    if not files:
        return []
    # They say how the libvirt of other nodes is reached.
    resource = cib.parse(render.render_guests(planned.after)).resource(planned.name)
    try:
        return guest_files.restore_firmware(
            host, planned.name, resource.params if resource else {}, planned.stored.xml, files
        )
    except OSError as error:
        raise CommandError((f"{error.filename}:",), f"cannot be written: {error.strerror}") from None


def install_probe(host: Host, planned: GuestChange, status: ClusterStatus) -> list[str]:
    """Write the command that asks the guest's service on all nodes; return a sentence on each node that lacks it."""
    path, notes = f"{PROBE_FOLDER}/{planned.name}", []
    access, online = NodeAccess(host, safety.own_node(host, status)), safety.list_online(status)
    for file in (each for each in node_files.list_node_files(planned.after) if each.path == path):
        text = render.Templates(planned.after).render(file.template, **file.words)
        for node in planned.guest.nodes or [each.name for each in planned.after.nodes]:
            try:
                if node not in online:
                    raise CommandError((node,), "is offline")
                access.host_of(node).run("sh", "-c", INSTALL, path, given=text, timeout=LOGIN_TIMEOUT_S)
            except CommandError as error:
                notes.append(f"its service is not checked on {node}: {error} (copy {path} there)")
    return notes
