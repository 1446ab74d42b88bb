"""The processors of the nodes: asked now, or as each has last reported its own.

The cluster forgets a node's report when the node leaves, so each node keeps the others' processors in a file.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Collection, Mapping, Sequence

from kvmha.cluster.state.missing_files import URI
from kvmha.cluster.state.node_report import query_reports
from kvmha.host import CommandError, Host
from kvmha.policy.hosts.processors import NodeProcessor
from kvmha.record import Record
from kvmha.store.files import PROCESSORS
from kvmha.tools.libvirt import import_binding
from kvmha.tools.libvirt.processors import ProcessorQueries

TIMEOUT_S = 20.0
"""Seconds for a node: a libvirt that has never run asks QEMU for its abilities first."""


def connect(host: Host, uri: str = URI) -> ProcessorQueries:
    """Return the connection to a libvirt, by default this node's."""
    return ProcessorQueries(host, uri, lambda: TIMEOUT_S)


def query_nodes(
    host: Host, uris: Mapping[str, str], kind: str = "", models: Collection[str] = ()
) -> tuple[dict[str, NodeProcessor], dict[str, str]]:
    """Return the processors of the nodes that run guests of that type, and the errors of those that do not answer."""

    def query(uri: str) -> NodeProcessor | None:
        return connect(host, uri).processor(kind, models)

    with contextlib.suppress(CommandError):
        import_binding()
    calls = [functools.partial(query, uri) for uri in uris.values()]
    answers = dict(zip(uris, host.call_in_parallel(calls, what="libvirt", timeout=TIMEOUT_S + 1.0) if calls else ()))
    for answer in answers.values():
        if isinstance(answer, BaseException) and not isinstance(answer, CommandError):
            raise answer
    return (
        {node: answer for node, answer in answers.items() if isinstance(answer, NodeProcessor)},
        {node: str(answer) for node, answer in answers.items() if isinstance(answer, CommandError)},
    )


def read_last(host: Host, nodes: Sequence[str]) -> dict[str, NodeProcessor]:
    """Return what these nodes have last reported, as far as the cluster or this node still knows it."""
    reported = {node: report.facts.guest_processor for node, report in query_reports(host, nodes).items()}
    known = {**_read_file(host), **{node: processor for node, processor in reported.items() if processor is not None}}
    return {node: known[node].replace(model_features={}) for node in nodes if node in known}


def remember(host: Host, nodes: Sequence[str]) -> None:
    """Keep the processors that the cluster's nodes have reported; on a full disk the earlier ones stay."""
    last = read_last(host, nodes)
    if last != _read_file(host):
        with contextlib.suppress(OSError):
            PROCESSORS.write(host, Processors(nodes=last))


def _read_file(host: Host) -> Mapping[str, NodeProcessor]:
    return (PROCESSORS.read(host, Processors) or Processors(nodes={})).nodes


class Processors(Record):
    """The last that this node has heard."""

    nodes: Mapping[str, NodeProcessor]
