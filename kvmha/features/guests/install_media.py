"""How the installer of a new guest, and its drivers, get to each node that may run it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
from kvmha.actions.images import catalog, node_copies
from kvmha.actions.images.add import ImageRequest, add_image
from kvmha.actions.images.remove import remove_image
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests.new_guest import NewGuest
from kvmha.host import CommandError, Host
from kvmha.remedy import advise, with_remedy
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.domain import boot_order, drives
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.linux import mountinfo
from kvmha.tools.pacemaker.cib import Cib

ROLES = {"iso": "installer", "drivers": "drivers"}
"""By field, in the order of the guest's drives."""


def resolve_names(store: GuestStore, new: NewGuest) -> NewGuest:
    """Return a guest with paths in place of the names of images. Raises UserError."""
    here = store.live.here
    paths: dict[str, Any] = {}
    for field in ("image", *ROLES):
        value: str = getattr(new, field)
        if value and catalog.is_meant(store.host, store.live.records, value):
            kind, nodes = (catalog.DISK, (here,)) if field == "image" else (catalog.ISO, ())
            paths[field] = node_copies.provide(store, value, kind, option=f"{new.name}: {field}", nodes=nodes).path
        elif value and field in ROLES:
            paths[field] = os.path.abspath(value)
    return new.replace(**paths)


def name_copy(guest: str, field: str) -> str:
    """Return the name of the image that a file becomes which not all nodes of its guest have."""
    return f"{guest}-{ROLES[field]}.iso"


def list_unshared(host: Host, new: NewGuest, uris: Mapping[str, str]) -> list[str]:
    """Return the fields whose files the nodes of these libvirts do not read from the same server as this one."""
    others = [uri for uri in uris.values() if uri != libvirt_access.LIBVIRT_URI]
    paths = {field: getattr(new, field) for field in ROLES if others and getattr(new, field)}
    return [field for field, path in paths.items() if not (catalog.name_image(path) or _is_shared(host, path, others))]


def _is_shared(host: Host, path: str, uris: Iterable[str]) -> bool:
    mount = mountinfo.resolve_path(host, path, mountinfo.read(host))[1]
    (folder, file) = os.path.split(path)
    if mount is None or not mount.may_hang:
        return False
    try:
        folders = [libvirt_access.connect(host, uri).read_folder(folder) for uri in uris]
    except CommandError:
        return False
    return all(each is not None and file in each.names for each in folders)


def find_obstacle(store: GuestStore, new: NewGuest, fields: Collection[str]) -> str:
    """Return why the files of these fields cannot become images of the cluster; nothing if they can."""
    size = sum(store.host.size(getattr(new, field)) for field in fields)
    for image in catalog.read(store.live.records).values():
        if image.made_for != new.name and image.name in (name_copy(new.name, field) for field in fields):
            return f"the cluster has another image {image.name}"
    access = store.live.access
    for node, answer in node_copies.query(access, store.live.records, store.live.list_online()).items():
        if answer.error or (answer.has_libvirt and answer.room < size):
            return f"{node}: {answer.error or f'not enough free space in {IMAGE_FILES.path}'}"
    return ""


def copy_files(store: GuestStore, new: NewGuest, fields: Iterable[str]) -> NewGuest:
    """Return a guest whose files of these fields have become images. Raises UserError, CommandError."""
    host = store.host
    options = store.options
    for field in fields:
        request = ImageRequest(source=getattr(new, field), name=name_copy(new.name, field), made_for=new.name)
        if _is_copy(store.live.records, request.name, new.name):
            # An earlier attempt has left it, perhaps of another file; adding refuses that if it is still in use.
            with contextlib.suppress(UserError):
                remove_image(host, request.name, options)
        copy: dict[str, Any] = {field: add_image(host, request, options).image.path}
        new = new.replace(**copy)
    return new


def _is_copy(live: Cib, name: str, guest: str) -> bool:
    """Tell whether guest create has made an image: a user's may have the same name."""
    return any((image.name, image.made_for) == (name, guest) for image in catalog.read(live).values())


def remove_copy(host: Host, guest: str, options: ChangeOptions) -> None:
    """Remove the image that was made of a guest's installer, if there is one."""
    name = name_copy(guest, "iso")
    try:
        if _is_copy(LiveCluster(host).require().records, name, guest):
            remove_image(host, name, options.replace(command="image remove"))
    except (UserError, CommandError) as error:
        options.warn(
            with_remedy(
                f"{name}: cannot remove this installer image: {error}",
                advise(f"kvmha image remove {name}", condition="later, run"),
            )
        )


def with_media(machine: str, new: NewGuest, *, has_installer: bool = True) -> str:
    """Return a definition with the installer and the drivers in its drives.

    The disk comes first: the firmware passes over it while it is empty, and boots it after each of the installer's
    restarts, on any node and with nobody watching.
    """
    targets = [drive.target for drive in drives.list_drives(machine)]
    for target, path in zip(targets, (new.iso * has_installer, new.drivers)):
        machine = drives.with_medium(machine, target, path, is_optional=True)
    if not has_installer:
        return machine
    return boot_order.with_installer(boot_order.with_order(machine, [*parse_hard_disks(machine), targets[0]]), new.iso)
