"""What names the disks of pools: definitions of the cluster and of each node, images, running guests, resources."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Iterable

from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.cluster.facts.records import DRBD_AGENTS, GUEST_AGENTS, KEPT, definition_path
from kvmha.cluster.state import steady_clock
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import CommandError, Host
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.disks import pool_users
from kvmha.policy.disks.pool_users import DiskUsers, NodeUsers
from kvmha.policy.disks.pools import KEPT_S, PoolDisk
from kvmha.policy.guests.guest_uses import STANDS_ON, WRITES, Use
from kvmha.storage.disks import find_disks, read_chain
from kvmha.storage.exclusive_use import read_uses, with_aliases
from kvmha.tools.domain.disks import Disk
from kvmha.tools.pacemaker.cib import Cib, Document, guest_definitions, pool_disks, site_records
from kvmha.tools.pacemaker.guest_definitions import DefinitionsError
from kvmha.tools.qemu import qemu_img, qemu_process
from kvmha.tools.systemd import systemctl

STORAGE_TIMEOUT_S = 30.0
"""For all files on one node; a server that is away never answers."""

NODE_TIMEOUT_S = 90.0

FIND_USERS = Call("pool-users", Nothing, NodeUsers)


@FIND_USERS.answered_by
def _answer(host: Host, _request: Nothing) -> NodeUsers:
    return find_users(host, LiveCluster(host).document)


def query_users(pools: ClusterPools, document: Document) -> DiskUsers:
    """Return what all nodes find. One that has left the cluster is asked too: its guests may run on."""
    host = pools.host
    access = pools.access

    def query(node: str) -> NodeUsers:
        if node == access.here:
            return find_users(host, document)
        return FIND_USERS.call(access, node, Nothing(), timeout=NODE_TIMEOUT_S)

    nodes = sorted({access.here, *(node.name for node in pools.live.status.nodes if not node.is_guest)})
    calls = [functools.partial(query, node) for node in nodes]
    answers = dict(zip(nodes, host.call_in_parallel(calls, what="kvmha", timeout=NODE_TIMEOUT_S + 5)))
    found = {node: answer for node, answer in answers.items() if isinstance(answer, NodeUsers)}
    silent = {node: f"{node} cannot be asked: {answer}" for node, answer in answers.items() if node not in found}
    off = {node: silent.pop(node) for node in sorted(pools.live.status.off_nodes & silent.keys())}
    return pool_users.combine(found, list(silent.values()), now=host.wall_clock()).replace(off=off)


def find_users(host: Host, document: Document) -> NodeUsers:
    """Return what this node finds. Raises UserError if the records of the disks cannot be read."""
    search = _Search(host, pool_disks.read(document.records).values())
    try:
        host.call_with_timeout(lambda: search.run(document), what="its storage", timeout=STORAGE_TIMEOUT_S)
    except (CommandError, DefinitionsError, OSError, ValueError) as error:
        search.errors.append(str(error))
    earliest = steady_clock.read_earliest(host, KEPT_S)
    now = host.wall_clock()
    # Copies: a search that hangs may go on.
    return NodeUsers(
        at=now,
        doubted_s=round(now - earliest),
        member_s=round(_query_member_s(host)),
        users={name: tuple(sorted(users)) for name, users in search.users.items()},
        read=tuple(sorted(search.read)),
        absent=dict(search.absent),
        errors=tuple(search.errors),
    )


def _query_member_s(host: Host) -> float:
    with contextlib.suppress(CommandError):
        return systemctl.query_active_s(host, "pacemaker.service", timeout=STORAGE_TIMEOUT_S)
    return 0.0


def list_parameters(live: Cib) -> dict[str, str]:
    """Return the parameters of each resource that could use a disk, as a text; DRBD's own only provide one."""
    return {each.id: " ".join(each.params.values()) for each in live.primitives() if each.agent not in DRBD_AGENTS}


class _Search:
    """One look at all that this node has."""

    def __init__(self, host: Host, disks: Iterable[PoolDisk]) -> None:
        self.host = host
        self.disks = tuple(disks)
        self.users: dict[str, set[str]] = {disk.name: set() for disk in self.disks}
        self.read: set[str] = set()
        self.absent: dict[str, str] = {}
        self.errors: list[str] = []

    def run(self, document: Document) -> None:
        """Find the users. Raises DefinitionsError, OSError, ValueError."""
        host = self.host
        stored = guest_definitions.read(document.root)
        for name, text in list_parameters(document.records).items():
            self._add_text(name, text)
        for disk in self.disks:
            if disk.origin and disk.work and not disk.unused_since:
                self._add_text(f"the unfinished copy {disk.name}", disk.origin)
        for replica in site_records.read(document.records).replicas.values():
            for name in {disk.name for disk in replica.disks.values()} & self.users.keys():
                self.users[name].add(f"the replica of {replica.guest}")
        for name, definition in stored.items():
            self._add_definition(name, definition.xml)
        for guest in (each for each in document.records.primitives() if each.agent in GUEST_AGENTS):
            path = definition_path(guest.params)
            if not path or (path.startswith(KEPT) and path.removeprefix(KEPT) not in stored):
                self.errors.append(f"{guest.id}: its definition is not found")
            elif not path.startswith(KEPT):
                self.absent[path] = f"{guest.id}: no node has its definition {path}"
                self._add_file(guest.id, path)
        for folder in (qemu_process.DEFINITIONS_FOLDER, qemu_process.STATUS_FOLDER):
            for name in host.list_names(folder):
                if name.endswith(".xml"):
                    self._add_file(name.removesuffix(".xml"), f"{folder}/{name}")
        for pid in qemu_process.find_all_processes(host):
            guest_of_pid = qemu_process.parse_cmdline(host.cmdline(pid))
            # Its arguments still have the disks that were removed since, so they count only if libvirt has lost it.
            if guest_of_pid is not None and qemu_process.read_status(host, guest_of_pid) is None:
                self._add_text(guest_of_pid.name, " ".join(host.cmdline(pid)))

    @functools.cached_property
    def _aliases(self) -> dict[str, set[str]]:
        """By disk, what its paths lead to on this node."""
        return {
            disk.name: {
                key
                for name in pool_users.list_names(disk)
                for used in with_aliases(self.host, Use(use=WRITES, label=name, keys=(name,)))
                # All volumes of a thin pool stand on the same devices.
                if used.use != STANDS_ON
                for key in used.keys
            }
            for disk in self.disks
        }

    def _add_text(self, user: str, text: str) -> None:
        for disk in self.disks:
            if pool_users.is_named(disk, text):
                self.users[disk.name].add(user)

    def _add_file(self, user: str, path: str) -> None:
        try:
            text = self.host.read(path)
        except (FileNotFoundError, NotADirectoryError):
            return
        self.read.add(path)
        self._add_definition(user, text)

    def _add_definition(self, user: str, xml: str) -> None:
        self._add_text(user, xml)
        try:
            disks = find_disks(self.host, xml)
            keys = {key for used in read_uses(self.host, xml) for key in used.keys}
        except ValueError as error:
            self.errors.append(f"{user}: its definition cannot be read: {error}")
            return
        self._add_text(user, " ".join(keys))
        for name, aliases in self._aliases.items():
            if keys & aliases:
                self.users[name].add(user)
        for disk in disks:
            self._add_last_image(user, disk)

    def _add_last_image(self, user: str, disk: Disk) -> None:
        """Note whether all that is below a disk is known: ``read_chain`` ends without a word where it cannot read."""
        if disk.is_chain_whole:
            self.read.update(image.label for image in disk.images)
            return
        image = (*disk.images, *read_chain(self.host, disk))[-1]
        is_ours = any(image.path == own.source for own in self.disks)
        # kvmha's own disks stand on nothing.
        if image.image_format not in ("qcow2", "") or not image.label or is_ours or disk.is_optional:
            return
        try:
            if self.host.kind(image.path) == "file":
                backing = qemu_img.parse_header(self.host.read_bytes(image.path, limit=qemu_img.HEADER))
                self._add_text(user, backing and f"{backing} {os.path.join(os.path.dirname(image.path), backing)}")
                self.read.add(image.label)
                return
        except (OSError, ValueError):
            pass
        remedy = "start the guest, or give the disk <backingStore/> if it has none"
        self.absent[image.label] = f"{user}: no node can read the backing file of {image.label} ({remedy})"
