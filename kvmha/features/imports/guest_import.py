"""Import a guest of Proxmox or VMware. All that can be refused is refused before a disk is made."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping

from kvmha.actions.admission import definition
from kvmha.actions.command_frame.frame import Operation, operate
from kvmha.actions.guest_config import arrival_files, change, guest_fields, guest_processor, node_offers
from kvmha.actions.guest_config.addition import Addition
from kvmha.actions.guest_config.guest_networks import parse_networks
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
from kvmha.actions.guest_config.pool_guest import refuse_known_guest
from kvmha.actions.images import examination
from kvmha.actions.sandbox import copy_group
from kvmha.actions.sandbox.copy_lines import format_consoles, format_proof
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.imports import node_fit, source_disks, sources, trial_boot
from kvmha.features.imports.imported_disks import ImportedGuest
from kvmha.features.imports.processor_fit import fit_processor
from kvmha.features.imports.sources import Source
from kvmha.firmware.paths import NVRAM
from kvmha.host import CommandError, Host
from kvmha.policy.backups.backup_records import ProofRecord
from kvmha.policy.cluster.secret_names import hide_logins
from kvmha.policy.imports import boot_choice, vmware_devices
from kvmha.policy.imports.boot_choice import (
    BIOS,
    NETWORK,
    NOTHING,
    UEFI,
    BootChoice,
    CardOrder,
    Choice,
    DiskContent,
    EfiLoader,
)
from kvmha.policy.imports.foreign_machine import Machine, SourceError, not_valid, printable
from kvmha.policy.imports.vmware_devices import AS_IS, EMULATED, VIRTIO
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain import imported_definition, new_machine
from kvmha.tools.guest_images import virt_v2v
from kvmha.tools.packages.package_names import advise_install
from kvmha.tools.proxmox import firmware_volumes
from kvmha.tools.qemu import qemu_img, uefi_variables

OWN_FIELDS = ("pool", "network", "boot", "firmware", "interfaces", *guest_processor.FIELDS)


class ImportRequest(Record):
    """The arguments of an import."""

    source: str
    arguments: tuple[str, ...] = ()
    is_as_is: bool = False
    is_tried: bool = False
    timeout_s: float = copy_group.BOOT_LIMIT


class ImportOutcome(Record):
    """A guest that was imported; in a dry run, one that would be."""

    addition: Addition
    firmware: Choice | None = None
    boot: BootChoice | None = None
    interfaces: CardOrder | None = None
    left_out: tuple[str, ...] = ()
    changed: tuple[str, ...] = ()
    trial: ProofRecord | None = None
    has_failed_trial: bool = False


def import_guest(host: Host, request: ImportRequest, options: ChangeOptions) -> ImportOutcome:
    """Import a guest, or continue with that. Raises UserError, CommandError."""
    if host.which(qemu_img.PROGRAM) is None:
        raise UserError(f"not installed: {qemu_img.PROGRAM}", advise_install(host.which, "qemu-utils"))
    with contextlib.ExitStack() as stack:
        operation = stack.enter_context(
            operate(host, options.command, details=request.source, is_dry_run=options.is_dry_run)
        )
        store = GuestStore(LiveCluster(host).require(), options)
        with _refusing(hide_logins(request.source)):
            source = sources.open_source(
                host, request.source, stack, lambda line: options.report(printable(f"{request.source}: {line}"))
            )
            run = _Import(operation, store, source, request)
            # Only the source tells the guest's name.
            stack.enter_context(operate(host, options.command, run.guest.name))
            run.guest.read_cluster()
            if run.is_added():
                return ImportOutcome(addition=Addition(guest=run.guest.name, result="unchanged"))
            run.check()
        outcome = run.carry_out() if operation.proceed() else run.describe()
        operation.end(outcome.has_failed_trial)
        return outcome


@contextlib.contextmanager
def _refusing(subject: str) -> Iterator[None]:
    try:
        yield
    except (SourceError, CommandError) as error:
        raise UserError(printable(f"{subject}: {error}")) from None
    except OSError as error:
        raise UserError(printable(f"{error.filename or subject}: cannot read: {error.strerror}")) from None


class _Import:
    """Its methods are called in their order here."""

    def __init__(self, operation: Operation, store: GuestStore, source: Source, request: ImportRequest) -> None:
        self._host = store.host
        self._options = store.options
        self._source = source
        self._request = request
        names = [word.partition("=")[2] for word in request.arguments if word.startswith("name=")]
        self._name = names[0] if names else definition.resource_name(source.machine.name)
        words = [word for word in request.arguments if not word.startswith("name=")]
        guest_fields.split_arguments(self._name, request.arguments, (*OWN_FIELDS, "name"))
        values, fields = guest_fields.split_arguments(self._name, words, OWN_FIELDS)
        self._processor = {field: values[field] for field in guest_processor.FIELDS if field in values}
        guest_processor.refuse_bad_values(self._name, values)
        self._nodes: guest_processor.GuestNodes | None = None
        self._pool = values.get("pool", "")
        self._networks = parse_networks(self._name, values.get("network", ""))
        self.guest = ImportedGuest(operation, store, self._name, fields)
        self._converts = False
        self._files: Mapping[str, bytes] = {}
        self._stamp = self._xml = ""
        self._values = values
        if values.get("firmware", BIOS) not in (BIOS, UEFI):
            raise not_valid("firmware", values["firmware"], f"{BIOS} or {UEFI}")
        self._contents: Mapping[str, DiskContent] | None = None
        self._machine = self._identify()
        self._reported: set[str] = set()

    def _identify(self) -> Machine:
        machine = node_fit.with_identity(self._source.machine, self._name, self._source.digest)
        return machine.replace(system=self._name_system())

    def _name_system(self) -> str:
        """Return the guest's system: people choose any name in VMware for one that it does not list."""
        if self._contents is None or self._source.machine.is_windows:
            return self._source.machine.system
        bootable = [each.system for each in self._contents.values() if each.bios.rank or each.uefi.rank]
        return bootable[0] if bootable and all(bootable) else self._source.machine.system

    def is_added(self) -> bool:
        """Tell whether the same request has added the guest from the source as it is. Raises UserError for another."""
        live = self.guest.store.live
        name = self._name
        kept = change.read_definitions(live.root).get(name)
        if kept and live.records.resource(name) and definition.parse(kept.xml, name).uuid == self._machine.uuid:
            self._source.open_disks()
            self._note_request(self._source.query_stamp(), has_passed=self._request.is_tried)
            self.guest.refuse_other_request(
                other="with other arguments" + (", or has not passed --try" if self._request.is_tried else "")
            )
            self._options.report(f"{name}: exists already, made by the same command from the same source")
            return True
        refuse_known_guest(self._host, live.document, name)
        return False

    def _note_request(self, stamp: str, *, has_passed: bool) -> None:
        options = (["--as-is"] if self._request.is_as_is else []) + (["--try"] if has_passed else [])
        self.guest.set_source("its source", stamp, (*self._request.arguments, *options))

    def check(self) -> None:
        """Make all checks, the quick ones first, and report what the guest becomes."""
        guest = self.guest
        source = self._source
        if source.machine.snapshots and not self._options.is_overridden:
            remedy = "delete them; --override imports its current state without them"
            raise SourceError(f"has snapshots: {', '.join(source.machine.snapshots)} ({remedy})")
        if source.machine.disks:
            guest.pools.storage(self._pool)
        self._define(self._choose_devices())
        node_fit.refuse_lost_vlans(guest.store, self._machine, source.machine, self.guest.fields)
        source.open_disks()
        self._stamp = source.query_stamp()
        self._contents = {drive.key: self._examine(drive.key) for drive in source.machine.disks}
        self._define(self._choose_devices())
        self._files = self._read_firmware()
        self._report_boot()
        disks = {drive.target: source.disks[drive.key] for drive in self._machine.disks}
        guest.plan_copies(disks, self._stamp_copies(), self._pool, converts=self._converts)
        objections = (*source.objections, *guest_processor.list_kvm_objections(guest.store, self._name, self._xml))
        self._planned = planned = guest.check(self._xml, objections)
        if self._request.is_tried:
            copy = trial_boot.plan_copy(guest, planned, self._xml, self._files)
            copy_group.refuse_no_room(self._host, [copy])
        self._report_machine()

    def _examine(self, key: str) -> DiskContent:
        with examination.about(key):
            disk = self._source.disks[key]
            return examination.examine(self._host, disk.pieces, disk.size)

    def _stamp_copies(self) -> str:
        """Return the stamp with the order of the disks: after another choice, sda is the copy of another one."""
        keys = [drive.key for drive in self._machine.disks]
        is_moved = keys != [drive.key for drive in self._source.machine.disks]
        return "\n".join((self._stamp, *keys)) if is_moved and self._stamp else self._stamp

    def _choose_devices(self) -> str:
        """Return the devices that a guest of VMware gets, if its conversion goes well."""
        machine = self._source.machine
        self._converts = False
        if self._source.kind != sources.VMWARE:
            return ""
        has_no_drivers = machine.is_windows and not self._host.exists(virt_v2v.WINDOWS_DRIVERS)
        stays_as_is = self._request.is_as_is or has_no_drivers or not machine.disks
        if stays_as_is or not virt_v2v.may_convert(self._name_system()):
            return EMULATED if machine.is_windows else AS_IS
        if not virt_v2v.find_program(self._host):
            raise UserError(
                f"not installed: {virt_v2v.PROGRAM}",
                advise_install(self._host.which, "virt-v2v"),
                "--as-is imports without it",
            )
        if self.guest.pools.storage(self._pool).pool.kind == "rbd":
            remedy = (
                advise(
                    f"kvmha disk move {self._name} DISK POOL",
                    condition="import into another pool, then run",
                    blanks=["DISK", "POOL"],
                )
                + "; or give --as-is to import without conversion"
            )
            raise UserError(about(self._name, "virt-v2v converts no disks on Ceph"), remedy)
        self._converts = True
        return VIRTIO

    def _define(self, devices: str) -> None:
        machine = boot_choice.order_cards(self._identify(), self._values.get("interfaces", ""))
        machine = node_fit.with_bridges(self._host, machine, self._networks)
        boot_choice.refuse_unknown_boot(machine, self._values.get("boot", ""))
        if self._contents is not None:
            wanted = self._values.get("firmware", "")
            machine, self._firmware = boot_choice.choose_firmware(machine, self._contents, wanted)
            machine, self._boot = boot_choice.choose_boot(machine, self._contents, self._values.get("boot", ""))
        if devices:
            machine = vmware_devices.choose_devices(machine, devices, is_converted=self._converts)
        machine = node_fit.with_offered_devices(self._host, machine)
        machine, kind = node_fit.with_machine_type(self._host, machine)
        xml = imported_definition.render(machine, kind)
        store = self.guest.store
        self._nodes = self._nodes or guest_processor.GuestNodes(store, self._name, kind, self.guest.fields)
        xml, changed = fit_processor(self._nodes, machine, xml, self._processor, store.warn_once)
        snapshots = [f"the snapshot {name}" for name in machine.snapshots]
        self._machine = machine.with_notes(left_out=snapshots, changed=changed)
        xml = new_machine.with_panic_device(xml)
        self._xml = node_offers.fit_to_nodes(store, self._name, xml, self.guest.fields, is_windows=machine.is_windows)

    def _read_firmware(self) -> dict[str, bytes]:
        machine = self._machine
        files = {}
        tpm = "tpm-00.permall" if machine.tpm_version == "1.2" else "tpm2-00.permall"
        for name, drive, extract in (
            (NVRAM, machine.variables, firmware_volumes.extract_variables),
            (tpm, machine.tpm_state, firmware_volumes.extract_tpm_state),
        ):
            if drive is not None:
                files[name] = extract(
                    drive.key, source_disks.read_small_disk(self._host, self._source.disks[drive.key])
                )
        if loader := self._find_loader():
            try:
                template = uefi_variables.read_template(self._host, is_secure=machine.has_secure_boot)
                files[NVRAM] = uefi_variables.with_boot_entry(template, loader)
            except ValueError as error:
                remedy = advise_install(self._host.which, "ovmf")
                remedy += ", or copy the loader to \\EFI\\BOOT\\BOOTX64.EFI in the guest"
                raise SourceError(with_remedy(f"cannot make a boot entry for {loader.path}: {error}", remedy)) from None
        return {name: content for name, content in files.items() if content}

    def _find_loader(self) -> EfiLoader | None:
        """Return the loader for which the guest needs a boot entry, as its own is lost with its UEFI variables."""
        content = (self._contents or {}).get(self._boot.value)
        return content.loader if content and self._machine.is_uefi and not self._machine.variables else None

    def _describe_boot(self) -> BootChoice:
        target = next((drive.target for drive in self._machine.disks if drive.key == self._boot.value), "")
        return self._boot.replace(target=target, reason=printable(self._boot.reason))

    def _report_boot(self) -> None:
        machine = self._machine
        boot = self._describe_boot()
        cards = boot_choice.describe_cards(self._machine)
        firmware = self._firmware.value.upper() + (" with TPM" if machine.tpm_version else "")
        disks = "".join(f"; {drive.key} becomes {drive.target}" for drive in machine.disks)
        vcpus = machine.vcpus or machine.sockets * machine.cores
        self._say(
            f"from {machine.maker or self._source.kind}: {machine.memory_mib} MiB, {vcpus} vcpu, {firmware}{disks}"
        )
        device = {NETWORK: "the network", NOTHING: "nothing"}.get(boot.value, f"{boot.value}, now {boot.target}")
        listed = ", ".join(f"{card.key} on {card.bridge}" for card in cards.order) or "none"
        for line, choice, remedy in (
            (f"firmware: {self._firmware.value.upper()}", self._firmware, "firmware= names another"),
            (f"boots from: {device}", boot, "boot= names another"),
            (f"network interfaces, in the guest's order: {listed}", cards, "interfaces= names another order"),
        ):
            reason = f"a guess: {choice.reason}; {remedy}" if choice.is_guess else choice.reason
            self._say(f"{line} ({reason})" if reason else line)

    def _report_machine(self) -> None:
        machine = self._machine
        source = self._source
        kept = {
            "UUID": source.machine.uuid,
            "SMBIOS": machine.smbios,
            "MAC addresses": machine.cards and all(card.mac for card in source.machine.cards),
            "PCI addresses": source.kind == sources.PROXMOX,
            **{f"the name ens{bus.slot_number}": True for bus in machine.buses if bus.slot_number},
            **{
                f"the name enp0s{card.address.slot}": vmware_devices.may_be_linux(machine)
                for card in machine.cards
                if card.address and card.address.bus == "root"
            },
            "VLAN tags": any(card.vlan or card.trunks for card in machine.cards),
            "UEFI variables": machine.variables,
            "TPM": self._files.keys() - {NVRAM},
        }
        if any(kept.values()):
            self._say(f"keeps {', '.join(name for name, is_kept in kept.items() if is_kept)}")
        self._report_notes()

    def _list_changes(self) -> tuple[str, ...]:
        sizes = {drive.target: self._source.disks[drive.key].size for drive in self._machine.disks}
        grown = (
            f"{disk.target}: {disk.size - sizes[disk.target]} bytes larger, as its pool rounds sizes"
            for disk in self.guest.disks
            if disk.size != sizes[disk.target]
        )
        entry = [f"UEFI: a new boot entry for {loader.path}" for loader in filter(None, [self._find_loader()])]
        return tuple(map(printable, (*self._machine.changed, *grown, *entry, *self._describe_conversion())))

    def _describe_conversion(self) -> list[str]:
        system = self._machine.system
        if self._converts and self.guest.conversion == AS_IS:
            return ["its system: not converted after all, as virt-v2v does not know it"]
        if self._converts:
            return ["its system: converted by virt-v2v, which removes VMware's tools, if it knows the system"]
        is_unknown = self._source.kind == sources.VMWARE and not virt_v2v.may_convert(system)
        return (
            [f"its system: not converted, as virt-v2v does not know {system}"]
            if is_unknown and not self._request.is_as_is
            else []
        )

    def _report_notes(self) -> None:
        lines = [f"left out: {note}" for note in self._machine.left_out]
        for line in (*lines, *(f"changed: {note}" for note in self._list_changes())):
            if line not in self._reported:
                self._reported.add(line)
                self._say(line)

    def _say(self, line: str) -> None:
        self._options.report(printable(f"{self._name}: {line}"))

    def describe(self) -> ImportOutcome:
        """Return the outcome of a dry run."""
        self.guest.store.report_definition(self._planned)
        self.guest.report_disks()
        if self._request.is_tried:
            self._say("a copy would be started as a test, in an isolated network")
        return self._finish(Addition(guest=self._name, result="added"))

    def _finish(self, addition: Addition) -> ImportOutcome:
        left_out = tuple(map(printable, self._machine.left_out))
        return ImportOutcome(
            addition=addition,
            firmware=self._firmware,
            boot=self._describe_boot(),
            interfaces=boot_choice.describe_cards(self._machine),
            left_out=left_out,
            changed=self._list_changes(),
        )

    def carry_out(self) -> ImportOutcome:
        """Copy, convert, try and add the guest. Raises UserError, CommandError."""
        guest = self.guest
        trial = None
        has_failed = False
        guest.reserve()
        guest.make()
        guest.copy()
        self._refuse_changed_source()
        if self._converts:
            guest.convert()
            self._define(EMULATED if guest.conversion == AS_IS and self._machine.is_windows else guest.conversion)
            self._report_notes()
        xml = guest.define(self._xml)
        planned = guest.plan_addition(xml)
        if self._request.is_tried:
            copy = trial_boot.plan_copy(guest, planned, planned.stored.xml, self._files)
            self._options.report(format_consoles(copy))
            trial = trial_boot.boot_copy(guest, copy, self._request.timeout_s)
            self._options.report(format_proof(self._name, trial, "its new disks"))
            has_failed = not trial.has_passed or bool(copy.probe and not trial.service)
        for note in arrival_files.install_firmware(self._host, planned, self._files).not_copied:
            self._options.warn(f"{self._name}: {note}")
        self._note_request(self._stamp, has_passed=self._request.is_tried and not has_failed)
        return self._finish(guest.add_stopped(xml)).replace(trial=trial, has_failed_trial=has_failed)

    def _refuse_changed_source(self) -> None:
        with _refusing(self._request.source):
            if self._source.query_stamp() != self._stamp:
                remedy = "keep the source off, and repeat the command: it copies the disks again"
                raise SourceError(f"has changed during the copy, so the guest is not imported ({remedy})")
