"""DRBD disks that a guest is no longer to have, and that its QEMU still has open.

Invariant: the guest stays tied to such a disk. Else the cluster would stop the disk below it, which fails and gets the
node fenced. The configuration names these disks, so that their ties can go once QEMU has let go.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kvmha.actions.admission import libvirt_access
from kvmha.cluster.description.fields import DrbdResource
from kvmha.cluster.description.guest_sizes import DRBD_DEVICE, drbd_resource
from kvmha.cluster.state.guest_processes import read_identity
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, Host
from kvmha.store.blocks import OPEN_DISKS
from kvmha.tools.domain import parse_tree
from kvmha.tools.libvirt.disk_changes import DiskChanges
from kvmha.tools.pacemaker.cib import Cib, Element, Resource, own_properties


def read(live: Cib | Element) -> set[str]:
    """Return the disks that a guest is tied to only because its QEMU has them."""
    return set(OPEN_DISKS.list_texts(own_properties.read(live, OPEN_DISKS)))


def write(root: Element, *, add: Collection[str] = (), remove: Collection[str] = ()) -> None:
    """Change which disks those are."""
    before = read(root)
    after = before.difference(remove).union(add)
    if after != before:
        own_properties.write(root, OPEN_DISKS, {OPEN_DISKS.name_of(name): "true" for name in sorted(after)})


def list_named(xml: str, resources: Iterable[DrbdResource]) -> set[str]:
    """Return the DRBD resources that a definition names, also as the target of a copy or below an overlay."""
    numbers = [(each.minor, each.name) for each in resources]
    sources = parse_tree(xml).iterfind("devices/disk//source")
    paths = [source.get("dev") or source.get("file") or "" for source in sources]
    named = {drbd_resource(path, numbers) for path in paths} - {""}
    is_any_unknown = any(DRBD_DEVICE.fullmatch(path) and not drbd_resource(path, numbers) for path in paths)
    # The number of a resource that is not up on this node is not known.
    return named | {name for minor, name in numbers if minor < 0 and is_any_unknown}


def find_open(host: Host, guest: Resource, disks: Collection[str], resources: Iterable[DrbdResource]) -> set[str]:
    """Return those of the disks that a guest has open, or may have. Raises CommandError if no cluster answers."""
    if not disks:
        return set()
    seen = LiveCluster(host).status.resource(guest.id)
    if seen is None or not seen.is_managed or seen.pending not in ("", "Monitoring") or len(seen.nodes) > 1:
        return set(disks)
    if not seen.nodes:
        # It may go on from its saved memory, with the disks that it had.
        return set(disks) if guest.params.get("snapshot") else set()
    uri = libvirt_access.node_uri(host, guest.params, seen.nodes[0])
    try:
        libvirt = DiskChanges(host, uri, lambda: libvirt_access.LIBVIRT_TIMEOUT_S)
        xml = libvirt.query_running(read_identity(host, guest.params))
    except CommandError:
        return set(disks)
    return list_named(xml, resources).intersection(disks)
