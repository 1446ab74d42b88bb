"""corosync-quorumtool: whether this node's part of the cluster may act."""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host

ARGV = ("corosync-quorumtool", "-s")
NOT_QUORATE = 2
"""corosync-quorumtool(8): it ran, and there is no quorum."""


class MemberVotes(Record):
    """The votes of a member; the quorum device has the id 0."""

    id: str
    name: str
    votes: int
    is_local: bool


class Votes(Record):
    """What votequorum counts at the moment."""

    is_quorate: bool
    expected: int | None
    total: int | None
    quorum: int | None
    flags: tuple[str, ...]
    """2Node, Quorate, WaitForAll, Qdevice and others."""
    device: int | None = None
    """The votes that the quorum device gives now; None where none is registered."""
    highest_expected: int | None = None
    node_id: str = ""
    ring_id: str = ""
    members: tuple[MemberVotes, ...] = ()

    @property
    def is_waiting(self) -> bool:
        """Tell whether only wait_for_all keeps quorum from this part: it has booted and not yet seen all nodes."""
        numbers = (self.expected, self.total, self.quorum)
        if self.is_quorate or "WaitForAll" not in self.flags or None in numbers:
            return False
        expected, total, needed = (number or 0 for number in numbers)
        return needed <= total < expected


def parse(text: str) -> Votes:
    """Read the lines ``Name:   value`` of the status; what is missing is None."""
    values: dict[str, str] = {}
    members = []
    device = None
    for line in text.splitlines():
        columns = line.split()
        # Its row has the id 0 and no flags: "0  1  Qdevice", or "0  0  Qdevice (votes 1)" while it does not vote.
        if columns[2:3] == ["Qdevice"]:
            device = _number(columns[1])
        if len(columns) >= 3 and columns[0].isdigit() and columns[1].isdigit():
            members.append(_member(columns))
        name, colon, value = line.partition(":")
        if colon:
            values.setdefault(name.strip(), value.strip())
    return Votes(
        is_quorate=values.get("Quorate", "").lower() == "yes",
        expected=_number(values.get("Expected votes", "")),
        total=_number(values.get("Total votes", "")),
        quorum=_number(values.get("Quorum", "")),
        flags=tuple(values.get("Flags", "").split()),
        device=device,
        highest_expected=_number(values.get("Highest expected", "")),
        node_id=values.get("Node ID", ""),
        ring_id=values.get("Ring ID", ""),
        members=tuple(members),
    )


def _member(columns: list[str]) -> MemberVotes:
    """Read a row such as ``1  1  n1 (local)``, with flags before the name where there is a quorum device."""
    if columns[2] == "Qdevice":
        return MemberVotes(id=columns[0], name=columns[2], votes=int(columns[1]), is_local=False)
    is_local = columns[-1] == "(local)"
    return MemberVotes(id=columns[0], name=columns[-2 if is_local else -1], votes=int(columns[1]), is_local=is_local)


def _number(text: str) -> int | None:
    first_word = text.split()[0] if text.split() else ""
    return int(first_word) if first_word.isdigit() else None


def expect_argv(votes: int) -> tuple[str, ...]:
    """Return the command that has all members expect so many votes, until a node joins that expects more."""
    return ("corosync-quorumtool", "-e", str(votes))


def query(host: Host, *, timeout: float) -> Votes:
    """Ask corosync. Raises CommandError where it does not run."""
    return parse(host.run(*ARGV, timeout=timeout, ok=(0, NOT_QUORATE)).out)
