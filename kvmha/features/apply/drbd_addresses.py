"""Give running DRBD resources other addresses and ports, one resource after the other.

The Primary disconnects first. It then marks its peer as Outdated, with the peer's consent, so DRBD neither calls the
handler fence-peer nor suspends the I/O (conn_try_disconnect in drbd_nl.c of 8.4). The peer catches up afterwards.

Invariant: at most one resource is without a current peer, and a node's file has the addresses that its kernel uses.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

from kvmha.actions.pools.drbd_storage import is_in_step
from kvmha.cluster.description import node_files
from kvmha.cluster.description.resource_ids import drbd_device_id
from kvmha.features.apply.apply_steps import ApplyError
from kvmha.features.apply.host_preparation import HostPreparation
from kvmha.policy.drbd.replica import CONNECTED, STANDALONE, Replica
from kvmha.policy.networks.network_links import normalize_address
from kvmha.record import Record
from kvmha.remedy import advise, with_remedy
from kvmha.tools import drbd
from kvmha.tools.drbd import commands
from kvmha.tools.drbd.shared_secret import OWN_FILE

FOLDER = "/etc/drbd.d"

READ_FILES = f'for name; do echo "kvmha-file $name"; cat "{FOLDER}/$name.res" 2>/dev/null; done; :'

RESYNC_TIMEOUT_S = 300.0


class Side(Record):
    """What the file of a resource says of one node."""

    address: str
    port: str
    storage: tuple[str, ...]
    """Its minor, disk and metadata; nothing for a node without a disk."""


def parse_sides(text: str) -> dict[str, Side]:
    """Return the nodes in a file that kvmha has written; none for any other."""
    sides = {}
    for node, body in re.findall(
        r"^    on (\S+) .*?\{\n(.*?)^    \}", text * (OWN_FILE in text), re.MULTILINE | re.DOTALL
    ):
        values = {words[0]: words[-1].rstrip(";") for words in map(str.split, body.splitlines()) if words}
        address, _, port = values.get("address", "").rpartition(":")
        keys = () if values.get("disk") == "none" else ("device", "disk", "meta-disk")
        storage = tuple(values.get(key, "") for key in keys)
        sides[node] = Side(address=normalize_address(address.strip("[]")), port=port, storage=storage)
    return sides


class DrbdChange:
    """How the files of these resources differ from the description. Methods raise ApplyError, CommandError."""

    def __init__(self, hosts: HostPreparation, names: Collection[str], begun: Collection[str]) -> None:
        """``begun`` are the resources that an earlier run may have disconnected."""
        self._hosts = hosts
        self._begun = begun
        self._wanted = {name: parse_sides(hosts.files[f"drbd/{name}.res"]) for name in names}
        self._found: dict[str, list[dict[str, Side]]] = {name: [] for name in names}
        """By resource, its nodes in the file of each host that has one."""
        for answer in hosts.run_on(hosts.shell.names if names else (), READ_FILES, *names).values():
            for part in answer.split("kvmha-file ")[1:]:
                name, _, text = part.partition("\n")
                self._found[name] += filter(None, [parse_sides(text)])
        self.moving = [name for name in sorted(names) if name in begun or any(self._list_old_sides(name))]
        """The resources that get other addresses or ports."""

    def _list_old_sides(self, name: str) -> Iterator[tuple[str, Side]]:
        wanted = self._wanted[name]
        for node, side in (pair for sides in self._found[name] for pair in sides.items()):
            if node in wanted and (side.address, side.port) != (wanted[node].address, wanted[node].port):
                yield node, side

    def list_old_addresses(self) -> set[str]:
        """Return the addresses that the resources leave."""
        return {side.address for name in self.moving for _node, side in self._list_old_sides(name)}

    def find_errors(self) -> Iterator[str]:
        """Yield why the resources cannot get their new files while they run."""
        reshaped = [
            name
            for name, found in self._found.items()
            if any(_list_storage(sides) != _list_storage(self._wanted[name]) for sides in found)
        ]
        running = self._query() if reshaped or self.moving else {}
        for name in filter(running.get, reshaped):
            stop = advise(f"pcs resource disable {drbd_device_id(name)}", condition="stop its guest, run")
            problem = f"drbd {name}: its minor, disk, metadata and nodes cannot change while it runs"
            yield with_remedy(problem, stop + ", move the data, and run this again")
        for name in self.moving:
            if problem := self._find_obstacle(name, running.get(name, {})):
                yield f"drbd {name}: cannot get its new addresses: " + problem

    def _find_obstacle(self, name: str, replicas: dict[str, Replica]) -> str:
        wanted = self._wanted[name]
        ports = {side.port for side in wanted.values()}
        for other in (each for each in self.moving if each != name):
            if any(side.port in ports for _node, side in self._list_old_sides(other)):
                return f"{other} still has that port (give {other} its new port first)"
        promoted = [node for node, replica in replicas.items() if replica.is_promoted]
        if promoted and self._hosts.description.replication.version != "8.4":
            return "with DRBD 9 that needs a replica that is not in use (stop its guest first)"
        # One that has lost its old address has no other way back to its peer.
        is_cut = any(
            side.address not in self._hosts.surveys[node].addresses for node, side in self._list_old_sides(name)
        )
        is_whole = replicas.keys() == wanted.keys() and len(promoted) < 2
        if not replicas or (is_whole and (name in self._begun or is_cut or _are_current(replicas))):
            return ""
        return with_remedy("its replicas are not all up and current", "see " + advise("kvmha drbd status"))

    def run(self) -> None:
        """Move the resources that run; first one that is apart already. The others need only their files."""
        running = self._query() if self.moving else {}
        for name in sorted(filter(running.get, self.moving), key=lambda name: _is_connected(running[name])):
            is_done = _is_connected(running[name]) and not any(self._list_old_sides(name))
            sides = ", ".join(f"{side.address} port {side.port}" for side in self._wanted[name].values())
            if not is_done and self._hosts.announce(f"connect the replicas of {name} by {sides}"):
                self._move(name, self._wait_until_current(name) if _is_connected(running[name]) else running[name])
            if not self._hosts.options.is_dry_run:
                self._wait_until_current(name)

    def _move(self, name: str, replicas: dict[str, Replica]) -> None:
        shell = self._hosts.shell
        first, *others = sorted(replicas, key=lambda node: not replicas[node].is_promoted)
        if any(peer.connection != STANDALONE for peer in replicas[first].peers):
            shell.run(first, 'exec "$@"', *commands.disconnect_argv(name))
        # adjust ends what a replica has under its old addresses, and connects it by the new ones.
        for node in (*others, first):
            text = node_files.with_host_name(
                self._hosts.files[f"drbd/{name}.res"], node, self._hosts.surveys[node].host_name
            )
            self._hosts.put_file(node, f"{FOLDER}/{name}.res", text, then=commands.adjust_argv(name))

    def _wait_until_current(self, name: str) -> dict[str, Replica]:
        patience = self._hosts.description.timing.patience
        for _ in self._hosts.shell.host.poll(RESYNC_TIMEOUT_S * patience, 1.0 * patience):
            replicas = self._query().get(name, {})
            if replicas.keys() == self._wanted[name].keys() and _are_current(replicas):
                return replicas
        problem = f"drbd {name}: its replicas do not become current"
        remedy = "run this again, or apply the old cluster.yaml"
        raise ApplyError(with_remedy(problem, "see " + advise("kvmha drbd status"), remedy))

    def _query(self) -> dict[str, dict[str, Replica]]:
        """Return the replicas that are up, by resource and node."""
        shell = self._hosts.shell
        nodes = [node for node in shell.names if any(node in sides for sides in self._wanted.values())]
        answers = shell.on_each(nodes, lambda node: drbd.replicas(shell.access.host_of(node), timeout=shell.timeout_s))
        running: dict[str, dict[str, Replica]] = {}
        for node, replicas in answers.items():
            for replica in replicas:
                running.setdefault(replica.resource, {})[node] = replica
        return running


def _list_storage(sides: dict[str, Side]) -> dict[str, tuple[str, ...]]:
    return {node: side.storage for node, side in sides.items() if side.storage}


def _is_connected(replicas: dict[str, Replica]) -> bool:
    return all(peer.connection == CONNECTED for replica in replicas.values() for peer in replica.peers)


def _are_current(replicas: dict[str, Replica]) -> bool:
    return _is_connected(replicas) and all(each.is_client or is_in_step(each) for each in replicas.values())
