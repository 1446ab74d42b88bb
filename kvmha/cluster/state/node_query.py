"""The facts of other nodes: from a command that reaches the node, or from a file."""

from __future__ import annotations

import json

from kvmha.errors import UserError, cannot_read
from kvmha.host import CommandError, Host
from kvmha.policy.node_facts import NodeFacts, parse_node_facts
from kvmha.remedy import about

PEER_TIMEOUT_S = 60.0
"""Seconds for a node to report its facts: a dozen commands there, and ssh."""

ALL_FACTS = ("--format", "2")
"""Without this option kvmha 0.4.0 prints only a part of its facts."""


def query_node(host: Host, name: str, argv: tuple[str, ...], *, timeout: float = PEER_TIMEOUT_S) -> NodeFacts:
    """Return the facts of another node, which this command prints; if the node cannot be reached, all are unknown."""
    try:
        return parse_node_facts(json.loads(host.run(*argv, *ALL_FACTS, timeout=timeout).out))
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
