"""Have the backups of a guest, and its snapshots on thin volumes, follow when it is renamed.

Snapshots within images need nothing: they belong to the guest that has the image.
"""

from __future__ import annotations

from kvmha.actions.backup_store import catalog, cluster_records, repository
from kvmha.actions.guest_data import snapshot_volumes, thin_replicas
from kvmha.actions.guest_data.live_cluster import read_definition
from kvmha.actions.guest_data.snapshot_volumes import StoredSnapshot
from kvmha.cluster.state import cluster_source
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, CommandMissing, Host
from kvmha.remedy import about
from kvmha.tools.block import lvm
from kvmha.tools.domain import DomainXmlError, parse_identity
from kvmha.tools.restic import RepositoryMissingError, Restic


class BackupArchive:
    """The backups and snapshots of a cluster's guests."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def find_objections(self, old: str, new: str) -> list[str]:
        """Return what speaks against the new name. Raises UserError if the backups could not follow."""
        objections = []
        try:
            restic = self._open_repository()
            if restic is not None:
                repository.refuse_unwritable(restic)
                self._refuse_foreign(restic, old)
                if catalog.find_backups(restic, new):
                    objections.append(
                        f"{new}: an earlier guest has backups under that name, and they would be mixed with those of "
                        f"{old}"
                    )
        except CommandError as error:
            raise UserError(about(old, f"cannot rename its backups: {error}")) from None
        by_node, silent = self._find_snapshots()
        guests = {stored.snapshot.guest for _node, snapshots in by_node for stored in snapshots}
        if new in guests:
            objections.append(
                f"{new}: an earlier guest has snapshots under that name, and they would be mixed with those of {old}"
            )
        if old in guests:
            objections += [f"{old}: its snapshots cannot be renamed on {node}" for node in silent]
        return objections

    def follow(self, old: str, new: str, at: float) -> None:
        """Give what was made until a moment to the new name; it may be called again. Raises UserError, CommandError."""
        by_node, silent = self._find_snapshots()
        for node, snapshots in by_node:
            own = [stored for stored in snapshots if stored.snapshot.guest == old and stored.snapshot.at <= at]
            volumes = [volume.name for stored in own for volume in stored.volumes.values()]
            if volumes:
                lvm.replace_tag(node, volumes, f"guest={old}", f"guest={new}")
        restic = self._open_repository()
        if restic is not None:
            catalog.note_rename(restic, old, new, at, self._find_uuid(new))
        if silent and any(stored.snapshot.guest in (old, new) for _node, own in by_node for stored in own):
            raise UserError("; ".join(silent))

    def _find_uuid(self, guest: str) -> str:
        """Return a guest's UUID; nothing if this node cannot read its definition, or that has none."""
        try:
            return parse_identity(read_definition(self._host, LiveCluster(self._host).document, guest).encode()).uuid
        except (UserError, CommandError, DomainXmlError):
            return ""

    def _refuse_foreign(self, restic: Restic, guest: str) -> None:
        """Raise UserError for the backups of another cluster, whose own guest would lose them."""
        stored = catalog.Catalog(self._host, restic, guest)
        known = cluster_records.read_known(self._host)
        foreign = repository.find_foreign(self._host, stored, known, guest)
        if foreign is not None:
            raise UserError(about(guest, "not renamed: " + repository.format_foreign(foreign)))

    def _open_repository(self) -> Restic | None:
        """Return the repository; None if the cluster has none yet."""
        known = cluster_records.read(self._host)
        if known is None:
            return None
        restic = repository.open_repository(self._host, known.settings)
        try:
            restic.snapshots(tags=(catalog.RENAMED,))
        except RepositoryMissingError:
            if repository.is_first_backup(known):
                return None
            raise
        return restic

    def _find_snapshots(self) -> tuple[list[tuple[Host, list[StoredSnapshot]]], list[str]]:
        """Return the nodes with their snapshots, and those that may have some and do not tell, with the reason."""
        cluster = cluster_source.gather_live_snapshot(self._host)
        by_node = []
        silent = [f"{node.name}: offline" for node in cluster.members if not node.is_online]
        if cluster.replicas:
            for name, node in thin_replicas.node_hosts(self._host, cluster).items():
                try:
                    by_node.append((node, list(snapshot_volumes.find_snapshots(node).values())))
                except CommandMissing:
                    continue
                except CommandError as error:
                    silent.append(f"{name}: {error}")
        return by_node, silent
