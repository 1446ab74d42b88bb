"""Make a new guest from a disk image or an installer, and add it to the cluster."""

from __future__ import annotations

import functools

from kvmha.admission import definition, safety
from kvmha.changes import change, guest_processor, live_description, node_offers
from kvmha.changes.addition import Addition, add_planned
from kvmha.changes.guest_store import claim_guests
from kvmha.changes.pool_guest import DiskOrder, PoolGuest, refuse_known_guest
from kvmha.description import render
from kvmha.errors import UserError
from kvmha.firmware.paths import NVRAM, find_local_paths, parse_paths
from kvmha.firmware.state import GuestFirmware
from kvmha.gather.guest_processes import libvirt_uri
from kvmha.guests import FOLDER, first_boot, installer, new_disk, new_guest
from kvmha.host import CommandError
from kvmha.operations import unfinished
from kvmha.operations.frame import SAME_COMMAND
from kvmha.operations.progress import Progress
from kvmha.pools import held_disks
from kvmha.storage.copier import DiskImage, copy_disk
from kvmha.tools.domain import parse_identity, sizes
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.guest_images import virt_install, xorriso
from kvmha.tools.pacemaker import cib
from kvmha.tools.qemu import qemu_img

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from kvmha.changes.change import GuestChange
    from kvmha.changes.guest_store import ChangeOptions, GuestStore
    from kvmha.guests.new_disk import NewDisk
    from kvmha.guests.new_guest import NewGuest
    from kvmha.host import Host

PACKAGES = {virt_install.PROGRAM: "virtinst", qemu_img.PROGRAM: "qemu-utils", xorriso.PROGRAM: "xorriso"}
"""What is started here, and the Debian package that has it."""

WOULD_BOOT = "would boot once outside the cluster, until it powers itself off"


def create_guest(
    host: Host, name: str, fields: Sequence[str], options: ChangeOptions, *, is_overwritten: bool, timeout_s: float,
    is_stopped: bool = False,
) -> Addition:  # fmt: skip
    """Make a guest; ``timeout_s`` is for its first boot. Raises UserError, CommandError."""
    new = new_guest.parse(name, fields)
    _refuse_missing_programs(host, new)
    seed = first_boot.read_seed(host, new.user_data, new.network_config)
    remedy = SAME_COMMAND if new.pool_size else "the same command with --overwrite makes it again"
    with claim_guests(host, options, new.name, details=new.image or new.iso, remedy=remedy) as (operation, store):
        if new.pool_size:
            guest = PoolGuest(operation, store, new.name, "create", fields, new.fields)
            return _create_in_pool(guest, new, seed, timeout_s, is_stopped=is_stopped)
        refuse_known_guest(host, store.live, new.name)
        _refuse_unusable_node(host, new)
        described = store.described or live_description.describe(host, store.live.records)
        described = live_description.with_live_guests(described, store.live.records)
        disk = new_disk.find_disk(host, new, described, store.status, store.live.text, is_overwritten=is_overwritten)
        machine = _make_fitting_machine(store, new, disk.path, disk.image_format, is_file=disk.is_file)
        planned = _plan_addition(store, new, machine)
        store.check(planned, future_files=() if disk.is_there else (disk.path,))
        if not operation.proceed(by_transaction=True):
            return _report_plan(store, planned, disk, boots=bool(new.iso or seed))
        if not disk.is_there:
            with new_disk.reserve(host, disk):
                store.refuse(list(store.find_node_objections(planned, store.live.edited(planned.apply))))
        operation.note_change()
        operation.remedy, load = unfinished.write_note(host, new.name, fields), store.describe_load()
        try:
            options.report(f"{new.name}: writing {disk.path}")
            new_disk.fill(host, disk, new.image, Progress(host, options.report, f"{new.name}: writing").update)
            if new.iso or seed:
                _boot_once(store, new, machine, seed, timeout_s)
                _copy_firmware(store, planned, machine)
            # Until it is in the cluster its definition is in a file.
            path = f"{FOLDER}/{new.name}.new.xml"
            host.write(path, virt_install.without_drive(machine), mode=0o600)
            operation.remedy = f"it is made, and kvmha guest add {path} adds it"
        finally:
            unfinished.remove_note(host, new.name)
        held_disks.release([disk.resource])
        store.read()
        planned, is_admitted = _plan_addition(store, new, machine), store.describe_load() == load
        addition = add_planned(operation, store, planned, is_stopped=is_stopped, is_admitted=is_admitted)
        safety.confirm_majority(host)
        host.remove(path)
        return addition


def _plan_addition(store: GuestStore, new: NewGuest, machine: str) -> GuestChange:
    xml, author = virt_install.without_drive(machine), store.options.author
    return change.plan_addition(
        store.host, store.live, store.described, xml, new.fields, source=new.name, author=author
    )


def _query_stamp(host: Host, new: NewGuest, seed: Mapping[str, str]) -> str:
    """Return a word that is another one once the image or the seed has changed; nothing if the image is gone."""
    try:
        return repr((host.size(new.image or new.iso), host.changed_at(new.image or new.iso), sorted(seed.items())))
    except OSError:
        return ""


def _create_in_pool(
    guest: PoolGuest, new: NewGuest, seed: Mapping[str, str], timeout_s: float, *, is_stopped: bool
) -> Addition:
    """Make a guest on a new disk of a pool, or continue with that."""
    host, options = guest.host, guest.options
    guest.pools.storage(new.pool)
    guest.hold_disks()
    guest.set_source("its image or a file for cloud-init", _query_stamp(host, new, seed))
    if added := guest.find_added(trusts_unknown=True):
        return added
    _refuse_unusable_node(host, new)
    image_format, image_size = new_disk.read_image(host, new)
    new_disk.refuse_larger_image(new, image_size, new.pool_size)
    needed = new_disk.measure_data(host, new.image, image_format) if new.image else 0
    machine = _make_fitting_machine(guest.store, new, virt_install.STAND_IN, "raw", is_file=True)
    (target,) = parse_hard_disks(machine)
    guest.plan([DiskOrder(target=target, size=new.pool_size, pool=new.pool, needed=needed)])
    planned = guest.check(virt_install.without_drive(machine))
    if not guest.operation.proceed():
        guest.store.report_definition(planned)
        guest.report_disks()
        if (new.iso or seed) and not guest.is_filled:
            options.report(f"{new.name}: {WOULD_BOOT}")
        return Addition(guest=new.name, result="added")
    guest.reserve()
    guest.make()
    machine, (disk,) = guest.define(machine), guest.disks
    if not guest.is_filled:
        if new.image:
            options.report(f"{new.name}: writing {disk.source}")
            progress = Progress(host, options.report, f"{new.name}: writing")
            copy_disk(
                host, DiskImage(path=new.image, image_format=image_format),
                guest.pools.storage(disk.pool).image(disk), image_size, on_progress=progress.update,
            )  # fmt: skip
        if new.iso or seed:
            _boot_once(guest.store, new, machine, seed, timeout_s)
            _copy_firmware(guest.store, planned, machine)
        if new.iso:
            guest.mark_filled()
    return guest.add(virt_install.without_drive(machine), is_stopped=is_stopped)


def _report_plan(store: GuestStore, planned: GuestChange, disk: NewDisk, *, boots: bool) -> Addition:
    """Report what would be done."""
    name, report = planned.name, store.options.report
    store.report_definition(planned)
    if disk.is_there:
        report(f"{name}: {disk.path} would be overwritten")
    else:
        report(f"{name}: {disk.path} would be made (not checked: whether the other nodes see it)")
    if boots:
        report(f"{name}: {WOULD_BOOT}")
    return Addition(guest=name, result="added", completed=planned.notes)


def _refuse_missing_programs(host: Host, new: NewGuest) -> None:
    needed = [program for program in PACKAGES if program != xorriso.PROGRAM or new.has_seed]
    missing = [program for program in needed if host.which(program) is None]
    if missing:
        packages = " ".join(PACKAGES[program] for program in missing)
        raise UserError(f"not installed: {', '.join(missing)} (apt install {packages})")


def _refuse_unusable_node(host: Host, new: NewGuest) -> None:
    if new.network != "none" and not host.exists(f"/sys/class/net/{new.network}"):
        raise UserError(f"{new.name}: network: no such bridge on {host.name()}: {new.network}")
    if new.iso or new.has_seed:
        first_boot.refuse_no_memory(host, new.name, new.memory_mib)


def _make_fitting_machine(store: GuestStore, new: NewGuest, path: str, image_format: str, *, is_file: bool) -> str:
    """Return the definition for the guest's system and its nodes. Raises UserError."""
    if new.iso and not new.os:
        new = new.replace(os=_choose_os(store, new))
    chipset = guest_processor.choose_chipset(store, new.processor)
    xml = _make_machine(store.host, new, path, image_format, is_file=is_file, chipset=chipset)
    xml = guest_processor.fit_new_guest(store, new.name, xml, new.processor, new.fields)
    return node_offers.fit_to_nodes(store, new.name, xml, new.fields, is_windows=virt_install.is_windows(xml))


def _choose_os(store: GuestStore, new: NewGuest) -> str:
    guessed = installer.guess(store.host, new.iso)
    # libosinfo takes the installer of Windows 10 for that of 11, which needs UEFI.
    is_overruled = guessed == installer.WINDOWS and new.firmware == "bios"
    if not is_overruled and (detected := installer.detect(store.host, new.iso)):
        return detected
    other = "os=generic if it finds no disk" if guessed == installer.LINUX else "os=win11 for UEFI and a TPM"
    store.options.report(f"{new.name}: its installer is taken for {guessed} (os= names another system; {other})")
    return guessed


def _make_machine(host: Host, new: NewGuest, path: str, image_format: str, *, is_file: bool, chipset: str = "") -> str:
    """Return the definition with what stays the same at every start, and a CD drive. Raises UserError."""
    argv = virt_install.make_argv(
        new.name, memory_mib=new.memory_mib, vcpus=new.vcpus, network=new.network,
        osinfo=new.os or installer.LINUX, firmware=new.firmware,
        has_secure_boot=new.has_secure_boot, has_tpm=new.has_tpm,
    )  # fmt: skip
    # Secure Boot has named its own.
    argv += ("--machine", chipset) if chipset and "--machine" not in argv else ()
    try:
        xml = virt_install.make_definition(host, argv, path, disk_format=image_format, is_file=is_file)
    except CommandError as error:
        raise UserError(f"{new.name}: {error}") from None
    if new.firmware == "bios" and NVRAM in parse_paths(xml):
        raise UserError(f"{new.name}: firmware: {new.os} needs UEFI (leave firmware out)")
    return definition.complete(host, sizes.with_room(xml))[0]


def _boot_once(store: GuestStore, new: NewGuest, machine: str, seed: Mapping[str, str], timeout_s: float) -> None:
    """Boot the guest with the seed or the installer until it powers itself off. Raises CommandError."""
    host, identity = store.host, parse_identity(machine.encode())
    medium = new.iso or first_boot.make_seed(host, identity, seed)
    console = f"kvmha guest console {new.name} --vnc, on this node"
    store.options.report(f"{new.name}: first boot{f'; install it now: {console}' if new.iso else ''}")
    try:
        xml = (virt_install.with_installer if new.iso else virt_install.with_seed)(machine, medium)
        first_boot.run(host, identity, xml, timeout=timeout_s)
    finally:
        if seed:
            host.remove(medium)


def _copy_firmware(store: GuestStore, planned: GuestChange, machine: str) -> None:
    """Give the other nodes the UEFI variables and the TPM of the first boot: this one may be lost before the next."""
    host, name, files = store.host, planned.name, find_local_paths(store.host, machine)
    if not files:
        return
    rendered = cib.parse(render.render_guests(planned.after))
    peer_uri = functools.partial(libvirt_uri, rendered.effective(change.find_guest(rendered, name)).params)
    firmware = GuestFirmware(host, name, parse_identity(machine.encode()).uuid, files, peer_uri=peer_uri)
    try:
        lacking = firmware.copy_own(is_trusted=True)
    except (CommandError, OSError) as error:
        # That is no reason to install the guest again: the agent copies them when it runs.
        lacking = {"the other nodes": str(error)}
    for node, reason in lacking.items():
        store.options.warn(f"{name}: no copy of its {firmware.what} on {node}: {reason}")
