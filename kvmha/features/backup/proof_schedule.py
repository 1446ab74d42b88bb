"""Start guests from their backups by itself: each as often as the settings say, and one at a time in the cluster."""

from __future__ import annotations

from kvmha.actions.backup_store import cluster_records
from kvmha.actions.backup_store.cluster_records import PROOF_LIMIT_S, PROVING
from kvmha.actions.sandbox.copy_watch import ProofInterruptedError, node_obstacle
from kvmha.cluster.state import cluster_source
from kvmha.errors import UserError
from kvmha.features.backup import node_work, proof, schedule
from kvmha.host import CommandError, Host
from kvmha.policy.backups import backup_plan
from kvmha.policy.backups.backup_records import ProofRecord
from kvmha.policy.values.units import KIB_PER_MIB
from kvmha.record import Record
from kvmha.tools import restic
from kvmha.tools.nbd import nbdkit


class ProofOutcome(Record):
    """What came of starting a guest from its backup."""

    guest: str
    proof: ProofRecord | None = None
    failure: str = ""
    """Why nothing is known of its backup."""
    is_alert_due: bool = False
    """It did not start, and its proof before had not failed."""


def prove_due_backup(host: Host) -> ProofOutcome | None:
    """Start the guest from its backup for which it is high time, if one fits on this node and no other node does so.

    None if none is started, or the cluster has ended it. Raises UserError, CommandError.
    """
    guest = choose_due_guest(host)
    if guest is None or not cluster_records.take_task(host, PROVING, PROOF_LIMIT_S):
        return None
    before = cluster_records.read_known(host).proofs.get(guest)
    try:
        found = proof.prove_guest(host, guest, is_by_timer=True)
    except ProofInterruptedError:
        # The note stays: a change of the configuration just now has the cluster plan again, and can turn the move of a
        # guest on DRBD into a restart.
        return None
    except (CommandError, UserError) as error:
        # The note stays: nobody tries again before it is void.
        return ProofOutcome(guest=guest, failure=str(error))
    cluster_records.release_task(host, PROVING)
    return ProofOutcome(
        guest=guest, proof=found, is_alert_due=found.has_failed and (before is None or not before.has_failed)
    )


def can_prove(host: Host) -> bool:
    """Tell whether this node has the programs that start a guest from its backup."""
    return all(host.which(program) is not None for program in (nbdkit.PROGRAM, restic.FUSE_PROGRAM))


def choose_due_guest(host: Host) -> str | None:
    """Return the guest that this node starts from its backup now, unless another node starts one."""
    known = cluster_records.read(host)
    now = host.wall_clock()
    if known is None or not can_prove(host):
        return None
    offset_s = schedule.local_offset_s(now)
    due = backup_plan.choose_proofs(known, schedule.read_guests(host), now=now, utc_offset_s=offset_s)
    is_claimed = abs(now - known.upkeep.proving_at) <= PROOF_LIMIT_S
    if not due or is_claimed or not node_work.is_idle(host):
        return None
    # A guest that is always ended, as by what it writes, does not keep the others from their turn.
    turn = int(now // PROOF_LIMIT_S) % len(due)
    return _find_fitting(host, due[turn:] + due[:turn])


def _find_fitting(host: Host, guests: tuple[str, ...]) -> str | None:
    """Return the first of these guests for which this node has room; None also if the cluster needs the node."""
    snapshot = cluster_source.gather_live_snapshot(host)
    if node_obstacle(host, snapshot):
        return None
    for guest in guests:
        resource = snapshot.resource(guest)
        memory_mib = resource.memory_mib if resource is not None else None
        try:
            proof.check_room(host, guest, (memory_mib or 0) * KIB_PER_MIB)
        except ProofInterruptedError:
            continue
        return guest
    return None
