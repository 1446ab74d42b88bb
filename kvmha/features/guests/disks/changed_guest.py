"""A guest whose disks one command changes: what it has in its definition and in QEMU, and what speaks against that."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING, Literal

from kvmha.actions.admission import conflicts, limits, safety
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.guest_config import change
from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.actions.pools import held_disks
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.actions.pools.storage import PoolStorage
from kvmha.cluster.description import stored_description
from kvmha.cluster.description.guest_sizes import drbd_resource
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.features.guests.live_guest import LiveGuest
from kvmha.host import CommandError, Host
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.values.units import TIB
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.tools.domain.disk_elements import name_source
from kvmha.tools.domain.disks import Disk, parse_disks, read_disk
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.libvirt.disk_changes import CHANGE_LIMIT, STALE_OWNER, forget_device_argv
from kvmha.tools.libvirt.start_objects import SECRET
from kvmha.tools.pacemaker.cib import Element

if TYPE_CHECKING:
    from kvmha.record import FieldOf

DiskResult = Literal["added", "grown", "moved", "removed", "cancelled", "unchanged", "waiting"]

LARGEST = 1024 * TIB
"""Of a disk: DRBD has no larger ones."""


class DiskOutcome(Record):
    """What a command has done with a disk; in a dry run, what it would do."""

    guest: str
    target: str
    result: DiskResult
    """added, grown, moved, removed, cancelled or unchanged; waiting if it holds from the guest's next start on."""
    source: str
    pool: str = ""
    size: int = 0
    """Bytes."""
    left: str = ""
    """The source that the guest no longer has."""


class GuestDisks(LiveGuest):
    """The guest as the cluster and its libvirt showed it last. Raises UserError if its disks cannot be changed now."""

    def read(self) -> None:
        """Ask the cluster and libvirt again."""
        super().read()
        self.pools = ClusterPools(self.live, self.store.described, self.options.report)
        self.defined = {disk.target: disk for disk in parse_disks(self.xml)}
        self.running = {disk.target: disk for disk in parse_disks(self.running_xml)} if self.node else {}

    # ---------------------------------------------------------------- its disks

    def find_target(self, word: str) -> str:
        """Return the target that a word means: a target, a source, or the name of a pool's disk."""
        disks = {**self.running, **self.defined}
        made = self.pools.disks.get(word) or self.pools.find_by_source(word)
        source = made.source if made is not None else word
        target = next((target for target, disk in disks.items() if source == name_source(disk)), "")
        if word in disks or (word and target):
            return word if word in disks else target
        if made is not None and made.guest == self.name and made.work:
            return made.target
        if made is not None or word.startswith("/"):
            self.refuse_other_users(source)
        return word

    def find_disk(self, target: str) -> Disk:
        """Return a hard disk of the definition which the guest, if it runs, has alike or not at all."""
        disk = self.defined.get(target)
        running = self.running.get(target)
        if disk is None and running is not None:
            raise self.refusal(
                target,
                "is attached, but not in its definition",
                advise(f"kvmha guest take {self.name}", "stores it there", condition="if it was attached by hand,")
                + "; otherwise it goes with the next start",
            )
        if disk is None:
            targets = [target for target, disk in self.defined.items() if not disk.is_drive]
            raise no_such("disk", target, targets, option=self.name)
        if disk.is_drive:
            raise self.refusal(
                target,
                f"is a {disk.device} drive",
                "use " + advise(f"kvmha guest edit {self.name}") + " to change drives",
            )
        if running is not None and disk.is_transient:
            raise self.refusal(target, "is transient", "stop the guest first")
        if running is not None and running.image.label != disk.image.label:
            problem = f"is {running.image.label} now, and {disk.image.label} from its next start on"
            raise self.refusal(target, problem, "run " + advise(f"kvmha guest restart {self.name}") + " first")
        return disk

    def find_made(self, disk: Disk) -> PoolDisk | None:
        """Return the record of a disk; None if kvmha has not made it."""
        return self.pools.find_by_source(name_source(disk))

    def find_unfinished(self, work: str, target: str) -> PoolDisk | None:
        """Return the disk on which such a command for a target was interrupted."""
        return next((disk for disk in self.pools.find_unfinished(self.name, work) if disk.target == target), None)

    def find_drbd(self, source: str) -> str:
        """Return the DRBD resource that a source is; empty for any other."""
        return drbd_resource(source, [(each.minor, each.name) for each in self.cluster.drbd])

    def choose_node(self) -> str:
        """Return the node that works on the disks: where the guest runs, or where it could start at once."""
        allowed = self.allowed_nodes
        online = (node for node in self.live.status.nodes if node.is_online and not node.is_standby)
        resources = [name for disk in self.defined.values() if (name := self.find_drbd(name_source(disk)))]
        here = self.pools.access.here
        ready = sorted(
            (node for node in online if node.name in allowed),
            key=lambda node: (not held_disks.is_current_on(node.attributes, resources), node.name != here),
        )
        node = self.node or next((node.name for node in ready), "")
        if not node:
            raise UserError(about(self.name, f"none of its nodes is online: {', '.join(allowed)}"))
        return node

    # ------------------------------------------------------------------ refusals

    def refusal(self, target: str, problem: str, remedy: str) -> UserError:
        """Return the error for a disk that is not changed."""
        return UserError(about(self.name, f"{target} {problem}"), remedy)

    def refuse_jobs(self, *, own_copy: str = "") -> None:
        """Refuse a guest that libvirt is backing up, migrating or copying, but for the copy of one target."""
        if not self.node:
            return
        try:
            blockers = self.libvirt.migration_blockers(self.identity)
        except CommandError as error:
            raise UserError(about(self.name, f"{self.node}: {error}")) from None
        busy = [target for target in blockers.busy_disks if target != own_copy]
        job = "migration" if blockers.is_moving else blockers.job or (busy and f"block job of {', '.join(busy)}")
        if job:
            remedy = "wait for its end, or see " + advise("kvmha disk list") if busy else "wait for its end"
            raise UserError(about(self.name, f"a {job} is under way"), remedy)

    def refuse_foreign_use(self, disk: Disk) -> None:
        """Refuse a disk whose size and place are not this guest's business alone."""
        if problem := limits.find_foreign_use(disk):
            raise self.refusal(
                disk.target,
                problem,
                advise(f"kvmha guest edit {self.name}", condition="change the disk by hand, then run"),
            )
        self.refuse_other_users(name_source(disk))

    def refuse_other_users(self, source: str) -> None:
        """Refuse a source that another guest has too."""
        users = list(conflicts.find_users(self.host, self.live.text, source)) if source.startswith("/") else []
        for domain, stored in change.read_definitions(self.live.root).items():
            if domain != self.identity.name and source in map(name_source, parse_disks(stored.xml)):
                users.append(domain)
        for user in (user for user in users if user != self.name):
            raise self.refusal(source, f"is a disk of {user}", "expected a disk that only this guest has")

    def refuse_other_nodes(self, storage: PoolStorage) -> None:
        """Refuse a pool that is not on all nodes which may run the guest."""
        places = (*storage.nodes, *storage.pool.diskless)
        lacking = [node for node in self.allowed_nodes if node not in places]
        if lacking:
            remedy = "run " + advise(f"kvmha guest set {self.name} 'nodes=[{', '.join(places)}]'") + " first"
            raise self.refusal("may", f"run on {', '.join(lacking)}, where {storage.pool.name} has no replica", remedy)

    # ------------------------------------------------------------------- changes

    def plan(self, xml: str, *also: Callable[[Element], None], released: Collection[str] = ()) -> GuestChange:
        """Return the change to a definition. The guest stays tied to all DRBD resources but the ``released`` ones."""
        return self.store.plan_update(self.name, xml, source=self.name, released=released).replace(also=also)

    def check_planned(self, xml: str, disk: PoolDisk, objections: Collection[str]) -> None:
        """Check a definition before its new disk is made, and so without the constraints to that."""
        password = read_disk(self.pools.storage(disk.pool).make_element(disk)).image.password
        future = (disk.source, *((SECRET + password.label,) if password is not None else ()))
        self.store.check(self.plan(xml, released=[disk.name]), objections=objections, future_files=future)

    def plan_release(self, xml: str, source: str, *also: Callable[[Element], None]) -> GuestChange:
        """Return the change by which the guest gives up a source that QEMU does not have, and ``xml`` does not name."""
        made = self.pools.find_by_source(source)
        resource = self.find_drbd(source)
        if made is not None:
            also = (*also, functools.partial(self.pools.give_up, disk=made))
        elif resource:
            also = (*also, functools.partial(self._drop_described_disk, resource=resource))
        return self.plan(xml, *also, released=[resource] if resource else [])

    def _drop_described_disk(self, root: Element, resource: str) -> None:
        own = (disk for guest in self.cluster.guests if guest.name == self.name for disk in guest.disks)
        others = ", ".join(disk for disk in own if disk != resource and disk not in self.pools.disks)
        stored_description.set_guest_fields(root, self.name, {}, {"disks": f"[{others}]"})

    def open_in_qemu(self, disk: PoolDisk, call: Callable[[], None]) -> None:
        """Make the call to libvirt that gives a disk to the running guest, also one whose device that has had."""
        with self.hold(self.node, disk.source):
            try:
                call()
            except LibvirtError as error:
                if STALE_OWNER not in str(error):
                    raise
                argv = forget_device_argv(self.identity, disk.source)
                if self.pools.access.run(self.node, *argv, timeout=CHANGE_LIMIT, ok=(0, 1)).rc:
                    raise
                call()

    def hold(self, node: str, *sources: str) -> contextlib.AbstractContextManager[Callable[[], None] | None]:
        """Let a node open these sources; see ``held_disks.hold``."""
        return held_disks.hold(self.host, map(self.find_drbd, sources), node)

    def demote_closed(self, source: str) -> None:
        """Free a source that the running guest has closed for the other nodes."""
        if self.node:
            held_disks.demote_unused(self.host, self.find_drbd(source), self.node)

    def make(self, reserved: PoolDisk, node: str) -> PoolDisk:
        """Make a disk on a node, once its record is sure to last: without that it would stay for ever."""
        safety.confirm_majority(self.host)
        return self.pools.make(reserved, node)

    def abandon(self, disk: PoolDisk) -> None:
        """Give up a disk that the guest has never written to alone."""
        settle = functools.partial(self.pools.storage(disk.pool).settle, disk=disk)
        self.live.edit(self.plan_release(self.xml, disk.source, settle).apply)

    def end_work(self, disk: PoolDisk, **changes: FieldOf[PoolDisk]) -> None:
        """End a command's work on a disk, after its result is reported: from here on the same command begins again."""
        if self.operation.proceed():
            self.pools.update(disk, work="", **changes)

    def report_left(self, source: str) -> None:
        """Report what becomes of a source that the guest no longer has."""
        made = self.pools.find_by_source(source)
        report = self.options.report
        report(f"{self.name}: snapshots stay with the old disk, and kvmha snapshot restore can no longer use them")
        if made is not None:
            back = advise(f"kvmha disk add {self.name} {made.name}", "brings it back")
            report(with_remedy(f"{self.name}: {made.name} is kept in {made.pool} for 7 days", back))
            return
        report(f"{self.name}: {source} stays: kvmha has not made it, and never deletes it")
        if resource := self.find_drbd(source):
            report(f"{self.name}: remove {resource} from the guest's disks in your cluster.yaml, if it is listed there")


@contextlib.contextmanager
def claim_guest(host: Host, name: str, options: ChangeOptions, *words: str) -> Iterator[GuestDisks]:
    """Give a guest within the frame of a command with these words. Raises UserError."""
    with operate(host, options.command, name, details=" ".join(words), is_dry_run=options.is_dry_run) as operation:
        change.read_kept_definition(LiveCluster(host).require().document, name)
        yield GuestDisks(host, name, options, operation)
