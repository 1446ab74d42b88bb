"""The options that choose the cluster which a command is about."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from kvmha.cluster.state.cluster_source import ClusterFiles


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that choose the cluster."""
    parser.add_argument(
        "--cib",
        metavar="FILE",
        help="a saved cluster instead of the running one: the output of cibadmin --query, or a cluster "
        "report, packed or not",
    )
    parser.add_argument(
        "--corosync-conf",
        metavar="FILE",
        help="the cluster's corosync.conf, for votes and times (default: this node's; with --cib that of the report)",
    )
    parser.add_argument(
        "--description",
        metavar="cluster.yaml",
        help="the cluster's description, for sizes and limits of guests (default: /etc/kvmha/cluster.yaml if it "
        "exists, but not with --cib; else the one that was applied last)",
    )
    parser.add_argument(
        "--definitions",
        metavar="FOLDER",
        help="a folder with the guests' definitions, by their file names, for what they need of a node (default: those "
        "of this node; none with --cib)",
    )


def chosen_files(args: argparse.Namespace) -> ClusterFiles:
    """Return the files that these options name."""
    from kvmha.cluster.state.cluster_source import ClusterFiles

    return ClusterFiles(
        cib=args.cib, corosync_conf=args.corosync_conf, description=args.description, definitions=args.definitions
    )
