"""kvmha drbd heal: explain a split brain, and end it by discarding what one node has written."""

from __future__ import annotations

import json

from kvmha.cli.drbd import replica_query, sync
from kvmha.cli.messages import confirm
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.policy import split_brain
from kvmha.policy.replica import CONNECTED, STANDALONE
from kvmha.resources.drbd import peer_data_store, split_brain_mark
from kvmha.resources.drbd.local_replica import LocalReplica
from kvmha.tools import drbd, ssh
from kvmha.tools.drbd import commands

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterable

    from kvmha.host import Host
    from kvmha.policy.split_brain import SplitReplica

COMMAND_TIMEOUT_S = 30.0
"""Seconds for one command."""

SETTLE_TIMEOUT_S = 10.0
"""Seconds for DRBD to accept or drop a connection: its handlers and the alerts run before it drops one."""

CONNECT_TIMEOUT_S = 15.0
"""Seconds for two nodes to connect."""

REMOTE_TIMEOUT_S = COMMAND_TIMEOUT_S + CONNECT_TIMEOUT_S + ssh.CONNECT_LIMIT


def run(args: argparse.Namespace, host: Host) -> int:
    """Explain the split brain, and end it with --discard."""
    local = _wait_for_handshake(host, args.resource)
    replicas: dict[str, SplitReplica | None] = {local.node: local.side}
    replicas.update(
        {name: None if args.here else replica_query.query_peer(host, name, args.resource) for name in local.peers}
    )
    if args.json:
        print(
            json.dumps(
                {"resource": args.resource, "sides": {name: _replica_as_json(side) for name, side in replicas.items()}}
            )
        )
    else:
        print("\n".join(explain(args.resource, local.node, replicas, host.wall_clock())))
    if args.discard is None:
        return 0
    refusal = split_brain.why_not_discard(replicas, args.discard)
    if refusal:
        raise UserError(f"{args.resource}: not changed: {refusal}")
    question = f"\nEverything that {args.discard} has written to {args.resource} since the split will be lost."
    confirm(args.resource, args.confirm, question)
    return discard(args, host, local, replicas)


def _wait_for_handshake(host: Host, resource: str) -> LocalReplica:
    """Return this node's replica, after the handshake with a peer, which looks like a connection."""
    deadline = host.now() + SETTLE_TIMEOUT_S
    while True:
        local = LocalReplica(host, resource)
        meets = any(peer.connection == CONNECTED and not peer.agrees for peer in local.replica.peers)
        if not meets or host.now() >= deadline:
            return local
        host.sleep(sync.POLL_S)


def explain(resource: str, own_name: str, replicas: dict[str, SplitReplica | None], now: float) -> list[str]:
    """Return lines on each replica, and on how this node's relates to the others."""
    lines = [f"{resource}, as seen by {own_name}:", *split_brain.describe_replicas(replicas, now)]
    own_replica = replicas[own_name]
    assert own_replica is not None
    for name, side in sorted(replicas.items()):
        if name == own_name:
            continue
        if side is not None and len(replicas) > 2 and (side.is_diskless or own_replica.is_diskless):
            lines.append(f"{own_name} and {name}: {name if side.is_diskless else own_name} has no data of its own")
            continue
        lines.append(
            f"{own_name} and {name}: "
            f"{RELATION_TEXTS[split_brain.compare_data(own_replica, side)].format(mine=own_name, theirs=name)}"
        )
    return lines


RELATION_TEXTS = {
    split_brain.SAME: "the same data; nothing to discard",
    split_brain.PARTED: "split brain: both were written since the split",
    split_brain.AHEAD: "{mine} has newer data; {theirs} has written nothing of its own",
    split_brain.BEHIND: "{theirs} has newer data; {mine} has written nothing of its own",
    split_brain.UNRELATED: "no common generation: one replica would be copied completely",
    split_brain.UNSEEN: "{theirs} cannot be reached, so it is not known which data is newer",
}


def discard(args: argparse.Namespace, host: Host, local: LocalReplica, replicas: dict[str, SplitReplica | None]) -> int:
    """Discard one node's changes, from any node; print the command for a node that cannot be reached."""
    resource, victim = args.resource, args.discard
    is_whole = args.whole or _is_taken_for_newer(host, resource, replicas, victim)
    command = (
        f"kvmha drbd heal {resource} --discard {victim} --here --confirm {resource}{' --whole' if is_whole else ''}"
    )
    missing = []
    given_up = replicas[victim]
    if not args.here and given_up is not None and {*given_up.connections} - {STANDALONE}:
        # If the others met it as it is, DRBD would give the connection up once more.
        argv = commands.disconnect_argv(resource)
        host.run(*(argv if victim == local.node else ssh.argv(victim, *argv)), timeout=REMOTE_TIMEOUT_S)
        local = LocalReplica(host, resource)
    # The node that keeps its data connects first; the other one then connects with --discard-my-data.
    for name in sorted(replicas, key=lambda name: name == victim):
        if name == local.node:
            apply_locally(host, local, is_discarded=name == victim, is_full_copy=is_whole, victim=victim)
        elif args.here or replicas[name] is None or not _apply_by_ssh(host, name, command):
            missing.append(name)
    if missing and not args.here:
        print(f"run this on {' and '.join(missing)} as well: {command}")
    if args.no_wait or args.here or missing:
        return 1 if missing and not args.here else 0
    return wait_for_sync(host, resource)


def _is_taken_for_newer(host: Host, resource: str, replicas: dict[str, SplitReplica | None], victim: str) -> bool:
    """Tell whether DRBD would copy the discarded replica over another one, as it does not see the split brain.

    If a node cannot be reached, it may where only kvmha keeps the two apart.
    """
    side = replicas[victim]
    peers = [other for name, other in replicas.items() if name != victim]
    if side is None or None in peers:
        return bool(
            set(split_brain_mark.split_peers(host, resource))
            - set(split_brain_mark.split_peers_of_drbd(host, resource))
        )
    return any(split_brain.compare_generations(side, other) == split_brain.AHEAD for other in peers)


def apply_locally(
    host: Host, local: LocalReplica, *, is_discarded: bool, is_full_copy: bool = False, victim: str = ""
) -> None:
    """Do this node's part; ``is_full_copy`` copies the whole disk. Raises CommandError."""
    is_standalone = all(peer.connection == STANDALONE for peer in local.replica.peers)
    if is_discarded:
        if local.replica.is_promoted:
            raise UserError(f"{local.resource}: promoted on this node (stop what uses it first)")
        # Before anything is changed: a crash in the middle must not leave this data as the valid one.
        holders = tuple(peer for peer in local.peers if peer not in local.clients)
        peer_data_store.give_up_data(host, local.resource, holders, host.wall_clock())
        if not is_standalone:
            host.run(*commands.disconnect_argv(local.resource), timeout=COMMAND_TIMEOUT_S)
        if is_full_copy:
            host.run(*commands.invalidate_argv(local.resource), timeout=COMMAND_TIMEOUT_S)
        for name in [f"{local.resource}:{peer}" for peer in holders] if local.clients else [local.resource]:
            host.run(*commands.connect_argv(name, discard=True), timeout=COMMAND_TIMEOUT_S)
        print(f"{local.node}: discards its changes, and waits for its peer")
        if local.clients:
            _connect_clients(host, local)
        return
    # This node has to know the decision, too, when DRBD asks whether it may copy.
    peer_data_store.set_behind_fenced(host, local.resource, (victim,) if victim else local.peers, host.wall_clock())
    alone = [f"{local.resource}:{peer.name}" for peer in local.replica.peers if peer.connection == STANDALONE]
    for name in [local.resource] if is_standalone else alone:
        host.run(*commands.connect_argv(name), timeout=COMMAND_TIMEOUT_S)
    if alone:
        print(f"{local.node}: keeps its data, and waits for its peer")


def _connect_clients(host: Host, local: LocalReplica) -> None:
    """Connect a discarded replica to the nodes without a disk, which decline it until it has met the other data."""
    is_met = _wait_for_peers(host, local.resource, any)
    for argv in (commands.connect_argv(f"{local.resource}:{client}") for client in local.clients):
        if is_met:
            host.run(*argv, timeout=COMMAND_TIMEOUT_S)
        else:
            print(f"{local.node}: once it is connected to its peer, run here: {' '.join(argv)}")


def _wait_for_peers(host: Host, resource: str, enough: Callable[[Iterable[bool]], bool]) -> bool:
    """Wait until any or all peers have connected, and tell whether they have."""
    deadline = host.now() + CONNECT_TIMEOUT_S
    while host.now() < deadline:
        replica = drbd.replica(host, resource)
        if replica is not None and enough(peer.agrees for peer in replica.peers):
            return True
        host.sleep(sync.POLL_S)
    return False


def _apply_by_ssh(host: Host, node: str, command: str) -> bool:
    try:
        done = host.run(*ssh.argv(node, *command.split()), timeout=REMOTE_TIMEOUT_S)
    except CommandError as error:
        print(f"{node}: {error}")
        return False
    print(done.out.splitlines()[-1] if done.out.strip() else f"{node}: done")
    return True


def wait_for_sync(host: Host, resource: str) -> int:
    """Wait until the nodes have connected, and then until all replicas are up to date."""
    _wait_for_peers(host, resource, all)
    return sync.follow(host, resource)


def _replica_as_json(side: SplitReplica | None) -> dict[str, object] | None:
    return None if side is None else replica_query.as_json(side)
