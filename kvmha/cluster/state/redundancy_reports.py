"""The nodes' reports of dead links and ending certificates, in a private attribute that goes when its node leaves."""

from __future__ import annotations

import contextlib
from collections.abc import Collection

from kvmha.host import Host, dates
from kvmha.policy.hosts import early_warnings
from kvmha.policy.hosts.early_warnings import DeadLink, EndingCertificate, RedundancyReport
from kvmha.store.attributes import REDUNDANCY
from kvmha.tools import x509
from kvmha.tools.pacemaker import node_attributes

CERTIFICATE_FILES = (
    ("/etc/pki/libvirt/servercert.pem", "/etc/pki/libvirt/clientcert.pem", "/etc/pki/CA/cacert.pem"),
    *(
        tuple(f"/etc/pki/{folder}/{name}-cert.pem" for name in ("server", "client", "ca"))
        for folder in ("qemu", "libvirt-migrate")
    ),
)
"""Those of libvirt, and of QEMU; a group is in use if its first file is there."""


def publish(host: Host, report: RedundancyReport) -> None:
    """Give the cluster this node's report. Raises CommandError."""
    words = ["seen", *(f"link:{link.number}:{link.peer}" for link in report.dead_links)]
    if ending := report.certificate:
        words.append(f"certificate:{ending.days}:{ending.date}:{ending.path}")
    node_attributes.write(host, REDUNDANCY, " ".join(words))


def query(host: Host, online: Collection[str]) -> dict[str, RedundancyReport]:
    """Return the reports of those nodes that have one, without the links to any other node."""
    texts = node_attributes.try_of_all_nodes(host, REDUNDANCY)
    return {node: _parse(texts[node], online) for node in online if node in texts}


def _parse(text: str, online: Collection[str]) -> RedundancyReport:
    links = []
    certificate = None
    for kind, *fields in (word.split(":") for word in text.split()):
        if kind == "link" and len(fields) == 2 and fields[1] in online:
            links.append(DeadLink(number=fields[0], peer=fields[1]))
        elif kind == "certificate" and len(fields) == 3 and fields[0].isdecimal():
            certificate = EndingCertificate(days=int(fields[0]), date=fields[1], path=fields[2])
    return RedundancyReport(dead_links=tuple(links), certificate=certificate)


def find_ending_certificate(host: Host) -> EndingCertificate | None:
    """Return the certificate of this node that ends first, if that is soon. libvirt minds each one of a file."""
    ends = []
    for path in (path for group in CERTIFICATE_FILES if host.exists(group[0]) for path in group):
        with contextlib.suppress(OSError):
            ends += [(certificate.ends_at, path) for certificate in x509.parse(host.read(path))]
    ends_at, path = min(ends, default=(x509.NO_END, ""))
    days = early_warnings.find_warning_days(ends_at - host.wall_clock())
    return None if days is None else EndingCertificate(path=path, date=dates.format_utc(ends_at, "%Y-%m-%d"), days=days)
