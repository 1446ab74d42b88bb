"""The arguments of kvmha drill."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, add_override_gate
from kvmha.features.drill.request import DrillRequest

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb to the command line."""
    parser = subparsers.add_parser(
        "drill",
        description="Inject a fault, observe the cluster, revert the fault, and compare the recovery with its "
        "prediction. A drill runs only if every gate is open; one that interrupts guests also needs --destructive.",
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    listed = verbs.add_parser("list", help="list all drills, and what each does")
    listed.add_argument("--json", action="store_true", help="as JSON")
    listed.set_defaults(handler=_list_drills)
    _add_run(verbs)
    abort = verbs.add_parser(
        "abort",
        help="end the drill that runs here, and revert its fault",
        description="End the drill that is run from this node, and revert its fault, that of a drill whose runner has "
        "died, and that of a drill on this node. Exit code 0: no fault is left; 2: something could not be reverted.",
    )
    add_change_options(abort)
    abort.set_defaults(handler=_abort_drill)
    _add_report(verbs)


def _add_run(verbs: Any) -> None:
    """Add both verbs."""
    plan = verbs.add_parser(
        "plan",
        help="show what a drill would do, its prediction, and whether it may run",
        description="Show what a drill would do, its prediction by kvmha whatif, how it is reverted, and its gates. "
        "Nothing is changed. Exit code 0: it may run; 1: a gate is closed; 2: bad input.",
    )
    run = verbs.add_parser(
        "run",
        help="run a drill",
        description="Run a drill. Exit code 0: it ended as expected; 1: it did not, which the report explains; 2: bad "
        "input, or a gate is closed, and nothing was changed.",
    )
    for parser in (plan, run):
        _add_fault_arguments(parser)
        _add_service_arguments(parser)
        _add_gate_arguments(parser)
    plan.add_argument("--json", action="store_true", help="as JSON")
    add_change_options(run)
    run.add_argument(
        "--destructive", action="store_true", help="allow a drill that interrupts guests or takes a node away"
    )
    run.add_argument("--confirm", metavar="TARGET", help="the target's name, instead of typing it")
    add_override_gate(run, "run it although this gate is closed; the report records that")
    plan.set_defaults(handler=_plan_handler)
    run.set_defaults(handler=_run_handler)


def _add_fault_arguments(parser: argparse.ArgumentParser) -> None:
    """Add what is broken, where, and for how long."""
    parser.add_argument("drill", metavar="DRILL", help="the name of the drill, from kvmha drill list")
    parser.add_argument("--node", metavar="NODE", help="the target")
    parser.add_argument("--guest", metavar="GUEST", help="the target, for a drill of a guest")
    parser.add_argument("--link", metavar="N", help="the number of the corosync link (default: the last one)")
    parser.add_argument("--hold", metavar="S", help="how long the fault lasts, in seconds")
    parser.add_argument(
        "--limit", metavar="S", default=DrillRequest.limit, help="seconds for the cluster to recover (default: 300)"
    )
    parser.add_argument(
        "--percent", metavar="P", default=DrillRequest.percent, help="percentage of lost packets (default: 20)"
    )
    parser.add_argument(
        "--delay", metavar="MS", default=DrillRequest.delay, help="delay of packets, in milliseconds (default: 100)"
    )
    parser.add_argument("--path", metavar="PATH", default="", help="the folder or device that the fault is on")
    parser.add_argument("--size", metavar="MIB", default="", help="how much is taken or written, in MiB")


def _add_service_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the services that are queried during the drill."""
    parser.add_argument(
        "--watch",
        metavar="GUEST=tcp://HOST:PORT",
        action="append",
        default=[],
        help="query this service continuously, as a client (services of the description and floating IPs are "
        "always queried)",
    )
    parser.add_argument(
        "--every",
        metavar="S",
        default=DrillRequest.every,
        help="seconds between two queries of a service (default: 0.1)",
    )
    parser.add_argument(
        "--writes",
        metavar="GUEST=tcp://HOST:PORT",
        action="append",
        default=[],
        help="write records to this service continuously, and check afterwards that no acknowledged one is lost; "
        "also GUEST=http://HOST:PORT/PATH, with PUT (kvmha(8))",
    )
    parser.add_argument(
        "--description",
        metavar="cluster.yaml",
        help="the description of the cluster, for limits and services of guests",
    )


def _add_gate_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the conditions under which the drill may run."""
    parser.add_argument("--window", metavar="HH:MM-HH:MM", default="", help="run only at this local time")
    parser.add_argument(
        "--backup-command", metavar="COMMAND", default="", help="run only if this shell command exits with 0"
    )
    parser.add_argument("--backup-file", metavar="FILE", default="", help="run only if this file was written recently")
    parser.add_argument(
        "--backup-age", metavar="HOURS", default="", help="the maximum age of that file, in hours (default: 24)"
    )


def _add_report(verbs: Any) -> None:
    """Add both verbs."""
    report = verbs.add_parser(
        "report",
        help="show the result of a drill",
        description="Show the result of a drill (default: the last one), or write it as one HTML page, or as JUnit "
        "XML.",
    )
    report.add_argument("id", metavar="ID", nargs="?", help="the drill's id, from kvmha drill history")
    report.add_argument("--html", metavar="FILE", help="write it as HTML")
    report.add_argument("--junit", metavar="FILE", help="write it as JUnit XML, for a CI system")
    report.add_argument("--json", action="store_true", help="as JSON")
    report.set_defaults(handler=_show_report)
    history = verbs.add_parser(
        "history",
        help="list the drills that were run, each compared with earlier ones",
        description="List the drills that were run from this node, each compared with the median of the last ten like "
        "it, and the figures of all: mean time to recovery, failures per minute, and their trends.",
    )
    history.add_argument("--drill", metavar="DRILL", help="only drills of this name")
    history.add_argument("--json", action="store_true", help="as JSON")
    history.set_defaults(handler=_show_history)


def _list_drills(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.drill import list_drills

    return list_drills(args, host)


def _abort_drill(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.drill import abort_drill

    return abort_drill(args, host)


def _plan_handler(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.drill.run import plan_handler

    return plan_handler(args, host)


def _run_handler(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.drill.run import run_handler

    return run_handler(args, host)


def _show_report(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.drill.report import show_report

    return show_report(args, host)


def _show_history(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.drill.report import show_history

    return show_history(args, host)
