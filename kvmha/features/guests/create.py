"""Make a new guest from a disk image or an installer, and add it to the cluster."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Mapping, Sequence

from kvmha.actions.admission import definition, safety
from kvmha.actions.command_frame import unfinished
from kvmha.actions.command_frame.frame import SAME_COMMAND, Operation
from kvmha.actions.command_frame.progress import Progress
from kvmha.actions.guest_config import change, guest_ports, guest_processor, live_description, node_offers
from kvmha.actions.guest_config.addition import Addition, add_planned
from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore, claim_guests
from kvmha.actions.guest_config.pool_guest import DiskRequest, PoolGuest, refuse_known_guest
from kvmha.actions.images import catalog
from kvmha.actions.images.formats import DiskFile
from kvmha.actions.pools import held_disks
from kvmha.cluster.state.guest_identity import effective_params
from kvmha.cluster.state.guest_processes import libvirt_uri
from kvmha.errors import UserError
from kvmha.features.guests import first_boot, install_media, installation, installer, new_disk, new_guest
from kvmha.features.guests.new_guest import NewGuest
from kvmha.features.guests.seed import Seed
from kvmha.firmware.paths import NVRAM, find_local_paths, parse_paths
from kvmha.firmware.state import GuestFirmware
from kvmha.host import CommandError, Host
from kvmha.policy.imports import boot_choice
from kvmha.policy.imports.boot_choice import Choice, DiskContent
from kvmha.remedy import about, advise, with_remedy
from kvmha.storage.copier import DiskImage, copy_disk
from kvmha.store.files import GUEST_FILES
from kvmha.tools import openssl
from kvmha.tools.domain import boot_order, drives, interfaces, new_machine, parse_identity, sizes
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.guest_images import virt_install, xorriso
from kvmha.tools.network import bridges
from kvmha.tools.pacemaker import cib
from kvmha.tools.packages.package_names import advise_install
from kvmha.tools.qemu import qemu_img

PACKAGES = {
    virt_install.PROGRAM: "virtinst",
    qemu_img.PROGRAM: "qemu-utils",
    xorriso.PROGRAM: "xorriso",
    openssl.PROGRAM: "openssl",
}
"""What is started here, and the Debian package that has it."""


def create_guest(
    host: Host,
    name: str,
    fields: Sequence[str],
    options: ChangeOptions,
    *,
    is_overwritten: bool,
    timeout_s: float,
    is_stopped: bool = False,
    waits: bool = True,
) -> tuple[Addition, bool]:
    """Make a guest; return it, and whether its installer is still in its drive. Raises UserError, CommandError.

    ``timeout_s`` is for its first boot, or its installation.
    """
    new = new_guest.parse(name, fields)
    _refuse_missing_programs(host, new)
    seed = Seed(host, new.name, new.seed, options.report)
    if "user" in new.seed and not new.seed.keys() & {"ssh-key", "password-file", "user-data"}:
        options.report(f"{name}: {new.seed['user']} will not be able to log in (give ssh-key= or password-file=)")
    remedy = SAME_COMMAND if new.pool_size else "the same command with --overwrite makes it again"
    with contextlib.closing(installation.Listeners(host, new.name)) as listeners:
        with claim_guests(host, options, new.name, details=new.image or new.iso, remedy=remedy) as (operation, store):
            run = _Creation(operation, store, new, fields, seed, listeners if waits else None, timeout_s, is_stopped)
            addition = run.create_in_pool() if new.pool_size else run.create_on_disk(is_overwritten=is_overwritten)
        if not run.is_installing or options.is_dry_run or (addition.error and not listeners.has_ending):
            return addition, run.is_installing
        if addition.node:
            options.report(f"{name}: first boot; install it now: " + advise(f"kvmha guest console {name} --vnc"))
        if not waits:
            options.report(
                f"{name}: when it is installed, eject the installer: " + advise(f"kvmha guest cdrom {name} --eject")
            )
            return addition, True
        return installation.finish(
            host, run.new, addition, listeners, options, timeout_s=timeout_s, is_stopped=is_stopped
        ), False


class _Creation:
    """One run of the command, as long as the guest is claimed. Without ``listeners`` no installer is waited for."""

    def __init__(
        self,
        operation: Operation,
        store: GuestStore,
        new: NewGuest,
        arguments: Sequence[str],
        seed: Seed,
        listeners: installation.Listeners | None,
        timeout_s: float,
        is_stopped: bool,
    ) -> None:
        self._operation = operation
        self._store = store
        self._host = store.host
        self._report = store.options.report
        self._arguments = arguments
        self._seed = seed
        self._listeners = listeners
        self._timeout_s = timeout_s
        self._is_stopped = is_stopped
        self._unshared: list[str] = []
        self.new = install_media.resolve_names(store, new)
        self.is_installing = False
        """Whether the guest is in the cluster with its installer."""

    @property
    def _is_added_stopped(self) -> bool:
        return self._is_stopped and not (self.is_installing and self._listeners is not None)

    @property
    def _boots_outside(self) -> bool:
        return self.new.has_seed or (bool(self.new.iso) and not self.is_installing)

    def create_on_disk(self, *, is_overwritten: bool) -> Addition:
        """Make the guest on a file or a device that its fields name."""
        host = self._host
        operation = self._operation
        store = self._store
        new = self.new
        refuse_known_guest(host, store.live.document, new.name)
        _refuse_unusable_node(host, new)
        described = store.described or live_description.describe(host, store.live.records)
        described = live_description.with_live_guests(described, store.live.records)
        disk = new_disk.find_disk(host, new, described, store.live.text, is_overwritten=is_overwritten)
        machine = _make_fitting_machine(store, new, disk.source, disk.path, disk.image_format, is_file=disk.is_file)
        planned = store.plan_addition(machine, new.fields, source=new.name)
        objections = guest_processor.list_kvm_objections(store, new.name, machine)
        store.check(planned, objections=objections, future_files=() if disk.is_there else (disk.path,))
        self._plan_boot(planned)
        if not operation.proceed(by_transaction=True):
            store.report_definition(planned)
            made = "overwritten" if disk.is_there else "made (not checked: whether the other nodes see it)"
            self._report(f"{new.name}: {disk.path} would be {made}")
            self._report_boot()
            return Addition(guest=new.name, result="added", completed=planned.notes)
        if not disk.is_there:
            with new_disk.reserve(host, disk):
                store.refuse(list(store.find_node_objections(planned, store.live.document.edited(planned.apply))))
        operation.note_change()
        operation.remedy = unfinished.write_note(host, new.name, self._arguments)
        load = store.describe_load()
        try:
            self._report(f"{new.name}: writing {disk.path}")
            new_disk.fill(host, disk, new.image, Progress(host, self._report, f"{new.name}: writing").update)
            machine = self._prepare_system(planned, machine)
            # Until it is in the cluster its definition is in a file.
            path = f"{GUEST_FILES.path}/{new.name}.new.xml"
            host.write(path, machine, mode=0o600)
            operation.remedy = "it is made, and " + advise(("kvmha", "guest", "add", path), "adds it")
        finally:
            unfinished.remove_note(host, new.name)
        held_disks.release([disk.resource])
        store.read()
        planned = store.plan_addition(machine, new.fields, source=new.name)
        is_admitted = store.describe_load() == load
        planned = planned.replace(also=self._require_media())
        addition = add_planned(operation, store, planned, is_stopped=self._is_added_stopped, is_admitted=is_admitted)
        safety.confirm_majority(host)
        host.remove(path)
        return addition

    def create_in_pool(self) -> Addition:
        """Make the guest on a new disk of a pool, or continue with that."""
        host = self._host
        store = self._store
        new = self.new
        guest = PoolGuest(self._operation, store, new.name, "create", self._arguments, new.fields)
        guest.pools.storage(new.pool)
        password = ", its password" if "password-file" in new.seed else ""
        guest.set_source(f"its image{password} or a file for cloud-init", self._query_stamp())
        if added := guest.find_added():
            self.is_installing = boot_order.has_installer(change.read_kept_text(store.live.document, new.name))
            if self.is_installing and self._operation.proceed(by_transaction=True):
                self._listen(effective_params(store.live.records, new.name), ())
            return added
        _refuse_unusable_node(host, new)
        image = new_disk.read_image(host, new)
        new_disk.refuse_larger_image(new, image.size if image else 0, new.pool_size)
        needed = new_disk.measure_data(host, new.image, image.image_format) if image else 0
        machine = _make_fitting_machine(store, new, image, virt_install.STAND_IN, "raw", is_file=True)
        (target,) = parse_hard_disks(machine)
        guest.plan([DiskRequest(target=target, size=new.pool_size, pool=new.pool, needed=needed)])
        planned = guest.check(machine, guest_processor.list_kvm_objections(store, new.name, machine))
        if not guest.is_filled:
            self._plan_boot(planned)
        if not self._operation.proceed(by_transaction=True):
            store.report_definition(planned)
            guest.report_disks()
            if not guest.is_filled:
                self._report_boot()
            return Addition(guest=new.name, result="added")
        guest.reserve()
        guest.make()
        machine = guest.define(machine)
        (disk,) = guest.disks
        if not guest.is_filled:
            if image:
                self._report(f"{new.name}: writing {disk.source}")
                progress = Progress(host, self._report, f"{new.name}: writing")
                copy_disk(
                    host,
                    DiskImage(path=new.image, image_format=image.image_format),
                    guest.pools.storage(disk.pool).image(disk),
                    image.size,
                    on_progress=progress.update,
                )
            machine = self._prepare_system(planned, machine)
            if new.iso and not self.is_installing:
                guest.mark_filled()
        return guest.add(machine, is_stopped=self._is_added_stopped, also=self._require_media())

    def _query_stamp(self) -> str:
        """Return a word that is another one once the image or the seed has changed; nothing if that is not known."""
        host = self._host
        path = self.new.image or self.new.iso
        try:
            # Each node's copy of an image has another time, and its path has its digest.
            file: list[object] = [path] if catalog.name_image(path) else [host.size(path), host.changed_at(path)]
            # The cluster keeps the digest of this word, so a password counts by its file's time, and not by its text.
            if password := self.new.seed.get("password-file"):
                file = [*file, host.changed_at(password)] if password != "-" else []
        except OSError:
            return ""
        return repr((*file, self._seed.describe())) if file else ""

    def _plan_boot(self, planned: GuestChange) -> None:
        """Decide where the guest boots first: with an installer in the cluster, if all its nodes can have that."""
        store = self._store
        new = self.new
        if new.iso:
            nodes = store.live.list_online(planned.guest.nodes)
            uris = installation.list_uris(self._host, planned.render_params(), nodes)
            self._unshared = install_media.list_unshared(self._host, new, uris)
            obstacle = install_media.find_obstacle(store, new, self._unshared) if self._unshared else ""
            self.is_installing = not obstacle
            problem = f"{new.name}: {', '.join(self._unshared)}: cannot be copied to all nodes"
            if obstacle and self._listeners is None:
                raise UserError(f"{problem}, as --no-wait needs: {obstacle}")
            if obstacle:
                store.options.warn(f"{problem}, so the guest is installed here, outside the cluster: {obstacle}")
        if self._boots_outside:
            first_boot.refuse_no_memory(self._host, new.name, new.memory_mib)

    def _report_boot(self) -> None:
        name = self.new.name
        if self.is_installing:
            for field in self._unshared:
                image = install_media.name_copy(name, field)
                self._report(f"{name}: {getattr(self.new, field)} would be copied to all nodes, as the image {image}")
            self._report(f"{name}: would be installed in the cluster, through its console")
        elif self._boots_outside:
            self._report(f"{name}: would boot once outside the cluster, until it powers itself off")

    def _prepare_system(self, planned: GuestChange, machine: str) -> str:
        """Make the first boot, or all that an installation in the cluster needs; return the cluster's definition."""
        if self.is_installing:
            self.new = install_media.copy_files(self._store, self.new, self._unshared)
            self._listen(planned.render_params(), planned.guest.nodes)
            return install_media.with_media(machine, self.new)
        if self._boots_outside:
            with_drivers = install_media.with_media(machine, self.new, has_installer=False)
            _boot_once(self._store, self.new, with_drivers if self.new.iso else machine, self._seed, self._timeout_s)
            _copy_firmware(self._store, planned, machine)
        return machine

    def _listen(self, params: Mapping[str, str], nodes: Sequence[str]) -> None:
        if self._listeners is not None:
            live = self._store.live
            name = self.new.name
            uris = installation.list_uris(self._host, params, nodes or [node.name for node in live.status.nodes])
            for node in self._listeners.start(uris, live.list_online(nodes)):
                remedy = advise(
                    f"kvmha guest cdrom {name} --eject",
                    condition="if this command still waits after the installation, run",
                )
                self._store.options.warn(
                    with_remedy(f"{name}: libvirt on {node} does not report the end of the installation", remedy)
                )

    def _require_media(self) -> tuple[Callable[[cib.Element], None], ...]:
        paths = (self.new.iso, self.new.drivers) if self.is_installing else ()
        return tuple(functools.partial(catalog.require, path) for path in paths)


def _refuse_missing_programs(host: Host, new: NewGuest) -> None:
    is_needed = {xorriso.PROGRAM: new.has_seed, openssl.PROGRAM: "password-file" in new.seed}
    needed = [program for program in PACKAGES if is_needed.get(program, True)]
    missing = [program for program in needed if host.which(program) is None]
    if missing:
        packages = (PACKAGES[program] for program in missing)
        raise UserError(f"not installed: {', '.join(missing)}", advise_install(host.which, *packages))


def _refuse_unusable_node(host: Host, new: NewGuest) -> None:
    if new.network != "none" and not host.exists(f"/sys/class/net/{new.network}"):
        raise UserError(about(new.name, f"network: no such bridge on {host.name()}: {new.network}"))


def _make_fitting_machine(
    store: GuestStore, new: NewGuest, image: DiskFile | None, path: str, image_format: str, *, is_file: bool
) -> str:
    """Return the definition for the guest's system and its nodes. Raises UserError."""
    if new.iso and not new.os:
        new = new.replace(os=_choose_os(store, new))
    choice = boot_choice.choose_for_disk(image.content) if image and not new.firmware else None
    if choice and choice.value == boot_choice.UEFI:
        # Whether its loader is signed is not known.
        new = new.replace(firmware=choice.value, has_secure_boot=bool(new.has_secure_boot))
    chipset = guest_processor.choose_chipset(store, new.processor)
    has_virtio = bool(new.drivers) and installer.has_virtio_drivers(store.host, new.drivers)
    xml = _make_machine(store.host, new, path, image_format, is_file=is_file, chipset=chipset, has_virtio=has_virtio)
    if image:
        _report_firmware(store, new, image.content, choice, is_uefi=NVRAM in parse_paths(xml))
    if has_virtio and virt_install.is_windows(xml):
        store.options.report(f"{new.name}: its disk is virtio (in the installer, load viostor from the second drive)")
    # virt-install takes each bridge for one of Linux.
    if new.vlan or bridges.is_switch(store.host, new.network):
        nodes = guest_processor.list_allowed(store, new.name, new.fields)
        port, objections = guest_ports.plan_port(store, new.name, new.network, new.vlan, nodes=nodes)
        store.refuse(objections)
        xml = interfaces.connect(xml, interfaces.list_interfaces(xml)[0].mac, port)
    xml = guest_processor.fit_new_guest(store, new.name, xml, new.processor, new.fields)
    return node_offers.fit_to_nodes(store, new.name, xml, new.fields, is_windows=virt_install.is_windows(xml))


def _report_firmware(
    store: GuestStore, new: NewGuest, content: DiskContent, choice: Choice | None, *, is_uefi: bool
) -> None:
    """Say which firmware was chosen, and warn if the image is known not to boot with it."""
    firmware = boot_choice.UEFI if is_uefi else boot_choice.BIOS
    chance = content.uefi if is_uefi else content.bios
    if not chance.rank:
        store.options.warn(f"{new.name}: may not boot with {firmware.upper()}: its image has {chance.reason}")
    elif is_uefi and content.loader:
        problem = f"UEFI does not look for its loader {content.loader.path}"
        store.options.warn(f"{new.name}: may not boot: {problem} (choose it once in the firmware's menu)")
    if choice and chance.rank:
        reason = choice.reason if choice.value == firmware else f"{new.os} needs it"
        store.options.report(f"{new.name}: firmware: {firmware.upper()}, as {reason}")


def _choose_os(store: GuestStore, new: NewGuest) -> str:
    guessed = installer.guess(store.host, new.iso)
    # libosinfo takes the installer of Windows 10 for that of 11, which needs UEFI.
    is_overruled = guessed == installer.WINDOWS and new.firmware == "bios"
    if not is_overruled and (detected := installer.detect(store.host, new.iso)):
        return detected
    other = "os=generic if it finds no disk" if guessed == installer.LINUX else "os=win11 for UEFI and a TPM"
    store.options.report(f"{new.name}: its installer looks like {guessed} (if that is wrong, give os=; use {other})")
    return guessed


def _make_machine(
    host: Host,
    new: NewGuest,
    path: str,
    image_format: str,
    *,
    is_file: bool,
    chipset: str = "",
    has_virtio: bool = False,
) -> str:
    """Return the definition with what stays the same at every start, and its empty drives. Raises UserError."""
    argv = virt_install.make_argv(
        new.name,
        memory_mib=new.memory_mib,
        vcpus=new.vcpus,
        network=new.network,
        osinfo=new.os or installer.LINUX,
        firmware=new.firmware,
        has_secure_boot=new.has_secure_boot,
        has_tpm=new.has_tpm,
        has_virtio=has_virtio,
    )
    # Secure Boot has named its own.
    argv += ("--machine", chipset) if chipset and "--machine" not in argv else ()
    try:
        xml = virt_install.make_definition(host, argv, path, disk_format=image_format, is_file=is_file)
    except CommandError as error:
        raise UserError(about(new.name, error)) from None
    if new.firmware == "bios" and NVRAM in parse_paths(xml):
        raise UserError(about(new.name, f"firmware: {new.os} needs UEFI (leave firmware out)"))
    xml = drives.add_drive(xml)[0] if new.drivers else xml
    xml = new_machine.with_generation_id(new_machine.with_panic_device(xml))
    return definition.complete(host, sizes.with_room(xml))[0]


def _boot_once(store: GuestStore, new: NewGuest, machine: str, seed: Seed, timeout_s: float) -> None:
    """Boot the guest with the seed or the installer until it powers itself off. Raises CommandError."""
    host = store.host
    identity = parse_identity(machine.encode())
    medium = new.iso or first_boot.make_seed(host, identity, seed.list_files(machine))
    try:
        xml = (virt_install.with_installer if new.iso else virt_install.with_seed)(machine, medium)
        first_boot.run(host, identity, xml, store.options.report, timeout=timeout_s, is_installer=bool(new.iso))
    finally:
        if not new.iso:
            host.remove(medium)


def _copy_firmware(store: GuestStore, planned: GuestChange, machine: str) -> None:
    """Give the other nodes the UEFI variables and the TPM of the first boot: this one may be lost before the next."""
    host = store.host
    name = planned.name
    files = find_local_paths(store.host, machine)
    if not files:
        return
    peer_uri = functools.partial(libvirt_uri, planned.render_params())
    firmware = GuestFirmware(host, name, parse_identity(machine.encode()).uuid, files, peer_uri=peer_uri)
    try:
        lacking = firmware.copy_own(is_trusted=True)
    except (CommandError, OSError) as error:
        # That is no reason to install the guest again: the agent copies them when it runs.
        lacking = {"the other nodes": str(error)}
    for node, reason in lacking.items():
        store.options.warn(f"{name}: no copy of its {firmware.what} on {node}: {reason}")
