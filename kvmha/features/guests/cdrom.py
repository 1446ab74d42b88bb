"""Put an ISO image into a guest's CD drive, or eject it.

The definition changes before the running guest does, so a medium that the guest has lost is not back after a crash.
"""

from __future__ import annotations

import functools
import os
from typing import Literal

from kvmha.actions.command_frame.frame import UnfinishedError
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.images import catalog, node_copies
from kvmha.errors import UserError, no_such
from kvmha.features.guests.live_guest import LiveGuest, claim_devices
from kvmha.host import Host
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import addresses, boot_order, disk_elements, drives, parse_tree
from kvmha.tools.domain.disks import parse_disks
from kvmha.tools.domain.drives import Drive
from kvmha.tools.domain.next_start import BOOT_ONCE
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.libvirt.device_changes import LOCKED

MediumResult = Literal["inserted", "ejected", "unchanged", "waiting"]


class MediumChange(Record):
    """What a command has done with a drive; in a dry run, what it would do."""

    guest: str
    drive: str
    """Its target; empty for a guest without one."""
    source: str
    """The path of its medium; empty for none."""
    result: MediumResult
    """inserted, ejected or unchanged; waiting if it holds from the guest's next start on."""
    boot_once: bool = False


def change_medium(
    host: Host,
    name: str,
    image: str,
    options: ChangeOptions,
    *,
    drive: str = "",
    boots_once: bool = False,
    is_forced: bool = False,
) -> MediumChange:
    """Insert an image by its name or path, or for none eject the medium. Raises UserError, CommandError."""
    with claim_devices(host, name, options, image or "--eject", drive) as guest:
        path = _find_path(guest, image) if image else ""
        target = _choose_drive(guest, path, drive)
        xml = guest.xml
        if boots_once and (parse_tree(xml).findtext("on_reboot") or "restart").strip() == "destroy":
            remedy = "change the boot order instead, with " + advise(
                f"kvmha guest set {name} boot=ORDER", blanks=["boot=ORDER"]
            )
            raise UserError(
                about(name, "--boot-once needs a reset, but its <on_reboot> turns a reset into a power-off"), remedy
            )
        if not target and path:
            xml, target = _add_drive(guest)
        if known := catalog.name_image(path):
            node_copies.provide(guest.store, known, catalog.ISO, option=name, nodes=guest.allowed_nodes)
        xml = _with_medium(xml, target, path)
        xml = xml if boot_order.has_installer(xml) else boot_order.with_installer(xml, "")
        if boots_once or boot_order.read_boot_once(xml) == target:
            xml = boot_order.with_boot_once(xml, target if boots_once else "")
        is_changed = xml != guest.xml and guest.store_devices(xml, (), functools.partial(catalog.require, path))
        running = _find_drive(guest.running_xml, target)
        is_behind = bool(guest.node) and (_differs(running, path) if running is not None else bool(path))
        obstacle = _change_running(guest, target, path, is_forced=is_forced) if is_behind else ""
        result: MediumResult = "unchanged" if not (is_changed or is_behind) else "inserted" if path else "ejected"
        outcome = MediumChange(guest=name, drive=target, source=path, result=result, boot_once=boots_once)
        _report(guest, outcome, obstacle)
        return outcome.replace(result="waiting") if obstacle else outcome


def _find_path(guest: LiveGuest, word: str) -> str:
    if catalog.is_meant(guest.host, guest.live.records, word):
        return catalog.find(guest.live.records, word, option=guest.name).path
    path = os.path.abspath(word)
    if not path.isprintable():
        raise UserError(about(guest.name, f"not a path: {word!r} (expected an image of kvmha image list, or a file)"))
    if guest.host.exists(path) and guest.host.kind(path) == "folder":
        raise UserError(about(guest.name, f"{path} is a folder (expected an ISO image)"))
    if any(disk.path == path and not disk.is_drive for disk in parse_disks(guest.xml)):
        raise UserError(about(guest.name, f"{path} is one of its disks (expected an ISO image)"))
    return path


def _find_drive(xml: str, target: str) -> Drive | None:
    return next((drive for drive in drives.list_drives(xml) if drive.target == target), None)


def _differs(drive: Drive, path: str) -> bool:
    return drive.source != path or (bool(path) and drive.is_open)


def _with_medium(xml: str, target: str, path: str) -> str:
    drive = _find_drive(xml, target)
    if drive is None or not _differs(drive, path):
        return xml
    # A node that was away gets its copy of an image some time after its return.
    return drives.with_medium(xml, target, path, is_optional=bool(catalog.name_image(path)))


def _choose_drive(guest: LiveGuest, path: str, wanted: str) -> str:
    """Return the target of the drive that is meant; empty if there is none. Raises UserError if several may be."""
    defined = drives.list_drives(guest.xml)
    running = drives.list_drives(guest.running_xml)
    # A drive that only the running guest has can still be emptied.
    targets = list(dict.fromkeys(drive.target for drive in (*defined, *(() if path else running))))
    if wanted and wanted not in targets:
        raise no_such("drive", wanted, targets, option=guest.name)
    loaded = {drive.target: drive.source for drive in (*running, *defined) if drive.source and drive.target in targets}
    if path:
        same = [drive.target for drive in defined if drive.source == path]
        choice = (same or [target for target in targets if target not in loaded])[:1] or targets
    else:
        choice = [target for target in targets if target in loaded] or targets[:1]
    if len(choice) > 1 and not wanted:
        media = ", ".join(f"{target} has {_name_medium(loaded[target])}" for target in choice)
        raise UserError(about(guest.name, f"has several drives: {media} (name one: --drive {choice[0]})"))
    return wanted or next(iter(choice), "")


def _add_drive(guest: LiveGuest) -> tuple[str, str]:
    """Return the definition with a first drive, and its target: on a SCSI bus if the guest has one, to be plugged."""
    has_scsi = ("scsi", 0) in addresses.list_controllers(parse_tree(guest.xml))
    taken = [disk.target for disk in parse_disks(guest.running_xml)] if guest.node else []
    try:
        return drives.add_drive(guest.xml, bus="scsi" if has_scsi else "", taken=taken)
    except drives.BusFullError as error:
        remedy = "add one on another bus with " + advise(f"kvmha guest edit {guest.name}")
        raise UserError(about(guest.name, f"has no CD drive, and its {error} bus is full"), remedy) from None


def _change_running(guest: LiveGuest, target: str, path: str, *, is_forced: bool) -> str:
    """Give the running guest the medium; return why that has to wait for the next start."""
    running = _find_drive(guest.running_xml, target)
    if running is None:
        element = disk_elements.find_element(guest.xml, target)
        if element is None or disk_elements.find_bus(guest.xml, target) != "scsi":
            return "the running guest has no such drive, and only a SCSI drive can be added while it runs"
        return guest.plug(element) if guest.operation.proceed() else ""
    # libvirt closes the tray only behind another medium.
    media = ("", path) if running.source == path else (path,)
    for medium in media:
        element = disk_elements.find_element(_with_medium(guest.running_xml, target, medium), target)
        try:
            if element is not None and guest.operation.proceed():
                guest.libvirt.update(guest.identity, element, is_forced=is_forced)
        except LibvirtError as error:
            if LOCKED not in str(error):
                raise
            state = f"its definition has {_name_medium(path)} already, but the running guest is unchanged"
            remedy = "unmount the medium in the guest and repeat the command, or add --force"
            raise UnfinishedError(about(guest.name, f"has locked the tray of {target}; {state} ({remedy})")) from None
    return ""


def _name_medium(source: str) -> str:
    return catalog.name_image(source) or source or "no medium"


def _report(guest: LiveGuest, change: MediumChange, obstacle: str) -> None:
    name = guest.name
    report = guest.options.report
    medium = _name_medium(change.source)
    if not change.drive:
        report(f"{name}: unchanged, it has no CD drive")
    elif obstacle:
        guest.report_waiting(f"{change.drive} has {medium}", obstacle)
    elif change.result == "unchanged":
        report(f"{name}: unchanged, {change.drive} has {medium}")
    else:
        what = f"{medium} in {change.drive}" if change.source else f"the medium of {change.drive}"
        report(f"{name}: {what} {'would be ' if guest.options.is_dry_run else ''}{change.result}")
    if change.boot_once:
        command = advise(f"kvmha guest {'restart' if guest.node else 'start'} {name}")
        report(with_remedy(f"{name}: {BOOT_ONCE.format(change.drive)}", command))
