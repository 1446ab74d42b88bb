"""Judge which partition of a split cluster has quorum, by corosync.conf and by the running cluster."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kvmha.cluster.facts.from_files import ring_facts
from kvmha.cluster.facts.quorum_settings import quorum_settings
from kvmha.cluster.state.cluster_source import QUERY_TIMEOUT_S, is_quorum_device_alive, read_text_file
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError, no_such
from kvmha.host import CommandError, Host
from kvmha.policy import quorum
from kvmha.policy.quorum import PartVerdict, QuorumSettings, SplitJudgement
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.store import decision_journal
from kvmha.tools.corosync import corosync_conf, corosync_quorumtool
from kvmha.tools.corosync.corosync_quorumtool import Votes


class QuorumAnswer(Record):
    """Which partition has quorum."""

    judgement: SplitJudgement
    running: Votes | None
    """What votequorum counts now, if the question is about the cluster as it runs."""

    @property
    def has_quorum(self) -> bool:
        """Tell whether any partition has quorum; votequorum's own count comes first."""
        if self.running is not None:
            return self.running.is_quorate
        return any(verdict.part.is_quorate for verdict in self.judgement.parts) and not self.judgement.rules.refusal


def judge_partitions(
    host: Host,
    partitions: Sequence[str] = (),
    *,
    conf_path: str | None = None,
    is_device_alive: bool | None = None,
    is_cold: bool = False,
) -> QuorumAnswer:
    """Return which partition has quorum, and record that. Raises UserError.

    A partition is written as ``n1,n2``. What is not given is as in the running cluster; with ``conf_path`` all nodes
    and the quorum device are up.
    """
    settings = _read_settings(host, conf_path)
    if is_device_alive is not None and settings.device is None:
        raise UserError("--qdevice-alive: the cluster has no quorum device (quorum.device in corosync.conf)")
    parts = [_parse_partition(text, settings) for text in partitions] or [_online_nodes(host, conf_path, settings)]
    _check_partitions(parts)
    if is_device_alive is None and settings.device is not None and not conf_path:
        is_device_alive = is_quorum_device_alive(host)
    running = None if conf_path or partitions or is_cold else _query_votes(host)
    is_cold = is_cold or (running is not None and running.is_waiting)
    inputs: dict[str, Any] = {
        "settings": settings,
        "parts": parts,
        "device_alive": is_device_alive is not False,
        "is_cold": is_cold,
    }
    judgement = quorum.judge_split(**inputs)
    decision_journal.record(
        host,
        "quorum",
        inputs,
        judgement,
        subject=f"quorum of {' | '.join(','.join(part) for part in parts)}",
        summary=judgement.rules.refusal or "; ".join(format_verdict(verdict) for verdict in judgement.parts),
    )
    return QuorumAnswer(judgement=judgement, running=running)


def _query_votes(host: Host) -> Votes | None:
    """Return the votes that votequorum counts on this node now; None if it does not say."""
    try:
        votes = corosync_quorumtool.query(host, timeout=QUERY_TIMEOUT_S)
    except CommandError:
        return None
    return None if None in (votes.expected, votes.total, votes.quorum) else votes


def _read_settings(host: Host, conf_path: str | None) -> QuorumSettings:
    path = conf_path or corosync_conf.PATH
    try:
        root = corosync_conf.parse(read_text_file(host, path))
    except corosync_conf.CorosyncConfError as error:
        raise UserError(about(path, f"{error} (corosync -t -c {path} has the details)")) from None
    if why := corosync_conf.votes_error(root):
        raise UserError(about(path, why))
    ring = ring_facts(root)
    if not ring.nodes:
        raise UserError(about(path, "no nodelist (give the corosync.conf of the cluster)"))
    if ring.quorum.provider != "corosync_votequorum":
        raise UserError(
            about(path, f"quorum.provider: {ring.quorum.provider or 'missing'} (expected corosync_votequorum)")
        )
    return quorum_settings(ring, {} if conf_path or all(node.name for node in ring.nodes) else _names_by_id(host))


def _names_by_id(host: Host) -> dict[str, str]:
    """Return the names of the running cluster's nodes by their ids; none if it does not answer."""
    try:
        return {node.id: node.name for node in LiveCluster(host).records.nodes}
    except CommandError:
        return {}


def _parse_partition(text: str, settings: QuorumSettings) -> list[str]:
    names = [part.strip() for part in text.split(",") if part.strip()]
    voters = [voter.name for voter in settings.voters]
    for name in names:
        if name not in voters:
            raise no_such("node", name, voters, option="--partition")
    if not names:
        raise UserError("--partition: no nodes (give them as n1,n2)")
    return names


def _check_partitions(parts: list[list[str]]) -> None:
    names = [name for part in parts for name in part]
    for name in names:
        if names.count(name) > 1:
            raise UserError(f"--partition: {name}: given twice (a node is in one partition)")


def _online_nodes(host: Host, conf_path: str | None, settings: QuorumSettings) -> list[str]:
    """Return the nodes that are online now; all of them with --corosync-conf."""
    voters = [voter.name for voter in settings.voters]
    if conf_path:
        return voters
    status = LiveCluster(host, timeout=QUERY_TIMEOUT_S).require_status("give --partition or --corosync-conf")
    return [node.name for node in status.nodes if node.is_online and node.name in voters]


def format_verdict(verdict: PartVerdict) -> str:
    """Return a partition's nodes, and whether it has quorum."""
    state = "quorate, may fence" if verdict.may_fence else "no quorum"
    return f"{' '.join(verdict.part.members) or 'no node'}: {state}"
