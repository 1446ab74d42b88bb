"""corosync.conf: sections in braces, and lines of the form ``key: value`` (corosync.conf(5))."""

from __future__ import annotations

from kvmha import LACKS_DATA_MARK
from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

PATH = "/etc/corosync/corosync.conf"

TEST_ARGV = ("/usr/sbin/corosync", "-t")
"""Read the configuration, say what is wrong with it, and end (corosync(8))."""

CONFIG_ERROR_CODES = (7, 8)
"""Exit codes for a configuration that corosync does not take (COROSYNC_DONE_LOGCONFIGREAD and _MAINCONFIGREAD)."""

# What editors and web pages put into a text unasked.
BYTE_ORDER_MARK = "\ufeff"
NO_BREAK_SPACE = "\u00a0"

YES = ("yes", "true", "on", "1")

MAX_DIGITS = 10
"""How many digits corosync's largest number has, which has 32 bits."""

VOTES = {
    "node": ("nodeid", "quorum_votes"),
    "quorum": ("expected_votes", "two_node", "wait_for_all", "auto_tie_breaker", "last_man_standing"),
    "device": ("votes",),
}
"""By section, the keys that bear on votes; each takes a whole number (exec/coroparse.c)."""


class CorosyncConfError(ValueError):
    """The text is not a corosync.conf; the message names the line and what is wrong with it."""


class Section(Record):
    """A section: its own keys, and the sections in it, both in the order of the file."""

    name: str
    line: int = 0
    values: tuple[tuple[str, str], ...] = ()
    sections: tuple[Section, ...] = ()

    def value(self, key: str, default: str = "") -> str:
        """Return a key's value; of a key that is given twice the last one holds, as corosync has it."""
        return next((value for name, value in reversed(self.values) if name == key), default)

    def number(self, key: str) -> int | None:
        """Return a key's value as a number, None where it is not given or no number."""
        text = self.value(key)
        return int(text) if _is_number(text) else None

    def is_yes(self, key: str) -> bool | None:
        """Return a key's value as yes or no, None where it is not given."""
        text = self.value(key).lower()
        return text in YES if text else None

    def all(self, name: str) -> tuple[Section, ...]:
        """Return the sections of a name."""
        return tuple(section for section in self.sections if section.name == name)

    def section(self, name: str) -> Section:
        """Return the section of a name with the keys of all that have it; an empty one if there is none."""
        sections = self.all(name)
        return Section(
            name=name,
            line=sections[0].line if sections else 0,
            values=tuple(pair for section in sections for pair in section.values),
            sections=tuple(inner for section in sections for inner in section.sections),
        )


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= MAX_DIGITS


class _OpenSection:
    """A section whose end has not come yet."""

    def __init__(self, name: str, line: int) -> None:
        self.name = name
        self.line = line
        self.values: list[tuple[str, str]] = []
        self.sections: list[Section] = []

    def closed(self) -> Section:
        return Section(name=self.name, line=self.line, values=tuple(self.values), sections=tuple(self.sections))


def read(host: Host) -> Section:
    """Return this machine's corosync.conf. Raises OSError where there is none, and CorosyncConfError."""
    return parse(host.read(PATH))


def parse(text: str) -> Section:
    """Return the whole file as a section without a name. Raises CorosyncConfError."""
    if text.startswith(BYTE_ORDER_MARK):
        raise CorosyncConfError("line 1: byte-order mark, which corosync refuses (save the file as UTF-8 without it)")
    if "\0" in text:
        raise CorosyncConfError("line 1: UTF-16, which corosync refuses (save the file as UTF-8)")
    stack = [_OpenSection("", 0)]
    for number, raw in enumerate(text.splitlines(), 1):
        line = raw.strip()
        if not line or line.startswith("#"):
            continue
        if NO_BREAK_SPACE in line:
            raise CorosyncConfError(f"line {number}: no-break space, which corosync takes for a letter (type a space)")
        # corosync's own parser (exec/coroparse.c) looks for the brace first, and so does this one.
        if "{" in line:
            # A colon before the brace, as in "quorum: {", belongs to no name.
            name = line.partition("{")[0].rstrip(" \t:")
            if not name or line.partition("{")[2].strip():
                raise CorosyncConfError(
                    f"line {number}: not the start of a section: {line} (expected NAME {{ on a line of its own)"
                )
            stack.append(_OpenSection(name, number))
        elif line == "}":
            if len(stack) == 1:
                raise CorosyncConfError(f"line {number}: closing brace without a section")
            done = stack.pop().closed()
            stack[-1].sections.append(done)
        elif ":" in line:
            key, _, value = line.partition(":")
            stack[-1].values.append((key.strip(), value.strip()))
        else:
            raise CorosyncConfError(f"line {number}: neither a section nor KEY: VALUE: {line[:60]}")
    if len(stack) > 1:
        raise CorosyncConfError(f"line {stack[-1].line}: section {stack[-1].name} is not closed")
    return stack[0].closed()


def votes_error(root: Section) -> str:
    """Return why corosync does not start with what a file says of votes, or cannot mean it; empty for no reason."""
    quorum = root.section("quorum")
    nodes = root.section("nodelist").all("node")
    for section in (*nodes, quorum, quorum.section("device")):
        for key in VOTES[section.name]:
            text = section.value(key)
            if text and not _is_number(text):
                return f"{section.name}.{key}: not a whole number: {text[:40]}"
    for key in ("nodeid", "name"):
        values = [node.value(key) for node in nodes if node.value(key)]
        twice = next((value for value in values if values.count(value) > 1), "")
        if twice:
            return f"two nodes have the {key} {twice} (each needs its own)"
    return ""


def parse_link_number(key: str) -> int | None:
    """Return the link of a node's key such as ring0_addr; None for any other key."""
    number = key.removeprefix("ring").removesuffix("_addr")
    return int(number) if key == f"ring{number}_addr" and _is_number(number) else None


def list_link_numbers(text: str) -> set[int]:
    """Return the links on which a node has an address. Raises CorosyncConfError."""
    keys = (key for node in parse(text).section("nodelist").all("node") for key, _value in node.values)
    return {number for number in map(parse_link_number, keys) if number is not None}


def asks_for_data(root: Section) -> bool:
    """Tell whether the quorum device votes against a node that lacks current data, and only while it does."""
    device = root.section("quorum").section("device")
    heuristics = device.section("heuristics")
    # With the mode sync a failure would count until the next change of the membership, also against a lone survivor.
    is_repeated = bool(heuristics.is_yes("mode"))
    is_ffsplit = device.section("net").value("algorithm", "ffsplit") == "ffsplit"
    return is_ffsplit and is_repeated and LACKS_DATA_MARK in heuristics.value("exec_kvmha").split()


def foreign_cluster_remedy(text: str, name: str) -> str:
    """Return what to do about a file that is of another cluster than the one that is meant."""
    addresses = [node.value("ring0_addr") for node in parse(text).section("nodelist").all("node")]
    if addresses == ["127.0.0.1"]:
        # Debian's package corosync brings such a file, for a cluster named debian, and starts it.
        return (
            "that file comes with the package corosync; remove it on every node, with pcs cluster destroy, or "
            f"with systemctl stop pacemaker corosync && rm {PATH}, and run this again"
        )
    return f"run it on a node of the cluster that is described, or change the field cluster to {name}"
