"""The arguments of kvmha site."""

from __future__ import annotations

from kvmha.cli.arguments import add_change_options, seconds

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add(subparsers: Any) -> None:
    """Add the verb with its subverbs to the command line."""
    parser = subparsers.add_parser(
        "site",
        description="Keep site replicas of another cluster's guests at a second site, rehearse them, and switch.",
    )
    verbs = parser.add_subparsers(title="verbs", metavar="VERB", required=True)
    _add_status(verbs)
    _add_pull(verbs)
    _add_rehearse(verbs)
    _add_switch(verbs)
    _add_watch(verbs)


def _add_status(verbs: Any) -> None:
    parser = verbs.add_parser(
        "status",
        help="show the site replicas, their ages and rehearsals",
        description="At the standby site, show for each guest how old its site replica is, its last rehearsal, and "
        "how much it changes; at the home site, which guests are away. The other site is not asked. Exit code 0: all "
        "is well; 1: a replica is missing, overdue or cannot start, a pull fails, the link is too slow, a rehearsal "
        "has failed or is overdue, a switch is not finished, a guest is active at both sites or backed up at one "
        "only, or the standby site does not answer the home site; 2: no site is set up.",
    )
    parser.add_argument("--json", action="store_true", help="as JSON")
    parser.set_defaults(handler=_run_status)


def _add_pull(verbs: Any) -> None:
    pull = verbs.add_parser(
        "pull",
        help="bring the site replicas up to date",
        description="At the standby site, copy the newest backup of each guest from the other site's repository, and "
        "write what has changed into its site replica. At the home site, copy the backups of the guests that are "
        "away. After an interruption the same command continues. Exit code 0: all are up to date; 1: a pull has "
        "failed, or a replica could not be started here; 2: bad input, or no site is set up.",
    )
    pull.add_argument("guests", metavar="GUEST", nargs="*", help="only these guests")
    pull.add_argument(
        "--due",
        action="store_true",
        help="all guests if it is this node's turn; on a single machine also its backups and the maintenance of its "
        "repository (kvmha-site-pull.timer does so every 5 minutes)",
    )
    add_change_options(pull)
    pull.set_defaults(handler=_pull_guests)
    forget = verbs.add_parser(
        "forget",
        help="delete a replica",
        description="At the standby site, delete the disks and the record of a site replica, for example after the "
        "home site has removed the guest. Its backups stay. A guest that was switched, and that the home site has "
        "removed since, stays with its disks as an ordinary guest. Exit code 0: deleted; 1: not all of it; 2: refused.",
    )
    forget.add_argument("guest", metavar="GUEST", help="the guest's name")
    forget.add_argument(
        "--lost",
        action="store_true",
        help="the home site is gone for good: keep a guest that was switched; refused while one of its hosts answers",
    )
    forget.add_argument(
        "--confirm",
        metavar="NAME",
        help="the guest's name again, or with --lost the name of the home site, instead of typing it",
    )
    add_change_options(forget)
    forget.set_defaults(handler=_forget_guest)


def _add_point(parser: Any) -> None:
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument(
        "--at", metavar="TIME", help="start from the last backup up to this time, such as '2026-12-24 13:30'"
    )
    choice.add_argument("--id", metavar="ID", help="start one guest from this backup (see kvmha backup list GUEST)")


def _add_rehearse(verbs: Any) -> None:
    parser = verbs.add_parser(
        "rehearse",
        help="start copies of the site replicas, and ask their services",
        description="At the standby site, start copies of site replicas together on this node, in a network without "
        "an uplink, and ask their services. The replicas are not changed, and the other site is not asked. The report "
        "is left in /var/lib/kvmha/site. Exit code 0: all started; 1: one did not, or the rehearsal was ended early.",
    )
    parser.add_argument("guests", metavar="GUEST", nargs="*", help="default: all replicas")
    _add_point(parser)
    parser.add_argument("--report", metavar="FILE", help="also write the report to this file, as HTML")
    add_change_options(parser)
    parser.set_defaults(handler=_run_rehearse)


def _add_switch(verbs: Any) -> None:
    codes = "Exit code 0: all answer; 1: one does not, or a step or the hook has failed; 2: refused."
    switch = verbs.add_parser(
        "switch",
        help="move guests to the standby site",
        description="At the standby site, move guests here one after the other: the home site shuts each down and "
        "backs it up, and nothing is lost. It ends at the first guest that does not answer. After an interruption the "
        f"same command continues, and kvmha site back reverts. {codes}",
    )
    switch.add_argument(
        "--lost",
        action="store_true",
        help="the home site is lost: start all guests at once from their site replicas, and lose newer data; "
        "refused while a host of the home site answers",
    )
    _add_point(switch)
    switch.set_defaults(handler=_switch_guests)
    back = verbs.add_parser(
        "back",
        help="move guests back to their home site",
        description="At the standby site, move guests back one after the other, also from a switch that has stopped "
        "half way. Nothing is lost, and they are site replicas again. After an interruption the same command "
        f"continues. {codes}",
    )
    back.add_argument(
        "--lost",
        action="store_true",
        help="at the home site, if the standby site is lost: start the guests from its newest backups, and lose "
        "newer data",
    )
    back.add_argument(
        "--keep",
        choices=("home", "standby"),
        default="",
        help="the site whose data the guests continue with; the other site keeps its own data in a protected "
        "backup (default: the standby site, unless the home site has taken the guests back with --lost)",
    )
    back.add_argument(
        "--override", action="store_true", help="continue although changes of a definition do not come back"
    )
    back.set_defaults(handler=_return_guests)
    for parser in (switch, back):
        parser.add_argument("guests", metavar="GUEST", nargs="*", help="the guests, in this order")
        parser.add_argument("--all", action="store_true", help="all guests, by their priority")
        parser.add_argument("--confirm", metavar="SITE", help="with --lost: the lost site's name, instead of typing it")
        parser.add_argument(
            "--wait", metavar="SECONDS", type=seconds, default=300, help="how long a service has to answer (300)"
        )
        add_change_options(parser)


def _add_watch(verbs: Any) -> None:
    watch = verbs.add_parser(
        "watch",
        help="at the home site, stop the guests that the standby site has taken",
        description="Ask the standby site which guests it has taken, stop those here, and keep their disks in a "
        "protected backup (kvmha-site-watch.timer does so every minute). If the standby site does not answer, the "
        "guests run. Exit code 0: done, also if it is silent; 1: it refuses to answer, a guest is active at both "
        "sites, or a guest cannot be stopped or backed up.",
    )
    watch.add_argument(
        "--boot",
        action="store_true",
        help="only ask, so that this node starts none of them (kvmha-site-boot.service does so before Pacemaker)",
    )
    add_change_options(watch)
    watch.set_defaults(handler=_watch_standby)
    answer = verbs.add_parser(
        "answer",
        help="answer the other site, which calls this by ssh",
        description="Answer a request of the other site in lines of JSON. A standby site only tells what it has "
        'taken. It works as a forced command in root\'s authorized_keys: restrict,command="kvmha site answer".',
    )
    answer.add_argument("request", metavar="REQUEST", nargs="?", help="JSON (default: from SSH_ORIGINAL_COMMAND)")
    answer.set_defaults(handler=_answer_other)


def _run_status(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_status import run

    return run(args, host)


def _pull_guests(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_pull import pull_guests

    return pull_guests(args, host)


def _forget_guest(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_forget import forget_guest

    return forget_guest(args, host)


def _run_rehearse(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_rehearse import run

    return run(args, host)


def _switch_guests(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_switch import switch_guests

    return switch_guests(args, host)


def _return_guests(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_switch import return_guests

    return return_guests(args, host)


def _watch_standby(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_switch import watch_standby

    return watch_standby(args, host)


def _answer_other(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.sites.site_switch import answer_other

    return answer_other(args, host)
