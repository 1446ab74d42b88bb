"""kvmha cluster check and facts: check a cluster.yaml, files, or the running cluster against the rules."""

from __future__ import annotations

import argparse
import contextlib
import json
import shlex
import sys

from kvmha import gather
from kvmha.cli.findings import print_report, print_rules
from kvmha.cli.node_query import gather_own_host, query_node, read_configuration, read_facts_file
from kvmha.cluster import description, facts, lint
from kvmha.cluster.facts import LIVE, Facts, facts_from_files
from kvmha.cluster.facts.records import definition_path
from kvmha.errors import UserError, cannot_read
from kvmha.gather.cluster import gather_definitions, params_by_definition
from kvmha.gather.cluster_source import list_secret_files, read_applied_description, read_text_file
from kvmha.gather.missing_files import publish_missing_files
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy.node_facts import format_node_facts
from kvmha.tools import cib as cib_reader
from kvmha.tools import cluster_report, corosync_conf
from kvmha.tools.drbd_conf import DrbdConfError
from kvmha.tools.pacemaker_errors import no_answer_error

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.cluster.facts.records import GuestFacts
    from kvmha.cluster.fields import ClusterDescription
    from kvmha.host import Host
    from kvmha.policy.node_facts import NodeFacts


def check_cluster(args: argparse.Namespace, host: Host) -> int:
    """Check the cluster, and print the findings."""
    if args.rules:
        print_rules(lint.RULES, as_json=args.json)
        return 0
    return print_report(lint.check(_gather_facts(args, host)), as_json=args.json)


def print_facts(args: argparse.Namespace, host: Host) -> int:
    """Print the facts of this node, or only publish the part that concerns the others."""
    if args.measure and not args.about_host:
        raise UserError("--measure: needs --host")
    cib = None
    try:
        cib = cib_reader.query(host)
    except CommandError as error:
        if args.publish:
            raise no_answer_error(error) from None
    configuration = read_configuration(host, None, cib)
    own = args.node or own_name(host, configuration.node_names)
    if args.publish and cib is not None:
        seen = tuple(node.replace(node=own) for node in gather_definitions(host, cib, judges=True))
        publish_missing_files(host, own, cib, facts_from_files(cib=cib, nodes=seen))
        return 0
    if args.about_host:
        print(
            json.dumps(format_node_facts(gather_own_host(host, own, configuration, measures=args.measure), args.format))
        )
        return 0
    node_facts = gather.gather_node(host, own, params_by_definition(configuration), _secret_files(configuration))
    if cib is not None:
        _try_publish(host, own, cib, facts_from_files(cib=cib, nodes=(node_facts,)))
    values = format_node_facts(node_facts, args.format)
    # An older kvmha on another node refuses what it does not know.
    for newer in ("secret_files", "host"):
        if not values[newer]:
            del values[newer]
    print(json.dumps(values))
    return 0


def _secret_files(configuration: Facts) -> tuple[str, ...]:
    return list_secret_files(configuration.cib) if configuration.cib is not None else ()


def _try_publish(host: Host, node: str, cib: str, facts: Facts) -> None:
    """Publish which files this node lacks, as it was looked at anyway; if that fails, the timer does it later."""
    with contextlib.suppress(CommandError):
        publish_missing_files(host, node, cib, facts)


def _gather_facts(args: argparse.Namespace, host: Host) -> Facts:
    is_files = bool(args.corosync_conf or args.cib)
    if args.live and is_files:
        raise UserError("--live: cannot be used with --corosync-conf or --cib")
    if args.via and not args.live:
        raise UserError("--via: needs --live")
    if not (args.live or is_files or args.description):
        raise UserError("nothing to check (give a cluster.yaml, --live, or --corosync-conf and --cib)")
    wanted = _read_description(host, args.description) if args.description else None
    node_facts = tuple(read_facts_file(host, path) for path in args.facts)
    try:
        if args.live:
            gathered = _gather_live_facts(args, host, node_facts)
        elif is_files:
            # As it is: what corosync refuses, such as a byte-order mark, is a finding.
            conf = read_text_file(host, args.corosync_conf) if args.corosync_conf else None
            if conf is not None and not corosync_conf.parse(conf).section("totem").values:
                raise UserError(f"{args.corosync_conf}: not a corosync.conf: no totem section")
            cib = cluster_report.read(host, args.cib).cib if args.cib else None
            gathered = facts_from_files(
                conf=conf, cib=cib, nodes=node_facts, cib_source=args.cib or "", now=host.wall_clock()
            )
        elif wanted is not None:
            gathered = facts.facts_from_description(wanted)
            return gathered.replace(nodes=node_facts, guests=_with_definitions(host, gathered.guests))
    except corosync_conf.CorosyncConfError as error:
        path = args.corosync_conf or corosync_conf.PATH
        raise UserError(f"{path}: {error} (corosync -t -c {path} has the details)") from None
    except DrbdConfError as error:
        raise UserError(f"DRBD's configuration: {error} (drbdadm dump has the details)") from None
    if wanted is None and gathered.cib is not None:
        wanted, problems = read_applied_description(gathered.cib)
        for problem in problems:
            print(f"kvmha: ignored: {problem}", file=sys.stderr)
    return facts.add_description(gathered, wanted) if wanted is not None else gathered


def _with_definitions(host: Host, guests: tuple[GuestFacts, ...]) -> tuple[GuestFacts, ...]:
    """Return the guests with what those definitions say that this node can read."""
    return tuple(
        guest.replace(defined_memory_mib=gather.read_definition(host, path).memory_mib) if path else guest
        for guest in guests
        for path in [definition_path(guest.resource.params)]
    )


def _read_description(host: Host, path: str) -> ClusterDescription:
    return description.parse_complete(host, description.read_text(host, path), path, needs_secrets=False)


def _gather_live_facts(args: argparse.Namespace, host: Host, node_facts: tuple[NodeFacts, ...]) -> Facts:
    """Return the facts of the running cluster: of this node, of nodes that --via reaches, and those of --facts."""
    try:
        conf = host.read(corosync_conf.PATH)
    except OSError as error:
        raise cannot_read(corosync_conf.PATH, error, "run it as root on a node of the cluster") from error
    cib = cib_reader.query(host)
    configuration = read_configuration(host, conf, cib)
    own = own_name(host, configuration.node_names)
    facts_by_node = {node.node: node for node in node_facts}
    facts_by_node[own] = gather.gather_node(
        host, own, params_by_definition(configuration), _secret_files(configuration)
    )
    for name in configuration.node_names:
        if args.via and name not in facts_by_node:
            way = (part.replace("%n", name) for part in shlex.split(args.via))
            argv = (*way, "kvmha", "cluster", "facts", "--node", name)
            facts_by_node[name] = query_node(host, name, argv, quiet=args.json)
    agents = gather.gather_agent_defaults(host, (device.agent for device in configuration.fence_devices))
    nodes, now = tuple(facts_by_node.values()), host.wall_clock()
    live = facts_from_files(conf=conf, cib=cib, nodes=nodes, agents=agents, source=LIVE, now=now)
    _try_publish(host, own, cib, live)
    return live
