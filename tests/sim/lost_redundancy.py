"""Faults that stop no guest at once: a dead link of corosync, ports that are down, and certificates that end."""

from __future__ import annotations

import base64
import time

from kvmha.cluster.state.redundancy_reports import CERTIFICATE_FILES
from kvmha.tools import x509
from tests.sim.tools.corosync import Corosync
from tests.sim.tools.links import Links

LIBVIRT_FILES = CERTIFICATE_FILES[0]


def kill_link(world, name):
    """Let a firewall drop corosync's packets on a node's second link. Nodes with one link get a second one first."""
    for node in world.nodes.values():
        node.part(Corosync).has_spare_link = True
    world.nodes[name].part(Corosync).dead_links = {1}
    world.note(f"{name}: corosync's link 1 is dead")
    world.note_fault("link", name)
    world.changed()


def set_ports_down(world, name):
    """The watch sets them up again."""
    world.nodes[name].part(Links).set_ports(is_up=False)


def age_certificates(world, name, days, paths=LIBVIRT_FILES):
    """Give a node certificates that end in so many days. The played libvirt does not mind them."""
    files = world.nodes[name].files
    for path in LIBVIRT_FILES:
        files.put(path, _make_certificate(world.wall_clock() + days * 86_400 if path in paths else x509.NO_END))
    world.note(f"{name}: its certificates end in {days} days")
    world.note_fault("certificate", name)
    world.changed()


def has_ending_certificate(node):
    """Tell whether a node has one that ends within 90 days."""
    texts = (node.files.read(path).decode() for path in LIBVIRT_FILES if node.files.find(path))
    return any(each.ends_at < node.wall_clock() + 90 * 86_400 for text in texts for each in x509.parse(text))


def end_all(world):
    """Mend the links, and renew the certificates."""
    for node in world.nodes.values():
        node.part(Corosync).dead_links = set()
        for path in filter(node.files.find, LIBVIRT_FILES):
            node.files.put(path, _make_certificate(x509.NO_END))
    world.changed()


def _make_certificate(ends_at):
    """Return one that has only its dates."""

    def encode(tag, content=b""):
        return bytes((tag, len(content))) + content

    times = (encode(0x18, time.strftime("%Y%m%d%H%M%SZ", time.gmtime(at)).encode()) for at in (0, ends_at))
    fields = encode(0x02, b"\1") + 2 * encode(0x30) + encode(0x30, b"".join(times)) + 2 * encode(0x30)
    block = base64.b64encode(encode(0x30, encode(0x30, fields))).decode()
    return f"-----BEGIN CERTIFICATE-----\n{block}\n-----END CERTIFICATE-----\n"
