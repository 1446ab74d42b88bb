"""The arguments of kvmha cluster."""

from __future__ import annotations

import argparse

from kvmha.cli.arguments import add_change_options, seconds

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from kvmha.host import Host

FLAVOURS = ("pcs", "crmsh", "cib")
"""The tools that can set a cluster up; the first two also have commands that change one."""

SETUP_CODES = (
    "Exit code 0: done; "
    "1: a step failed, work is left, a resource does not run, or fencing does not answer; 2: refused."
)


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser("cluster", description="Set up, check and change a cluster from its cluster.yaml.")
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    _add_setup(verbs)
    verb = verbs.add_parser(
        "render",
        help="write the files that set the cluster up",
        description="Check a cluster.yaml, and write the files that set the cluster up: its configuration for pcs, "
        "crmsh or Pacemaker's own tools, corosync.conf, and the files of the nodes. The README.md beside "
        "them has the steps.",
    )
    verb.add_argument("description", metavar="cluster.yaml", help="the description of the cluster")
    verb.add_argument(
        "--out",
        metavar="DIR",
        required=True,
        help="the folder to write to: new, empty, or with an earlier rendering that was not changed since",
    )
    verb.add_argument(
        "--flavour",
        choices=FLAVOURS,
        default="pcs",
        help="the tool that sets the cluster up: pcs (the default), crmsh, or Pacemaker's own cibadmin",
    )
    add_change_options(verb)
    verb.set_defaults(handler=_render_files)
    verb = verbs.add_parser(
        "show",
        help="print the cluster.yaml that was applied last",
        description="Print the cluster.yaml that was applied last, as the cluster keeps it for all nodes: with ... in "
        "place of passwords. Exit code 0: printed; 2: none was applied, or the cluster does not answer.",
    )
    verb.add_argument(
        "--draft", action="store_true", help="print only nodes and fence devices of the running cluster (see describe)"
    )
    verb.set_defaults(handler=_show_description)
    _add_describe(verbs)
    _add_check(verbs)
    _add_apply(verbs)
    _add_shutdown(verbs)
    _add_start(verbs)


def _add_setup(verbs: Any) -> None:
    verb = verbs.add_parser(
        "setup",
        help="prepare all hosts by ssh, and set the cluster up or bring it up to date",
        description="Check all hosts of a cluster.yaml by root's ssh, give them their certificates and files, start "
        "the cluster, apply the description, and test fencing. Only the unused cluster of one host that Debian's "
        "package starts is removed. On a running cluster it brings the hosts' files and the configuration up to date; "
        "nothing restarts without --allow-restart. An interrupted run continues when it is started again. "
        f"{SETUP_CODES}",
    )
    add_setup_arguments(verb)
    verb.set_defaults(handler=_set_up)


def add_setup_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of a command that prepares hosts, and then applies the description."""
    _add_arguments(parser)
    parser.add_argument(
        "--certificates",
        metavar="DIR",
        help="the folder with the authority's key and the hosts' certificates (default: certificates, beside "
        "cluster.yaml)",
    )
    parser.add_argument(
        "--replace-certificates",
        action="store_true",
        help="give all hosts certificates of that folder's authority, or of a new one if its key is lost",
    )
    _add_permissions(parser)


def _add_describe(verbs: Any) -> None:
    verb = verbs.add_parser(
        "describe",
        help="write a first cluster.yaml for a cluster that was set up by hand",
        description="Describe the running cluster: nodes, links, times, fence devices, DRBD resources, guests, "
        "floating IPs, alerts and properties. Name what cluster.yaml cannot express, and ask the scheduler whether "
        "applying the file would restart anything. "
        "Exit code 0: it can be applied; 1: it needs corrections first; 2: refused.",
    )
    verb.add_argument(
        "description",
        metavar="cluster.yaml",
        nargs="?",
        help="the new file, which has the passwords, and which only its owner can read (default: print it, with ... in "
        "place of passwords)",
    )
    add_change_options(verb)
    verb.set_defaults(handler=_describe)


def _add_check(verbs: Any) -> None:
    """Add the verbs check and facts below the verb cluster."""
    check = verbs.add_parser(
        "check",
        help="check a cluster against the rules",
        description="Check a cluster.yaml, files, or the running cluster against rules about its times, fencing, "
        "quorum, guests and nodes. Each finding has the numbers behind it and its remedy. Also predict how long the "
        "guests of a lost node are away. Exit code 0: no finding of the severity error; 1: at least one; 2: bad input.",
    )
    check.add_argument(
        "description",
        metavar="cluster.yaml",
        nargs="?",
        help="the description of the cluster; with --live or --cib, for sizes and limits of guests "
        "(default: the one that was applied last)",
    )
    check.add_argument("--live", action="store_true", help="check the running cluster, on one of its nodes")
    check.add_argument("--corosync-conf", metavar="FILE", help="check this corosync.conf")
    check.add_argument(
        "--cib", metavar="FILE", help="check this CIB (the output of cibadmin --query) or cluster report"
    )
    check.add_argument(
        "--facts",
        metavar="FILE",
        action="append",
        default=[],
        help="the output of `kvmha cluster facts` on a node; once for each node",
    )
    check.add_argument(
        "--via",
        metavar="COMMAND",
        help="with --live: the command that reaches the other nodes; %%n is the node (default: ssh as root)",
    )
    check.add_argument("--rules", action="store_true", help="list all rules, and check nothing")
    check.add_argument("--json", action="store_true", help="as JSON")
    check.set_defaults(handler=_check_cluster)
    facts_parser = verbs.add_parser(
        "facts",
        help="print the facts of this node, for a check on another one",
        description="Print the facts of this node as JSON, for `kvmha cluster check --facts` on another one. They "
        "hold no password. The cluster keeps which files guests need and this node lacks (kvmha status, kvmha whatif).",
    )
    facts_parser.add_argument(
        "--node", metavar="NAME", help="the node's name in the cluster (default: found by its address)"
    )
    facts_parser.add_argument(
        "--json", action="store_true", help="accepted, and without effect: the output is always JSON"
    )
    facts_parser.add_argument("--dry-run", action="store_true", help="do not tell the cluster which files are missing")
    facts_parser.add_argument(
        "--publish",
        action="store_true",
        help="only tell the cluster these facts, and which files of guests are missing here, for kvmha status "
        "(kvmha-start-files.timer does so every hour)",
    )
    facts_parser.add_argument(
        "--host",
        action="store_true",
        dest="about_host",
        help="only what `kvmha host check` needs: the machine, and the storage of the guests",
    )
    facts_parser.add_argument(
        "--measure", action="store_true", help="with --host: also measure how fast the guests' file systems write"
    )
    # There is one format. Nodes of 0.4.0 and their manual give this option.
    facts_parser.add_argument("--format", choices=("1", "2"), help=argparse.SUPPRESS)
    facts_parser.set_defaults(handler=_print_facts)
    watch = verbs.add_parser(
        "watch",
        help="run the tasks of kvmha-watch.timer, which follow a change of the configuration or of a network link",
        description="Tell the cluster which networks of guests are cut on this node, and migrate its guests to a node "
        "that has them; record where the guests' disks are; remove what a killed migration has left, and entries of "
        "Pacemaker's history that would restart a guest. Exit code 0: done, or left for the next run; 1: it failed.",
    )
    watch.add_argument("--history", action="store_true", help="only remove the entries of migrations from this node")
    watch.add_argument(
        "--stopping", action="store_true", help="for pacemaker.service: free blocked guests while it stops"
    )
    watch.set_defaults(handler=_run_watch)


def _add_apply(verbs: Any) -> None:
    """Add the two verbs to those of kvmha cluster."""
    diff = verbs.add_parser(
        "diff",
        help="show how the running cluster differs from its description",
        description="Show what kvmha cluster apply would change on the cluster of this node, also as commands, and "
        "the changes made there by hand, which it would keep. Host files that differ are named too, and do not "
        "change the exit code. Exit code 0: nothing else would change; 1: something would; 2: bad input.",
    )
    _add_arguments(diff)
    diff.add_argument("--json", action="store_true", help="print the differences as JSON")
    diff.add_argument(
        "--strict",
        action="store_true",
        help="exit with 1 on any drift: also for changes by hand, guests that the file lacks, and host files. "
        "Drains, stopped guests and kvmha's own holds are none",
    )
    diff.add_argument(
        "--flavour",
        choices=FLAVOURS[:2],
        help="the tool whose commands are shown (default: pcs, if it is installed)",
    )
    diff.set_defaults(handler=_print_differences, dry_run=True)
    verb = verbs.add_parser(
        "apply",
        help="set the cluster up, or change it to match its description",
        description="Set the cluster up, or change the running one to match cluster.yaml. Fencing comes before "
        "guests; changes made by hand are kept; nothing restarts without --allow-restart. An interrupted run "
        "continues when it is started again. On a running cluster it also changes the hosts' files, addresses and "
        "certificates, by root's ssh. Run it as root on a node; set HACLUSTER_PASSWORD the first time. Exit code 0: "
        "the cluster matches the file; 1: it failed, work is left, a node was lost, or a resource does not run; 2: bad "
        "input, or refused.",
    )
    add_setup_arguments(verb)
    verb.add_argument(
        "--keep-host-files", action="store_true", help="change only the cluster's configuration, and no file of a host"
    )
    verb.add_argument("--force", action="store_true", dest="override_check", help=argparse.SUPPRESS)
    verb.set_defaults(handler=_apply_description, flavour=None)


def _add_shutdown(verbs: Any) -> None:
    verb = verbs.add_parser(
        "shutdown",
        help="shut the guests down in order, and switch all nodes off",
        description="End backups, drills and updates, shut the guests down in the reverse order of their start, stop "
        "DRBD with equal replicas, and power all nodes off. Nothing migrates. The guests start again with the nodes. "
        "The command returns when the shutdown has begun; each node goes on by itself. Exit code 0: begun; 1: it "
        "failed; 2: refused, or not confirmed.",
    )
    verb.add_argument("--confirm", metavar="CLUSTER", help="the cluster's name, instead of typing it")
    callers = verb.add_mutually_exclusive_group()
    callers.add_argument(
        "--ups",
        action="store_true",
        help="for upsmon: refuse nothing, and only drain this node if the others have a UPS with mains power",
    )
    callers.add_argument(
        "--boot",
        action="store_true",
        help="only let the guests start after a shutdown (kvmha-shutdown-boot.service does so)",
    )
    add_change_options(verb)
    verb.set_defaults(handler=_shut_down)


def _add_start(verbs: Any) -> None:
    verb = verbs.add_parser(
        "start",
        help="start a cluster that waits: switch missing nodes on, or start without a dead node",
        description="Switch missing nodes on, start their cluster services, remove the hold of a shutdown, clear the "
        "failures of stopped guests, and wait until the guests run. With --without, make sure that a node is off, "
        "show what may be lost on DRBD, and start without that node. Exit code 0: all guests run; 1: a node has not "
        "joined, a guest does not run, or a loss is not accepted; 2: refused, or not confirmed.",
    )
    verb.add_argument(
        "--without",
        metavar="NODE",
        action="append",
        default=[],
        help="a dead node: its fence device switches it off; repeat the option for every missing node",
    )
    verb.add_argument(
        "--confirm",
        metavar="NODE",
        action="append",
        default=[],
        help="confirm that this node has no power; needed only if no fence device answers",
    )
    verb.add_argument(
        "--accept-loss", action="store_true", help="promote DRBD although the dead node may have newer data"
    )
    verb.add_argument(
        "--partial", action="store_true", help="accept no loss, and start only the guests whose disks are current"
    )
    verb.add_argument(
        "--wait",
        type=seconds,
        default=600,
        metavar="SECONDS",
        help="how long to wait at each step (default: %(default)s)",
    )
    verb.add_argument(
        "--boot",
        action="store_true",
        help="only wait for the other nodes after a shutdown (kvmha-cold-start.service does so before Pacemaker)",
    )
    verb.add_argument(
        "--due",
        action="store_true",
        help="only clean up after a shutdown or a fencing that a dead node left unfinished (kvmha-power.timer does "
        "so every minute)",
    )
    add_change_options(verb)
    verb.set_defaults(handler=_run_start)


def _add_permissions(verb: argparse.ArgumentParser) -> None:
    add_change_options(verb)
    verb.add_argument(
        "--allow-restart", action="store_true", help="continue although resources would restart, move or stop"
    )
    verb.add_argument(
        "--override",
        action="store_true",
        help="continue although a node lacks files of a guest, a guest would not fit after the loss of a node, or your "
        "own files of DRBD would be replaced; log that",
    )
    verb.add_argument(
        "--override-check", action="store_true", help="continue despite errors of kvmha cluster check, and log that"
    )


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("description", metavar="cluster.yaml", help="the description of the cluster")
    parser.add_argument(
        "--overwrite",
        action="append",
        default=[],
        metavar="ID",
        help="replace the changes made by hand on this item, or on all",
    )


def _render_files(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster import render_files

    return render_files(args, host)


def _show_description(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster import show_description

    return show_description(args, host)


def _set_up(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_setup import set_up

    return set_up(args, host)


def _describe(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_describe import describe

    return describe(args, host)


def _check_cluster(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_check import check_cluster

    return check_cluster(args, host)


def _print_facts(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_check import print_facts

    return print_facts(args, host)


def _run_watch(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_watch import handler

    return handler(args, host)


def _print_differences(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_apply import print_differences

    return print_differences(args, host)


def _apply_description(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.configuration.cluster_apply import apply_description

    return apply_description(args, host)


def _shut_down(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.cluster_shutdown import shut_down

    return shut_down(args, host)


def _run_start(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.maintenance.cluster_start import run

    return run(args, host)
