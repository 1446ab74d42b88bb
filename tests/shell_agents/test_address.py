"""IPaddr2 and FloatingIP, in a network namespace with a neighbour."""

from __future__ import annotations

import contextlib
import json
import socket
import struct

import pytest

from tests.private_libvirt import in_network_of
from tests.shell_agents.comparison import Case, Node, read_defaults, wait

pytestmark = pytest.mark.covers("kvmha/resources/floating_ip/")

AGENT = "ocf:heartbeat:IPaddr2"
V4 = "10.77.0.100"
V6 = "2001:db8::100"
BASE = {"ip": V4, "arp_count": "1", "arp_bg": "false"}
ALL_FRAMES = 3
SO_TIMESTAMP = 29

NETWORK = """
ip netns add far
ip link add eth0 up type veth peer name far0 netns far
ip link add eth1 up type veth peer name far1 netns far
ip -n far link set far0 up
ip -n far link set far1 up
ip -n far addr add 10.77.0.2/24 brd + dev far0
ip addr add 10.77.0.1/24 brd + dev eth0
ip addr add 2001:db8::1/64 dev eth0 nodad
"""


def play(story, resource):
    with contextlib.closing(Node("n1", NETWORK)) as node:
        wait(lambda: node.ip("link").count("state UP") == 2)
        return story(resource, node)


def show(node, *options):
    """Return each place of the address, with what is special about it."""
    places = []
    for link in json.loads(node.ip(*options, "-json", "addr")):
        for address in (each for each in link["addr_info"] if each["local"] in (V4, V6)):
            flags = [flag for flag in ("noprefixroute", "deprecated") if address.get(flag)]
            place = f"{address.get('label', link['ifname'])}/{address['prefixlen']}"
            places.append(" ".join(filter(None, [place, address.get("broadcast"), *flags])))
    return ", ".join(places)


def hear(resource, node, action):
    """Return the times at which an action sends gratuitous ARP requests or neighbour advertisements."""
    with in_network_of(node.pid), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as port:
        port.bind(("eth0", ALL_FRAMES))
        port.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
        resource.do(node, action)
        times = []
        with contextlib.suppress(BlockingIOError):
            while True:
                frame, control, *_ = port.recvmsg(2000, 100, socket.MSG_DONTWAIT)
                is_arp = frame[20:22] == b"\0\1" and frame[28:32] == frame[38:42] == socket.inet_aton(V4)
                if is_arp or (frame[54:55] == b"\x88" and frame[62:78] == socket.inet_pton(socket.AF_INET6, V6)):
                    seconds, microseconds = struct.unpack("ll", control[0][2])
                    times.append(seconds + microseconds / 1e6)
        return times


def life(resource, node):
    return resource.codes(node, "probe status start start monitor status stop stop monitor")


def placed(resource, node):
    options = ("-n", "far") if "network_namespace" in resource.params else ()
    resource.do(node, "start monitor")
    place = show(node, *options)
    resource.do(node, "stop")
    assert not show(node, *options)
    return place


def in_use(resource, node):
    ip = resource.params["ip"]
    node.sh(f"ip -n far addr add {ip}/64 dev far0 nodad" if ip == V6 else f"ip -n far addr add {ip}/24 dev far0")
    return resource.codes(node, "start")


def on_another_link(resource, node):
    node.ip("addr", "add", f"{V4}/32", "dev", "eth1")
    resource.do(node, "stop")
    return show(node)


def cable_pulled(resource, node):
    resource.do(node, "start")
    node.sh("ip -n far link set far0 down")
    wait(lambda: "NO-CARRIER" in node.ip("link", "show", "eth0"))
    return resource.codes(node, "monitor")


def on_loopback(resource, node):
    is_there = []
    for action in ("start", "stop"):
        resource.do(node, action)
        is_there.append("lo/32" in show(node))
    return is_there


def from_loopback(resource, node):
    node.ip("addr", "add", f"{V4}/32", "dev", "lo")
    return on_loopback(resource, node)


def labelled(resource, node):
    resource.do(node, "start")
    labels = [line.split()[-1] for line in node.ip("addrlabel").splitlines() if V6 in line]
    resource.do(node, "stop")
    assert V6 not in node.ip("addrlabel")
    return labels


def labelled_by_default(resource, node):
    """Debian 13's shell agent has another default than Debian 12's: a label that is its default does not count."""
    labels = labelled(resource, node)
    is_default = "lvs_ipv6_addrlabel" not in resource.params and read_defaults(AGENT)["lvs_ipv6_addrlabel"] == "true"
    return bool(labels) != is_default


def announced(resource, node):
    return len(hear(resource, node, "start"))


def announced_by_default(resource, node):
    del resource.params["arp_count"]
    return [announced(resource, node), len(hear(resource, node, "monitor"))]


def spaced(resource, node):
    """Only a lower bound, which a busy machine keeps too."""
    first, second = hear(resource, node, "start")
    return second - first > 0.9 * int(resource.params["arp_interval"]) / 1000


def refreshed(resource, node):
    resource.do(node, "start")
    return len(hear(resource, node, "monitor"))


def flushed(resource, node):
    resource.do(node, "start")
    node.stand_in("ip", 'exec /sbin/ip "$@"')
    resource.do(node, "stop")
    return any("route flush cache" in call for call in node.calls("ip"))


USUAL = "eth0/24 10.77.0.255"
LABEL = {"ip": V6, "lvs_ipv6_addrlabel": "true"}
OTHER_LINK = {"nic": "eth1", "cidr_netmask": "24", "broadcast": "+"}

CASES = (
    Case("ip", life, {}, [7, 7, 0, 0, 0, 0, 0, 0, 7]),
    Case("ip", placed, {}, USUAL),
    Case("ip", placed, {"ip": "2001:DB8:0::100"}, "eth0/64"),
    Case("ip", in_use, {}, [0], ours=[1]),
    Case("ip", on_another_link, {"nic": "eth0"}, "eth1/32", ours=""),
    Case("nic", placed, OTHER_LINK, "eth1/24 10.77.0.255"),
    Case("nic", placed, {"nic": "eth0:web"}, "eth0:web/24 10.77.0.255"),
    Case("cidr_netmask", placed, {"cidr_netmask": "25", "broadcast": "+"}, "eth0/25 10.77.0.127"),
    Case("cidr_netmask", placed, {"netmask": "25", "broadcast": "+"}, "eth0/25 10.77.0.127"),
    Case("cidr_netmask", placed, {"cidr_netmask": "255.255.255.0"}, USUAL),
    Case("broadcast", placed, {"broadcast": "10.77.0.254"}, "eth0/24 10.77.0.254"),
    Case("broadcast", placed, {"broadcast": "-"}, "eth0/24 10.77.0.0", ours="eth0/24"),
    Case("broadcast", placed, {"cidr_netmask": "32"}, "eth0/32 10.77.0.255", ours="eth0/32"),
    Case("iflabel", placed, {"iflabel": "web"}, "eth0:web/24 10.77.0.255"),
    Case("noprefixroute", placed, {"noprefixroute": "true"}, f"{USUAL} noprefixroute"),
    Case("noprefixroute", placed, {"noprefixroute": "Yes"}, USUAL),
    Case("preferred_lft", placed, {"ip": V6, "preferred_lft": "0"}, "eth0/64 deprecated"),
    Case("preferred_lft", placed, {"preferred_lft": "0"}, USUAL),
    Case("network_namespace", placed, {"network_namespace": "far"}, "far0/24 10.77.0.255"),
    Case("nodad", in_use, {"ip": V6}, [1]),
    Case("nodad", in_use, {"ip": V6, "nodad": "true"}, [0]),
    Case("check_link_status", cable_pulled, {}, [0], ours=[1]),
    Case("check_link_status", cable_pulled, {"check_link_status": "false"}, [0]),
    Case("lvs_support", from_loopback, {"lvs_support": "true"}, [False, True]),
    Case("lvs_support", on_loopback, {"lvs_support": "true"}, [False, False], ours=[False, True]),
    Case("lvs_ipv6_addrlabel", labelled, LABEL, ["99"]),
    Case("lvs_ipv6_addrlabel", labelled_by_default, {"ip": V6}, False, ours=True),
    Case("lvs_ipv6_addrlabel_value", labelled, {**LABEL, "lvs_ipv6_addrlabel_value": "42"}, ["42"]),
    Case("arp_count", announced, {"arp_count": "2"}, 2),
    Case("arp_count", announced, {"ip": V6, "arp_count": "4"}, 4),
    Case("arp_count", announced_by_default, {}, [5, 0], ours=[3, 1]),
    Case("arp_interval", spaced, {"ip": V6, "arp_count": "2", "arp_interval": "700"}, True),
    Case("arp_count_refresh", refreshed, {"arp_count_refresh": "2"}, 2),
    Case("arp_count_refresh", refreshed, {"ip": V6, "arp_count_refresh": "3"}, 0, ours=3),
    Case("flush_routes", flushed, {"flush_routes": "true"}, True),
    Case("flush_routes", flushed, {}, False),
)


@pytest.mark.parametrize("case", CASES, ids=str)
def test_both_agents(case):
    case.check(AGENT, BASE, play)
