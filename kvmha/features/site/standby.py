"""The site that stands by, whether it is a cluster or a single machine with libvirt: its records, disks and guests.

A replica is only disks and a record. It becomes a guest of this site by ``start``, and a replica again by ``withdraw``.
"""

from __future__ import annotations

import abc
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

from kvmha.actions.backup_store.stored_guest import StoredGuest
from kvmha.errors import no_such
from kvmha.features.site.disk_writes import read_stamp
from kvmha.features.site.guest_claim import claim_guest
from kvmha.host import Host, system_log
from kvmha.policy.backups import disk_stamps
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.cluster.claims import READ, ClaimKind
from kvmha.policy.sites.site import REPLICA, TAKING, Replica, ReplicaDisk, SiteSettings, SiteState
from kvmha.policy.sites.site_switch import DiskStamp
from kvmha.tools.domain.disks import Disk
from kvmha.tools.restic import Restic

if TYPE_CHECKING:
    from kvmha.record import FieldOf


def log(guest: str, text: str) -> None:
    """Write a step of a pull or a switch to the system's log, at either site."""
    system_log.write("kvmha", f"{guest}: {text}", fields={"EVENT": "site", "GUEST": guest})


class Standby(abc.ABC):
    """Whatever changes something may be interrupted at any point, and continues when it is called again.

    Methods raise CommandError if a program fails, and UserError only before they have changed anything.
    """

    def __init__(
        self, host: Host, name: str, settings: SiteSettings, backup: BackupSettings, report: Callable[[str], None]
    ) -> None:
        """``backup`` has this site's own repository, which also takes the backups that are pulled."""
        self.host = host
        self.name = name
        self.settings = settings
        self.backup = backup
        self.report = report

    @abc.abstractmethod
    def read_state(self) -> SiteState:
        """Return the records as they are now."""

    @abc.abstractmethod
    def change_state(self, change: Callable[[SiteState], SiteState]) -> None:
        """Change the records in one transaction, which lasts through a power cut; ``change`` may be called again."""

    def find(self, guest: str) -> Replica:
        """Return a guest's record as it is now. Raises UserError if there is none."""
        replicas = self.read_state().replicas
        if guest not in replicas:
            raise no_such("replica", guest, sorted(replicas))
        return replicas[guest]

    def update(self, guest: str, **changes: FieldOf[Replica]) -> Replica:
        """Change fields of a guest's record, and return it."""
        self.change_state(lambda state: state.with_replica(state.replicas[guest].replace(**changes)))
        return self.find(guest)

    def update_moved(self, guest: str, **changes: FieldOf[Replica]) -> None:
        """Change fields of the record of a guest that stays here for good, if there still is one."""

        def change(state: SiteState) -> SiteState:
            moved = {name: each.replace(**changes) if name == guest else each for name, each in state.moved.items()}
            return state.replace(moved=moved)

        self.change_state(change)

    def hold(
        self, guest: str, kind: ClaimKind = READ, *, wait_s: float = 0.0, meanwhile: Callable[[], None] = lambda: None
    ) -> AbstractContextManager[None]:
        """Be the only command of this site that works on a replica. Raises HeldError after that many seconds.

        A pull or a rehearsal claims it as a backup does a guest: it can be ended at any time, and holds up no update.
        """
        here, nodes = self.list_nodes()
        return claim_guest(
            self.host,
            "site",
            guest,
            kind,
            side="site",
            nodes=[node for node in nodes if node != here],
            wait_s=wait_s,
            say=self.report,
            meanwhile=meanwhile,
        )

    @abc.abstractmethod
    def list_nodes(self) -> tuple[str, tuple[str, ...]]:
        """Return this node, and all that are online."""

    @abc.abstractmethod
    def choose_node(self) -> str:
        """Return the node that pulls by the timer: empty for this one. Raises UserError if none can now."""

    @abc.abstractmethod
    def create_repository(self, restic: Restic, like: Restic) -> None:
        """Make a repository that cuts files as another does, unless it is there. It is never made a second time."""

    @abc.abstractmethod
    def has_name(self, name: str) -> bool:
        """Tell whether this site has a guest of that name, or something else that no guest can share it with."""

    @abc.abstractmethod
    def refuse_no_room(self, needed: int) -> None:
        """Raise UserError if so many more bytes would leave too little room where the disks are."""

    @abc.abstractmethod
    def find_unencrypted(self, replica: Replica) -> str:
        """Return where a replica's present or new disks would lie unencrypted; nothing if nowhere."""

    @abc.abstractmethod
    def make_disk(self, guest: str, target: str, size: int) -> ReplicaDisk:
        """Return a new disk that reads as zeros. Record it before you write to it: until then this call returns it."""

    @abc.abstractmethod
    def grow_disk(self, disk: ReplicaDisk, size: int) -> ReplicaDisk:
        """Give a disk that many bytes; the new ones are zeros."""

    @abc.abstractmethod
    def delete_disk(self, disk: ReplicaDisk) -> None:
        """Delete a disk, or what is left of it."""

    @abc.abstractmethod
    def open_disk(self, disk: ReplicaDisk) -> Disk:
        """Bring a disk to this node, and return it as ``storage.layers.reach`` takes it."""

    @abc.abstractmethod
    def describe_disks(self, disks: Mapping[str, ReplicaDisk]) -> dict[str, Disk]:
        """Return those of these disks that the site has, without bringing them to this node."""

    def read_stamps(self, replica: Replica) -> dict[str, DiskStamp]:
        """Return the stamps of a replica's disks as they are now, by target."""
        return {target: read_stamp(self.host, disk) for target, disk in self.describe_disks(replica.disks).items()}

    def judge_disks(self, replica: Replica) -> str:
        """Return a verdict of ``disk_stamps`` on the time since the disks were recorded, also those of a guest."""
        if replica.damage:
            return disk_stamps.WRITTEN
        return disk_stamps.judge_stamps(replica.marks, self.read_stamps(replica), replica.disks)

    @abc.abstractmethod
    def check_start(self, replica: Replica, stored: StoredGuest, *, needs_place: bool = False) -> tuple[str, ...]:
        """Raise UserError if a replica could not be started here; return a sentence on each thing that it loses.

        A cluster that has no free capacity for it gives such a sentence too, and an error with ``needs_place``: that is
        for a guest that its home is yet to stop.
        """

    def prepare_start(self, replica: Replica, stored: StoredGuest) -> None:  # noqa: B027
        """Do ahead what ``start`` can then leave out, while the guest still runs at home; change nothing."""

    @abc.abstractmethod
    def start(self, replica: Replica, stored: StoredGuest) -> None:
        """Make a whole replica a guest of this site, with its firmware's state, and have it started; do not wait.

        It is recorded as started before it can run, or its writes would later be repaired as damage. One that is a
        guest already is only started.
        """

    @abc.abstractmethod
    def wait_for_start(self, guest: str) -> str:
        """Return the node that runs a guest, once one does. Raises CommandError with the reason if none will."""

    def is_guest(self, replica: Replica) -> bool:
        """Tell whether ``start`` has made it a guest here, running or not. If not, its disks are as they were."""
        return bool(self.read_definition(replica))

    def is_at_home(self, replica: Replica) -> bool:
        """Tell whether a guest's data have yet to come from its home: also after a switch whose shutdown has failed."""
        return replica.state == REPLICA or (replica.state == TAKING and not self.is_guest(replica))

    @abc.abstractmethod
    def read_definition(self, replica: Replica) -> str:
        """Return the definition by which it is a guest here; nothing if it is none."""

    @abc.abstractmethod
    def is_active(self, replica: Replica) -> bool:
        """Tell whether a guest is no longer kept stopped as its last backup has left it."""

    @abc.abstractmethod
    def back_up(self, guest: str, *, is_last: bool = False, hear: Callable[[str], None] | None = None) -> Backup:
        """Back a guest up into this site's repository; ``is_last`` shuts it down first, and keeps it stopped.

        ``hear`` gets the progress of a last backup, and the lines of ``sent_changes``.
        """

    @abc.abstractmethod
    def withdraw(self, replica: Replica) -> None:
        """Make a guest that is stopped a replica again: it is removed here, and its disks stay."""
