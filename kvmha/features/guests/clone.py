"""Make a new guest as a copy of another, with disks and an identity of its own, and add it to the cluster."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence

from kvmha.actions.admission import definition
from kvmha.actions.guest_config import change, guest_fields, guest_networks, guest_processor, machine_fields
from kvmha.actions.guest_config.addition import Addition
from kvmha.actions.guest_config.guest_store import ChangeOptions, claim_guests
from kvmha.actions.guest_config.pool_guest import DiskRequest, PoolGuest
from kvmha.errors import UserError
from kvmha.features.guests import clone_copy, first_boot
from kvmha.features.guests.clone_origin import Origin, query_stamp
from kvmha.features.guests.new_login import serve_for_writing
from kvmha.features.guests.seed import FIELDS, Seed
from kvmha.features.guests.update_definition import set_sizes
from kvmha.firmware import paths
from kvmha.host import CommandError, CommandMissing, Host
from kvmha.policy.disks.pools import PoolDisk
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools import openssl
from kvmha.tools.domain import new_machine, parse_identity
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.domain.moved_definition import with_networks
from kvmha.tools.guest_images import guestfs, system_identity, xorriso
from kvmha.tools.guest_images.system_identity import HOST_KEYS, HOST_NAME, MACHINE_ID, System
from kvmha.tools.packages.package_names import advise_install

ADDRESSES = "fixed addresses"

IDENTITY = (MACHINE_ID, HOST_KEYS, HOST_NAME, ADDRESSES)

NEW_MACHINE_ID = """\
#!/bin/sh
id=$(tr -d - < /proc/sys/kernel/random/uuid)
for file in /etc/machine-id /var/lib/dbus/machine-id; do
    [ ! -f "$file" ] || echo "$id" > "$file"
done
"""
"""cloud-init renews the rest of a new instance's identity by itself."""

NEW_HOST_KEYS = "#cloud-config\nssh_deletekeys: true\n"
"""That is cloud-init's default, but a system may have been told otherwise."""

KEEP_IDENTITY = "--keep-identity"


class CloneRequest(Record):
    """The arguments of ``kvmha guest clone``."""

    origin: str
    name: str
    arguments: tuple[str, ...]
    is_stopped: bool = False
    keeps_identity: bool = False
    """Nothing on its disks is changed."""
    timeout_s: float = 900.0
    """For its first boot."""


class Clone(Record):
    """A clone that was added; in a dry run, one that would be."""

    addition: Addition
    not_renewed: tuple[str, ...] = ()
    """What its system has as its origin has it."""


def clone_guest(host: Host, request: CloneRequest, options: ChangeOptions) -> Clone:
    """Make a clone, or continue with that. Raises UserError, CommandError."""
    values, fields = guest_fields.split_arguments(request.name, request.arguments, machine_fields.OF_CLONE)
    if request.name == request.origin:
        raise UserError(about(request.name, "is the name of the original guest (choose a new name)"))
    if request.keeps_identity and (field := next((field for field in FIELDS if field in values), "")):
        raise UserError(f"--keep-identity: cannot be used with {field}, as cloud-init then renews the identity")
    for program, users in ((xorriso.PROGRAM, FIELDS), (openssl.PROGRAM, ["password-file"])):
        if values.keys() & users and host.which(program) is None:
            raise UserError(f"not installed: {program}", advise_install(host.which, program))
    seed = Seed(host, request.name, values, options.report, NEW_MACHINE_ID)
    arguments = (f"origin={request.origin}", *request.arguments)
    with (
        claim_guests(host, options, request.name, details=f"of {request.origin}") as (operation, store),
        contextlib.ExitStack() as origin,
    ):
        change.read_kept_definition(store.live.document, request.origin)
        guest = PoolGuest(operation, store, request.name, "clone", arguments, fields)
        guest.pools.storage(values.get("pool", ""))
        origin.enter_context(guest.pools.hold(request.origin, options.command))
        guest.read_cluster()
        source = request.origin
        stamp = query_stamp(store, request.origin)
        # Without fields the files count among the options, as earlier releases have noted such a request.
        files = {} if seed.has_fields else seed.describe_files()
        if seed.has_fields:
            source += " or a file for cloud-init"
            stamp = stamp and repr((stamp, seed.describe()))
        guest.set_source(source, stamp, (*files.values(), *([KEEP_IDENTITY] if request.keeps_identity else [])))
        added = guest.find_added(has_seed_as_options=bool(files))
        return Clone(addition=added) if added else _Cloning(guest, request, values, fields, seed).run(origin.close)


class _Cloning:
    """A clone that has passed all checks. Raises UserError for any other."""

    def __init__(
        self,
        guest: PoolGuest,
        request: CloneRequest,
        values: Mapping[str, str],
        fields: Sequence[str],
        seed: Seed,
    ) -> None:
        self._guest = guest
        self._request = request
        self._seed = seed
        self._has_seed = not seed.is_empty
        self._host = guest.host
        self._options = guest.options
        self._name = guest.name
        self._origin = Origin(guest.store, request.origin)
        self._networks = guest_networks.parse_networks(self._name, values.get("network", ""))
        machine = with_networks(new_machine.as_clone(self._origin.xml, self._name), self._networks)
        machine = new_machine.with_panic_device(machine)
        machine = guest_processor.set_values(guest.store, self._name, machine, values, fields)
        self._machine = set_sizes(self._name, machine, values)
        seed.refuse_no_interface(self._machine)
        self._variables = self._origin.read_variables()
        self._sources = self._find_sources()
        pool = values.get("pool", "")
        self._is_captured = self._origin.can_pause and all(
            disk is not None and pool in ("", disk.pool) and guest.pools.storage(disk.pool).can_capture
            for disk in self._sources.values()
        )
        guest.plan(self._list_new_disks(pool))
        if self._is_captured:
            for source in filter(None, self._sources.values()):
                guest.pools.storage(source.pool).refuse_out_of_step(source, is_captured=True)
        self._planned = guest.check(self._machine)
        if self._has_seed:
            first_boot.refuse_no_memory(self._host, self._name, self._planned.definition.memory_mib)
        elif not request.keeps_identity and self._find_obstacle():
            problem = f"would have the ssh host keys and machine-id of {request.origin}: no libguestfs here"
            raise UserError(
                about(self._name, problem),
                advise_install(self._host.which, "python3-guestfs"),
                f"{KEEP_IDENTITY} clones them too",
            )

    def _find_sources(self) -> dict[str, PoolDisk | None]:
        """Return the origin's disks as their pools know them, by target."""
        sources = {}
        for target, disk in self._origin.disks.items():
            source = self._guest.pools.find_by_source(disk.path or disk.image.name)
            sources[target] = source if source is not None and source.pool in self._guest.pools.names else None
        return sources

    def _list_new_disks(self, pool: str) -> Sequence[DiskRequest]:
        if self._is_captured:
            return [
                DiskRequest(target=target, size=source.size, pool=source.pool, origin=source.source)
                for target, source in self._sources.items()
                if source is not None
            ]
        sizes = clone_copy.measure_disks(self._origin)
        return [
            DiskRequest(
                target=target,
                size=sizes[target][0],
                needed=sizes[target][1],
                pool=pool or (source.pool if source is not None else ""),
            )
            for target, source in self._sources.items()
        ]

    def run(self, release_origin: Callable[[], None]) -> Clone:
        """Make the clone, or in a dry run report how."""
        guest = self._guest
        for path in new_machine.list_shared_folders(self._machine):
            self._options.warn(f"{self._name}: shares the folder {path} with {self._origin.name}")
        if not guest.operation.proceed(by_transaction=True):
            return self._report_plan()
        guest.reserve()
        self._fill()
        release_origin()
        xml = guest.define(self._machine)
        system = self._renew_files(xml)
        if self._variables:
            self._give_variables(xml)
        if self._has_seed and not (system.obstacle or system.cloud_init.is_installed):
            raise self._origin.error("has no cloud-init: leave out the login, the addresses and cloud-init's files")
        is_seeded = self._has_seed or system.takes_seed
        if is_seeded:
            self._boot_once(xml, system)
        not_renewed = self._report_identity(system, is_seeded=is_seeded)
        reason = self._find_reason_to_stay_stopped(not_renewed)
        if reason:
            self._options.report(f"{self._name}: " + reason)
        addition = guest.add(xml, is_stopped=self._request.is_stopped or bool(reason))
        return Clone(addition=addition, not_renewed=not_renewed)

    def _find_reason_to_stay_stopped(self, not_renewed: Sequence[str]) -> str:
        origin = self._origin
        if self._request.is_stopped or not not_renewed:
            return ""
        if HOST_KEYS in not_renewed and not self._request.keeps_identity:
            start = advise(f"kvmha guest start {self._name}", condition="if it may run with that, run")
            return with_remedy(f"stays stopped, as it may have the identity of {origin.name}", start)
        return guest_networks.find_reason_to_stay_stopped(self._name, origin.name, origin.xml, self._networks)

    def _report_plan(self) -> Clone:
        self._guest.report_disks()
        if not self._is_captured:
            self._options.report(f"{self._name}: the disks of {self._origin.name} would be copied")
        elif self._origin.node:
            self._options.report(f"{self._origin.name}: would be paused for a moment")
        if self._has_seed:
            self._options.report(f"{self._name}: would boot once without its network, until it powers itself off")
        obstacle = self._find_obstacle()
        not_renewed = self._report_identity(System(obstacle=obstacle), is_seeded=self._has_seed) if obstacle else ()
        if not self._has_seed and (reason := self._find_reason_to_stay_stopped([ADDRESSES])):
            self._options.report(
                f"{self._name}: {'' if obstacle else 'unless cloud-init renews its addresses, it '}" + reason
            )
        return Clone(addition=Addition(guest=self._name, result="added"), not_renewed=not_renewed)

    def _fill(self) -> None:
        """Make the disks with the origin's data of one moment."""
        guest = self._guest

        if self._is_captured:
            self._capture()
        guest.make()
        if not self._is_captured:
            self._options.report(f"{self._name}: copying the disks of {self._origin.name}")
            images = {disk.target: guest.pools.storage(disk.pool).image(disk) for disk in guest.disks}
            clone_copy.copy_disks(self._origin, images)
        if self._origin.node and not self._origin.was_frozen:
            reason = f"no guest agent has frozen the file systems of {self._origin.name}"
            self._options.report(f"{self._name}: finds its disks as after a power cut, as {reason}")

    def _capture(self) -> None:
        """Have the pools keep the origin's data."""
        parts = []
        for disk in self._guest.disks:
            source = self._sources[disk.target]
            assert source is not None, "all disks are in pools"
            parts.append((self._guest.pools.storage(disk.pool), source, disk))

        def prepare() -> None:
            for storage, source, disk in parts:
                storage.prepare_capture(source, disk)

        def capture() -> None:
            for storage, source, disk in parts:
                storage.capture(source, disk)

        def read_generations() -> list[list[str]]:
            return [storage.query_generations(source) for storage, source, _disk in parts]

        self._origin.run_while_still(capture, prepare, read_generations)

    def _find_obstacle(self) -> str:
        """Return why the files of the clone's system are left as they are, whatever system it is."""
        if self._request.keeps_identity:
            return KEEP_IDENTITY
        try:
            guestfs.import_binding()
        except CommandMissing:
            return f"that needs {guestfs.PACKAGE}"
        return ""

    def _renew_files(self, xml: str) -> System:
        """Renew the identity in the files of the clone's system, if that can be done."""
        if obstacle := self._find_obstacle():
            return System(obstacle=obstacle)
        self._options.report(f"{self._name}: renewing the identity of its system")
        disks = parse_hard_disks(xml)
        with serve_for_writing(self._host, (disks[each.target] for each in self._guest.disks)) as sockets:
            try:
                return system_identity.renew(self._host, sockets, self._name, has_seed=self._has_seed)
            except CommandError as error:
                raise CommandError(("cannot renew its identity:",), f"{error} (--keep-identity skips this)") from None

    def _give_variables(self, xml: str) -> None:
        """Make the origin's UEFI variables the clone's, on all nodes."""
        firmware = self._origin.open_firmware(self._name, xml)
        for node, reason in firmware.replace({paths.NVRAM: self._variables}).items():
            self._options.warn(f"{self._name}: its UEFI variables are not copied to {node}: {reason}")

    def _boot_once(self, xml: str, system: System) -> None:
        """Boot the clone with a seed. Its links are down: until cloud-init is done it has the origin's addresses."""
        host = self._host
        identity = parse_identity(xml.encode())
        first_boot.refuse_no_memory(host, self._name, definition.parse(xml, self._name).memory_mib)
        firmware = self._origin.open_firmware(self._name, xml) if self._variables else None
        if firmware is not None:
            firmware.put_in_place()
        self._options.report(f"{self._name}: boots once without its network, for cloud-init")
        if system.cloud_init.waiting:
            self._options.warn(f"{self._name}: does not get what waits for the next start of {self._origin.name}")
        if system.obstacle:
            self._options.warn(f"{self._name}: this boot times out unless cloud-init is enabled in {self._origin.name}")
        more = [NEW_HOST_KEYS] if system.obstacle else []
        medium = first_boot.make_seed(host, identity, self._seed.list_files(xml, system.cloud_init.user, more))
        try:
            machine = new_machine.with_seed_alone(xml, medium)
            first_boot.run(host, identity, machine, self._options.report, timeout=self._request.timeout_s)
        finally:
            host.remove(medium)
        if firmware is not None:
            firmware.copy_own(is_trusted=True)

    def _report_identity(self, system: System, *, is_seeded: bool) -> tuple[str, ...]:
        """Report what of its system's identity is the clone's own; return the rest."""
        kept = _list_kept(system, is_seeded=is_seeded)
        if not self._options.is_dry_run:
            own = ("UUID", "MAC addresses", *(part for part in IDENTITY if part not in kept))
            self._options.report(f"{self._name}: has its own {', '.join(own)}")
        if paths.parse_paths(self._planned.stored.xml).keys() - {paths.NVRAM}:
            self._options.warn(f"{self._name}: its TPM is empty: a disk that the TPM unlocks needs its recovery key")
        if kept:
            why = system.obstacle or f"change them in the guest{', if it has any' if kept == (ADDRESSES,) else ''}"
            self._options.warn(
                f"{self._name}: not renewed, and still the same as in {self._origin.name}: {', '.join(kept)} ({why})"
            )
        return kept


def _list_kept(system: System, *, is_seeded: bool) -> tuple[str, ...]:
    """Return what of its origin's identity the system of a clone still has."""
    if system.obstacle:
        return () if is_seeded else IDENTITY
    is_kept = {HOST_KEYS: system.has_old_keys, ADDRESSES: not is_seeded or system.cloud_init.ignores_addresses}
    return tuple(part for part in IDENTITY if is_kept.get(part))
