"""kvmha guest create: make a new guest from a disk image or an installer, and add it to the cluster."""

from __future__ import annotations

import sys

from kvmha.cli.guest_add import FAILED, add_planned
from kvmha.cli.guest_store import GuestStore
from kvmha.errors import UserError
from kvmha.firmware.paths import NVRAM, parse_paths
from kvmha.guests import change, definition, first_boot, live_description, new_disk, new_guest, remove
from kvmha.host import CommandError
from kvmha.interruption import Interruptible
from kvmha.policy.guest import GuestIdentity
from kvmha.tools import cib, meminfo, qemu_img, qemu_memory, qemu_process, virt_install, xorriso

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Mapping
    from typing import Any as Element

    from kvmha.guests.change import Author
    from kvmha.guests.new_disk import NewDisk
    from kvmha.guests.new_guest import NewGuest
    from kvmha.host import Host

PACKAGES = {virt_install.PROGRAM: "virtinst", qemu_img.PROGRAM: "qemu-utils", xorriso.PROGRAM: "xorriso"}
"""What is started here, and the Debian package that has it."""

DEFAULT_OS = {"image": "linux2022", "iso": "generic"}
"""What a machine is made for: a disk image has Linux; an installer may lack the drivers of virtio."""


def create_guest(args: argparse.Namespace, host: Host, root: Element, author: Author) -> int:
    """Make the guest that the arguments describe; return the exit code. Raises UserError if nothing was changed."""
    new = new_guest.parse(args.guest, args.fields)
    _refuse_missing_programs(host, new)
    seed = first_boot.read_seed(host, new)
    store = GuestStore(args, host, root)
    _refuse_known_guest(host, root, new.name)
    _refuse_unusable_node(host, new)
    live = cib.parse(cib.format_tree(root))
    disk = new_disk.find_disk(
        host, new, live_description.with_live_guests(store.described or live_description.describe(host, live), live),
        store.status, cib.format_tree(root), is_overwritten=args.overwrite,
    )  # fmt: skip
    machine = _make_machine(host, new, disk)
    xml = virt_install.without_drive(machine)
    planned = change.plan_addition(host, root, store.described, xml, new.fields, source=new.name, author=author)
    with new_disk.reserve(host, disk):
        store.check(planned, command="guest create")
        command = first_boot.write_note(host, new.name, args.fields)
    try:
        with Interruptible():
            store.say(f"{new.name}: writing {disk.path}")
            new_disk.fill(host, disk, new.image)
            if new.iso or seed:
                identity = GuestIdentity(name=new.name, uuid=planned.definition.uuid)
                _boot_once(args, host, store, new, identity, machine, seed)
    except (CommandError, OSError, KeyboardInterrupt) as error:
        first_boot.remove_note(host, new.name)
        reason = "interrupted" if isinstance(error, KeyboardInterrupt) else str(error)
        print(f"kvmha: {new.name}: never finished its first boot: {reason} ({command})", file=sys.stderr)
        if isinstance(error, KeyboardInterrupt):
            raise
        return FAILED
    return _add_to_cluster(args, host, new, xml, author)


def _refuse_missing_programs(host: Host, new: NewGuest) -> None:
    needed = [program for program in PACKAGES if program != xorriso.PROGRAM or new.has_seed]
    missing = [program for program in needed if host.which(program) is None]
    if missing:
        packages = " ".join(PACKAGES[program] for program in missing)
        raise UserError(f"not installed: {', '.join(missing)} (apt install {packages})")


def _refuse_known_guest(host: Host, root: Element, name: str) -> None:
    if cib.parse(cib.format_tree(root)).resource(name) is not None or name in change.read_definitions(root):
        raise UserError(
            f"{name}: the cluster has it already (expected a new name; kvmha guest remove {name} removes it)"
        )
    if definition.domains_at(host).kept_domain(name) is not None:
        remedy = f"kvmha guest add {name} gives it to the cluster; virsh destroy and undefine remove it"
        raise UserError(f"{name}: libvirt on {host.name()} has a domain of that name ({remedy})")


def _refuse_unusable_node(host: Host, new: NewGuest) -> None:
    if new.network != "none" and not host.exists(f"/sys/class/net/{new.network}"):
        raise UserError(f"{new.name}: network: no such bridge on {host.name()}: {new.network}")
    free_kib = meminfo.available_kib(host) if new.iso or new.has_seed else None
    if free_kib is not None and free_kib < new.memory_mib * 1024:
        # A guest that was started only to prove its backup ends when another one starts.
        free_kib += sum(qemu_memory.resident_kib(host, pid) for pid in qemu_process.find_guests_and_proofs(host)[1])
    if free_kib is not None and free_kib < new.memory_mib * 1024:
        numbers = f"{free_kib // 1024} MiB of memory free on {host.name()}, and its first boot needs {new.memory_mib}"
        raise UserError(f"{new.name}: {numbers} (run the command on another node)")


def _make_machine(host: Host, new: NewGuest, disk: NewDisk) -> str:
    """Return the definition with what stays the same at every start, and a CD drive. Raises UserError."""
    argv = virt_install.make_argv(
        new.name, memory_mib=new.memory_mib, vcpus=new.vcpus, network=new.network,
        osinfo=new.os or DEFAULT_OS["image" if new.image else "iso"], firmware=new.firmware,
        has_secure_boot=new.has_secure_boot, has_tpm=new.has_tpm,
    )  # fmt: skip
    try:
        xml = virt_install.make_definition(host, argv, disk.path, disk_format=disk.image_format, is_file=disk.is_file)
    except CommandError as error:
        raise UserError(f"{new.name}: {error} (nothing was changed)") from None
    if new.firmware == "bios" and NVRAM in parse_paths(xml):
        raise UserError(f"{new.name}: firmware: {new.os} needs UEFI (leave firmware out)")
    return definition.complete(host, xml)[0]


def _boot_once(
    args: argparse.Namespace, host: Host, store: GuestStore, new: NewGuest, identity: GuestIdentity, machine: str,
    seed: Mapping[str, str],
) -> None:  # fmt: skip
    """Boot the guest with the seed or the installer until it powers itself off. Raises CommandError."""
    medium = new.iso or first_boot.make_seed(host, identity, seed)
    console = f"virt-viewer --connect qemu+ssh://root@{host.name()}/system {new.name}"
    store.say(f"{new.name}: first boot{f'; install it now: {console}' if new.iso else ''}")
    try:
        xml = (virt_install.with_installer if new.iso else virt_install.with_seed)(machine, medium)
        first_boot.run(host, identity, xml, timeout=args.timeout * 60.0)
    finally:
        if seed:
            host.remove(medium)


def _add_to_cluster(args: argparse.Namespace, host: Host, new: NewGuest, xml: str, author: Author) -> int:
    """Add the finished guest as kvmha guest add does; until it is in the cluster its definition is in a file."""
    path = f"{remove.FOLDER}/{new.name}.new.xml"
    host.write(path, xml, mode=0o600)
    first_boot.remove_note(host, new.name)
    try:
        root = cib.parse_tree(cib.query(host))
        store = GuestStore(args, host, root)
        planned = change.plan_addition(host, root, store.described, xml, new.fields, source=new.name, author=author)
        code = add_planned(args, host, store, planned)
    except (UserError, CommandError) as error:
        print(f"kvmha: {new.name}: made, and not added: {error} (kvmha guest add {path} adds it)", file=sys.stderr)
        return FAILED
    host.remove(path)
    return code
