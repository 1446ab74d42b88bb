"""Knock at the ports of a node behind a table of nftables, from namespaces at the ends of its interfaces.

knock.py FOLDER LAYOUT KNOCK...: a knock is PLACE,SOURCE,ADDRESS,PORT or "call"; it is "heard", or "silence". The
node has 10.0.0.1 on the bridge br0, and fd00::1 and 10.0.1.1 where LAYOUT says. Run it in new namespaces of network and
mounts. The places are "guest" on br0, "wire" at the second link, and "nat" on a bridge without an address of a node.
"""

from __future__ import annotations

import shlex
import socket
import subprocess
import sys

NODE = """\
mount -t tmpfs none /run
ip link set lo up
sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0 net.ipv6.conf.default.accept_dad=0
for place in guest wire nat; do
    ip netns add $place
    ip netns exec $place sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv6.conf.default.accept_dad=0
    ip link add name to-$place up type veth peer name eth0 netns $place
    ip -n $place link set eth0 up
    ip -n $place link set lo up
done
ip link add br0 up type bridge
ip link set to-guest master br0
ip address add 10.0.0.1/24 dev br0
ip address add fd01::1/64 dev br0
ip -n guest address add 10.0.0.250/24 dev eth0
ip -n guest address add fd01::250/64 dev eth0
ip -n guest route add default via 10.0.0.1
ip -n guest route add default via fd01::1
ip link add virbr0 up type bridge
ip link set to-nat master virbr0
ip address add 192.168.122.1/24 dev virbr0
ip -n nat address add 192.168.122.2/24 dev eth0
ip -n nat route add default via 192.168.122.1
"""

ON_LINK = """\
ip address add 10.0.1.1/24 dev {0}
ip address add fd00::1/64 dev {0}
ip -n wire address add 10.0.1.250/24 dev eth0
ip -n wire address add fd00::250/64 dev eth0
"""

LAYOUTS = {
    "cable": ON_LINK.format("to-wire"),
    "bridge": "ip link add br1 up type bridge\nip link set to-wire master br1\n" + ON_LINK.format("br1"),
    # As a VLAN or a bond, it lies on another interface.
    "stacked": "ip link add upper link to-wire up type macvlan\n" + ON_LINK.format("upper"),
    "mesh": """\
ip address add 10.0.1.1/32 dev lo
ip address add fd00::1/128 dev lo
ip address add 172.16.0.1/30 dev to-wire
ip address add fd02::1/64 dev to-wire
ip -n wire address add 172.16.0.2/30 dev eth0
ip -n wire address add fd02::2/64 dev eth0
ip route add 10.0.1.2 via 172.16.0.2
ip route add fd00::2 via fd02::2
ip -n wire route add default via 172.16.0.1
ip -n wire route add default via fd02::1
""",
    # The peer is behind a router, and the node's answers leave by its default route.
    "asymmetric": """\
ip address add 10.0.1.1/32 dev to-wire
ip address add fd00::1/128 dev to-wire
ip route add default via 10.0.0.250
ip route add default via fd01::250
ip -n wire route add default dev eth0
ip -n wire -6 route add default dev eth0
""",
}

# A chain behind the node's own counts what that has let through, whether or not an answer finds its way back.
COUNT = """\
flush chain inet witness input
add rule inet witness input meta l4proto {{ tcp, udp }} th dport {port} counter
"""

KNOCK = """\
import contextlib, socket, sys
source, address, port = sys.argv[1:]
kind = socket.SOCK_DGRAM if port.startswith("540") else socket.SOCK_STREAM
with socket.socket(socket.AF_INET6 if ":" in source else socket.AF_INET, kind) as knocking:
    knocking.settimeout(0.5)
    knocking.bind((source, 0))
    with contextlib.suppress(OSError):
        knocking.connect((address, int(port)))
        knocking.send(b"knock")
        knocking.recv(1)
"""
LISTEN = "import socket, sys; server = socket.create_server(('10.0.0.250', 443)); print(); sys.stdin.read()"


def run(script: str, given: str = "") -> str:
    """Run commands that have to succeed."""
    return subprocess.run(["sh", "-ec", script], check=True, input=given, text=True, stdout=subprocess.PIPE).stdout


def is_heard(place: str, source: str, address: str, port: str) -> bool:
    """Tell whether the first packet from that address passes the table."""
    run("nft -f -", COUNT.format(port=port))
    run(f"ip -n {place} address add {source} dev eth0")
    run(shlex.join(("ip", "netns", "exec", place, sys.executable, "-IS", "-c", KNOCK, source, address, port)))
    run(f"ip -n {place} address del {source}/{128 if ':' in source else 32} dev eth0")
    return "counter packets 0 " not in run("nft list chain inet witness input")


def is_answered() -> bool:
    """Tell whether the node hears a stranger's answer when it calls from a port of migrations."""
    argv = ("ip", "netns", "exec", "guest", sys.executable, "-ISuc", LISTEN)
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server, socket.socket() as calling:
        server.stdout.readline()
        calling.settimeout(10)
        calling.bind(("10.0.0.1", 49160))
        return calling.connect_ex(("10.0.0.250", 443)) == 0


def main(folder: str, layout: str, *knocks: str) -> None:
    """Load the folder's files before any interface is there, as a boot may; then set the places up, and knock."""
    run(f"cd {shlex.quote(folder)} && sysctl --quiet --load=60-kvmha.conf --pattern ^net && nft -f kvmha.nft")
    run("nft -f -", "table inet witness { chain input { type filter hook input priority 100; }; }")
    run(NODE + LAYOUTS[layout])
    for knock in knocks:
        print("heard" if (is_answered() if knock == "call" else is_heard(*knock.split(","))) else "silence")


if __name__ == "__main__":
    main(*sys.argv[1:])
