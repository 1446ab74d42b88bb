"""Give a pool's folder a new path: the same folder, which each node has at both paths for now.

Records and definitions follow in one transaction. A QEMU keeps the path with which it has started, also through
migrations, so a disk's record keeps its earlier paths: whatever names one of them still means that disk.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator

from kvmha.cluster.description.fields import ClusterDescription
from kvmha.cluster.facts.records import GUEST_AGENTS
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.disks.pools import REPLICA_WORK, PoolDisk
from kvmha.record import Record
from kvmha.remedy import advise, join, with_remedy
from kvmha.tools.domain.pool_paths import follow_paths
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Cib, Element, definition_changes, guest_definitions, pool_disks
from kvmha.tools.qemu import qemu_process

TIMEOUT_S = 30.0

IS_SAME_FOLDER = 'if [ "$0/." -ef "$1/." ]; then echo same; elif [ -d "$1" ]; then echo other; else echo missing; fi'
"""One device and inode: then the kernel has one cache and one lock for a file, under both of its paths."""

LIST_NAMING = f'grep -lsF -e "$0/" {qemu_process.STATUS_FOLDER}/*.xml "$@" || :'


class NewPath(Record):
    """A folder in which a pool has disks, and the pool's described folder."""

    pool: str
    old: str
    new: str

    def holds(self, disk: PoolDisk) -> bool:
        """Tell whether a disk has the old path."""
        return (disk.kind, disk.pool, disk.place) == ("folder", self.pool, self.old)


def list_new_paths(described: ClusterDescription, live: Cib) -> tuple[NewPath, ...]:
    """Return the pools whose disks are not at the described path."""
    folders = {pool.name: os.path.normpath(pool.folder) for pool in described.pools if pool.folder}
    places = sorted({(disk.pool, disk.place) for disk in pool_disks.read(live).values() if disk.kind == "folder"})
    paths = (NewPath(pool=pool, old=place, new=folders.get(pool, place)) for pool, place in places)
    return tuple(path for path in paths if path.old != path.new)


def find_errors(host: Host, paths: Collection[NewPath]) -> Iterator[str]:
    """Yield why the disks cannot get their new paths."""
    live = LiveCluster(host)
    for path in paths:
        yield from _work_errors(live.records, path)
        if f"{os.path.realpath(path.new)}/".startswith(f"{path.old}/"):
            yield f"pool {path.pool}: {path.new} leads through {path.old} (mount the folder there, without a link)"
        for node in (node.name for node in live.status.nodes if node.kind in ("", "member")):
            try:
                done = live.access.run(node, "sh", "-c", IS_SAME_FOLDER, path.old, path.new, timeout=TIMEOUT_S)
            except CommandError as error:
                yield f"pool {path.pool}: not known whether {node} has {path.new}: {error} (this needs all nodes)"
                continue
            answer = done.out.strip().rpartition("\n")[2]
            if answer != "same":
                yield _describe_other_folder(path, node, is_missing=answer == "missing")
                break


def _describe_other_folder(path: NewPath, node: str, *, is_missing: bool) -> str:
    problem = f"{node} has no {path.new}" if is_missing else f"on {node}, {path.new} is not the folder {path.old}"
    return with_remedy(
        f"pool {path.pool}: {problem}",
        f"for the same storage, have it at both paths on every node: mount --bind {path.old} {path.new}",
        "for other storage, add a second pool, and run "
        + advise("kvmha disk move GUEST DISK POOL", blanks=["GUEST", "DISK", "POOL"]),
    )


def _work_errors(live: Cib | Element, path: NewPath) -> Iterator[str]:
    for disk in pool_disks.read(live).values():
        is_at_work = disk.work not in ("", REPLICA_WORK) and not disk.unused_since
        if is_at_work and (path.holds(disk) or os.path.dirname(disk.origin) == path.old):
            problem = f"pool {path.pool}: a command has not finished its work on {disk.name}"
            yield with_remedy(problem, "see " + advise("kvmha disk list"))


def write(root: Element, paths: Collection[NewPath]) -> None:
    """Give records and definitions the new paths, in a configuration. Raises UserError."""
    moved = [(disk, path) for disk in pool_disks.read(root).values() for path in paths if path.holds(disk)]
    if not moved:
        return
    if errors := [error for path in paths for error in _work_errors(root, path)]:
        raise UserError(join("\n", errors))
    for disk, path in moved:
        source = os.path.join(path.new, os.path.basename(disk.source))
        earlier = tuple(each for each in (*disk.earlier, disk.source) if each != source)
        pool_disks.write(root, disk.replace(place=path.new, source=source, earlier=earlier))
    stored = guest_definitions.read(root)
    kept = {each.id: stored.get(each.params.get("domain", "")) for each in cib.read_records(root).primitives()}
    texts = {name: follow_paths(each.xml, pool_disks.read(root)) for name, each in kept.items() if each is not None}
    definition_changes.reword(root, texts)


def report_old_paths(host: Host, described: ClusterDescription, say: Callable[[str], None]) -> None:
    """Say of each earlier path that this node still has who needs it, or that nobody does."""
    if not any(pool.folder for pool in described.pools):
        return
    live = LiveCluster(host)
    earlier = {path: disk.pool for disk in pool_disks.read(live.records).values() for path in disk.earlier}
    for folder, pool in sorted({os.path.dirname(path): pool for path, pool in earlier.items()}.items()):
        paths = [path for path in earlier if os.path.dirname(path) == folder]
        try:
            if host.run("ls", "--", *paths, timeout=TIMEOUT_S, ok=None).out:
                say(f"pool {pool}: " + _describe_users(live, described, folder))
        except CommandError as error:
            say(f"pool {pool}: keep its old path {folder}, as not all nodes tell whether they need it: {error}")


def _describe_users(live: LiveCluster, described: ClusterDescription, folder: str) -> str:
    """Return who needs an old path. Raises CommandError."""
    guests = (each for each in live.records.primitives() if each.agent in GUEST_AGENTS)
    configs = sorted({each.params["config"] for each in guests if each.params.get("config")})
    naming: set[str] = set()
    for node in live.list_online():
        lines = live.access.run(node, "sh", "-c", LIST_NAMING, folder, *configs, timeout=TIMEOUT_S).out.splitlines()
        naming.update(line for line in lines if line in configs or line.startswith(qemu_process.STATUS_FOLDER))
    running = sorted(os.path.basename(path).removesuffix(".xml") for path in naming.difference(configs))
    users = [f"{', '.join(running)} until the next start"] if running else []
    users += sorted(naming.intersection(configs))
    users += [
        f"the definition of {name}"
        for name, each in guest_definitions.read(live.root).items()
        if f"{folder}/" in each.xml
    ]
    users += [each.id for each in live.records.primitives() if f"{folder}/" in f"{'/ '.join(each.params.values())}/"]
    if described.backup is not None and f"{described.backup.repository}/".startswith(f"{folder}/"):
        users.append("the backups")
    if not users:
        return f"its old path {folder} is no longer needed"
    return f"keep its old path {folder} on all nodes, for {'; '.join(users)} (this command tells when it can go)"
