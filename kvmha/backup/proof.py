"""Start a guest from its last backup, beside the guest itself, to see whether it can be started from it.

Nothing is restored: the guest reads from the repository, and what it writes is thrown away. It has a network of its
own. libvirt ends it with this process, and with that end the programs that show its disks.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import uuid as uuids

from kvmha.backup import cluster_records
from kvmha.backup.catalog import Catalog, is_whole
from kvmha.backup.guest_files import write_tpm_state
from kvmha.backup.proof_boot import CALL_LIMIT, URI, BootResult, watch_boot
from kvmha.backup.proof_network import proof_network
from kvmha.backup.proof_watch import ProofInterruptedError, ProofWatch
from kvmha.backup.repository import open_repository
from kvmha.backup.restore import choose_backup
from kvmha.backup.served_disks import served_disks
from kvmha.backup.stored_pieces import read_files
from kvmha.firmware.paths import TPM_FOLDER
from kvmha.host import CommandError
from kvmha.policy import start_checks
from kvmha.policy.backup_records import FAILED, ProofRecord
from kvmha.policy.guest import PROOF_UUID, GuestIdentity
from kvmha.policy.start_checks import MemoryNeed
from kvmha.tools import meminfo, nbdkit, qemu_memory, qemu_process, security_modules
from kvmha.tools.domain import proof_definition
from kvmha.tools.domain.memory import parse_memory
from kvmha.tools.libvirt import Libvirt, LibvirtError, LibvirtUnreachable

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from kvmha.host import Host
    from kvmha.policy.backup_plan import BackupSettings
    from kvmha.policy.stored_backups import Backup
    from kvmha.tools.restic import Restic, StoredFile

FOLDER = "/run/libvirt/kvmha-proof"
"""Where the sockets of the disks are. AppArmor lets a guest's QEMU open files below /run/libvirt that are called as
``socket_path`` has them, and no others that libvirt does not know as disks (libvirt's virt-aa-helper)."""

QEMU_FOLDER = "/var/lib/libvirt/qemu"
"""It belongs to the user as whom guests run."""

BOOT_LIMIT = 300.0
"""Seconds for the guest to start: it reads from the repository, and may repair its file systems."""

SMALLEST_SCRATCH = 1 << 30
MIB = 1 << 20


def prove_guest(host: Host, guest: str, probe: str = "") -> ProofRecord:
    """Start a guest from its last backup on this node, and have the cluster keep what came of it.

    ``probe`` is how its service is asked; by default as the cluster's description says.
    Raises UserError; ProofInterruptedError if the cluster needs the node for something else; CommandError.
    """
    settings = cluster_records.read_known(host).settings
    with cluster_records.only_work(host, guest):
        proof = prove_backup(host, settings, guest, probe or settings.probes.get(guest, ""))
    cluster_records.record_proof(host, guest, proof)
    return proof


def prove_backup(
    host: Host, settings: BackupSettings, guest: str, probe: str = "", *, limit_s: float = BOOT_LIMIT
) -> ProofRecord:
    """Start a guest from its last backup, and return what came of it. Raises as ``prove_guest``."""
    # The same for each proof of a guest: libvirt leaves a profile of AppArmor behind for every UUID.
    uuid = PROOF_UUID + str(uuids.uuid5(uuids.NAMESPACE_URL, f"kvmha:proof:{guest}"))[len(PROOF_UUID) :]
    identity = GuestIdentity(name=f"{guest}-proof", uuid=uuid)
    with ProofWatch(host, guest, identity) as watch:
        restic = open_repository(host, settings)
        backup = choose_backup(Catalog(host, restic, guest), guest)
        try:
            proof = _prove(host, restic, backup, identity, watch, probe, limit_s)
        except CommandError:
            # Its links go when it is ended.
            watch.check()
            raise
        if not proof.has_passed:
            # It may have been ended.
            watch.check()
        return proof


def _prove(
    host: Host, restic: Restic, backup: Backup, identity: GuestIdentity, watch: ProofWatch, probe: str, limit_s: float
) -> ProofRecord:
    record = ProofRecord(at=host.wall_clock(), id=backup.id, state=FAILED)
    stored = restic.list_files(backup.id)
    if not is_whole(backup, stored):
        return record.replace(said="it lacks a part of its disks")
    files = read_files(restic, backup)
    sockets = {target: _socket_path(target, identity.name) for target in backup.disks}
    nvram = f"{FOLDER}/nvram"
    try:
        xml = proof_definition.make_definition(
            files.get("domain.xml", b"").decode(), name=identity.name, uuid=identity.uuid, disks=sockets, nvram=nvram
        )
    except ValueError as error:
        return record.replace(said=f"its definition cannot be used: {error}")
    check_room(host, backup.guest, parse_memory(xml).ordinary_kib)
    watch.check()
    begun = host.now()
    with _shown_disks(host, restic, backup, stored, sockets), proof_network(host, probe) as network:
        if "nvram" in files:
            with open(nvram, "wb") as file:
                file.write(files["nvram"])
        libvirt = Libvirt(host, URI, lambda: CALL_LIMIT)

        def start() -> None:
            shutil.rmtree(f"{TPM_FOLDER}/{identity.uuid}", ignore_errors=True)
            write_tpm_state(files, identity.uuid)
            libvirt.create(xml, ends_with_connection=True, is_paused=True)
            network.connect(proof_definition.list_taps(xml))
            libvirt.resume(identity)

        try:
            # Where the agent froze the file systems for the backup, it can answer here too.
            result = watch_boot(
                host, libvirt, identity, network, start=start, check=watch.check, has_agent=backup.is_frozen,
                limit_s=limit_s,
            )  # fmt: skip
        except LibvirtUnreachable:
            raise
        except LibvirtError as error:
            result = BootResult(state=FAILED, at=host.now(), said=f"libvirt {error}")
        finally:
            # It may be ending already; whatever libvirt says, it ends with this process.
            with contextlib.suppress(LibvirtError):
                libvirt.destroy(identity, CALL_LIMIT)
            shutil.rmtree(f"{TPM_FOLDER}/{identity.uuid}", ignore_errors=True)
    service = probe if result.is_by_service else ""
    return record.replace(state=result.state, seconds=result.at - begun, said=result.said, service=service)


def _socket_path(target: str, name: str) -> str:
    return f"{FOLDER}/{target}.tunnelmigrate.dest.{name}"


def check_room(host: Host, guest: str, memory_kib: int) -> None:
    """Raise ProofInterruptedError if the node lacks memory, or room for what the guest writes."""
    need = MemoryNeed(
        need_kib=memory_kib + start_checks.qemu_overhead_kib(memory_kib),
        free_kib=meminfo.available_kib(host) or 0,
        promised_kib=qemu_memory.untouched_kib(host, qemu_process.find_all_processes(host)),
    )
    reason = start_checks.memory_error(need, guest, host.name())
    if reason:
        raise ProofInterruptedError(guest, reason)
    free = shutil.disk_usage(nbdkit.SCRATCH).free
    if free < 2 * SMALLEST_SCRATCH:
        raise ProofInterruptedError(
            guest, f"{free // MIB} MiB are free in {nbdkit.SCRATCH} ({2 * SMALLEST_SCRATCH // MIB} MiB are needed)"
        )


@contextlib.contextmanager
def _shown_disks(
    host: Host, restic: Restic, backup: Backup, stored: Mapping[str, StoredFile], sockets: dict[str, str]
) -> Iterator[None]:
    """Serve the disks of a backup at these sockets, by target, to the user as whom guests run."""
    owner = host.mode_and_owner(QEMU_FOLDER)[1]
    has_labels = security_modules.is_selinux_enforcing(host)
    shutil.rmtree(FOLDER, ignore_errors=True)
    os.makedirs(FOLDER, mode=0o700)
    os.chown(FOLDER, owner, -1)
    try:
        with served_disks(host, restic, backup, stored, sockets, owner=owner, has_labels=has_labels):
            yield
    finally:
        shutil.rmtree(FOLDER, ignore_errors=True)
