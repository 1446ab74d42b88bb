"""The arguments of kvmha node."""

from __future__ import annotations

from kvmha.cli.arguments.cluster import SETUP_CODES, add_setup_arguments

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host

COMMON = (
    "The host needs the package, its addresses, the storage of the pools, and root's ssh. It gets its certificate, its "
    "files, the cluster's keys and /etc/kvmha, its fence devices and its replicas; then it joins, and the description "
    "is applied. Run it on a member. An interrupted run continues when it is started again."
)

REMOVAL = (
    "Migrate the guests of a node away, stop the cluster there for good, give the other two the votes and fencing "
    "delays of a pair, and apply cluster.yaml as kvmha cluster setup does. The host loses the cluster's keys and "
    "configuration, and keeps its disks. One that does not answer has to be fenced, or shut down in order. Guests "
    "that cannot migrate live need --allow-restart. Run it on a node that stays. An interrupted run continues when it "
    "is started again."
)


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser("node", description="Change the hosts of the running cluster.")
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    texts = {
        "add": ("add a third node", "Add the last node of cluster.yaml to the running cluster."),
        "replace": (
            "put a new host in the place of a broken one",
            "Put a new host in the place of a broken one, whose name and addresses it has. The old host has to be off "
            "or fenced.",
        ),
    }
    for name, (summary, description) in texts.items():
        verb = verbs.add_parser(name, help=summary, description=f"{description} {COMMON} {SETUP_CODES}")
        verb.add_argument("node", metavar="NODE", help="the node's name in cluster.yaml")
        add_setup_arguments(verb)
        verb.set_defaults(handler=_join_node, join_as=name)
    verb = verbs.add_parser("remove", help="let one of three nodes leave", description=f"{REMOVAL} {SETUP_CODES}")
    verb.add_argument("node", metavar="NODE", help="the node, which cluster.yaml no longer has")
    add_setup_arguments(verb)
    verb.set_defaults(handler=_remove_node)


def _join_node(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_setup import join_node

    return join_node(args, host)


def _remove_node(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_setup import remove_node

    return remove_node(args, host)
