"""The arguments of kvmha update."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, add_override_gate

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser(
        "update",
        description="Update the packages of the nodes, one node after the other, while the guests keep running.",
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    plan = verbs.add_parser(
        "plan",
        help="show what would be installed, which nodes would reboot, and where the guests would go",
        description="Fetch the lists of packages on every node, and show what would be installed there, whether the "
        "node would reboot, where its guests would go meanwhile, and how long that takes. Nothing is installed or "
        "moved. Exit code 0: the update can be run; 1: something prevents it, and is named; 2: bad input.",
    )
    plan.add_argument("--node", metavar="NODE", help="only this node")
    plan.set_defaults(handler=_print_plan)
    _add_run(verbs)
    status = verbs.add_parser(
        "status",
        help="show the update that is under way, or the last one",
        description="Show how far the update that is under way has come, or the report of the last one. Every node "
        "shows the same.",
    )
    status.add_argument("--html", metavar="FILE", help="write it as HTML")
    status.set_defaults(handler=_print_status)
    for verb in (plan, status):
        verb.add_argument("--json", action="store_true", help="as JSON")


def _add_run(verbs: Any) -> None:
    """Add the verb to those of kvmha update."""
    parser = verbs.add_parser(
        "run",
        help="update the nodes, one after the other",
        description="Drain a node, install its updates, reboot it if that is needed, wait until it is as well as "
        "before, bring its guests back, and go on with the next node. This node comes last, and is updated from "
        "another one. Stops if anything is worse than before; all guests run then. Ctrl-C stops it as well. Exit code "
        "0: all nodes are updated, or another node goes on; 1: stopped; 2: bad input, or refused, and nothing was "
        "changed.",
    )
    parser.add_argument("--node", metavar="NODE", help="only this node")
    parser.add_argument("--pause", action="store_true", help="stop after each node; --continue goes on")
    parser.add_argument(
        "--continue", dest="continues", action="store_true", help="go on with the update that has stopped"
    )
    parser.add_argument(
        "--one-way",
        action="store_true",
        help="go on although guests cannot migrate from an updated node to an old one, or an old one cannot join again",
    )
    add_override_gate(parser, "run although this gate is closed (kvmha update plan names the closed ones)")
    parser.add_argument(
        "--watch",
        metavar="GUEST=tcp://HOST:PORT",
        action="append",
        default=[],
        help="query this service continuously, as a client (services of the description and floating IPs are always "
        "queried)",
    )
    add_change_options(parser)
    parser.set_defaults(handler=_run_update)


def _print_plan(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.update import print_plan

    return print_plan(args, host)


def _print_status(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.update import print_status

    return print_status(args, host)


def _run_update(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.update_run import run_update

    return run_update(args, host)
