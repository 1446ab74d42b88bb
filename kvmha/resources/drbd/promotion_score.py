"""Write the promotion score to the cluster when it has changed. A failure never changes the result of an action."""

from __future__ import annotations

import posix

from kvmha import DUAL_PRIMARY_MARKS, HELD_MARKS, LACKS_DATA_MARK, PROMOTION_SCORE_PREFIX
from kvmha.host import CommandError
from kvmha.ocf import state_file
from kvmha.policy.drbd import promotion
from kvmha.policy.drbd.promotion import FAILED_IN_USE, PromotionScore, PromotionScores
from kvmha.resources.drbd import replica_state

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.ocf.agent import Agent
    from kvmha.resources.drbd.replica_state import ReplicaState
    from kvmha.tools.pacemaker.crm_attribute import Attribute

LIMIT = 5.0
"""Seconds to write a score."""

REVIEW_INTERVAL = 600.0
"""Seconds after which an unchanged score is compared with the cluster's: its attribute daemon may have been restarted
alone, and lost it."""

RISE_DELAY_S = 20.0
"""Seconds beyond a monitor interval for a migration from a failed disk to begin, or for the cluster to complete it."""

NONE = "-"

COROSYNC_CONF = "/etc/corosync/corosync.conf"

SURVIVOR_TIMER = "/etc/systemd/system/timers.target.wants/kvmha-survivor.timer"
"""It exists where kvmha is to choose the survivor of a split."""


def compute_score(agent: Agent, resource: str, state: ReplicaState) -> PromotionScore:
    """Return the promotion score of the replica in its current state."""
    replica = state.replica
    knowledge = state.known
    scores = promotion.parse_scores(str(agent.values.get("adjust_master_score", ""))) or PromotionScores()
    score = promotion.score_replica(
        replica,
        knowledge,
        scores,
        is_guarded=bool(agent.values.get("stale_data_guard", True)),
        has_quorum=state.words.get("quorum") == "yes",
    )
    if score.value is not None or not replica.is_promoted or replica.suspended == "no":
        return score
    from kvmha.resources.drbd import cluster_nodes

    nodes = cluster_nodes.gather_recent_nodes(agent, replica)
    return promotion.keep_score(score, replica, knowledge, scores, nodes, now=agent.host.wall_clock())


def update_score(agent: Agent, resource: str, state: ReplicaState, *, is_forced: bool = False) -> None:
    """Compute the replica's score, and publish it."""
    publish_score(agent, resource, state, compute_score(agent, resource, state), is_forced=is_forced)


def publish_score(agent: Agent, resource: str, state: ReplicaState, score: PromotionScore, *, is_forced: bool) -> None:
    """Write a score to the cluster if it has changed, or always with ``is_forced``."""
    stored_values = state.words
    value = NONE if score.value is None else str(score.value)
    now = agent.host.now()
    # Attributes are lost when Pacemaker stops, and so is the executor that starts the agent.
    is_in_cluster = not is_forced and stored_values.get("scored_by") == str(posix.getppid())
    if _delays_rise(agent, resource, state, score) and is_in_cluster:
        return
    is_known = is_in_cluster and stored_values.get("score") == value
    if is_known and 0 <= now - float(stored_values.get("scored_at") or 0) < REVIEW_INTERVAL:
        return
    _write_and_record(agent, resource, value, score.reason, compares=is_known)


def score_failure(agent: Agent, resource: str, *, is_down: bool = False) -> None:
    """Keep guests from migrating from or to a replica of a plain clone, whose monitor is about to fail.

    Pacemaker would plan a transition that cannot end: the migration waits for the restart of the replica, and that for
    the guest to leave. So a guest that is here stays until it is stopped; the replica's stop then deletes the score.
    """
    if agent.env.is_plain_clone:
        is_held = not is_down and agent.host.exists(state_file.path(HELD_MARKS, resource))
        _write_and_record(agent, resource, FAILED_IN_USE if is_held else NONE, "it has failed", compares=False)


def _write_and_record(agent: Agent, resource: str, value: str, reason: str, *, compares: bool) -> None:
    # The state file has to name the score that was written last: monitors compare with it, and not with the cluster.
    lock = replica_state.take_lock(agent, resource, "score")
    try:
        before = state_file.read(agent.host, replica_state.STATE_FILE, resource).get("score", "")
        is_written = _write_score(agent, resource, "" if value == NONE else value, reason, compares=compares)
        scored_by = str(posix.getppid()) if is_written else ""
        changes = {"score": value, "scored_by": scored_by, "scored_at": str(int(agent.host.now()))}
        replica_state.update_words(agent, resource, changes)
    finally:
        agent.host.unlock(lock)
    # After a rise the long delay has to go: it would slow this node's failover.
    has_turned = bool(before) and _is_current(before) != _is_current(value)
    if has_turned or (before != value and _concerns_quorum_device(agent, value)):
        _have_survivor_chosen(agent, resource)


def report_failed_start(agent: Agent, resource: str) -> None:
    """Have the quorum device prefer the peer of a replica that never got a score."""
    if _concerns_quorum_device(agent, NONE):
        _have_survivor_chosen(agent, resource)


def _concerns_quorum_device(agent: Agent, value: str) -> bool:
    """Tell whether a new score may change this node's mark, which a boot has removed, or a resync has outdated."""
    if _is_current(value):
        return agent.host.exists(LACKS_DATA_MARK)
    try:
        return LACKS_DATA_MARK.encode() in agent.host.read_bytes(COROSYNC_CONF)
    except OSError:
        return False


def _is_current(value: str) -> bool:
    return value.isdigit() and int(value) >= PromotionScores().alone


def _have_survivor_chosen(agent: Agent, resource: str) -> None:
    """Have the node that now has the only current data survive a split. The timer would take a minute."""
    from kvmha.tools.systemd import systemctl

    try:
        if agent.host.exists(SURVIVOR_TIMER):
            limit = min(LIMIT, agent.time_left() / 3 + 0.1)
            systemctl.queue_start(agent.host, "kvmha-survivor-now.service", timeout=limit)
    except (CommandError, OSError) as error:
        agent.report.log(f"{resource}: cannot have the survivor of a split chosen: {error}", warning=True)


def _delays_rise(agent: Agent, resource: str, state: ReplicaState, score: PromotionScore) -> bool:
    """Tell whether the score of a disk that is back has to wait for the guest that leaves it; record until when.

    Pacemaker restarts a guest whose source has become the better node during its migration. It completes none of them
    before all migrations that are under way have ended.
    """
    written = state.words.get("score", "")
    until = state.words.get("low_until", "")
    now = agent.host.now()
    if not agent.env.is_plain_clone:
        return False
    if _has_lost_disk(state) or (until and agent.host.list_names(DUAL_PRIMARY_MARKS)):
        until = str(int(now + agent.env.interval + RISE_DELAY_S))
    elif until and now >= float(until):
        until = ""
    if until != state.words.get("low_until", ""):
        replica_state.update_words(agent, resource, {"low_until": until})
    if not until or score.value is None:
        return False
    return score.value > int(written) if written.isdigit() else not _has_lost_disk(state)


def _has_lost_disk(state: ReplicaState) -> bool:
    return state.replica.is_promoted and not state.replica.is_up_to_date and not state.replica.is_client


def _write_score(agent: Agent, resource: str, value: str, reason: str, *, compares: bool) -> bool:
    """Write the score, with ``compares`` only if the cluster has another; return false if it has to be repeated."""
    attribute = score_attribute(agent, resource)
    limit = min(LIMIT, agent.time_left() / 3 + 0.1)
    try:
        if not compares or attribute.read(agent.host, timeout=limit) != value:
            attribute.write(agent.host, value, timeout=limit)
            agent.report.log(f"{resource}: promotion score {value or 'taken away'}: {reason}")
    except CommandError as error:
        # Without a cluster the score is not needed; once there is one, another executor starts the agent.
        return not _log_failure(agent, resource, error)
    return True


def delete_score(agent: Agent, resource: str) -> None:
    """Delete the score of a replica that is down."""
    try:
        score_attribute(agent, resource).write(agent.host, "", timeout=min(LIMIT, agent.time_left() / 2 + 0.1))
    except CommandError as error:
        _log_failure(agent, resource, error)


def score_attribute(agent: Agent, resource: str) -> Attribute:
    """Return the score's attribute: Pacemaker's own for a promotable clone, one for a location rule for a plain one."""
    from kvmha.tools.pacemaker.crm_attribute import Attribute

    if agent.env.is_plain_clone or agent.name == replica_state.HOLDER:
        return Attribute.named(f"{PROMOTION_SCORE_PREFIX}{resource}")
    return Attribute.promotion(agent.env.instance)


def _log_failure(agent: Agent, resource: str, error: CommandError) -> bool:
    """Log that a score could not be written, unless there is no cluster; return whether there is one."""
    from kvmha.tools.pacemaker.crm_attribute import is_no_cluster

    if is_no_cluster(error):
        return False
    agent.report.log(f"{resource}: cannot write the promotion score: {error}", warning=True)
    return True
