"""kvmha snapshot: local snapshots of a guest's disks."""

from __future__ import annotations

import contextlib
import json
import sys
import time

from kvmha import alert
from kvmha.backup import cluster_records, schedule, snapshot_restore, snapshot_volumes, snapshots, thin_replicas
from kvmha.cli import output
from kvmha.cli.messages import confirm
from kvmha.cluster import merge
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError, CommandMissing
from kvmha.interruption import Interruptible
from kvmha.nodes import own_name
from kvmha.policy.backup_plan import parse_duration
from kvmha.policy.disk_snapshots import BACKUP, MANUAL, TIMER
from kvmha.record import plain
from kvmha.tools import cib, pacemaker_errors, ssh

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable

    from kvmha.host import Host
    from kvmha.policy.cluster_snapshot import ClusterSnapshot
    from kvmha.policy.disk_snapshots import DiskSnapshot

FAILED = 1

ALERT_TIMEOUT_S = 30.0

COLUMNS = ("guest", "made at", "id", "kind", "on", "file systems")


def create(args: argparse.Namespace, host: Host) -> int:
    """Make a snapshot of a guest, or those that are due."""
    with Interruptible():
        if args.due:
            return _create_due(host)
        cluster = schedule.gather_snapshot(host)
        node = _find_node(host, cluster, args.guest)
        if node != own_name(host):
            return _run_on(host, node, "create", args.guest)
        new, problems = snapshots.snapshot_guest(host, cluster, args.guest, MANUAL)
    print(f"{args.guest}: snapshot {new.snapshot.id} on {', '.join(new.nodes)}, file systems {_state(new.snapshot)}")
    return _report(f"{args.guest}: no snapshot on {problem}" for problem in problems)


def _create_due(host: Host) -> int:
    # First, and also without a cluster: DRBD goes on filling the pool.
    for guest, sentence in list(snapshots.make_room(host)):
        alert.send(
            host, alert.Alert(kind="snapshot-removed", subject=guest, sentence=sentence), seconds=ALERT_TIMEOUT_S
        )
    try:
        description = cluster_records.read_description(host)
    except CommandError as error:
        if pacemaker_errors.is_no_answer(error):
            return 0
        raise
    settings = description.snapshots if description is not None else None
    failures = []
    if settings is not None:
        cluster = schedule.gather_snapshot(host)
        for guest in snapshots.find_due(host, cluster, parse_duration(settings.every)):
            try:
                _new, problems = snapshots.snapshot_guest(host, cluster, guest, TIMER)
                failures += [f"{guest}: no snapshot on {problem}" for problem in problems]
            except thin_replicas.NotThinError:
                continue
            except (CommandError, UserError) as error:
                failures.append(str(error))
    snapshots.remove_expired(host, settings.keep if settings is not None else None)
    return _report(failures)


class _ClusterSnapshots:
    """The complete snapshots of a guest, or of all, on the nodes that are online; the oldest first."""

    def __init__(self, host: Host, cluster: ClusterSnapshot, guest: str) -> None:
        self.hosts, self._guest = thin_replicas.node_hosts(host, cluster), guest
        self.nodes_by_id: dict[str, list[str]] = {}
        self.problems = []
        by_id = {}
        for name, node in sorted(self.hosts.items()):
            try:
                on_node = snapshot_volumes.find_snapshots(node, guest).values()
            except CommandMissing:
                continue
            except CommandError as error:
                self.problems.append(f"{name}: cannot list its snapshots: {error}")
                continue
            for snapshot in (stored.snapshot for stored in on_node if stored.snapshot.is_complete):
                by_id[snapshot.id] = snapshot
                self.nodes_by_id.setdefault(snapshot.id, []).append(name)
        self.snapshots = sorted(by_id.values(), key=lambda snapshot: snapshot.at)

    def choose(self, snapshot_id: str | None) -> DiskSnapshot:
        """Return the snapshot with this id, or the newest that is not of a backup. Raises UserError."""
        chosen = [
            snapshot for snapshot in self.snapshots
            if snapshot.id == snapshot_id or (snapshot_id is None and snapshot.kind != BACKUP)
        ]  # fmt: skip
        if not self.snapshots or (not chosen and snapshot_id is None):
            raise UserError(f"{self._guest}: no snapshot (kvmha snapshot create {self._guest} makes one)")
        if not chosen:
            raise no_such("snapshot", str(snapshot_id), [snapshot.id for snapshot in self.snapshots])
        return chosen[-1]


def print_snapshots(args: argparse.Namespace, host: Host) -> int:
    """Print the snapshots, and which nodes have each."""
    cluster = schedule.gather_snapshot(host)
    listed = _ClusterSnapshots(host, cluster, args.guest)
    if args.guest and not listed.snapshots:
        _find_node(host, cluster, args.guest)
    rows = [(snapshot, listed.nodes_by_id[snapshot.id]) for snapshot in listed.snapshots]
    if args.json:
        print(json.dumps([{**plain(snapshot), "nodes": nodes} for snapshot, nodes in rows], indent=2))
    elif rows:
        output.print_table(
            COLUMNS,
            (
                (snapshot.guest, _made_at(snapshot), snapshot.id, snapshot.kind, ", ".join(nodes), _state(snapshot))
                for snapshot, nodes in rows
            ),
        )
    else:
        print("no snapshots")
    return _report(listed.problems)


def remove(args: argparse.Namespace, host: Host) -> int:
    """Remove a snapshot from all nodes."""
    listed = _ClusterSnapshots(host, schedule.gather_snapshot(host), args.guest)
    code = _report(listed.problems)
    for name in listed.nodes_by_id[listed.choose(args.id).id]:
        snapshot_volumes.remove_by_id(listed.hosts[name], args.id)
        print(f"{args.guest}: snapshot {args.id} removed on {name}")
    return code


def restore(args: argparse.Namespace, host: Host) -> int:
    """Restore a snapshot, once a person has confirmed it."""
    guest, cluster = args.guest, schedule.gather_snapshot(host)
    node, listed = _find_node(host, cluster, guest), _ClusterSnapshots(host, cluster, guest)
    _report(listed.problems)
    snapshot = listed.choose(args.id)
    nodes = listed.nodes_by_id[snapshot.id]
    if node not in nodes:
        raise UserError(f"{guest}: snapshot {snapshot.id} is not on {node} (first: kvmha migrate {guest} {nodes[0]})")
    if listed.hosts[node] is not host:
        raise UserError(f"{guest}: runs on {node} (run the command there)")
    question = f"{guest} is stopped, and what it has written since {_made_at(snapshot)} is lost."
    confirm(guest, args.confirm, question)
    # The question may have stood there for an hour.
    stored = snapshot_volumes.find_snapshots(host, guest).get(snapshot.id)
    if stored is None:
        raise UserError(f"{guest}: snapshot {snapshot.id} was removed meanwhile; nothing was changed")
    try:
        with Interruptible():
            snapshot_restore.restore_snapshot(host, cluster, stored, lambda text: print(text, flush=True))
    except BaseException:
        with contextlib.suppress(CommandError):
            if merge.is_kept_stopped(cib.parse_tree(cib.query(host)), guest):
                command = f"kvmha snapshot restore {guest} {snapshot.id}"
                _report(
                    [f"{guest}: its disks may be half written, and the cluster keeps it stopped (on {node}: {command})"]
                )
        raise
    snapshots.log_snapshot(host, guest, f"restored to snapshot {snapshot.id}")
    print(f"{guest}: restored to {_made_at(snapshot)}; the cluster starts it, unless it is disabled")
    return 0


def _find_node(host: Host, cluster: ClusterSnapshot, name: str) -> str:
    """Return the node of a guest; this one for a guest that is stopped. Raises UserError."""
    guest = next((guest for guest in cluster.guests if guest.name == name), None)
    if guest is None:
        raise no_such("guest", name, [guest.name for guest in cluster.guests])
    return guest.nodes[0] if guest.nodes else own_name(host)


def _run_on(host: Host, node: str, *arguments: str) -> int:
    code = host.run_interactive(*ssh.argv(node, "kvmha", "snapshot", *arguments))
    return _report([f"{node}: cannot log in as root (run the command there)"]) if code == ssh.UNREACHED else code


def _report(problems: Iterable[str]) -> int:
    """Print problems, and return the exit code."""
    lines = [f"kvmha: {problem}\n" for problem in problems]
    sys.stderr.writelines(lines)
    return FAILED if lines else 0


def _made_at(snapshot: DiskSnapshot) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(snapshot.at))


def _state(snapshot: DiskSnapshot) -> str:
    return "frozen" if snapshot.is_frozen else "not frozen"
