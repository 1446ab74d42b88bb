"""kvmha metrics: the state of this node and its cluster as metrics for Prometheus."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import argparse

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "metrics",
        description="Print the metrics of this node and its cluster in the text format of Prometheus, write them into "
        "a file, or serve them. Exit code 0: done, also while the cluster does not answer; 2: bad input.",
    )
    where = parser.add_mutually_exclusive_group()
    where.add_argument(
        "--textfile",
        metavar="FILE",
        help="replace this file, for the textfile collector of node_exporter: its name has to end in .prom",
    )
    where.add_argument(
        "--serve",
        metavar="ADDRESS:PORT",
        nargs="?",
        const="",
        help="serve /metrics, and a page for people at /, until interrupted (default: port 9664 of this node's address "
        "on the cluster's first link; 0.0.0.0 is every address)",
    )
    where.add_argument("--collect", metavar="FOLDER", help="answer on sockets there, as kvmha-collector.service does")
    parser.add_argument("--collector", metavar="FOLDER", help="with --serve: only pass on what those sockets answer")
    parser.add_argument(
        "--libvirt",
        choices=("auto", "yes", "no"),
        default="auto",
        help="include libvirt's metrics (default auto: unless another libvirt exporter runs on this node)",
    )
    parser.set_defaults(handler=run)


def run(args: argparse.Namespace, host: Host) -> int:
    """Print, write or serve the metrics."""
    from kvmha.errors import UserError
    from kvmha.features.metrics import textfile

    if args.collector is not None and args.serve is None:
        raise UserError("--collector: only with --serve")
    if args.serve is not None or args.collect is not None:
        _serve(args, host)
    elif args.textfile is not None:
        path = textfile.resolve_path(host, args.textfile)
        textfile.write(host, path, _make_renderer(args, host)())
    else:
        print(_make_renderer(args, host)(), end="")
    return 0


def _serve(args: argparse.Namespace, host: Host) -> None:
    from kvmha.features.metrics import collector_sockets, pages, server

    if args.collector is not None:
        served = collector_sockets.connect(args.collector)
    else:
        served = pages.make_pages(host, _make_renderer(args, host))
    if args.collect is not None:
        collector_sockets.serve(host, args.collect, served)
    else:
        server.serve(host, args.serve, served, on_ready=lambda url: print(f"serving {url}", flush=True))


def _make_renderer(args: argparse.Namespace, host: Host) -> Callable[[], str]:
    from kvmha.features.metrics.collector_runner import CollectorRunner, make_collectors
    from kvmha.features.metrics.samples import TextRenderer

    runner = CollectorRunner(host, make_collectors(host, args.libvirt))
    renderer = TextRenderer()
    return lambda: renderer.render(runner.gather())
