"""Gather a replica's state: DRBD's status, the names of the peers, and what is known about their data.

Two files belong to a replica. The *account* (peer_data_store) outlasts a reboot; ReplicaState has it as ``known``. The
*state file* below /run lasts for one life, from the resource's start to its stop; its keys and values are called
``words`` here. Among them:

    life                 identifies this life
    peers, peer          the peers' names in the configuration
    quorum               whether DRBD's own quorum is configured
    suspended, fencing   since when the I/O is suspended, and whether it waits for a fencing
    blind                since when drbdsetup has not answered
    told                 the notice that the other nodes got last
    score                the promotion score that was written last
"""

from __future__ import annotations

from kvmha import FAILED_DISK_MARKS, FENCE_MARKS, SPLIT_BRAIN_MARKS
from kvmha.host import CommandError
from kvmha.ocf import codes, state_file
from kvmha.ocf.agent import OcfError
from kvmha.policy.drbd import peer_data
from kvmha.policy.drbd.peer_data import NodeView, PeerDataAccount
from kvmha.policy.drbd.replica import STANDALONE, UP_TO_DATE, Peer, Replica
from kvmha.record import Record
from kvmha.resources.drbd import lasting_file, peer_data_store
from kvmha.tools import drbd

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final

    from kvmha.host import Host
    from kvmha.ocf.agent import Agent

STATE_FILE = "DRBD"
"""The name of a resource's state file below /run, for both agents."""

LASTING_FOLDERS = (peer_data_store.FOLDER, FENCE_MARKS, SPLIT_BRAIN_MARKS, FAILED_DISK_MARKS)
"""Where a replica has files in /var."""

LOCKS = f"{state_file.FOLDER}/drbd-locks"

LOCK_LIMIT = 16.0
"""Seconds to wait for a lock; more than its holder waits for the cluster."""

NAMELESS = "peer"
"""The name that drbdsetup gives to every connection of DRBD 8.4."""

NOBODY = "-"
"""Stands for no peers in the state file."""

UNCONFIGURED: Final = "Unconfigured"
"""The connection state of a peer that is configured, but unknown to the kernel."""

SETTINGS = ("drbdconf", "node_map", "stale_data_guard", "adjust_master_score")
"""The parameters that a plain clone keeps in the state file, for whoever holds the Primary role."""

HOLDER = "holder"
"""The name under which that one acts as an agent."""


class ReplicaState(Record):
    """The state of a replica."""

    replica: Replica
    known: PeerDataAccount
    words: dict[str, str]
    """The content of the state file, which is kept from the resource's start to its stop."""
    nodes: tuple[NodeView, ...] | None = None
    """The cluster's view of the nodes; None if it was not asked or did not answer."""
    trouble: str = ""
    """Why the knowledge about the peers' data could not be updated."""
    why_unknown: str = ""
    """Why what is recorded of a peer that is away cannot be read."""
    split: tuple[str, ...] = ()
    """Peers with which there is a split brain."""
    mismatched: tuple[str, ...] = ()
    """Connections, by drbdadm's names, that DRBD has given up because the sides' settings differed."""


def resource_name(agent: Agent) -> str:
    """Return the name of the DRBD resource: the parameter, or without one what was recorded at start."""
    resource = str(agent.param("drbd_resource")) or _recorded_resource(agent)
    if not resource:
        raise OcfError(codes.ERR_CONFIGURED, "drbd_resource is not set")
    return resource


def _recorded_resource(agent: Agent) -> str:
    for name in agent.host.list_names(f"{state_file.FOLDER}/{STATE_FILE}"):
        if state_file.read(agent.host, STATE_FILE, name).get("instance") == agent.env.instance:
            return name
    return ""


def read_replica(agent: Agent, resource: str, *, statistics: bool = False) -> Replica | None:
    """Return the replica's status from DRBD, None if the resource is down. Raises CommandError if that is not known."""
    # The kernel answers at once; if drbdsetup needs seconds, the node is busy, and the replica not dead.
    return drbd.replica(agent.host, resource, timeout=agent.time_left(1.0) + 0.1, statistics=statistics)


def gather_state(agent: Agent, resource: str, *, asks_cluster: bool = False) -> ReplicaState | None:
    """Return the replica's state, and record what is new; None if the resource is down. Raises CommandError."""
    unnamed = read_replica(agent, resource)
    if unnamed is None:
        return None
    stored_values = state_file.read(agent.host, STATE_FILE, resource)
    why_no_state = "" if stored_values else _find_state_error(agent.host, resource)
    if "life" not in stored_values or not (stored_values.get("peers") or stored_values.get("peer")):
        stored_values = gather_words(agent, resource, stored_values)
    if agent.env.is_plain_clone:
        settings = {name: " ".join(agent.env.params.get(name, "").split()) for name in SETTINGS}
        if any(stored_values.get(name, "") != value for name, value in settings.items()):
            update_words(agent, resource, settings)
    named = with_peer_names(unnamed, stored_values)
    replica, mismatched = _without_mismatches(agent, named)
    is_anyone_away = not all(peer.agrees or peer.is_client for peer in replica.peers)
    _load_records(agent, resource, is_anyone_away=is_anyone_away)
    previous, why_unread = peer_data_store.try_to_read(agent.host, resource)
    nodes = None
    if (asks_cluster and is_anyone_away) or peer_data.needs_cluster_view(previous, replica):
        from kvmha.resources.drbd import cluster_nodes

        if asks_cluster:
            nodes = cluster_nodes.gather_nodes(agent, resource)
        elif agent.env.interval:
            nodes = cluster_nodes.gather_shared_nodes(agent, replica, previous)
        else:
            nodes = cluster_nodes.gather_recent_nodes(agent, replica)
    life = stored_values["life"]
    trouble = ""
    went_on = False
    if peer_data.needs_generation(previous, replica, life):
        try:
            went_on = _has_own_data(agent, resource)
        except CommandError as error:
            # Not recorded: the next call asks again.
            trouble = f"cannot tell whether it was written without its peers: {error}"
    account = peer_data.update_knowledge(
        previous, replica, life=life, now=agent.host.wall_clock(), nodes=nodes, went_on=went_on
    )
    if why_unread and is_anyone_away:
        # The file may say who has written alone, so it stays. It misses this time, as it does one without power.
        update_words(agent, resource, {"life": make_life(agent)})
    elif account != previous and not trouble:
        trouble = _write_account(agent, resource, account)
    return ReplicaState(
        replica=named,
        known=account,
        words=stored_values,
        nodes=nodes,
        trouble=why_unread or trouble or why_no_state,
        why_unknown=why_unread if is_anyone_away else "",
        mismatched=mismatched,
    )


def _load_records(agent: Agent, resource: str, *, is_anyone_away: bool) -> None:
    """Cache what the replica has in /var. While its peers are there, only a probe looks at the disk again."""
    for folder in LASTING_FOLDERS:
        rereads = agent.env.is_probe or (is_anyone_away and folder == peer_data_store.FOLDER)
        lasting_file.load(agent.host, f"{folder}/{resource}", wait_s=agent.time_left() / 8, rereads=rereads)


def _find_state_error(host: Host, resource: str) -> str:
    """Return why the state file cannot be read, if it is there. Without it each action begins a new life."""
    try:
        host.read(state_file.path(STATE_FILE, resource))
    except (FileNotFoundError, NotADirectoryError):
        return ""
    except OSError as error:
        return lasting_file.describe_error(error)
    return ""


def _without_mismatches(agent: Agent, replica: Replica) -> tuple[Replica, tuple[str, ...]]:
    """Return the replica as if its mismatched connections were only lost, and their names.

    DRBD gives them up before it compares any data, so their StandAlone is no sign of a split brain.
    """
    if all(peer.connection != STANDALONE for peer in replica.peers):
        return replica, ()
    from kvmha.tools.drbd import kernel_log

    try:
        log = agent.host.run(*kernel_log.ARGV, timeout=min(drbd.TIMEOUT, agent.time_left() / 4 + 0.1)).out
    except CommandError as error:
        agent.report.log(f"{replica.resource}: cannot tell why it is StandAlone: {error}", warning=True)
        return replica, ()
    names = {
        peer.name: name
        for name in kernel_log.parse_mismatched(log, replica.resource)
        for peer in replica.peers
        if peer.connection == STANDALONE and name in (replica.resource, f"{replica.resource}:{peer.name}")
    }
    peers = tuple(peer.replace(connection="Connecting") if peer.name in names else peer for peer in replica.peers)
    return replica.replace(peers=peers), tuple(names.values())


def read_settings(host: Host, resource: str) -> dict[str, str]:
    """Return the parameters of the replica's clone that bear on a promotion."""
    return {name: value for name, value in state_file.read(host, STATE_FILE, resource).items() if name in SETTINGS}


def _has_own_data(agent: Agent, resource: str) -> bool:
    """Tell whether the replica may have been written since it lost its peers. Raises CommandError."""
    from kvmha.tools.drbd import generation

    conf = agent.param("drbdconf")
    generations = generation.read(
        agent.host, resource, configuration=conf, timeout=min(generation.LIMIT, agent.time_left() / 2 + 0.1)
    )
    return any(volume.base != generation.NO_GENERATION for volume in generations)


def _write_account(agent: Agent, resource: str, account: PeerDataAccount) -> str:
    try:
        peer_data_store.write(agent.host, resource, account)
    except OSError as error:
        return f"cannot record the state of the peers' data: {error}"
    return ""


def update_words(agent: Agent, resource: str, changes: dict[str, str]) -> None:
    """Change these values of the state file. A failure is logged, and the next call gathers the values again."""
    lock = take_lock(agent, resource, "state")
    try:
        stored_values = state_file.read(agent.host, STATE_FILE, resource)
        state_file.write(agent.host, STATE_FILE, resource, {**stored_values, **changes})
    except OSError as error:
        agent.report.log(f"{resource}: cannot write below {state_file.FOLDER}: {error}", warning=True)
    finally:
        agent.host.unlock(lock)


def record_suspension(agent: Agent, replica: Replica, stored_values: dict[str, str]) -> dict[str, str]:
    """Record since when the I/O is ``suspended``, and whether for a ``fencing``; return the state file's values."""
    # A suspension that outlasts the wait for a fencing has its own time.
    is_new = not stored_values.get("suspended") or (stored_values.get("fencing") and not replica.waits_for_fencing)
    since = str(int(agent.host.now())) if is_new else stored_values["suspended"]
    changes = {
        "suspended": since if replica.suspended != "no" else "",
        "fencing": "yes" if replica.waits_for_fencing else "",
        "blind": "",
    }
    if any(stored_values.get(name, "") != value for name, value in changes.items()):
        update_words(agent, replica.resource, changes)
    return {**stored_values, **changes}


def take_lock(agent: Agent, resource: str, subject: str) -> int | None:
    """Return a lock on something that both agents write: Pacemaker runs their actions at the same time.

    None if it is not free in time. The action then continues without it, as a failover must not depend on a lock.
    """
    try:
        return agent.host.lock(f"{LOCKS}/{resource}.{subject}", timeout=min(LOCK_LIMIT, agent.time_left() / 3))
    except OSError:
        return None


def with_peer_names(replica: Replica, stored_values: dict[str, str]) -> Replica:
    """Return the replica with the peers' names from the configuration, and with peers that the kernel does not know.

    DRBD 8.4 does not tell the peer's name. A peer that the kernel does not know, as it was never connected, may have
    data.
    """
    name = stored_values.get("peer", "")
    peers = replica.peers
    if name and len(peers) == 1 and peers[0].name == NAMELESS:
        peers = tuple(peer.replace(name=name) for peer in peers)
    names = [peer.name for peer in peers]
    expected = stored_values.get("peers") or name or NOBODY
    missing = [peer_name for peer_name in expected.split() if peer_name not in (NOBODY, *names)]
    if missing == [NAMELESS] and names:
        missing = []
    return replica.replace(peers=(*peers, *(Peer(name=peer_name, connection=UNCONFIGURED) for peer_name in missing)))


def make_life(agent: Agent) -> str:
    """Return an identifier for the time from this start of the resource to its stop."""
    return f"{peer_data_store.read_boot_id(agent.host)}/{agent.host.now():.3f}"


def gather_words(agent: Agent, resource: str, values: dict[str, str]) -> dict[str, str]:
    """Return the state file's values with the peers' names and the quorum setting added, and write them."""
    from kvmha.tools.drbd import configuration

    stored_values = values
    values = {"instance": agent.env.instance, "life": make_life(agent), **values}
    try:
        drbd_configuration = configuration.read(
            agent.host, resource, agent.param("drbdconf"), timeout=min(configuration.LIMIT, agent.time_left() / 2 + 0.1)
        )
        peers = drbd_configuration.peers_of(own_node_name(agent))
        values.update(peer_words(peers))
    except CommandError:
        # Start reports a configuration that cannot be read; until then the peer stays without a name.
        values.setdefault("peers", NAMELESS)
    try:
        values["quorum"] = "yes" if drbd.requires_quorum(_show_configuration(agent, resource)) else "no"
    except CommandError:
        values.setdefault("quorum", "no")
    update_words(agent, resource, {name: value for name, value in values.items() if value != stored_values.get(name)})
    return values


def peer_words(peers: tuple[str, ...]) -> dict[str, str]:
    """Return the values that hold the peers' names."""
    return {"peers": " ".join(peers) or NOBODY, "peer": peers[0] if len(peers) == 1 else ""}


def _show_configuration(agent: Agent, resource: str) -> str:
    return agent.host.run(*drbd.show_argv(resource), timeout=min(drbd.TIMEOUT, agent.time_left() / 2 + 0.1)).out


def make_notice(state: ReplicaState) -> str:
    """Return the notice for the other nodes about this replica while it is up."""
    replica = state.replica
    # Without a current disk it has lost its data together with the peer, and writes nothing.
    has_data = any(volume.disk == UP_TO_DATE for volume in replica.volumes)
    return peer_data.notice_for_peers(replica, state.known) if has_data else ""


def has_new_notice(state: ReplicaState) -> bool:
    """Tell whether the notice for the other nodes has changed."""
    return state.words.get("told", "") != make_notice(state)


def own_node_name(agent: Agent) -> str:
    """Return this node's name in DRBD, which is that of ``uname -n``."""
    return agent.host.name()
