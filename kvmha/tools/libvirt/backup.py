"""Backup jobs of libvirt in pull mode: QEMU serves the disks of a running guest, as they were at one moment, over NBD.

What the guest overwrites meanwhile is kept in a scratch file for each disk. Socket and scratch files lie in the folder
that libvirt has for the running guest: QEMU may write there whatever user and security driver it has, and libvirt
removes the folder with the guest. On a qcow2 image a checkpoint has QEMU note what is written from then on.

Seen with libvirt 9.0 and QEMU 7.2: a checkpoint's notes (a bitmap in the image) go with the guest to another node and
outlive its stop, but libvirt forgets the checkpoint, and takes it back if it is redefined. After a crash the notes
are missing or marked as broken, and libvirt says so.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.libvirt import Libvirt, LibvirtError
from kvmha.tools.libvirt.traced_binding import qemu_binding

BEGIN_LIMIT = 60.0
"""Seconds for the begin of a job: it waits until QEMU has written what the guest has under way."""

BITMAP_CONTEXT = "qemu:dirty-bitmap:backup-"
"""What QEMU calls the list of written blocks in an export, with the disk's target (qemuBackupDiskPrepareOne)."""

AGENT_TIMEOUT = 3
"""Seconds for the guest agent to freeze or thaw; libvirt gives it as long again to get in step."""

AGENT_LIMIT = 2 * AGENT_TIMEOUT + 1.0

FREEZE = '{"execute":"guest-fsfreeze-freeze"}'
THAW = '{"execute":"guest-fsfreeze-thaw"}'

PING = '{"execute":"guest-ping"}'

ALERT_AT_ATTEMPT = 15
"""After about a minute. An agent that only refuses the thaw has refused the freeze too, and answers a ping."""

# The agent hears nothing while it freezes, so the thaw is repeated until it is answered or the guest is gone.
THAW_LATER = f"""\
trap '' HUP INT TERM
uri=$1
uuid=$2
sleep "$3"
shift 3
for attempt in $(seq 300); do
    virsh --quiet --connect "$uri" qemu-agent-command "$uuid" --timeout {AGENT_TIMEOUT} '{THAW}' && exit
    running=$(virsh --quiet --connect "$uri" list --uuid) && case $running in *"$uuid"*) ;; *) exit ;; esac
    if [ "$attempt" = {ALERT_AT_ATTEMPT} ]; then
        virsh --quiet --connect "$uri" qemu-agent-command "$uuid" --timeout {AGENT_TIMEOUT} '{PING}' || "$@"
    fi
    sleep 1
done
"""

SETS_SPEED_IN_BACKUP = 9_000_000
"""The last libvirt that is known to set the speed of a backup's job. 11.3 waits in vain for the end of the backup
(qemuDomainBlockJobSetSpeed needs a kind of job that qemuBackupBegin does not allow)."""

PREFIX = "kvmha-backup"
"""What the names of a job's socket and scratch files begin with."""


class RunningDisk(Record):
    """A disk that a guest runs with."""

    target: str
    size: int
    """Bytes."""
    since: str = ""
    """The checkpoint from which on the job tells its written blocks; empty for none."""


class JobRequest(Record):
    """The disks that a backup job serves, and where."""

    disks: tuple[RunningDisk, ...]
    folder: str
    """Where socket and scratch files are made."""
    prefix: str = PREFIX
    secret: str = ""
    """The UUID of the secret for the scratch files, which are there already; empty if libvirt makes plain ones."""


class GuestBackup(Libvirt):
    """What a backup needs of libvirt."""

    def running_disks(self, guest: GuestIdentity) -> tuple[RunningDisk, ...]:
        """Return the disks of a running guest, CD-ROMs and floppies left out; none if it does not run."""

        def query(_libvirt: Any, domain: Any) -> tuple[RunningDisk, ...]:
            return tuple(
                RunningDisk(target=target, size=domain.blockInfo(target)[0])
                for target in parse_hard_disks(domain.XMLDesc(0))
            )

        return self._on_domain(guest, query) or ()

    def start_backup(self, guest: GuestIdentity, request: JobRequest) -> None:
        """Begin a job that serves each disk under its target's name. Raises LibvirtError."""

        def act(libvirt: Any, domain: Any) -> bool:
            flags = libvirt.VIR_DOMAIN_BACKUP_BEGIN_REUSE_EXTERNAL if request.secret else 0
            domain.backupBegin(backup_xml(request), None, flags)
            return True

        if not self._on_domain(guest, act, limit=BEGIN_LIMIT):
            raise LibvirtError(f"says: {guest.label} is no longer on this node")

    def add_secret(self, value: bytes) -> str:
        """Have libvirt keep a passphrase in its memory, and tell it to nobody; return its UUID. Raises LibvirtError."""

        def define(_libvirt: Any, connection: Any) -> str:
            secret = connection.secretDefineXML("<secret ephemeral='yes' private='yes'/>", 0)
            secret.setValue(value, 0)
            return str(secret.UUIDString())

        return self._call(define)

    def remove_secret(self, uuid: str) -> None:
        """Have libvirt forget a secret. Raises LibvirtError."""
        self._call(lambda _libvirt, connection: connection.secretLookupByUUIDString(uuid).undefine())

    def backup_socket(self, guest: GuestIdentity) -> str | None:
        """Return the socket of the guest's backup job, empty for one that serves nothing there; None without a job."""
        from xml.etree import ElementTree

        def query(libvirt: Any, domain: Any) -> str | None:
            try:
                server = ElementTree.fromstring(domain.backupGetXMLDesc(0)).find("server")
            except libvirt.libvirtError as error:
                if error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN_BACKUP:
                    return None
                raise
            return server.get("socket", "") if server is not None else ""

        return self._on_domain(guest, query)

    def has_lasted(self, guest: GuestIdentity, socket: str, disks: Iterable[RunningDisk]) -> bool:
        """Tell whether the job with this socket still keeps what the guest overwrites, on each disk.

        libvirt names a job that was aborted until it has handled QEMU's event, and the server gives newer data
        meanwhile. So QEMU is asked: it takes a speed only for a job that runs, and 0 is the speed that it has.
        A newer libvirt is asked by the monitor, which it logs as a taint.
        """

        def query(libvirt: Any, domain: Any) -> bool:
            try:
                if domain.connect().getLibVersion() > SETS_SPEED_IN_BACKUP:
                    running = _list_running_jobs(domain)
                    return all(any(name.startswith(f"backup-{disk.target}-") for name in running) for disk in disks)
                for disk in disks:
                    domain.blockJobSetSpeed(disk.target, 0, 0)
            except libvirt.libvirtError:
                return False
            return True

        return bool(self._on_domain(guest, query, limit=BEGIN_LIMIT)) and self.backup_socket(guest) == socket

    def checkpoints(self, guest: GuestIdentity) -> tuple[str, ...]:
        """Return the names of the checkpoints that libvirt knows of a running guest."""
        return (
            self._on_domain(
                guest, lambda _libvirt, domain: tuple(each.getName() for each in domain.listAllCheckpoints(0))
            )
            or ()
        )

    def add_checkpoint(self, guest: GuestIdentity, name: str, target: str) -> None:
        """Have QEMU note in one qcow2 image what is written from now on. Raises LibvirtError."""
        xml = _checkpoint_xml(name, (target,))
        self._on_domain(guest, lambda _libvirt, domain: bool(domain.checkpointCreateXML(xml, 0)), limit=BEGIN_LIMIT)

    def restore_checkpoint(self, guest: GuestIdentity, name: str, disks: tuple[str, ...]) -> bool:
        """Have libvirt know a checkpoint again, of which the disks still have the notes; tell whether they all do."""

        def define(libvirt: Any, domain: Any) -> bool:
            flags = libvirt.VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE
            xml = _checkpoint_xml(name, disks)
            try:
                domain.checkpointCreateXML(xml, flags | libvirt.VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE_VALIDATE)
            except libvirt.libvirtError as error:
                if error.get_error_code() == libvirt.VIR_ERR_CHECKPOINT_INCONSISTENT:
                    return False
                raise
            return True

        return self._on_domain(guest, define) or False

    def remove_checkpoint(self, guest: GuestIdentity, name: str, disks: tuple[str, ...] = ()) -> None:
        """Remove a checkpoint with its notes; one that libvirt does not know is removed from these disks."""

        def remove(libvirt: Any, domain: Any) -> None:
            try:
                checkpoint = domain.checkpointLookupByName(name)
            except libvirt.libvirtError as error:
                if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN_CHECKPOINT:
                    raise
                if not disks:
                    return
                flags = libvirt.VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE
                checkpoint = domain.checkpointCreateXML(_checkpoint_xml(name, disks), flags)
            try:
                checkpoint.delete(0)
            except libvirt.libvirtError:
                # Its notes are gone already.
                checkpoint.delete(libvirt.VIR_DOMAIN_CHECKPOINT_DELETE_METADATA_ONLY)

        self._on_domain(guest, remove)

    def freeze(self, guest: GuestIdentity) -> int:
        """Have the guest agent hold the guest's file systems still; return how many. Raises LibvirtError.

        An agent that does not answer in time may freeze them all the same: ``thaw`` has to follow in any case.
        """
        return self._command_agent(guest, FREEZE)

    def thaw(self, guest: GuestIdentity) -> int:
        """Have the guest agent let go of the file systems; return how many were frozen. Raises LibvirtError."""
        return self._command_agent(guest, THAW)

    def _command_agent(self, guest: GuestIdentity, command: str) -> int:
        def act(_libvirt: Any, domain: Any) -> int:
            import json

            libvirt_qemu = qemu_binding(domain)
            # libvirt's own calls for this wait without an end for an agent that hangs, and let nobody else ask it.
            return int(json.loads(libvirt_qemu.qemuAgentCommand(domain, command, AGENT_TIMEOUT, 0))["return"])

        return self._on_domain(guest, act, limit=AGENT_LIMIT) or 0


def _list_running_jobs(domain: Any) -> list[str]:
    """Return the names of QEMU's block jobs that have not begun to end."""
    import json

    libvirt_qemu = qemu_binding(domain)
    jobs = json.loads(libvirt_qemu.qemuMonitorCommand(domain, '{"execute":"query-block-jobs"}', 0)).get("return", ())
    # QEMU pauses a job for a moment whenever it drains a disk.
    return [job["device"] for job in jobs if job["status"] in ("running", "paused")]


def thaw_later_argv(uri: str, uuid: str, seconds: int, alert_argv: tuple[str, ...]) -> tuple[str, ...]:
    """Return a command that thaws a guest's file systems after some seconds, whatever becomes of us.

    It runs ``alert_argv`` once if the guest agent stays silent.
    """
    return ("sh", "-c", THAW_LATER, "kvmha-thaw", uri, uuid, str(seconds), *alert_argv)


def socket_path(folder: str, prefix: str = PREFIX) -> str:
    """Return the socket at which a job of ours serves; no other program's is called so."""
    return f"{folder}/{prefix}.sock"


def scratch_path(folder: str, target: str, prefix: str = PREFIX) -> str:
    """Return the file that keeps what the guest overwrites on one disk."""
    return f"{folder}/{prefix}-{target}.scratch"


def backup_xml(request: JobRequest) -> str:
    """Return the description of a job (libvirt's formatbackup)."""
    from xml.sax.saxutils import quoteattr

    disks = []
    key = f"<secret type='passphrase' uuid='{request.secret}'/>"
    encryption = f"<encryption format='luks'>{key}</encryption>" if request.secret else ""
    for disk in request.disks:
        since = f" backupmode='incremental' incremental={quoteattr(disk.since)}" if disk.since else ""
        disks.append(
            f"<disk name={quoteattr(disk.target)} backup='yes' type='file'{since} exportname={quoteattr(disk.target)}>"
            f"<scratch file={quoteattr(scratch_path(request.folder, disk.target, request.prefix))}>"
            f"{encryption}</scratch></disk>"
        )
    socket = quoteattr(socket_path(request.folder, request.prefix))
    return (
        f"<domainbackup mode='pull'><server transport='unix' socket={socket}/>"
        f"<disks>{''.join(disks)}</disks></domainbackup>"
    )


def _checkpoint_xml(name: str, targets: tuple[str, ...]) -> str:
    """Return the description of a checkpoint (libvirt's formatcheckpoint); each disk's notes have its name."""
    disks = "".join(f"<disk name='{target}' checkpoint='bitmap' bitmap='{name}'/>" for target in targets)
    return (
        f"<domaincheckpoint><name>{name}</name><creationTime>1</creationTime><disks>{disks}</disks></domaincheckpoint>"
    )
