"""A live migration that the client leads, in the five phases of virDomainMigrateVersion3Full; each is a step.

As libvirt 9.0 has it. The memory always converges: post-copy and migrations that the daemons lead are not played.
"""

from __future__ import annotations

import contextlib
import copy
from urllib.parse import urlsplit

from tests.sim.pace import Pace
from tests.sim.programs import NotPlayed
from tests.sim.tools import images, libvirt_hooks, libvirt_xml
from tests.sim.tools.firewall import Firewall
from tests.sim.tools.libvirt import VIR, call, virDomain
from tests.sim.tools.libvirt_constants import libvirtError
from tests.sim.tools.qemu import Habits

PART_S = 2.0
"""The memory goes in two parts or more, of about that long at most."""

SLOW_PART_S = 30.0
"""For each part of a guest that has the habit to migrate slowly."""

DOWNTIME_MS = 20

UNPLAYED = VIR.MIGRATE_PEER2PEER | VIR.MIGRATE_TUNNELLED | VIR.MIGRATE_NON_SHARED_DISK | VIR.MIGRATE_NON_SHARED_INC


class Incoming:
    """The job of the target."""

    operation = "migration in"
    phase = "prepare"

    def __init__(self, migration):
        self.migration = migration

    def abort(self):
        pass

    def count(self):
        raise libvirtError("OPERATION_UNSUPPORTED", "migration statistics are available only on the source host")


class Outgoing:
    """The job of the source, and the migration as a whole."""

    operation = "migration out"
    phase = "perform3"

    def __init__(self, domain, flags, path):
        self.path = path
        self.domain = domain
        self.qemu = domain.qemu
        self.world = domain.world
        self.flags = flags
        self.copy = None
        self.parts = None
        self.began_at = self.sent_at = self.world.clock
        self.is_aborted = self.was_running = self.is_handed_over = False
        self.seconds = self.world.part(Pace).migration_s
        self.part_count = max(round(self.seconds / PART_S), 2)

    def abort(self):
        self.is_aborted = self.parts is not None

    def count(self):
        counted = {"time_elapsed": int((self.world.clock - self.began_at) * 1000), "memory_total": 0}
        if self.parts is not None:
            total = int(self.qemu.definition.findtext("memory")) * 1024
            sent = total * self.parts // self.part_count
            counted |= {"memory_total": total, "memory_processed": sent, "memory_remaining": total - sent}
            counted |= {"memory_bps": int(total / self.seconds), "memory_iteration": 1, "memory_dirty_rate": 0}
            counted |= {"downtime": DOWNTIME_MS, "setup_time": 1}
        return counted

    def client_lost(self):
        """End the job. A guest that was handed over stays paused: nobody knows whether the target runs it."""
        if self.qemu.job is self:
            self.domain.client = None
            self.qemu.job = None

    def prepare(self, target):
        """Start the copy on the target."""
        definition = target.daemon.read_definition(libvirt_xml.format_domain(self.qemu.definition, is_migratable=True))
        try:
            libvirt_hooks.migrate(target.node, definition)
        finally:
            target.reach()
        self.arriving = target.daemon.add_domain(definition, must_be_inactive=True)
        try:
            self.copy = self.arriving.launch(definition, is_incoming=True)
        finally:
            libvirt_hooks.wait(target.node, self.domain.name)
        self.copy.job = Incoming(self)
        self.arriving.bind_to_client(self.world.process, ends_with_client=True, path=target.path)

    def _can_send(self):
        return self.world.can_reach(self.qemu.node, self.copy.node, self.path)

    @property
    def silence_s(self):
        """For how long the copy has got nothing over its connection."""
        return 0.0 if self._can_send() else self.world.clock - self.sent_at

    def perform(self, source):
        """Send the memory, and pause the guest."""
        self.domain.log("initiating migration")
        if any(each.node.part(Firewall).rejects_migrations for each in (self.qemu, self.copy)):
            message = f"unable to connect to server at '{self.copy.node.name}:49152': No route to host"
            raise libvirtError("SYSTEM_ERROR", message, "NONE")
        for part in range(self.part_count):
            self.parts = part
            source.step(f"migrate {self.domain.name}: memory {self.parts + 1} of {self.part_count}")
            is_slow = self.domain.name in self.world.part(Habits).migrate_slowly
            self.world.wait_until(lambda: self.is_aborted, SLOW_PART_S if is_slow else self.seconds / self.part_count)
            self.world.wait_until(lambda: self.is_aborted or self._can_send())
            self._check_progress()
            self.sent_at = self.world.clock
        # To pause, QEMU waits for the writes that are under way.
        self.world.wait_until(lambda: not self.qemu.is_held)
        self._check_progress()
        self.parts = self.part_count
        self.was_running = self.domain.state == "running"
        if self.was_running:
            self.qemu.pause("postmigrate")
            self.domain.set_state("paused", "migration")
        self.qemu.release_disks()
        self.copy.take_system(self.qemu)
        # The guest's system is in the copy only once that is told to run it.
        self.is_live = self.copy.is_live
        self.copy.is_live = False
        self.is_handed_over = True
        self.phase = "perform3_done"
        self.domain.write_status()

    def _check_progress(self):
        if not self.qemu.process.is_alive:
            raise libvirtError("OPERATION_FAILED", "domain is not running")
        if self.is_aborted:
            raise libvirtError("OPERATION_ABORTED", "job 'migration out' canceled by client")
        if not self.copy.process.is_alive:
            raise libvirtError("OPERATION_FAILED", "job 'migration out' failed: Broken pipe")
        if self.flags & VIR.MIGRATE_ABORT_ON_ERROR and self.domain.reason == "ioerror":
            raise libvirtError("OPERATION_FAILED", "job 'migration out' failed due to I/O error")

    def finish(self, target):
        """Have the target run the guest; if that fails, its copy goes."""
        try:
            target.step(f"migrate {self.domain.name}: finish")
            target.reach()
            if not self.copy.process.is_alive:
                raise libvirtError("NO_DOMAIN", f"no domain with matching name '{self.domain.name}'")
            self.copy.job.phase = "finish3"
            self.arriving.write_status()
            if self.flags & VIR.MIGRATE_PERSIST_DEST:
                config = self.domain.config
                self.arriving.define(copy.deepcopy(self.qemu.definition if config is None else config))
            if self.was_running:
                self.arriving.resume("migrated")
            else:
                self._lock_disks()
                self.arriving.set_state("paused", "user")
        except libvirtError:
            self.drop_copy(target)
            raise
        self.copy.is_live = self.is_live
        self.qemu.is_live = False
        self.arriving.client, self.arriving.completed_job = None, {**self.count(), "type": 3, "operation": 4}
        self.copy.job = None
        self.world.note(f"{self.domain.name}: has migrated to {self.copy.node.name}")

    def _lock_disks(self):
        try:
            for disk in self.copy.disks.values():
                disk.image.lock()
        except images.ImageError as error:
            raise libvirtError("INTERNAL_ERROR", str(error)) from None

    def drop_copy(self, target):
        with contextlib.suppress(libvirtError):
            target.reach()
            if self.copy.process.is_alive:
                self.copy.quit("failed")
                libvirt_hooks.wait(target.node, self.domain.name)

    def confirm(self, source):
        """End the source. If that fails the migration still succeeds, and leaves the guest paused there."""
        with contextlib.suppress(libvirtError):
            source.step(f"migrate {self.domain.name}: confirm")
            source.reach()
            if self.qemu.process.is_alive:
                self.qemu.quit("migrated")
                libvirt_hooks.wait(source.node, self.domain.name)

    def cancel(self):
        """Have the guest go on at the source."""
        self.client_lost()
        if self.is_handed_over and self.qemu.process.is_alive:
            with contextlib.suppress(libvirtError):
                self.domain.resume("migration canceled") if self.was_running else self._relock()

    def _relock(self):
        with contextlib.suppress(images.ImageError):
            for disk in self.qemu.disks.values():
                disk.image.lock()


def _refuse_to_begin(domain, target, flags):
    qemu = domain.wait_for_job(())
    node = domain.node
    if target.node is node:
        raise libvirtError("INTERNAL_ERROR", f"Attempt to migrate guest to the same host {node.name}")
    if domain.client:
        raise libvirtError("OPERATION_INVALID", "domain is marked for auto destroy")
    if any(disk.mirror for disk in qemu.disks.values()):
        raise libvirtError("OPERATION_INVALID", "domain has active block job")
    if flags & VIR.MIGRATE_ABORT_ON_ERROR and domain.reason == "ioerror":
        raise libvirtError("OPERATION_INVALID", "cannot migrate domain with I/O error")
    shared = [node.files.get(path).volume for path, kind, *_ in node.mounts if kind.startswith(("nfs", "gfs2", "ceph"))]
    for image in (disk.image for disk in qemu.disks.values()):
        is_local = image.can_write and not image.is_device and image.entry.volume not in shared
        if is_local and not flags & VIR.MIGRATE_UNSAFE:
            raise libvirtError("MIGRATE_UNSAFE", "Migration without shared storage is unsafe")


def migrate3(handle, target, parameters, flags):
    if flags & UNPLAYED:
        raise NotPlayed(f"a migration with the flags {flags:#x}")
    source = handle.connection
    source.step(f"migrate {handle.label}: begin")
    source.reach()
    domain = handle.resolve()
    _refuse_to_begin(domain, target, flags)
    path = target.node.path_by(urlsplit(parameters.get("migrate_uri", "")).hostname, "libvirt")
    migration = domain.qemu.job = Outgoing(domain, flags, path)
    domain.bind_to_client(source.process, ends_with_client=False)
    try:
        target.step(f"migrate {handle.label}: prepare")
        target.reach()
        migration.prepare(target)
        try:
            migration.perform(source)
        except libvirtError:
            migration.cancel()
            migration.drop_copy(target)
            raise
        migration.finish(target)
    except libvirtError:
        source.reach()
        migration.cancel()
        raise
    migration.confirm(source)
    return virDomain(target, migration.arriving)


virDomain.migrate3 = migrate3


@call(virDomain)
def migrateSetMaxDowntime(domain, _milliseconds, _flags):
    return domain.wait_for_monitor() and 0
