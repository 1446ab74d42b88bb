"""Rules about corosync's membership: its times and its nodes."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.remedies import APPLY, set_totem
from kvmha.cluster.check.rule import (
    CIB,
    ERROR,
    NODES,
    NOTE,
    RING,
    WARNING,
    Rule,
    find_unknown_nodes,
    for_each_node,
    in_area,
    known_nodes,
    required_cib,
    required_ring,
)
from kvmha.cluster.facts import Facts
from kvmha.policy.drbd.peer_data import is_same_node
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.policy.timing import HOLD_MS
from kvmha.problem import Problem
from kvmha.remedy import SHELL, advise_step

TOKEN_LEAST_MS = 1000
LOST_MOST_MS = 20_000

MOST_CONSENSUS_TOKENS = 2.0

SHORTEST_TIMER_MS = 30
"""The shortest timer that corosync accepts (MINIMUM_TIMEOUT in exec/totemconfig.c)."""


def _check_token_short(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    if totem.token < TOKEN_LEAST_MS:
        yield Problem(
            subject="corosync",
            said=f"a token of {totem.token} ms is too short: a pause of a busy host or switch looks like a dead node",
            chain=f"{totem.token_chain}; at least {TOKEN_LEAST_MS} ms",
            yaml=f"timing: {{token: {TOKEN_LEAST_MS}}}",
            commands=set_totem(token=TOKEN_LEAST_MS),
        )


def _check_token_long(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    if totem.lost_ms > LOST_MOST_MS:
        yield Problem(
            subject="corosync",
            said=f"a dead node is noticed only after {totem.lost_ms / 1000:g} s, and its guests are down for longer",
            chain=f"{totem.lost_chain}; more than {LOST_MOST_MS} ms",
            yaml="timing: {token: 3000}",
            commands=set_totem(token=3000),
        )


def _check_token_coefficient(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    if totem.token != totem.configured:
        yield Problem(
            subject="corosync",
            said=f"the token is {totem.token} ms, not the {totem.configured} ms that corosync.conf sets",
            chain=totem.token_chain,
            yaml="the templates set token_coefficient: 0; " + APPLY,
            commands=set_totem(token_coefficient=0),
        )


def _check_consensus_short(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    if totem.nodes > 2 and totem.consensus <= totem.token:
        yield Problem(
            subject="corosync",
            said="consensus not longer than the token: with three nodes the membership is unstable",
            chain=f"{totem.token_chain}; consensus {totem.consensus} ms; expected more than the token",
            yaml="timing: leave consensus out, so that it follows the token",
            commands=set_totem(consensus=int(totem.token * 1.2)),
        )


def _check_consensus_join(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    if totem.consensus <= totem.join:
        yield Problem(
            subject="corosync",
            said="consensus ends before the wait for join messages does, so no membership forms",
            chain=f"join {totem.join} ms; consensus {totem.consensus} ms",
            yaml="timing: leave consensus and join out",
            commands=set_totem(join=50, consensus=max(int(totem.token * 1.2), 100)),
        )


def _check_consensus_long(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    if totem.consensus > MOST_CONSENSUS_TOKENS * totem.token:
        yield Problem(
            subject="corosync",
            said=f"each failover takes {(totem.consensus - 1.2 * totem.token) / 1000:g} s more than the token requires",
            chain=f"{totem.lost_chain}; {MOST_CONSENSUS_TOKENS:g} x token = {MOST_CONSENSUS_TOKENS * totem.token:g} ms",
            yaml="timing: leave consensus out, so that it follows the token",
            commands=set_totem(consensus=int(totem.token * 1.2)),
        )


def _check_retransmit_short(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    if totem.retransmit < SHORTEST_TIMER_MS:
        yield Problem(
            subject="corosync",
            said="corosync does not start: too many retransmits for this token",
            chain=f"{totem.token_chain} / ({totem.retransmits} retransmits + 0.2) = {totem.retransmit} ms, "
            f"less than {SHORTEST_TIMER_MS} ms",
            yaml="timing: a longer token",
            commands=set_totem(token_retransmits_before_loss_const=4),
        )


def _check_token_rests(facts: Facts) -> Iterator[Problem]:
    hold = required_ring(facts).totem.hold
    delay = facts.seconds("transition-delay", 0.0) * 1000
    if facts.guests and 0 < delay <= hold:
        yield Problem(
            subject="corosync",
            said="some recoveries start a second late",
            chain=f"hold {hold} ms >= transition-delay {delay:g} ms: Pacemaker may call the scheduler before the loss "
            "of a node is recorded, and then sleeps",
            yaml="the templates set this option; " + APPLY,
            commands=set_totem(hold=HOLD_MS),
        )


def _check_node_name_missing(facts: Facts) -> Iterator[Problem]:
    for place, node in enumerate(required_ring(facts).nodes):
        if not node.name:
            yield Problem(
                subject=f"node {node.nodeid or place + 1}",
                said="no name in corosync.conf: if the host name changes, Pacemaker counts the host as two nodes",
                by_hand=(f"add name: NAME to node {node.nodeid or place + 1} in corosync.conf on every node",),
            )


def _check_node_id(facts: Facts) -> Iterator[Problem]:
    by_id: dict[int, str] = {}
    for node in required_ring(facts).nodes:
        if not node.nodeid:
            yield Problem(
                subject=node.name or "a node",
                said="no nodeid in corosync.conf: knet does not start",
                by_hand=("give every node a nodeid of its own in corosync.conf",),
            )
        elif by_id.setdefault(node.nodeid, node.name) != node.name:
            yield Problem(
                subject=node.name,
                said=f"same nodeid as {by_id[node.nodeid]}: {node.nodeid}",
                by_hand=("give every node a nodeid of its own in corosync.conf",),
            )


def _check_node_name_differs(facts: Facts) -> Iterator[Problem]:
    ring = {node.name for node in required_ring(facts).nodes if node.name}
    members = {node.name for node in required_cib(facts).nodes if node.kind in ("", "member")}
    if ring:
        for name in sorted(members - ring):
            yield Problem(
                subject=name,
                said="Pacemaker has a node of this name, corosync has none",
                chain=f"corosync: {', '.join(sorted(ring))}; the CIB: {', '.join(sorted(members))}",
                yaml="nodes: the name that uname -n prints on the host",
                by_hand=(
                    advise_step(f"crm_node --force --remove {name}", condition="if no host has this name any more"),
                ),
            )


@for_each_node("uname")
def _check_uname_differs(facts: Facts, node: NodeFacts) -> Iterator[Problem]:
    if not is_same_node(node.uname or "", node.node):
        yield Problem(
            subject=node.node,
            said=f"the host is called {node.uname}: programs that use uname -n do not find the node in the cluster",
            chain=f"corosync.conf {node.node}; uname -n {node.uname}",
            yaml=f"nodes: name: {node.uname}",
            by_hand=(advise_step(f"hostnamectl set-hostname {node.node}", node=node.node),),
        )


def _check_conf_differs(facts: Facts) -> Iterator[Problem]:
    by_digest: dict[str, list[str]] = {}
    yield from find_unknown_nodes(facts, "corosync_conf")
    for node in known_nodes(facts, "corosync_conf"):
        by_digest.setdefault(node.corosync_conf or "", []).append(node.node)
    if len(by_digest) > 1:
        yield Problem(
            subject="corosync.conf",
            said="differs between the nodes",
            chain="; ".join(f"{' '.join(names)}: {digest[:12]}" for digest, names in sorted(by_digest.items())),
            by_hand=(advise_step("pcs cluster sync", place="on the node that has the right file"),),
        )


def _check_runtime_differs(facts: Facts) -> Iterator[Problem]:
    totem = required_ring(facts).totem
    written = {"token": totem.token, "consensus": totem.consensus}
    for link in totem.links:
        written[f"interface.{link.number}.knet_ping_interval"] = link.ping_interval
        written[f"interface.{link.number}.knet_ping_timeout"] = link.ping_timeout
    yield from find_unknown_nodes(facts, "runtime")
    for node in known_nodes(facts, "runtime"):
        running = node.runtime or {}
        others = [
            f"{key} {running[key]} ms, and {wanted} ms in the file"
            for key, wanted in written.items()
            if key in running and running[key] != wanted
        ]
        if others:
            yield Problem(
                subject=node.node,
                said="corosync runs with times that differ from corosync.conf, until it is restarted",
                chain="; ".join(others),
                yaml="timing: set knet_ping_interval and knet_ping_timeout beside token, so that all three change "
                "together",
                by_hand=(
                    advise_step(
                        (*SHELL, f"pcs cluster stop {node.node} && pcs cluster start {node.node}"), "one by one"
                    ),
                ),
            )


RULES = in_area(
    "membership",
    Rule(
        id="token-short",
        severity=WARNING,
        needs=(RING,),
        find=_check_token_short,
        looks_at="The token timeout against one second.",
        why="A token shorter than the pauses of a loaded host or a switch port fences healthy nodes.",
    ),
    Rule(
        id="token-long",
        severity=WARNING,
        needs=(RING,),
        find=_check_token_long,
        looks_at="Token and consensus together against 20 seconds.",
        why="Recovery starts only when a node counts as lost.",
    ),
    Rule(
        id="token-coefficient",
        severity=NOTE,
        needs=(RING,),
        find=_check_token_coefficient,
        looks_at="token_coefficient, with three nodes and more.",
        why="corosync adds the coefficient to the token, so the token in force is longer than the configured one.",
    ),
    Rule(
        id="consensus-short",
        severity=ERROR,
        needs=(RING,),
        find=_check_consensus_short,
        looks_at="Consensus against token, with three nodes and more.",
        why="corosync.conf(5) requires consensus to be longer than the token; otherwise the membership is unstable.",
    ),
    Rule(
        id="consensus-join",
        severity=ERROR,
        needs=(RING,),
        find=_check_consensus_join,
        looks_at="Consensus against the join timeout.",
        why="corosync refuses to start otherwise.",
    ),
    Rule(
        id="consensus-long",
        severity=WARNING,
        needs=(RING,),
        find=_check_consensus_long,
        looks_at="Consensus against twice the token.",
        why="At each failover, the other nodes wait for a silent node during the whole consensus.",
    ),
    Rule(
        id="retransmit-short",
        severity=ERROR,
        needs=(RING,),
        find=_check_retransmit_short,
        looks_at="Token over retransmits against corosync's smallest timer.",
        why="corosync refuses to start otherwise.",
    ),
    Rule(
        id="token-rests",
        severity=NOTE,
        needs=(RING, CIB),
        find=_check_token_rests,
        looks_at="How long corosync holds the token on an idle ring, against transition-delay.",
        why="After the loss of a node the first message sometimes waits for the token, and Pacemaker then waits "
        "for a second.",
    ),
    Rule(
        id="node-name-missing",
        severity=ERROR,
        needs=(RING,),
        find=_check_node_name_missing,
        looks_at="The name of each node in corosync.conf.",
        why="Without a name Pacemaker may know the node by two names, and fence it needlessly or not at all.",
    ),
    Rule(
        id="node-id",
        severity=ERROR,
        needs=(RING,),
        find=_check_node_id,
        looks_at="The nodeid of each node in corosync.conf.",
        why="knet needs a nodeid for every node, each used once.",
    ),
    Rule(
        id="node-name-differs",
        severity=ERROR,
        needs=(RING, CIB),
        find=_check_node_name_differs,
        looks_at="The names of the nodes in corosync.conf and in the CIB.",
        why="If corosync does not know a node, Pacemaker counts it as lost and fences it.",
    ),
    Rule(
        id="uname-differs",
        severity=WARNING,
        needs=(NODES,),
        find=_check_uname_differs,
        looks_at="uname -n of each node against its name in the cluster; the domain may differ.",
        why="DRBD, among other programs, finds its node by uname -n.",
    ),
    Rule(
        id="runtime-differs",
        severity=WARNING,
        needs=(RING, NODES),
        find=_check_runtime_differs,
        looks_at="The times of the running corosync against those in corosync.conf.",
        why="A running corosync applies a new token, but not the knet times that are derived from the token.",
    ),
    Rule(
        id="conf-differs",
        severity=ERROR,
        needs=(NODES,),
        find=_check_conf_differs,
        looks_at="corosync.conf on all nodes.",
        why="Nodes with other times or another list of nodes do not form one cluster.",
    ),
)
