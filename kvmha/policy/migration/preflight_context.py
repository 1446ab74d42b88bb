"""What the decision whether a guest may migrate is given, and what it returns."""

from __future__ import annotations

from kvmha.policy.hosts.processors import CpuComparison
from kvmha.policy.migration.migration_devices import GuestDevice, MigrationVerdict
from kvmha.policy.migration.migration_path import MigrationPath
from kvmha.problem import PREFLIGHT_KEYS, Problem
from kvmha.record import Record

# libvirt's answers to whether a host has a processor's features (virCPUCompareResult).
SAME = "identical"
MORE = "superset"
LESS = "incompatible"

TOUCHES = "others-touched"
"""The code of what the cluster does to other resources for a move."""

BACKUP = "backup"
"""libvirt's word for the job, and the code of what is said of it."""


class ClusterNode(Record):
    """What the cluster says of a node."""

    name: str
    is_online: bool
    is_standby: bool = False
    is_unclean: bool = False
    is_maintenance: bool = False
    is_updated: bool = False
    """A rolling update has drained it, and will undrain it."""
    is_banned: bool = False
    """A constraint of the configuration keeps the guest from it."""
    has_manual_ban: bool = False
    """A move by pcs, crm or crm_resource has left such a constraint."""


class MigratingGuest(Record):
    """What is known of the guest."""

    name: str
    nodes: tuple[str, ...]
    """Where the cluster has it."""
    mode: str = "live"
    is_movable: bool = True
    """allow-migrate is on."""
    is_managed: bool = True
    """The cluster acts on it: neither it, nor its node, nor the whole cluster is in maintenance."""
    state: str = "running"
    remark: str = ""
    """What its monitor says of it although it runs (190)."""
    is_moving: bool = False
    """It is on its way to another node already."""
    snapshots: int = 0
    busy_disks: tuple[str, ...] = ()
    """Disks with a block job of libvirt's under way."""
    job: str = ""
    """Another long job that libvirt has under way with it, in libvirt's word: backup, dump, snapshot..."""
    keeps_backup: bool = False
    """It does not move while it is backed up (backup_on_move=refuse)."""
    memory_mib: float | None = None
    huge_pages_mib: dict[int, float] = {}  # noqa: RUF012 (a default that nobody changes: records are frozen)
    devices: tuple[GuestDevice, ...] = ()
    bridges: tuple[str, ...] = ()
    networks: tuple[str, ...] = ()
    keeps_running: bool = False
    """The cluster leaves the guest alone where its move is given up (on-fail=block of migrate_to)."""
    transport: str = ""
    limit_s: float | None = None
    """The time that a move of it has."""
    has_unlisted_ht: bool = False
    """It has several cores or threads in a socket, and libvirt checks its features, of which ht is none."""


class LibvirtNode(Record):
    """What libvirt says on one node; None for what could not be asked."""

    silence: str = ""
    """Why it does not answer; empty if it does."""
    version: int | None = None
    qemu_version: int | None = None
    free_mib: float | None = None
    free_pages_mib: dict[int, float] = {}  # noqa: RUF012 (as above)
    cpu: str | None = None
    """How its processor compares to what the guest has: SAME, MORE or LESS."""
    machine_missing: str = ""
    """The guest's machine type, where its QEMU does not have it."""
    has_copy: bool | None = None
    bridges: tuple[str, ...] | None = None
    networks: tuple[str, ...] | None = None
    moves: int | None = None
    """Migrations that are under way there."""
    steal_percent: float | None = None
    cpu_changes: CpuComparison = CpuComparison()
    """What is behind ``cpu``."""


class DrbdDisk(Record):
    """A disk on DRBD."""

    name: str
    is_connected: bool
    disk_there: str
    """DRBD's word for the copy on the target."""


class SchedulerPlacement(Record):
    """Where Pacemaker's scheduler would have the guest; None for what it was not asked, or did not tell."""

    asked: tuple[str, ...] | None = None
    """While it is asked to go to the target."""
    later: tuple[str, ...] | None = None
    """When it is there, and is not asked any more."""
    how: str = ""
    """Its word for that: ``migrate``, or another for a stop here and a start there."""
    also: tuple[str, ...] = ()
    """What it would do to others for that, such as ``migrate db2``."""
    held_by: str = ""
    """The constraint of score INFINITY for the node where it is."""


class PreflightContext(Record):
    """The inputs of the decision."""

    guest: MigratingGuest
    target: str
    places: tuple[ClusterNode, ...]
    is_quorate: bool
    here: LibvirtNode
    """The source's."""
    there: LibvirtNode
    drbd: tuple[DrbdDisk, ...] = ()
    missing_hook: str = ""
    """The hook of libvirt that would promote the guest's disks on the target, if that is known to lack it."""
    local_files: dict[str, str] = {}  # noqa: RUF012 (as above)
    """The guest's disks that lie on a file system which one node at a time can have, and which that is."""
    definition_error: str = ""
    """Why the target could not start the guest again, in words that follow the target's name."""
    absent_files: tuple[str, ...] = ()
    """Files and devices of the guest's disks that the target does not have, as far as somebody could look."""
    obstacles: tuple[str, ...] = ()
    """What else keeps the guest from the target, in words that follow its name: a secret it lacks, a port in use."""
    own_disks: tuple[str, ...] = ()
    """The written disks that the target does not have, by the cluster's record; none if they are to be copied."""
    cut_nodes: dict[str, str] = {}  # noqa: RUF012 (as above)
    """The nodes on which a network of the guest does not lead out, each with the reason."""
    path: MigrationPath = MigrationPath()
    placing: SchedulerPlacement = SchedulerPlacement()
    stp_delays_s: dict[str, int] = {}  # noqa: RUF012 (as above)
    """The guest's bridges that run spanning tree on the target, each with the time for which it blocks a new port."""
    doubts: tuple[str, ...] = ()
    """Why replicas of the guest's disks that are UpToDate may not have the same data, each with its remedy."""


class Preflight(Record):
    """The verdict on one target, and why."""

    guest: str
    source: str
    target: str
    verdict: MigrationVerdict
    reasons: tuple[Problem, ...]

    _problem_keys = PREFLIGHT_KEYS

    @property
    def touched(self) -> str:
        """What the cluster would do to others for it, in a sentence; empty for nothing."""
        return next((reason.said for reason in self.reasons if reason.code == TOUCHES), "")
