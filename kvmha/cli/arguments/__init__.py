"""The arguments of verbs whose work takes long to import: --help, and whatever is refused, come without it.

So each handler here imports the one that does the work, and calls it.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

NO_ROOM = (
    "continue despite objections, such as a file that a node lacks, or too little capacity after the loss of a node"
)


def seconds(text: str) -> int:
    """Return the seconds of a time with its unit, such as 90s or 5m, or of a bare number of seconds."""
    return _parse_time(text, 1)


def minutes(text: str) -> float:
    """Return the minutes of a time with its unit, or of a bare number of minutes."""
    return _parse_time(text, 60) / 60


def _parse_time(text: str, bare_unit_s: int) -> int:
    import argparse

    from kvmha.policy.values.units import parse_duration

    try:
        return parse_duration(text) if text[-1:].isalpha() else int(text) * bare_unit_s
    except ValueError:
        raise argparse.ArgumentTypeError(f"not a time: {text} (expected a whole number, or 90s, 5m, 2h)") from None


def add_override(parser: argparse.ArgumentParser, text: str) -> None:
    """Add the option that continues despite objections; --force is its earlier name, which scripts may use."""
    import argparse

    parser.add_argument("--override", action="store_true", help=text)
    parser.add_argument("--force", action="store_true", dest="override", help=argparse.SUPPRESS)


def add_override_gate(parser: argparse.ArgumentParser, text: str) -> None:
    """Add the option that continues although a named gate is closed; --despite is its earlier name."""
    import argparse

    parser.add_argument("--override", metavar="GATE", dest="open_gates", action="append", default=[], help=text)
    parser.add_argument("--despite", dest="open_gates", action="append", default=[], help=argparse.SUPPRESS)


def add_change_options(parser: argparse.ArgumentParser) -> None:
    """Add the two options of every command that changes something; ``output.ChangeReport`` prints for them."""
    parser.add_argument("--dry-run", action="store_true", help="check, print what would be done, and change nothing")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")


def add_repository(parser: argparse.ArgumentParser) -> None:
    """Add the options that name a repository."""
    parser.add_argument("--repository", metavar="ADDRESS", help="use this repository instead of the cluster's")
    parser.add_argument(
        "--password-file", metavar="FILE", help="the file with its password (with --repository: /etc/kvmha/backup.key)"
    )
    parser.add_argument(
        "--environment-file", metavar="FILE", help="a file with variables for restic, such as the keys of a cloud"
    )
