"""kvmha metrics: the state of this node and its cluster as metrics for Prometheus."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import argparse
    from typing import Any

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
    parser.add_argument(
        "--libvirt",
        choices=("auto", "yes", "no"),
        default="auto",
        help="include libvirt's metrics (default auto: unless another libvirt exporter runs on this node)",
    )
    parser.set_defaults(handler=run)


def run(args: argparse.Namespace, host: Host) -> int:
    """Print, write or serve the metrics."""
    from kvmha.features.metrics import textfile

    path = "" if args.textfile is None else textfile.resolve_path(host, args.textfile)
    from kvmha.features.metrics.collector_runner import CollectorRunner, make_collectors
    from kvmha.features.metrics.samples import TextRenderer

    runner = CollectorRunner(host, make_collectors(host, args.libvirt))
    renderer = TextRenderer()

    def render_metrics() -> str:
        return renderer.render(runner.gather())

    if args.serve is not None:
        from kvmha.features.metrics import server

        server.serve(host, args.serve, render_metrics, on_ready=lambda url: print(f"serving {url}", flush=True))
    elif path:
        textfile.write(host, path, render_metrics())
    else:
        print(render_metrics(), end="")
    return 0
