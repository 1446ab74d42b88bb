"""Dead links of corosync and certificates that end, as each node reports them. Neither has stopped a guest yet.

Invariant: a link counts as dead only between two nodes that are online, and that another link joins.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kvmha.policy.values.formats import format_count
from kvmha.policy.values.units import DAY_S
from kvmha.problem import REDUCED, Problem
from kvmha.record import Record
from kvmha.remedy import advise

LINKS = "links"
CERTIFICATES = "certificates"

PATIENCE_S = 25.0
"""How long a link is dead before it is reported: after a boot one link comes up later than the other."""

WARNING_DAYS = (90, 30, 7, 0)
"""Days before the end of a certificate at which there is an alert."""


class DeadLink(Record):
    """A link on which a node does not reach another."""

    number: str
    peer: str


class EndingCertificate(Record):
    """The certificate of a node that ends first."""

    path: str
    date: str
    days: int
    """The last of WARNING_DAYS that has come, by the node's own clock."""


class RedundancyReport(Record):
    """What a node reports."""

    dead_links: tuple[DeadLink, ...] = ()
    certificate: EndingCertificate | None = None


def find_dead_links(connections: Mapping[tuple[str, str], bool], peers: Mapping[str, str]) -> list[DeadLink]:
    """Return the dead links to the peers, which are by id; ``connections`` are by link and id."""
    reached = {node_id for (_link, node_id), is_connected in connections.items() if is_connected}
    return [
        DeadLink(number=link, peer=peers[node_id])
        for (link, node_id), is_connected in sorted(connections.items())
        if not is_connected and node_id in reached and node_id in peers
    ]


def find_warning_days(left_s: float) -> int | None:
    """Return the last of WARNING_DAYS that has come for a certificate with so much time left; None before the first."""
    return min((days for days in WARNING_DAYS if left_s <= days * DAY_S), default=None)


def make_points(reports: Mapping[str, RedundancyReport]) -> Iterator[Problem]:
    """Yield a point for the dead links, and one for the certificates; none for what is well."""
    if links := _list_links(reports):
        said = "; ".join(f"corosync's link {number} is dead between {one} and {other}" for number, one, other in links)
        node = max(sorted(reports), key=lambda name: len(reports[name].dead_links))
        ends = tuple(sorted({end for _number, *pair in links for end in pair}))
        look = advise("corosync-cfgtool -s", "shows its address", node=node)
        remedy = "repair its cable, switch or firewall before the last link fails; " + look
        yield Problem(code=LINKS, level=REDUCED, said=said, remedy=remedy, part="link", subjects=ends)
    if ending := [_describe(node, each.certificate) for node, each in sorted(reports.items()) if each.certificate]:
        said = f"{'; '.join(ending)}; after the end no guest migrates, and libvirt does not start"
        condition = "with ca-key.pem in the folder certificates:"
        remedy = advise("kvmha cluster setup cluster.yaml", "renews them", condition=condition)
        point = Problem(code=CERTIFICATES, level=REDUCED, said=said, remedy=remedy, part="certificate")
        yield point.replace(subjects=tuple(node for node in sorted(reports) if reports[node].certificate))


def _list_links(reports: Mapping[str, RedundancyReport]) -> list[tuple[str, ...]]:
    """Return number and both nodes of each dead link, which one end or both report."""
    return sorted({(link.number, *sorted((node, link.peer))) for node in reports for link in reports[node].dead_links})


def _describe(node: str, certificate: EndingCertificate) -> str:
    when = f"ends within {format_count(certificate.days, 'day')}," if certificate.days else "has ended"
    return f"{node}: {certificate.path} {when} on {certificate.date}"
