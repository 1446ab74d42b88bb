"""kvmha host check: check this host, and others beside it, against the rules about hosts."""

from __future__ import annotations

import contextlib

from kvmha.cli.findings import print_report, print_rules
from kvmha.cli.node_query import (
    PEER_TIMEOUT_S,
    gather_own_host,
    query_node,
    read_configuration,
    read_facts_file,
)
from kvmha.cluster.facts import LIVE
from kvmha.cluster.facts.from_files import drbd_facts
from kvmha.cluster.lint.hosts import HOST_RULES, check_hosts
from kvmha.errors import no_such
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.tools import cib as cib_reader
from kvmha.tools import ssh

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host

MEASURE_TIMEOUT_S = 600.0
"""Seconds for a node that measures the speed of its file systems, one after the other."""


def check_host(args: argparse.Namespace, host: Host) -> int:
    """Check the hosts, and print the findings."""
    if args.rules:
        print_rules(HOST_RULES, as_json=args.json)
        return 0
    cib = None
    with contextlib.suppress(CommandError):
        # Without the cluster, the copy that this node has is as good for this.
        cib = cib_reader.query(host)
    configuration = read_configuration(host, None, cib)
    own = own_name(host, configuration.node_names)
    others = tuple(name.strip() for name in args.via.split(",") if name.strip())
    for name in others:
        if name not in configuration.node_names:
            raise no_such("node", name, configuration.node_names)
    nodes = {node.node: node for node in (read_facts_file(host, path) for path in args.facts)}
    nodes[own] = gather_own_host(host, own, configuration, measures=args.measure)
    for name in others:
        if name not in nodes:
            options = ("--measure",) if args.measure else ()
            argv = ssh.argv(name, "kvmha", "cluster", "facts", "--host", "--node", name, *options)
            timeout = MEASURE_TIMEOUT_S if args.measure else PEER_TIMEOUT_S
            nodes[name] = query_node(host, name, argv, quiet=args.json, timeout=timeout, newer=("--format", "2"))
    reported = tuple(nodes.values())
    facts = configuration.replace(source=LIVE, nodes=reported, drbd=drbd_facts(reported))
    return print_report(check_hosts(facts), as_json=args.json)
