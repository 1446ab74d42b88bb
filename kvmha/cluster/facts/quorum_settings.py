"""The settings of quorum in a corosync.conf, for policy.quorum."""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.cluster.facts.ring import Ring, RingNode
from kvmha.policy import quorum
from kvmha.tools.corosync import corosync_conf


def quorum_settings(ring: Ring, names: Mapping[str, str] | None = None) -> quorum.QuorumSettings:
    """Return how a corosync.conf has votes counted; a node without an id gets its place in the list.

    ``names`` are Pacemaker's names of nodes, by their ids, for those that have none in the file; else their first
    address is the name, if it is not a number, as it is for Pacemaker too (corosync.conf(5): name).
    """
    settings = ring.quorum
    names_by_id = names or {}
    section = ring.section.section("quorum")
    return quorum.QuorumSettings(
        voters=tuple(
            quorum.Voter(
                name=node.name or names_by_id.get(str(node.nodeid)) or _host_name(node) or f"node{place}",
                nodeid=node.nodeid or place,
                votes=node.votes,
            )
            for place, node in enumerate(ring.nodes, 1)
        ),
        expected_votes=settings.expected_votes,
        two_node=settings.two_node,
        wait_for_all=settings.wait_for_all,
        auto_tie_breaker=settings.auto_tie_breaker,
        tie_breaker=section.value("auto_tie_breaker_node", quorum.LOWEST),
        last_man_standing=settings.last_man_standing,
        device=None
        if settings.device is None
        else quorum.VotingDevice(
            algorithm=settings.device.algorithm,
            votes=settings.device.votes if section.section("device").value("votes") else None,
            tie_breaker=section.section("device").section("net").value("tie_breaker", quorum.LOWEST),
            asks_for_data=corosync_conf.asks_for_data(ring.section),
        ),
    )


def _host_name(node: RingNode) -> str:
    address = dict(node.addresses).get(0, "")
    return "" if not address.strip("0123456789.") or ":" in address else address
