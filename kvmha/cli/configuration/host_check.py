"""kvmha host check: check this host, and others beside it, against the rules about hosts."""

from __future__ import annotations

import argparse

from kvmha.cli.configuration.findings import announce_queries, print_report, print_rules
from kvmha.cluster.check.hosts import HOST_RULES, check_hosts
from kvmha.cluster.state.check_facts import gather_hosts_facts
from kvmha.host import Host


def check_host(args: argparse.Namespace, host: Host) -> int:
    """Check the hosts, and print the findings."""
    if args.rules:
        print_rules(HOST_RULES, as_json=args.json)
        return 0
    others = [name.strip() for name in args.via.split(",") if name.strip()]
    announce = announce_queries(is_quiet=args.json)
    facts = gather_hosts_facts(host, others, args.facts, measures=args.measure, on_query=announce)
    return print_report(check_hosts(facts), as_json=args.json)
