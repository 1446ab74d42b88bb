"""What the nodes say of themselves: this one, those that a command reaches, and those whose facts are in files."""

from __future__ import annotations

import json
import sys

from kvmha import gather
from kvmha.cluster.facts import Facts, facts_from_files
from kvmha.drill import drill_store
from kvmha.drill.records import PASSED
from kvmha.errors import UserError, cannot_read
from kvmha.gather.host_facts import gather_host
from kvmha.host import CommandError
from kvmha.policy.node_facts import NodeFacts, parse_node_facts
from kvmha.tools import corosync_conf

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PEER_TIMEOUT_S = 60.0
"""Seconds for a node to report its facts: a dozen commands there, and ssh."""

USAGE_ERROR = 2


def read_configuration(host: Host, conf: str | None, cib: str | None) -> Facts:
    """Return the configuration of the cluster as this node has it, without facts of nodes."""
    if conf is None and host.exists(corosync_conf.PATH):
        conf = host.read(corosync_conf.PATH)
    if cib is None and host.exists(gather.CIB_COPY):
        # A node on which Pacemaker does not run still has its last configuration.
        cib = host.read(gather.CIB_COPY)
    return facts_from_files(conf=conf, cib=cib)


def gather_own_host(host: Host, name: str, configuration: Facts, *, measures: bool) -> NodeFacts:
    """Return what this host tells for ``kvmha host check``, with the drills that were run from it."""
    node = gather_host(host, name, configuration, measures=measures)
    drills = {outcome.order.drill for outcome in drill_store.read_outcomes(host) if outcome.result == PASSED}
    return node.replace(host=node.host.replace(drills=tuple(sorted(drills)))) if node.host is not None else node


def query_node(
    host: Host, name: str, argv: tuple[str, ...], *, quiet: bool, timeout: float = PEER_TIMEOUT_S,
    newer: tuple[str, ...] = (),
) -> NodeFacts:  # fmt: skip
    """Return the facts of another node, which this command prints; if it cannot be reached, each is unknown.

    ``newer`` are options that the kvmha of that node may not have yet.
    """
    if not quiet:
        print(f"gathering the facts of {name}", file=sys.stderr)
    try:
        done = host.run(*argv, *newer, timeout=timeout, ok=(0, USAGE_ERROR) if newer else (0,))
        return parse_node_facts(json.loads((done if done.rc == 0 else host.run(*argv, timeout=timeout)).out))
    except CommandError as error:
        reason = str(error)
    except (KeyError, TypeError, ValueError):
        reason = f"{argv[0]}: not the output of kvmha cluster facts"
    return NodeFacts(node=name, why_unknown={field: f"cannot reach it: {reason}" for field in NodeFacts._fields})


def read_facts_file(host: Host, path: str) -> NodeFacts:
    """Return the facts of a node from a file. Raises UserError."""
    try:
        return parse_node_facts(json.loads(host.read_user_text(path)))
    except OSError as error:
        raise cannot_read(path, error) from error
    except (AttributeError, KeyError, TypeError, ValueError):
        raise UserError(f"{path}: not the output of kvmha cluster facts (run it on the node again)") from None
