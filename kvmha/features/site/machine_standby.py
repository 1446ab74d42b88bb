"""A single machine with libvirt as the standby: records in a file, and replicas in qcow2 files of one folder."""

from __future__ import annotations

import itertools
import os
import shutil
from collections.abc import Callable, Mapping
from xml.etree import ElementTree

from kvmha import running_command
from kvmha.actions.admission import definition, libvirt_access
from kvmha.actions.backup_store.new_home import AdaptedGuest, adapt_guest
from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.actions.pools import encryption
from kvmha.actions.pools.disk_element import make_disk_element
from kvmha.cluster.state import site_state
from kvmha.cluster.state.missing_files import find_missing_files, find_missing_objects
from kvmha.errors import UserError, cannot_write
from kvmha.features.backup import machine_backup
from kvmha.features.site.standby import Standby
from kvmha.firmware import paths
from kvmha.host import CommandError
from kvmha.nodes import lock
from kvmha.nodes.access import NodeAccess
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.disks.pools import FULL_PERCENT, PoolUse
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.sites import site_records
from kvmha.policy.sites.site import TAKEN, Replica, ReplicaDisk, SiteState, list_disk_names
from kvmha.policy.sites.site_switch import STARTED
from kvmha.policy.values.formats import format_bytes
from kvmha.remedy import about, advise
from kvmha.store.files import CLUSTER_LOCKS, SITE_RECORDS
from kvmha.tools.domain.disks import Disk, parse_hard_disks, read_disk
from kvmha.tools.libvirt.definitions import KeptDomain
from kvmha.tools.libvirt.start_objects import SECRET
from kvmha.tools.linux import capacity
from kvmha.tools.qemu import qemu_img, qemu_io
from kvmha.tools.restic import RepositoryMissingError, Restic

FORMAT = "qcow2"

RECORDS_LOCK = f"{CLUSTER_LOCKS.path}/site"

TIMEOUT_S = 60.0
WORK_TIMEOUT_S = 1800.0


class MachineStandby(Standby):
    """A machine that stands by for a cluster. Its guests are persistent domains that start with it."""

    # ----------------------------------------------------------------- records

    def read_state(self) -> SiteState:
        """Return the records of the file."""
        return site_state.read_machine_state(self.host)

    def change_state(self, change: Callable[[SiteState], SiteState]) -> None:
        """Replace the file."""
        with lock.try_to_hold(self.host, RECORDS_LOCK, timeout=TIMEOUT_S) as is_free:
            if not is_free:
                raise CommandError(
                    (f"{SITE_RECORDS.path}:",), f"another command has held this lock for {TIMEOUT_S:.0f} s"
                )
            records = site_records.format_state(change(self.read_state()))
            running_command.note_change()
            SITE_RECORDS.write(self.host, records)

    def list_nodes(self) -> tuple[str, tuple[str, ...]]:
        """Return this machine."""
        return self.host.name(), (self.host.name(),)

    def choose_node(self) -> str:
        """Return nothing: there is no other."""
        return ""

    def create_repository(self, restic: Restic, like: Restic) -> None:
        """Make it, one command at a time: nobody can read one that two have made."""
        with lock.hold_everywhere(NodeAccess(self.host), (), "site-@repository", f"{restic.repository}: is being made"):
            try:
                restic.snapshots()
            except RepositoryMissingError:
                restic.create(like)

    def has_name(self, name: str) -> bool:
        """Tell whether libvirt has such a domain."""
        return libvirt_access.domains_at(self.host).kept_domain(name) is not None

    # ------------------------------------------------------------------- disks

    @property
    def _folder(self) -> str:
        return os.path.normpath(self.settings.folder or "")

    def _find_existing_folder(self) -> str:
        """Return the folder, or the one in which it will be made."""
        place = self._folder
        while not os.path.exists(place):
            place = os.path.dirname(place)
        return place

    def find_unencrypted(self, replica: Replica) -> str:
        """Look at the folder, and at those of its files."""
        folders = {self._find_existing_folder(), *(os.path.dirname(disk.name) for disk in replica.disks.values())}
        return encryption.find_unencrypted_here(self.host, sorted(folders))

    def refuse_no_room(self, needed: int) -> None:
        """Refuse by the folder's file system, as for a pool."""
        usage = shutil.disk_usage(self._find_existing_folder())
        after = PoolUse(size=usage.used + usage.free, used=usage.used + needed).percent
        if after > FULL_PERCENT:
            raise UserError(
                about(
                    self._folder,
                    f"{after:.0f} % full after writing {format_bytes(needed)} more (expected "
                    f"{FULL_PERCENT:.0f} % at most)",
                )
            )

    def make_disk(self, guest: str, target: str, size: int) -> ReplicaDisk:
        """Return a new file. One that is there is taken only if no record names it, and it has no data."""
        folder = self._folder
        recorded = list_disk_names(self.read_state())
        if not os.path.isdir(folder) and any(os.path.dirname(path) == folder for path in recorded):
            raise UserError(about(folder, "no such folder, although site replicas are stored in it (mount it)"))
        try:
            # QEMU's user has to pass through it.
            os.makedirs(folder, mode=0o711, exist_ok=True)
        except OSError as error:
            raise cannot_write(folder, error) from None
        names = (f"{folder}/{guest}-{target}.{number}.{FORMAT}" for number in itertools.count(1))
        path = next(path for path in names if path not in recorded and self._is_free(path))
        self.host.run(*qemu_img.create_argv(path, FORMAT, size), timeout=WORK_TIMEOUT_S)
        self.host.run("sync", "--", path, folder, timeout=WORK_TIMEOUT_S)
        return ReplicaDisk(name=path, size=size)

    def _is_free(self, path: str) -> bool:
        if not os.path.lexists(path):
            return True
        done = self.host.run(*qemu_img.map_argv(path, FORMAT), timeout=WORK_TIMEOUT_S, ok=None)
        return done.rc == 0 and qemu_img.is_empty(done.out)

    def grow_disk(self, disk: ReplicaDisk, size: int) -> ReplicaDisk:
        """Grow a file."""
        self.host.run(*qemu_img.resize_argv(disk.name, FORMAT, size), timeout=WORK_TIMEOUT_S)
        self.host.run("sync", "--", disk.name, timeout=WORK_TIMEOUT_S)
        return disk.replace(size=size)

    def delete_disk(self, disk: ReplicaDisk) -> None:
        """Delete a file, if QEMU's lock shows that nothing has it open."""
        if os.path.exists(disk.name):
            try:
                self.host.run(*qemu_io.try_lock_argv(disk.name), timeout=TIMEOUT_S)
            except CommandError as error:
                raise UserError(about(disk.name, f"may be in use: {error} (it was not deleted)")) from None
            self.host.remove(disk.name)

    def open_disk(self, disk: ReplicaDisk) -> Disk:
        """Return a file."""
        if not os.path.exists(disk.name):
            raise UserError(
                about(disk.name, "no such file"),
                "mount its folder",
                "or run " + advise("kvmha site forget GUEST", blanks=["GUEST"]) + " to start over",
            )
        return read_disk(_make_element(disk))

    def describe_disks(self, disks: Mapping[str, ReplicaDisk]) -> dict[str, Disk]:
        """Return files."""
        return {target: read_disk(_make_element(disk)) for target, disk in disks.items()}

    # ------------------------------------------------------------------ guests

    def _find_domain(self, replica: Replica) -> KeptDomain | None:
        libvirt = libvirt_access.domains_at(self.host)
        domains = filter(None, map(libvirt.kept_domain, libvirt.domain_names()))
        return next((domain for domain in domains if domain.identity.uuid == replica.uuid), None)

    def read_definition(self, replica: Replica) -> str:
        """Return that of libvirt's persistent domain with the replica's UUID."""
        domain = self._find_domain(replica)
        return domain.xml if domain is not None and domain.is_persistent else ""

    def is_active(self, replica: Replica) -> bool:
        """Tell whether its domain runs."""
        domain = self._find_domain(replica)
        return domain is not None and bool(domain.live_xml)

    def _adapt(self, replica: Replica, stored: StoredGuest) -> AdaptedGuest:
        disks = {target: _make_element(disk) for target, disk in replica.disks.items()}
        return adapt_guest(stored, disks=disks, networks=self.settings.networks, nodes=(), is_trusted=False)

    def check_start(self, replica: Replica, stored: StoredGuest, *, needs_place: bool = False) -> tuple[str, ...]:
        """Ask libvirt, and look for the bridges and the memory."""
        if self.is_guest(replica):
            return ()
        host = self.host
        guest = replica.guest
        adapted = self._adapt(replica, stored)
        new = definition.parse(adapted.xml, guest)
        libvirt = libvirt_access.domains_at(host)
        if libvirt.kept_domain(new.name) is not None:
            raise UserError(
                about(guest, f"libvirt has another domain {new.name}"),
                advise(("virsh", "domrename", new.name, "NEW"), "gives it another name", blanks=["NEW"]),
            )
        missing = (*find_missing_files(host, adapted.xml), *find_missing_objects(host, libvirt, adapted.xml, {}))
        if missing:
            remedies = dict.fromkeys(map(_find_remedy, missing))
            raise UserError(about(guest, f"{self.name} has no {', '.join(missing)} ({'; '.join(remedies)})"))
        if error := libvirt.judge_definition(adapted.xml).error:
            raise UserError(about(guest, f"libvirt would not start it: {error}"))
        if new.memory_mib > (have := capacity.total_kib() // 1024):
            raise UserError(about(guest, f"needs {new.memory_mib} MiB of memory, but {self.name} has only {have} MiB"))
        return tuple(adapted.notes)

    def start(self, replica: Replica, stored: StoredGuest) -> None:
        """Define the domain, after its firmware's state is in place, and start it."""
        definitions = libvirt_access.domains_at(self.host)
        if not self.is_guest(replica):
            xml = self._adapt(replica, stored).xml
            self._write_firmware(xml, stored)
            definitions.define(xml)
        self.update(replica.guest, state=TAKEN, stage=STARTED)
        identity = GuestIdentity(name="", uuid=replica.uuid)
        libvirt = libvirt_access.connect(self.host, timeout=WORK_TIMEOUT_S)
        definitions.enable_autostart(identity)
        domain = libvirt.domain(identity)
        if domain is None or not domain.is_active:
            libvirt.start(identity)
        else:
            machine_backup.resume_domain(self.host, replica.guest, replica.uuid)

    def _write_firmware(self, xml: str, stored: StoredGuest) -> None:
        try:
            for name, path in paths.parse_paths(xml).items():
                if name in stored.files:
                    self.host.write(path, stored.files[name], mode=0o600)
        except OSError as error:
            raise CommandError((f"{error.filename}:",), f"cannot be written: {error.strerror}") from None

    def wait_for_start(self, guest: str) -> str:
        """Return this machine's name: ``start`` has waited for libvirt."""
        domain = self._find_domain(self.find(guest))
        if domain is None or not domain.live_xml:
            raise CommandError((f"{guest}:",), "does not run (see its log in /var/log/libvirt/qemu)")
        return self.host.name()

    def back_up(self, guest: str, *, is_last: bool = False, hear: Callable[[str], None] | None = None) -> Backup:
        """Back up the guest's domain."""
        return machine_backup.back_up_domain(
            self.host, self.backup, guest, is_last=is_last, say=hear or self.report, sends_changes=hear is not None
        )

    def withdraw(self, replica: Replica) -> None:
        """Undefine the domain. If its disks are no longer those of the record, the replica begins anew."""
        domain = self._find_domain(replica)
        if domain is None:
            return
        if domain.live_xml:
            raise UserError(
                about(replica.guest, f"still runs on {self.name}"),
                "stop it with " + advise(f"virsh shutdown {replica.guest}") + ", and repeat the command",
            )
        found = {target: disk.path for target, disk in parse_hard_disks(domain.xml).items()}
        if any(found.get(target) != disk.name for target, disk in replica.disks.items()):
            self.update(replica.guest, disks={}, backup="", at=0.0)
        libvirt_access.domains_at(self.host).undefine(domain.identity.name)


def _find_remedy(missing: str) -> str:
    if missing.startswith("/"):
        return "install the file's package, or mount its folder"
    return "virsh secret-define adds a secret" if SECRET in missing else "set other bridges in site.networks"


def _make_element(disk: ReplicaDisk) -> ElementTree.Element:
    return make_disk_element("file", FORMAT, file=disk.name)
