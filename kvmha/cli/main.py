"""The command kvmha: find the verb, run it, and turn its errors into a line and an exit code.

A verb is a module of this package, named after it, and imported only when it is asked for. Its ``add(subparsers)``
makes the parser, which names by ``set_defaults(handler=...)`` the function ``handler(args, host) -> int`` that does the
work; the verbs below a verb do the same with handlers of their own. What a handler returns is the exit code. Where the
work takes long to import, ``add`` is in the module of that name in ``arguments``.
"""

from __future__ import annotations

import argparse
import contextvars
import errno
import importlib.util
import os
import sys

import kvmha
from kvmha import running_command
from kvmha.errors import PREFIX, UserError, describe_error
from kvmha.host import SIGPIPE, CommandError, CommandMissing, Host
from kvmha.record import plain
from kvmha.remedy import printed_remedies, subject_of, with_remedy

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any, NoReturn

VERBS = {
    "adopt": "give the shell agents' guests and addresses to kvmha's agents while they run",
    "alerts": "test the alerts, or show those that were held back",
    "backup": "back up guests, and show how old their backups are",
    "balance": "take guests to the nodes that they prefer, or relieve a node that is short of processors",
    "cluster": "set up, check and change a cluster from its cluster.yaml",
    "decisions": "show what was decided on this node, and why",
    "disk": "add, grow, move and remove the disks of guests",
    "double-run": "observe all nodes, and report guests that are active twice",
    "drain": "move all guests away from a node, and put it into standby",
    "drbd": "check and repair DRBD resources",
    "drill": "inject a fault, measure the recovery, and revert it",
    "export": "write what a guest needs to run on KubeVirt",
    "fence": "prove that fencing works, path by path",
    "guest": "create, start, stop, show and change guests",
    "host": "check this host: its storage's time-outs against the cluster's, and more",
    "image": "keep ISO images and cloud images on all nodes",
    "incidents": "show the reports of fencings, failures and migrations that were given up",
    "install-agents": "link the agents, services and timers of a pip installation to where they run",
    "lab": "run a real cluster on this machine, to try and to break",
    "log": "show what kvmha, Pacemaker and libvirt wrote on all nodes, on one clock",
    "metrics": "print or serve metrics for Prometheus",
    "migrate": "move a guest to another node",
    "node": "add a host to the cluster, replace or remove one",
    "pool": "show how full the pools of disks are, and repair them",
    "preflight": "check whether a guest can move, and what it takes",
    "quorum": "show which part of a split cluster has quorum",
    "replay": "make a decision again from its recorded inputs",
    "report": "show the availability, outages, backups and drills of a period",
    "rto": "show each guest's recovery time, predicted and measured",
    "site": "keep site replicas at a second site, rehearse them, and switch to them",
    "snapshot": "make, list and restore local snapshots of guests",
    "status": "show what runs where, and whether the cluster is protected",
    "survivor": "show which node of a pair survives a split, and set the fencing delay for it",
    "tasks": "show who ran which command on the guests, and how it ended",
    "undrain": "let the cluster use a drained node again",
    "update": "update the packages of all nodes while the guests keep running",
    "whatif": "predict what a failure or a change does",
}
"""The verbs, with what ``kvmha --help`` says of them: no verb has to be imported for that."""

GROUPS = {
    "every day": ("status", "guest", "disk", "image", "pool", "migrate", "backup", "snapshot", "tasks", "log"),
    "hosts": ("drain", "undrain", "balance", "update", "host", "node"),
    "the cluster": ("cluster", "drbd", "site", "adopt", "install-agents", "export"),
    "what has happened": ("report", "incidents", "alerts", "decisions", "replay", "metrics", "double-run"),
    "test and predict failures": ("fence", "drill", "rto", "whatif", "preflight", "quorum", "survivor", "lab"),
}
"""The verbs in the order in which ``kvmha --help`` lists them."""

WITH_SUBVERBS = (
    "backup",
    "cluster",
    "disk",
    "drbd",
    "drill",
    "fence",
    "guest",
    "host",
    "image",
    "lab",
    "node",
    "pool",
    "site",
    "snapshot",
    "update",
)

COMPLETE = "--complete"
"""What bash calls kvmha with, before the words that are typed already, when Tab is pressed."""

ASK = "--ask"
"""What stands before the words of somebody who may only watch."""

IMAGE_LOCKED = '"write" lock'
"""What QEMU and its tools say of an image that another process has open. libvirt passes on no more than that line."""

AT_NODE = "at-node"
"""What kvmha calls kvmha with on a node, before the name of the call."""

DEBUG = "--debug"
DEBUG_HELP = "print each program and call of libvirt on standard error"

FAILED = 1
BAD_INPUT = 2
INTERRUPTED = 130
NO_READER = 128 + SIGPIPE

# What the machine refuses to anybody; any other OSError is a mistake of ours and keeps its traceback.
REFUSALS = (errno.EACCES, errno.EDQUOT, errno.EIO, errno.ENOSPC, errno.EPERM, errno.EROFS)

# The module that is imported, its name for pip, and its package in Debian.
LIBRARIES = {
    "jinja2": ("Jinja2", "python3-jinja2"),
    "libvirt": ("libvirt-python", "python3-libvirt"),
    "lxml": ("lxml", "python3-lxml"),
    "prometheus_client": ("prometheus-client", "python3-prometheus-client"),
    "psutil": ("psutil", "python3-psutil"),
    "rich": ("rich", "python3-rich"),
    "yaml": ("PyYAML", "python3-yaml"),
}


def main(argv: list[str] | None = None, host: Host | None = None) -> int:
    """Run the command line and return its exit code; argparse leaves by SystemExit on its own account."""
    try:
        try:
            # A command is no step of the operation in which its caller may be.
            return contextvars.Context().run(_run, sys.argv[1:] if argv is None else argv, host or Host())
        finally:
            # If the reader has gone, what is still buffered must find that out here.
            sys.stdout.flush()
    except BrokenPipeError:
        # Nobody reads on, as with kvmha ... | head. The interpreter's last flush must not complain about it.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return NO_READER
    except KeyboardInterrupt as interruption:
        return _print_error(str(interruption), INTERRUPTED) if interruption.args else INTERRUPTED


def _run(argv: list[str], host: Host) -> int:
    try:
        if argv[:1] == [COMPLETE]:
            from kvmha.cli import completion

            return completion.print_candidates(argv[1:], host, make_parser)
        if argv[:1] == [ASK]:
            from kvmha.cli import watcher

            return watcher.answer(argv[1:], lambda words: _run(words, host))
        args = _parse_arguments(argv)
        if "debug" in args or running_command.CALLER_TRACES in os.environ:
            return _run_traced(args, host)
        return _run_verb(args, host)
    except UserError as error:
        return _print_error(describe_error(error), BAD_INPUT)
    except CommandError as error:
        return _report_command_error(error)
    except ModuleNotFoundError as error:
        if f"{error.name}.".startswith("kvmha.lab."):
            return _print_error("lab: not installed on this machine (install the package kvmha-lab)", BAD_INPUT)
        library = LIBRARIES.get((error.name or "").partition(".")[0])
        if library is None:
            raise
        from kvmha.tools.packages.package_names import advise_install

        pip, debian = library
        remedy = advise_install(host.which, debian)
        message = with_remedy(f"{error.name}: Python module not installed", remedy + f", or pip install {pip}")
        return _print_error(message, BAD_INPUT)
    except OSError as error:
        if error.errno not in REFUSALS:
            raise
        return _print_error(f"{error.filename or 'a file'}: {error.strerror}", FAILED)


def _parse_arguments(argv: list[str]) -> argparse.Namespace:
    """Return the arguments of a verb, or the handler of another node's call."""
    if argv[:1] == [AT_NODE]:
        from kvmha.cli import at_node

        return argparse.Namespace(handler=lambda _args, host: at_node.run(host, argv[1:]))
    if argv[1:] and "--help" not in argv:
        from kvmha.nodes import previous_release

        if call := previous_release.parse_command(argv):
            from kvmha.cli import at_node

            return argparse.Namespace(handler=lambda _args, host: at_node.run_for_previous_release(host, *call))
    running_command.words.set(("kvmha", *argv))
    return make_parser(argv).parse_args(argv)


def _run_verb(args: argparse.Namespace, host: Host) -> int:
    try:
        code: int = args.handler(args, host)
    finally:
        # A verb that has not loaded it has logged in nowhere, and its start is not made longer.
        if access := sys.modules.get("kvmha.nodes.access"):
            access.log_out(host)
    return code


def _run_traced(args: argparse.Namespace, host: Host) -> int:
    from kvmha.nodes import own_name
    from kvmha.trace.traced_host import trace_command

    traced = trace_command(host, own_name(host))
    try:
        return _run_verb(args, traced)
    finally:
        traced.trace.close()


def _report_command_error(error: CommandError) -> int:
    from kvmha.tools.pacemaker import pacemaker_errors

    code = BAD_INPUT if isinstance(error, CommandMissing) else FAILED
    if pacemaker_errors.is_no_answer(error):
        return _print_error(str(pacemaker_errors.no_answer_error(error)), code)
    message = describe_error(error)
    if IMAGE_LOCKED in message:
        from kvmha.actions.pools.folder_storage import AFTER_A_DEATH

        if AFTER_A_DEATH not in message:
            message += f"\n{AFTER_A_DEATH}"
    return _print_error(message, code)


class Parser(argparse.ArgumentParser):
    """A parser that reports an error in one line, without the usage before it; its verbs' parsers do the same."""

    verbs: Any = None
    _hint = ""

    def add_subparsers(self, **options: Any) -> Any:
        """Do as argparse does, and keep what it returns."""
        self.verbs = super().add_subparsers(**options)
        return self.verbs

    def _get_value(self, action: argparse.Action, text: str) -> Any:
        """Do as argparse does, and expand the ~ that a shell leaves in --option=~/file."""
        is_path = str(action.metavar).startswith(("FILE", "FOLDER", "DIR", "PATH"))
        return super()._get_value(action, os.path.expanduser(text) if is_path and text.startswith("~/") else text)

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Do as argparse does, and give the last argument its words also where they follow an option."""
        parsed, rest = super().parse_known_args(args, namespace)
        end = rest.index("--") if "--" in rest else len(rest)
        if DEBUG in rest[:end]:
            # As an option of each verb it would make abbreviations such as --de ambiguous.
            parsed.debug = True
            rest.remove(DEBUG)
            end -= 1
        words = rest[:end] + rest[end + 1 :]
        arguments = self._get_positional_actions()
        if not words or not arguments or any(word.startswith("-") for word in rest[:end]):
            return parsed, rest
        last = arguments[-1]
        if last.nargs in ("*", "+"):
            setattr(parsed, last.dest, [*getattr(parsed, last.dest), *words])
        elif last.nargs == "?" and len(words) == 1 and getattr(parsed, last.dest) == last.default:
            setattr(parsed, last.dest, words[0])
        else:
            return parsed, rest
        return parsed, []

    def error(self, message: str) -> NoReturn:
        """Leave with the exit code for bad input."""
        _print_refusal(message)
        self.exit(BAD_INPUT, f"{self.prog}: {message}; {self._hint or f'see {self.prog} --help'}\n")

    def format_help(self) -> str:
        """Return the help, without the verbs that are for programs."""
        if self.verbs is None:
            return super().format_help()
        from kvmha.cli.offered_verbs import list_offered

        listed = self.verbs._choices_actions
        self.verbs._choices_actions = list_offered(self, self.verbs)
        try:
            return super().format_help()
        finally:
            self.verbs._choices_actions = listed

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Do as argparse does, but refuse an unknown verb with the one that was meant, or else with those offered."""
        names = self.verbs.choices if self.verbs is not None else {}
        if action is not self.verbs or value in names:
            super()._check_value(action, value)
            return
        from kvmha.cli.offered_verbs import format_hint, list_offered

        offered = [choice.dest for choice in list_offered(self, self.verbs)]
        parent = self.prog.partition(" ")[2]
        self._hint = format_hint(parent, value, offered, _list_verbs(with_subverbs=not parent))
        choices = "" if self._hint else f" (choose from {', '.join(offered or names)})"
        raise argparse.ArgumentError(action, f"invalid choice: {value!r}{choices}")


class _MainParser(Parser):
    """The parser of kvmha itself, for the verb that these arguments begin with."""

    def format_help(self) -> str:
        """Return the help with the verbs in groups."""
        choices = {choice.dest: choice for choice in self.verbs._choices_actions}
        formatter = self._get_formatter()
        formatter.add_usage(self.usage, self._actions, self._mutually_exclusive_groups)
        formatter.add_text(self.description)
        for title, verbs in GROUPS.items():
            formatter.start_section(title)
            formatter.add_arguments(choices[verb] for verb in verbs if verb in choices)
            formatter.end_section()
        formatter.add_text("kvmha VERB --help explains a verb and its options.")
        formatter.add_text(f"Add {DEBUG} to {DEBUG_HELP}.")
        return formatter.format_help()


def make_parser(argv: list[str]) -> argparse.ArgumentParser:
    """Return a parser for these arguments; of the verbs, only the one that is asked for is imported."""
    parser = _MainParser(prog="kvmha", description=kvmha.__doc__)
    asked = next((argument for argument in argv if not argument.startswith("-")), "")
    parser.add_argument("--version", action="version", version=f"kvmha {kvmha.__version__}")
    parser.add_argument(DEBUG, action="store_true", default=argparse.SUPPRESS, help=DEBUG_HELP)
    subparsers = parser.add_subparsers(title="verbs", metavar="VERB", required=True, parser_class=Parser)
    if asked in VERBS:
        add_verbs(subparsers, [asked])
    else:
        # To list the verbs, or to refuse another word, argparse needs no more than their names.
        for verb, text in VERBS.items():
            subparsers.add_parser(verb, help=text)
    return parser


def add_verbs(subparsers: Any, verbs: Iterable[str]) -> None:
    """Import these verbs' parsers, and add them."""
    for verb in verbs:
        name = verb.replace("-", "_")
        room = "kvmha.cli.arguments" if importlib.util.find_spec(f"kvmha.cli.arguments.{name}") else "kvmha.cli"
        importlib.import_module(f"{room}.{name}").add(subparsers)


def _list_verbs(*, with_subverbs: bool) -> dict[str, list[str]]:
    """Return the verbs; with those below them only if that is worth importing them."""
    from kvmha.cli.offered_verbs import list_offered

    subparsers = Parser(prog="kvmha").add_subparsers()
    add_verbs(subparsers, WITH_SUBVERBS if with_subverbs else ())
    verbs: dict[str, list[str]] = {verb: [] for verb in VERBS}
    for verb, parser in subparsers.choices.items():
        verbs[verb] = [choice.dest for choice in list_offered(parser, parser.verbs)]
    return verbs


def _print_error(message: str, code: int) -> int:
    print(PREFIX + message, file=sys.stderr)
    if code == BAD_INPUT:
        _print_refusal(message)
    return code


def _print_refusal(message: str) -> None:
    """Under --json, tell the program that reads the output why there is no result. A stream has its own end."""
    words = running_command.words.get()
    if "--json" in words and "--watch" not in words and not running_command.has_result.get():
        import json

        refusal = {"message": message, "subject": subject_of(message), "remedies": plain(printed_remedies(message))}
        print(json.dumps({"refusal": refusal}))
