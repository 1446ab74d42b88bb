"""The facts of corosync.conf: nodes, links and votes."""

from __future__ import annotations

from kvmha.policy import timing
from kvmha.record import Record
from kvmha.tools.corosync.corosync_conf import Section


class RingNode(Record):
    """A node as corosync.conf has it; ``addresses`` by link."""

    name: str
    nodeid: int | None
    addresses: tuple[tuple[int, str], ...]
    votes: int


class Device(Record):
    """The quorum device of corosync.conf."""

    host: str
    algorithm: str
    tls: str
    votes: int | None
    times: timing.QuorumDeviceTimes


class Quorum(Record):
    """How corosync.conf has the votes counted."""

    provider: str
    two_node: bool
    wait_for_all: bool | None
    expected_votes: int | None
    last_man_standing: bool
    auto_tie_breaker: bool
    allow_downscale: bool
    device: Device | None

    @property
    def waits(self) -> bool:
        """Whether a node waits at boot until it has seen all others once; votequorum(5): two_node implies it."""
        return self.two_node if self.wait_for_all is None else self.wait_for_all


class Ring(Record):
    """The facts of corosync.conf."""

    cluster: str
    nodes: tuple[RingNode, ...]
    totem: timing.Totem
    quorum: Quorum
    transport: str
    link_mode: str
    cipher: str
    hash: str
    mtu: int | None
    section: Section

    @property
    def expected_votes(self) -> int:
        """The votes that corosync expects when it starts with this file (votequorum(5))."""
        device = self.quorum.device
        own = sum(node.votes for node in self.nodes) + ((device.votes or 0) if device is not None else 0)
        return own if self.quorum.expected_votes is None else self.quorum.expected_votes

    @property
    def links(self) -> tuple[int, ...]:
        """The numbers of the links."""
        return tuple(sorted({number for node in self.nodes for number, _ in node.addresses}))

    def addresses(self, link: int) -> tuple[tuple[str, str], ...]:
        """Return name and address of each node on a link."""
        return tuple(
            (node.name, address) for node in self.nodes for number, address in node.addresses if number == link
        )
