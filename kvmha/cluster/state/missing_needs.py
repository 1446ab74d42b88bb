"""What a node lacks for a guest: one list of what the guest needs, and one judgement.

A node is looked at in one of several ways, and none of them shows everything. What a view does not show is not missing.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Sequence

from kvmha.host import Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.networks.vlan_bridges import find_needed
from kvmha.storage.disks import POOL_FOLDERS, find_disks
from kvmha.storage.image_files import read_named_files
from kvmha.tools.domain import find_attribute, parse_nvram, parse_tree
from kvmha.tools.domain.disks import Disk, Image, parse_disks
from kvmha.tools.domain.host_devices import UsbDevice
from kvmha.tools.domain.start_needs import StartNeeds, parse_start_needs
from kvmha.tools.libvirt import Libvirt
from kvmha.tools.libvirt.start_objects import StartObjects
from kvmha.tools.linux import stat, usb_devices

NOT_LISTED = ("/dev/", "/sys/", "/run/", "/var/run/", "/usr/bin/", "/usr/libexec/")
"""libvirt lists no devices and no sockets, and looks for its emulator itself. Each node's own report has these."""


def list_needs(host: Host, xml: str, *, without: Collection[str] = ()) -> StartNeeds:
    """Return what a guest needs on any node, ``without`` some disks. Raises DomainXmlError; storage can hang it.

    The images below a disk are those that this node finds there.
    """
    disks = [disk for disk in parse_disks(xml) if not disk.is_optional and disk.path not in without]
    return _add_files(parse_start_needs(xml), _list_named_files(host, disks), without)


def list_own_needs(host: Host, xml: str, base: str = "", *others: str, made: str = "") -> StartNeeds:
    """Return those, and what follows from the pools and the firmware's files of this node.

    ``base`` is the image on top of which the start makes the image ``made``; ``others`` are needed as well.
    """
    disks = [disk for disk in find_disks(host, xml) if not disk.is_optional and not (made and disk.path == made)]
    if base:
        disks.append(Disk(image=Image(path=base, image_format="qcow2")))
    volumes = [image for disk in disks for image in disk.images if image.volume]
    # Those of other pools may appear once the pool is started.
    files = [*others, *(image.path for image in volumes if host.exists(f"{POOL_FOLDERS[0]}/{image.pool}.xml"))]
    template = find_attribute(parse_tree(xml), "os/nvram", "template")
    if template and _is_absent(host, parse_nvram(xml)):
        files.append(template)
    return _add_files(parse_start_needs(xml), (*files, base, *_list_named_files(host, disks)), (made,))


def _list_named_files(host: Host, disks: Iterable[Disk]) -> list[str]:
    return [path for disk in disks for path in read_named_files(host, disk).paths]


def _add_files(needs: StartNeeds, files: Iterable[str], without: Collection[str]) -> StartNeeds:
    paths = dict.fromkeys((*needs.files, *files))
    return needs.replace(files=tuple(path for path in paths if path and path not in without))


def find_missing(needs: StartNeeds, view: NodeView) -> tuple[str, ...]:
    """Return what a node lacks, as far as a view shows it. It is asked only for what is needed; raises as it does."""
    missing: list[str] = []
    if needs.files:
        missing += view.find_absent(needs.files)
    if needs.links and (links := view.list_links()):
        missing += (f"bridge {name}" for name in needs.links if find_needed(name, links) not in links)
    if needs.usb_devices and (present := view.list_usb_devices()) is not None:
        missing += usb_devices.find_missing(needs.usb_devices, present)
    if needs.needs_libvirt:
        missing += view.find_missing_objects(needs)
    return tuple(dict.fromkeys(name.encode(errors="surrogateescape").decode(errors="replace") for name in missing))


class NodeView:
    """A way to look at a node. This one shows nothing."""

    def find_absent(self, paths: Sequence[str]) -> Iterable[str]:
        """Return the paths at which the node is seen to have nothing."""
        return ()

    def list_links(self) -> Collection[str]:
        """Return its bridges and other interfaces; none if they are not known."""
        return ()

    def list_usb_devices(self) -> Sequence[UsbDevice] | None:
        """Return its USB devices; None if they are not known."""
        return None

    def find_missing_objects(self, needs: StartNeeds) -> Iterable[str]:
        """Return the pools, volumes, secrets, networks and filters that its libvirt lacks."""
        return ()


class OwnView(NodeView):
    """The files, links and devices of this node."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def find_absent(self, paths: Sequence[str]) -> Iterable[str]:
        """Look as this user."""
        return [path for path in paths if _is_absent(self._host, path)]

    def list_links(self) -> Collection[str]:
        """Ask the kernel."""
        return self._host.list_names("/sys/class/net")

    def list_usb_devices(self) -> Sequence[UsbDevice]:
        """Ask the kernel."""
        return usb_devices.read(self._host)


class SshView(NodeView):
    """The files and devices of a node on which root can log in. Raises CommandError."""

    def __init__(self, access: NodeAccess, node: str, timeout: float) -> None:
        self._access = access
        self._node = node
        self._timeout = timeout

    def find_absent(self, paths: Sequence[str]) -> Iterable[str]:
        """Look with one command."""
        absent = self._run(stat.absent_argv(tuple(paths))).splitlines()
        return [path for path in paths if path in absent]

    def list_usb_devices(self) -> Sequence[UsbDevice]:
        """Ask its kernel."""
        return usb_devices.parse(self._run(usb_devices.LIST_ARGV))

    def _run(self, argv: Sequence[str]) -> str:
        return self._access.run(self._node, *argv, timeout=self._timeout).out


class ObjectsView(NodeView):
    """The objects of a node's libvirt; with ``starts_resources`` they need not be active. Raises LibvirtError."""

    def __init__(self, libvirt: StartObjects, *, starts_resources: bool) -> None:
        self._objects = libvirt
        self._starts_resources = starts_resources

    def find_missing_objects(self, needs: StartNeeds) -> Iterable[str]:
        """Ask libvirt."""
        return self._objects.find_missing(needs, starts_resources=self._starts_resources)


class LibvirtView(ObjectsView):
    """The objects, regular files and links of another node, for which only its libvirt has to answer."""

    def __init__(self, host: Host, libvirt: Libvirt, *, starts_resources: bool) -> None:
        super().__init__(libvirt, starts_resources=starts_resources)
        self._host = host
        self._libvirt = libvirt

    def find_absent(self, paths: Sequence[str]) -> Iterable[str]:
        """List their folders."""
        files = [os.path.normpath(path) for path in paths if not path.startswith(NOT_LISTED)]
        folders = {path: self._libvirt.read_folder(path) for path in sorted(set(map(os.path.dirname, files)))}
        for file in files:
            folder = folders[os.path.dirname(file)]
            if (folder is None or os.path.basename(file) not in folder.names) and not self._is_special(file):
                yield file

    def list_links(self) -> Collection[str]:
        """Ask libvirt."""
        return self._libvirt.links() or ()

    def _is_special(self, path: str) -> bool:
        """Tell whether this node has something at a path that libvirt would not list, such as a socket."""
        return self._host.exists(path) and self._host.kind(path) not in ("file", "folder")


def _is_absent(host: Host, path: str) -> bool:
    """Tell whether there is nothing at a path, as far as this user can see."""
    try:
        host.kind(path)
    except PermissionError:
        return False
    except (OSError, ValueError):
        return True
    return False
