"""This node's facts for the other nodes: as ``kvmha cluster facts`` prints them, and as the cluster keeps them."""

from __future__ import annotations

import contextlib

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import PASSED
from kvmha.cluster.facts import Facts, add_description, facts_from_files
from kvmha.cluster.state import node_facts, node_processors
from kvmha.cluster.state.cluster import params_by_definition
from kvmha.cluster.state.cluster_source import list_secret_files, read_applied_description
from kvmha.cluster.state.host_facts import gather_host
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.missing_files import publish_missing_files
from kvmha.cluster.state.node_query import HOST_FACTS, NODE_FACTS, FactsRequest
from kvmha.cluster.state.node_report import publish_report
from kvmha.cluster.state.servers import gather_servers
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import CIB_FILE


@NODE_FACTS.answered_by
def report_node(host: Host, request: FactsRequest) -> NodeFacts:
    """Return this node's facts, and publish the files that the node lacks."""
    cib = try_query_cib(host)
    configuration = read_configuration(host, None, cib)
    name = request.node or own_name(host, configuration.node_names)
    node = gather_own_node(host, name, configuration)
    if cib is not None and not request.is_dry_run:
        try_publish(host, name, cib, facts_from_files(cib=cib, nodes=(node,)))
    return node


@HOST_FACTS.answered_by
def report_host(host: Host, request: FactsRequest) -> NodeFacts:
    """Return this host's facts for ``kvmha host check``."""
    configuration = read_configuration(host, None, try_query_cib(host))
    name = request.node or own_name(host, configuration.node_names)
    return gather_own_host(host, name, configuration, measures=request.measures)


def publish(host: Host, name: str | None, *, is_dry_run: bool = False) -> None:
    """Tell the cluster this node's facts, and which files of guests it lacks. Raises UserError, CommandError."""
    cib = LiveCluster(host).require().text
    configuration = read_configuration(host, None, cib)
    name = name or own_name(host, configuration.node_names)
    node = node_facts.gather_node(host, name, params_by_definition(configuration))
    if not is_dry_run:
        # DRBD's configuration is for the report alone, and need not be valid here.
        publish_missing_files(host, name, cib, facts_from_files(cib=cib, nodes=(node.replace(drbd=None),)))
        publish_report(host, node)
        node_processors.remember(host, configuration.node_names)


def try_publish(host: Host, name: str, cib: str, facts: Facts) -> None:
    """Publish the same from facts that were gathered anyway; after a failure the timer does it later."""
    with contextlib.suppress(CommandError):
        publish_missing_files(host, name, cib, facts)
        for node in (each for each in facts.nodes if each.node == name):
            publish_report(host, node)


def read_configuration(host: Host, conf: str | None, cib: str | None) -> Facts:
    """Return the configuration of the cluster as this node has it, without facts of nodes."""
    if conf is None and host.exists(corosync_conf.PATH):
        conf = host.read(corosync_conf.PATH)
    if cib is None and host.exists(CIB_FILE):
        # A node on which Pacemaker does not run still has its last configuration.
        cib = host.read(CIB_FILE)
    return facts_from_files(conf=conf, cib=cib)


def gather_own_node(host: Host, name: str, configuration: Facts) -> NodeFacts:
    """Return this node's facts for ``kvmha cluster check``."""
    secret_files = list_secret_files(configuration.cib) if configuration.cib is not None else ()
    node = node_facts.gather_node(host, name, params_by_definition(configuration), secret_files)
    described = read_applied_description(configuration.cib)[0] if configuration.cib is not None else None
    configuration = configuration if described is None else add_description(configuration, described)
    why_unknown = dict(node.why_unknown)
    servers = node_facts.try_query(why_unknown, "servers", lambda: gather_servers(host, configuration))
    return node.replace(servers=servers, why_unknown=why_unknown)


def gather_own_host(host: Host, name: str, configuration: Facts, *, measures: bool) -> NodeFacts:
    """Return this host's facts for ``kvmha host check``, with the drills that were run from the host."""
    node = gather_host(host, name, configuration, measures=measures)
    drills = {outcome.order.drill for outcome in drill_store.read_outcomes(host) if outcome.result == PASSED}
    return node.replace(host=node.host.replace(drills=tuple(sorted(drills)))) if node.host is not None else node


def try_query_cib(host: Host) -> str | None:
    """Return the CIB of the running cluster; None if that does not answer."""
    try:
        return LiveCluster(host).text
    except CommandError:
        return None
