"""kvmha cluster check and facts: check a cluster.yaml, files, or the running cluster against the rules."""

from __future__ import annotations

import argparse
import json
import sys

from kvmha.cli.configuration.findings import announce_queries, print_report, print_rules
from kvmha.cluster import check
from kvmha.cluster.state import own_facts
from kvmha.cluster.state.check_facts import CheckSources, gather_cluster_facts
from kvmha.cluster.state.node_query import FactsRequest
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.record import plain


def check_cluster(args: argparse.Namespace, host: Host) -> int:
    """Check the cluster, and print the findings."""
    if args.rules:
        print_rules(check.RULES, as_json=args.json)
        return 0
    facts, problems = gather_cluster_facts(host, _chosen_sources(args), on_query=announce_queries(is_quiet=args.json))
    for problem in problems:
        print(f"kvmha: ignored: {problem}", file=sys.stderr)
    return print_report(check.check(facts), as_json=args.json)


def print_facts(args: argparse.Namespace, host: Host) -> int:
    """Print the facts of this node, or only publish the part that concerns the other nodes."""
    if args.measure and not args.about_host:
        raise UserError("--measure: needs --host")
    if args.publish:
        from kvmha.actions.replication import last_equal

        if not args.dry_run:
            last_equal.note(host)
        own_facts.publish(host, args.node, is_dry_run=args.dry_run)
    else:
        request = FactsRequest(node=args.node or "", measures=args.measure, is_dry_run=args.dry_run)
        print(json.dumps(plain((own_facts.report_host if args.about_host else own_facts.report_node)(host, request))))
    return 0


def _chosen_sources(args: argparse.Namespace) -> CheckSources:
    """Return the sources that the options name. Raises UserError for options that exclude each other."""
    has_files = bool(args.corosync_conf or args.cib)
    if args.live and has_files:
        raise UserError("--live: cannot be used with --corosync-conf or --cib")
    if args.via and not args.live:
        raise UserError("--via: needs --live")
    if not (args.live or has_files or args.description):
        raise UserError("nothing to check (give a cluster.yaml, --live, or --corosync-conf and --cib)")
    return CheckSources(
        is_live=args.live,
        via=args.via,
        corosync_conf=args.corosync_conf,
        cib=args.cib,
        description=args.description,
        facts_files=tuple(args.facts),
    )
