"""Live migrations through libvirt: what prevents one, its progress and result, how it is started, tuned and aborted.

What later migrations of a guest need to know is kept in the metadata of the running domain, which moves with it.
"""

from __future__ import annotations

from kvmha.policy.guests.guest import GUEST_MARK, NO_ROOM_MARK, SHUTDOWN_MARK
from kvmha.record import Record
from kvmha.tools.libvirt.connection import DirectConnection, LibvirtError, find_domain
from kvmha.tools.libvirt.states import BACKUP, MIGRATION_OPERATIONS, guest_state, job_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from typing import Any

    from kvmha.policy.guests.guest import GuestIdentity


MIB = 1024.0 * 1024.0

MIGRATION_OUT = "migration out"

# libvirt's kinds of block jobs (virDomainBlockJobType).
COPY_OF_DISK = 2
BACKUP_OF_DISK = 5

PROGRESS_LIMIT = 3.0
"""Seconds for a look at a migration: an older one is of no use."""

DIRTY_RATE_MARGIN = 3.0
"""Seconds in which a measurement of written pages is ready, after its own time."""

URI = "urn:kvmha:moves:1"

KEY = "kvmha"

ELEMENT = "moves"

NO_ROOM_URI = "urn:kvmha:no-room:1"

SHUTDOWN_URI = "urn:kvmha:shutdown:1"

MARK_URI = "urn:kvmha:guest:1"

NOTE_LIMIT = 5.0
"""Seconds for something that nothing depends on."""


class Progress(Record):
    """A migration at one moment, or as it ended; memory in MiB, speeds in MiB/s."""

    elapsed_s: float
    total_mib: float
    processed_mib: float
    remaining_mib: float
    speed_mib_s: float
    dirty_mib_s: float
    round: int
    downtime_ms: int
    """What QEMU expects while it goes on, and what it was once it is over."""
    throttle: int
    """Percent of their time that auto-converge takes from the guest's processors."""
    post_copy_requests: int
    setup_ms: int
    is_post_copy: bool
    is_handed_over: bool = False
    """The guest stands still on its source, and the target has its memory or gets the last of it."""


class MigrationBlockers(Record):
    """What keeps a guest from moving at the moment."""

    snapshots: int = 0
    busy_disks: tuple[str, ...] = ()
    """The targets of the disks with a block job: a copy, or a commit into the image below; not those of a backup."""
    copied_disks: tuple[str, ...] = ()
    """Those of them whose job is a copy, which goes on until somebody ends it."""
    job: str = ""
    """A long job other than a migration away, one of JOBS."""
    is_moving: bool = False
    """It is on its way to another node already."""


class MigrationRefused(LibvirtError):
    """A migration failed, and the target has answered: it has not run the guest, and will not."""


class Migration(Record):
    """Where a guest goes and how; None leaves the choice to libvirt."""

    target_uri: str
    migrate_uri: str = ""
    bandwidth_mib: int | None = None
    """MiB/s."""
    downtime_ms: int | None = None
    is_persistent: bool = False
    flags: tuple[str, ...] = ()
    """More of libvirt's flags, without VIR_MIGRATE_; with PEER2PEER the daemons do the move without us."""
    parameters: dict[str, Any] = {}  # noqa: RUF012 (never changed: records are frozen)
    """More of libvirt's parameters: numbers, texts and tuples of texts, by libvirt's names."""


class GuestMigration(DirectConnection):
    """What a migration needs of libvirt."""

    def abort_job(self, guest: GuestIdentity) -> None:
        """Ask a running migration to stop; having none is an error."""
        self._on_domain(guest, lambda _libvirt, domain: domain.abortJob())

    def job(self, guest: GuestIdentity) -> str:
        """Return which long job a guest has, one of JOBS, or nothing."""

        return self._on_domain(guest, lambda _libvirt, domain: job_name(domain.jobStats())) or ""

    def progress(self, guest: GuestIdentity) -> Progress | None:
        """Return how far a guest's migration is; None where it has none, or libvirt does not count it yet."""

        def query(_libvirt: Any, domain: Any) -> Progress | None:
            current = guest_state(*domain.state())
            return parse_progress(
                domain.jobStats(),
                is_post_copy=current.reason.startswith("post-copy"),
                is_handed_over=(current.state, current.reason) == ("paused", "migration"),
            )

        return self._on_domain(guest, query, limit=PROGRESS_LIMIT)

    def outcome(self, guest: GuestIdentity) -> Progress | None:
        """Return what libvirt counted of the migration with which a guest came, or None; asked of its target."""

        def query(libvirt: Any, domain: Any) -> Progress | None:
            flags = libvirt.VIR_DOMAIN_JOB_STATS_COMPLETED | libvirt.VIR_DOMAIN_JOB_STATS_KEEP_COMPLETED
            return parse_progress(domain.jobStats(flags), is_post_copy=False)

        return self._on_domain(guest, query)

    def dirty_mib_s(self, guest: GuestIdentity, seconds: int = 1) -> float | None:
        """Measure for some seconds how fast a running guest writes to its memory, in MiB/s; None where that fails.

        Pages that are written twice in that time count once. Not to be asked of a guest that migrates: the two share
        the log of written pages.
        """

        def query(libvirt: Any, domain: Any) -> float | None:
            import time

            domain.startDirtyRateCalc(seconds, 0)
            until = time.monotonic() + seconds + DIRTY_RATE_MARGIN
            while time.monotonic() < until:
                time.sleep(0.2)
                records = domain.connect().domainListGetStats([domain], libvirt.VIR_DOMAIN_STATS_DIRTYRATE, 0)
                stats = records[0][1] if records else {}
                if stats.get("dirtyrate.calc_status") == libvirt.VIR_DOMAIN_DIRTYRATE_MEASURED:
                    return float(stats.get("dirtyrate.megabytes_per_second", 0))
            return None

        return self._on_domain(guest, query, limit=seconds + 2 * DIRTY_RATE_MARGIN)

    def set_max_downtime(self, guest: GuestIdentity, downtime_ms: int) -> None:
        """Let a guest stand still that long, in ms, at the end of a migration, of one under way too."""
        self._on_domain(guest, lambda _libvirt, domain: domain.migrateSetMaxDowntime(downtime_ms, 0))

    def start_post_copy(self, guest: GuestIdentity) -> None:
        """Have a guest that migrates run on the target at once, and fetch the rest of its memory from there."""
        self._on_domain(guest, lambda _libvirt, domain: domain.migrateStartPostCopy(0))

    def migrate(
        self, guest: GuestIdentity, request: Migration, timeout: float, watch: Callable[[], object] | None = None
    ) -> None:
        """Move a guest live, and return when it runs on the target; ``watch`` is called twice a second meanwhile.

        Raises LibvirtSilent when that takes longer than ``timeout`` seconds; the migration then still goes on, and ends
        with us unless the request says PEER2PEER. Raises MigrationRefused if the target has certainly not run it.
        """

        def move(libvirt: Any, connection: Any) -> None:
            domain = find_domain(libvirt, connection, guest)
            if domain is None:
                raise LibvirtError(f"says: {guest.label} is no longer on this node")
            if request.downtime_ms:
                # QEMU keeps the limit as a parameter, so it can be set before the job begins.
                domain.migrateSetMaxDowntime(request.downtime_ms, 0)
            flags = migration_flags(libvirt, request)
            wishes = _migration_parameters(libvirt, request)
            if flags & libvirt.VIR_MIGRATE_PEER2PEER:
                domain.migrateToURI3(request.target_uri, wishes, flags)
                return
            # Without an event loop no keepalive runs on it (virConnectSetKeepAlive). That is wanted: see migrate_to.py.
            target = libvirt.open(request.target_uri)
            try:
                domain.migrate3(target, wishes, flags)
            except libvirt.libvirtError as error:
                # What comes from the driver is an answer: the source could not send the memory, and then the target is
                # never told to run it, or the target could not run it. A connection that broke before the last answer
                # is an error of the client's own (virDomainMigrateVersion3Full).
                is_answer = error.get_error_domain() == libvirt.VIR_FROM_QEMU
                if is_answer or (connection.isAlive() and target.isAlive()):
                    raise MigrationRefused(f"says: {' '.join(str(error).split())}") from None
                raise

        self._call(move, limit=timeout, watch=watch)

    def migration_blockers(self, guest: GuestIdentity) -> MigrationBlockers:
        """Return what prevents a migration of a running guest; nothing for one that does not run."""
        from kvmha.tools.domain.disks import parse_disks

        def query(libvirt: Any, connection: Any) -> MigrationBlockers:
            domain = find_domain(libvirt, connection, guest)
            if domain is None or not domain.isActive():
                return MigrationBlockers()
            disks = parse_disks(domain.XMLDesc(0))
            job = job_name(domain.jobStats())
            kinds = {}
            for name in [disk.target for disk in disks if disk.target]:
                block_job = domain.blockJobInfo(name, 0)
                if block_job and not (job == BACKUP and block_job.get("type") == BACKUP_OF_DISK):
                    kinds[name] = block_job.get("type")
            return MigrationBlockers(
                snapshots=domain.snapshotNum(0),
                busy_disks=tuple(kinds),
                copied_disks=tuple(name for name, kind in kinds.items() if kind == COPY_OF_DISK),
                job="" if job == MIGRATION_OUT else job,
                is_moving=job == MIGRATION_OUT,
            )

        return self._call(query)

    def migration_note(self, guest: GuestIdentity) -> str:
        """Return the note that ``set_migration_note`` wrote; empty if there is none."""
        from xml.etree import ElementTree

        def query(libvirt: Any, connection: Any) -> str:
            domain = find_domain(libvirt, connection, guest)
            if domain is None:
                return ""
            try:
                kind = libvirt.VIR_DOMAIN_METADATA_ELEMENT
                return str(domain.metadata(kind, URI, libvirt.VIR_DOMAIN_AFFECT_LIVE))
            except libvirt.libvirtError as error:
                if error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN_METADATA:
                    return ""
                raise

        xml = self._call(query, limit=NOTE_LIMIT)
        return (ElementTree.fromstring(xml).text or "") if xml else ""

    def set_migration_note(self, guest: GuestIdentity, text: str) -> None:
        """Keep a note in the metadata of a running guest: it moves with the guest and ends with it."""
        from xml.sax.saxutils import escape

        def act(libvirt: Any, connection: Any) -> None:
            domain = find_domain(libvirt, connection, guest)
            if domain is not None:
                kind = libvirt.VIR_DOMAIN_METADATA_ELEMENT
                where = libvirt.VIR_DOMAIN_AFFECT_LIVE
                domain.setMetadata(kind, f"<{ELEMENT}>{escape(text)}</{ELEMENT}>", KEY, URI, where)

        self._call(act, limit=NOTE_LIMIT)

    def mark_resource(
        self, guest: GuestIdentity, resource: str, *, drbd: Sequence[str] = (), source: str = "", disks_digest: str = ""
    ) -> None:
        """Write into a running guest's metadata which resource it is, and which DRBD resources come from which node.

        qemu_process.find_marked_guest, parse_drbd_mark and parse_disks_mark read it.
        """
        values = {"name": resource, "uuid": guest.uuid}
        if drbd:
            values.update(drbd_resources=" ".join(drbd), source=source)
        if disks_digest:
            values.update(disks_digest=disks_digest)
        self._write_mark(guest, GUEST_MARK, MARK_URI, values)

    def mark_no_room(self, guest: GuestIdentity, **values: str) -> None:
        """Give a running guest NO_ROOM_MARK, which moves with it and ends with it; without values, remove that."""
        self._write_mark(guest, NO_ROOM_MARK, NO_ROOM_URI, values)

    def mark_shutdown(self, guest: GuestIdentity, **values: str) -> None:
        """Give a running guest SHUTDOWN_MARK, which moves with it and ends with it; without values, remove that."""
        self._write_mark(guest, SHUTDOWN_MARK, SHUTDOWN_URI, values)

    def _write_mark(self, guest: GuestIdentity, mark: str, uri: str, values: dict[str, str]) -> None:
        from xml.sax.saxutils import quoteattr

        key, _, element = mark.partition(":")
        text = f"<{element} {' '.join(f'{name}={quoteattr(value)}' for name, value in values.items())}/>"

        def act(libvirt: Any, connection: Any) -> None:
            domain = find_domain(libvirt, connection, guest)
            if domain is not None:
                kind = libvirt.VIR_DOMAIN_METADATA_ELEMENT
                where = libvirt.VIR_DOMAIN_AFFECT_LIVE
                domain.setMetadata(kind, text if values else None, key if values else None, uri, where)

        self._call(act, limit=NOTE_LIMIT)

    def last_dirty_mib_s(self, guest: GuestIdentity, max_age: float) -> float | None:
        """Return how fast a guest wrote when that was measured last; None where that is older than some seconds."""
        import time

        def query(libvirt: Any, connection: Any) -> float | None:
            domain = find_domain(libvirt, connection, guest)
            if domain is None:
                return None
            records = connection.domainListGetStats([domain], libvirt.VIR_DOMAIN_STATS_DIRTYRATE, 0)
            now = time.monotonic()
            stats = records[0][1] if records else {}
            return parse_dirty_rate(stats, libvirt.VIR_DOMAIN_DIRTYRATE_MEASURED, now - max_age, time.time() - now)

        return self._call(query, limit=NOTE_LIMIT)


def parse_progress(stats: dict[str, Any], *, is_post_copy: bool, is_handed_over: bool = False) -> Progress | None:
    """Read the answer of virDomainGetJobStats (VIR_DOMAIN_JOB_*); None for one that is not about a migration."""
    # While the target gets ready libvirt 9.0 says that of a total of 0 bytes none was sent.
    if stats.get("operation") not in MIGRATION_OPERATIONS or not stats.get("memory_total"):
        return None
    return Progress(
        elapsed_s=stats.get("time_elapsed", 0) / 1000.0,
        total_mib=stats["memory_total"] / MIB,
        processed_mib=stats.get("memory_processed", 0) / MIB,
        remaining_mib=stats.get("memory_remaining", 0) / MIB,
        speed_mib_s=stats.get("memory_bps", 0) / MIB,
        # In pages, as libvirt has it from QEMU (dirty-pages-rate).
        dirty_mib_s=stats.get("memory_dirty_rate", 0) * stats.get("memory_page_size", 4096) / MIB,
        round=int(stats.get("memory_iteration", 0)),
        downtime_ms=int(stats.get("downtime", 0)),
        throttle=int(stats.get("auto_converge_throttle", 0)),
        post_copy_requests=int(stats.get("memory_postcopy_requests", 0)),
        setup_ms=int(stats.get("setup_time", 0)),
        is_post_copy=is_post_copy,
        is_handed_over=is_handed_over,
    )


def migration_flags(libvirt: Any, request: Migration) -> int:
    """Return the flags of a migration. Raises LibvirtError for one that this libvirt does not know."""
    # An I/O error during the move ends it, instead of carrying a guest that stands still to the other side.
    names = ["LIVE", "ABORT_ON_ERROR", *(["PERSIST_DEST"] if request.is_persistent else []), *request.flags]
    unknown = [name for name in names if not hasattr(libvirt, f"VIR_MIGRATE_{name}")]
    if unknown:
        raise LibvirtError(
            f"is too old: it does not know VIR_MIGRATE_{unknown[0]}, which a parameter of the migration needs"
        )
    flags = 0
    for name in names:
        flags |= getattr(libvirt, f"VIR_MIGRATE_{name}")
    return flags


def _migration_parameters(libvirt: Any, request: Migration) -> dict[str, Any]:
    wishes = {name: list(value) if isinstance(value, tuple) else value for name, value in request.parameters.items()}
    if request.migrate_uri:
        wishes[libvirt.VIR_MIGRATE_PARAM_URI] = request.migrate_uri
    if request.bandwidth_mib:
        wishes[libvirt.VIR_MIGRATE_PARAM_BANDWIDTH] = request.bandwidth_mib
    return wishes


def remove_mark(xml: str) -> str:
    """Return a definition without its marks, as it was before the guest moved or was paused.

    The rest must stay libvirt's own bytes, which lxml would respell: a stop compares them with the digest that the
    start has recorded, and with the user's file, and writes over that file if they differ.
    """
    import re

    bare, count = re.subn(rf"\s*<({GUEST_MARK}|{NO_ROOM_MARK}|{SHUTDOWN_MARK}) [^>]*/>", "", xml)
    return re.sub(r"\s*<metadata>\s*</metadata>", "", bare) if count else xml


def remove_note(xml: str) -> str:
    """Return a running guest's definition without the note on its migrations."""
    if URI not in xml:
        return xml
    from kvmha.tools.domain.editor import DomainEditor

    editor = DomainEditor(xml)
    editor.remove_metadata(URI)
    return editor.xml


def parse_dirty_rate(stats: dict[str, Any], measured: int, since: float, boot: float = float("inf")) -> float | None:
    """Read the answer; None for a measurement that began before ``since``, on the clock that never steps.

    QEMU gives its moment on that clock, and from 8.2 on in seconds since 1970 (migration/dirtyrate.c). ``boot`` is the
    moment, since 1970, at which that clock began.
    """
    begun = stats.get("dirtyrate.calc_start_time", 0)
    if begun >= boot:
        begun -= boot
    if stats.get("dirtyrate.calc_status") != measured or begun < since:
        return None
    return float(stats.get("dirtyrate.megabytes_per_second", 0))
