"""Delete the disks that nothing has named for seven days, and keep count of those days."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.actions.admission import safety
from kvmha.actions.command_frame.frame import operate
from kvmha.actions.pools import disk_users
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.cluster.state import steady_clock
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, dates, system_log
from kvmha.policy.disks import pool_users
from kvmha.policy.disks.pool_users import DELETE, KEPT, NOT_KNOWN, UNUSED, USED, USED_AGAIN, DiskUsers
from kvmha.policy.disks.pools import DELETING, KEPT_S, PoolDisk
from kvmha.policy.values.formats import format_bytes
from kvmha.record import Record
from kvmha.remedy import about, advise, with_remedy
from kvmha.store.blocks import DEFINITIONS, REPLICAS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Element, own_properties, pool_disks

if TYPE_CHECKING:
    from kvmha.record import FieldOf


class KeptDisk(Record):
    """A disk that nothing names, and that stays for now."""

    name: str
    until: float


class Prune:
    """One run, and what it has done; in a dry run, what it would do. A disk that fails holds up no other.

    With ``only`` it looks at that disk alone, which ``is_now`` spares its seven days and nothing else.
    """

    def __init__(
        self, pools: ClusterPools, *, is_dry_run: bool, only: PoolDisk | None = None, is_now: bool = False
    ) -> None:
        self._pools = pools
        self._is_dry_run = is_dry_run
        self._only = only
        self._is_now = is_now
        self.deleted: list[str] = []
        self.kept: list[KeptDisk] = []
        self.used_again: list[str] = []
        self.problems: list[str] = []

    def run(self) -> None:
        """Look at all disks. Raises UserError if the cluster cannot be changed now, CommandError."""
        details = f"{self._only.name if self._only else ''}{' --now' if self._is_now else ''}"
        with operate(self._pools.host, "pool prune", details=details, is_dry_run=self._is_dry_run) as operation:
            self._prune_all()
            operation.end(int(bool(self.problems)))

    def _prune_all(self) -> None:
        pools = self._pools
        safety.refuse_without_majority(pools.live)
        if not pools.disks:
            return
        found = disk_users.query_users(pools, LiveCluster(pools.host).document)
        if self._only is not None and self._is_now and (users := found.users.get(self._only.name)):
            raise UserError(
                about(self._only.name, f"in use by {', '.join(users)}"),
                advise("kvmha disk remove GUEST DISK", "removes it from a guest", blanks=["GUEST", "DISK"]),
            )
        judged = [self._only] if self._only else sorted(pools.disks.values(), key=lambda each: each.name)
        for disk in judged:
            try:
                if self._judge(disk, found) in (USED_AGAIN, UNUSED, DELETE):
                    with pools.hold(disk.guest):
                        self._prune(disk.name, found)
                else:
                    self._report_unchanged(disk, found)
            except (CommandError, UserError) as error:
                self.problems.append(f"{disk.name}: {error}")
        if self._only is not None and self._is_now and not (self.deleted or self.problems):
            self.problems.append(
                with_remedy(f"{self._only.name}: not deleted by this command", "see " + advise("kvmha disk list"))
            )
        self.problems = list(dict.fromkeys(self.problems))

    def _judge(self, disk: PoolDisk, found: DiskUsers) -> str:
        verdict = pool_users.judge_disk(disk, found)
        # The name may be another disk's by now.
        is_meant = self._is_now and self._only is not None and self._only.id == disk.id
        return DELETE if is_meant and verdict in (UNUSED, KEPT) else verdict

    def _prune(self, name: str, found: DiskUsers) -> None:
        """Change what is to be changed about a disk, on which no other command works."""
        pools = self._pools
        document = LiveCluster(self._pools.host).document
        disk = pool_disks.read(document.records).get(name)
        if disk is None:
            return
        # A command may have ended since the first look, and the deletion of another disk may have taken long.
        if not self._is_dry_run:
            found = disk_users.query_users(pools, document)
        verdict = self._judge(disk, found)
        if verdict == USED_AGAIN:
            self._change(disk, document.records, unused_since=0.0)
            self.used_again.append(name)
            pools.report(f"{name}: used again by {', '.join(found.users[name])}, so it stays")
        elif verdict == UNUSED:
            since = round(max(found.latest, disk.made_at))
            self._change(disk, document.records, unused_since=since)
            self._report_kept(disk.replace(unused_since=since), found)
        elif verdict == DELETE:
            self._delete(disk, document.records)
        else:
            self._report_unchanged(disk, found)

    def _delete(self, disk: PoolDisk, seen: Cib) -> None:
        pools = self._pools
        what = f"{format_bytes(disk.size)} in {disk.pool}, made for {disk.guest}"
        pools.storage(disk.pool).refuse_unready()
        if not self._is_dry_run:
            self._change(disk, seen, state=DELETING)
            try:
                pools.delete(disk)
            except UserError:
                # It is as whole as it was, so a definition may name it again.
                pools.update(disk, state=disk.state)
                raise
            system_log.write("kvmha", f"pool prune: deleted {disk.source} ({what})", fields={"GUEST": disk.guest})
        self.deleted.append(disk.name)
        pools.report(f"{disk.name}: {'would be deleted' if self._is_dry_run else 'deleted'} ({what})")

    def _change(self, disk: PoolDisk, seen: Cib, **changes: FieldOf[PoolDisk]) -> None:
        """Change a record, if neither it nor anything that could name its disk has changed since it was looked at."""

        def edit(root: Element) -> None:
            live = cib.read_records(root)
            if pool_disks.read(live).get(disk.name) != disk or _read_namers(live) != _read_namers(seen):
                raise UserError(
                    "the configuration was changed in the meantime", "run " + advise("kvmha pool prune") + " again"
                )
            self._pools.edit(root, disk, **changes)

        if not self._is_dry_run:
            self._pools.live.edit(edit)

    def _report_unchanged(self, disk: PoolDisk, found: DiskUsers) -> None:
        verdict = pool_users.judge_disk(disk, found)
        if verdict == KEPT:
            self._report_kept(disk, found)
        elif verdict == NOT_KNOWN:
            stays = f"{disk.name}: stays, as it is not known whether something uses it"
            self.problems += [*found.off.values(), *found.unknown, stays]
        elif verdict == pool_users.LEFT_OVER:
            self._pools.report(f"{disk.name}: deleted, except on {disk.nodes[0]}, which deletes it when it is back")
        elif verdict == USED and disk.state == DELETING:
            users = ", ".join(found.users[disk.name])
            self.problems.append(
                f"{disk.name}: may be half deleted, and {users} still refers to it (remove the disk from {users})"
            )

    def _report_kept(self, disk: PoolDisk, found: DiskUsers) -> None:
        until = disk.unused_since + KEPT_S
        self.kept.append(KeptDisk(name=disk.name, until=until))
        why = f"left by an interrupted {disk.work} for {disk.guest}" if disk.work else "unused"
        how_long = f"until {dates.format_local(until, dates.MINUTE)}"
        if until <= found.latest and found.has_unseen_clock:
            how_long = f"until {', '.join(found.off)} is back, or this host has been in the cluster for 7 days"
        elif until <= found.latest:
            how_long = "for now: a host's clock differs, or has jumped in the last 7 days"
        self._pools.report(f"{disk.name}: {why}, kept {how_long}")


def _read_namers(live: Cib) -> object:
    """Return all that a configuration has which could name a disk, for comparison."""
    blocks = [dict(own_properties.read(live, block)) for block in (DEFINITIONS, REPLICAS)]
    return blocks, disk_users.list_parameters(live)


def keep_used_disks(pools: ClusterPools) -> None:
    """End the seven days of the disks that this node finds in use again. Raises CommandError, UserError.

    A definition in the cluster does so when it is stored. Nobody tells kvmha of a file or an image that names one.
    """
    dated = [disk for disk in pools.disks.values() if disk.unused_since and disk.state != DELETING]
    steady_clock.note(pools.host)
    if dated and pools.live.status.is_quorate:
        users = disk_users.find_users(pools.host, LiveCluster(pools.host).document).users
        for disk in dated:
            if users.get(disk.name):
                pools.update(disk, unused_since=0.0)
