"""The facts of other nodes: by a call, by a user's command that reaches the node, or from a file."""

from __future__ import annotations

import json
import shlex

from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call
from kvmha.policy.hosts.node_facts import NodeFacts, parse_node_facts
from kvmha.record import Record
from kvmha.remedy import about

MEASURE_TIMEOUT_S = 600.0
"""Seconds for a node that measures the speed of its file systems, one after the other."""

PEER_TIMEOUT_S = 60.0
"""Seconds for a node to report its facts: a dozen commands there, and ssh."""

ALL_FACTS = ("--format", "2")
"""Without this option kvmha 0.4.0 prints only a part of its facts."""


class FactsRequest(Record):
    """The options of ``kvmha cluster facts``."""

    node: str
    """The node's name in the cluster, where the caller knows it."""
    measures: bool = False
    is_dry_run: bool = False


NODE_FACTS = Call("cluster-facts", FactsRequest, NodeFacts)
HOST_FACTS = Call("host-facts", FactsRequest, NodeFacts)


def query_node(access: NodeAccess, call: Call[FactsRequest, NodeFacts], request: FactsRequest) -> NodeFacts:
    """Return the facts of another node; if the node cannot be reached, all are unknown."""
    try:
        return call.call(
            access, request.node, request, timeout=MEASURE_TIMEOUT_S if request.measures else PEER_TIMEOUT_S
        )
    except CommandError as error:
        return _make_unknown(request.node, f"cannot reach the node: {error}")


def query_via(host: Host, name: str, via: str) -> NodeFacts:
    """Return the same by a user's command, which may allow no more than the documented verb, as sudo can."""
    argv = (*(word.replace("%n", name) for word in shlex.split(via)), "kvmha", "cluster", "facts", "--node", name)
    try:
        return parse_node_facts(json.loads(host.run(*argv, *ALL_FACTS, timeout=PEER_TIMEOUT_S).out))
    except CommandError as error:
        reason = str(error)
    except ValueError:
        reason = f"{argv[0]}: not the output of kvmha cluster facts"
    return _make_unknown(name, f"cannot reach the node: {reason}")


def _make_unknown(name: str, reason: str) -> NodeFacts:
    return NodeFacts(node=name, why_unknown=dict.fromkeys(NodeFacts._fields, reason))


def read_facts_file(host: Host, path: str) -> NodeFacts:
    """Return the facts of a node from a file. Raises UserError."""
    try:
        values = json.loads(host.read_user_text(path))
        facts = parse_node_facts(values)
        if "servers" not in values:
            return _make_unknown(facts.node, f"{path} has only a part of its facts (add {' '.join(ALL_FACTS)} there)")
        return facts
    except OSError as error:
        raise cannot_read(path, error) from error
    except ValueError:
        raise UserError(about(path, "not the output of kvmha cluster facts (run it on the node again)")) from None
