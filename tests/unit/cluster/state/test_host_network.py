"""The ways to the other nodes, and the bonds below them, from what commands and the kernel print."""

from __future__ import annotations

from kvmha.cluster.state.host_network import gather_bonds, gather_paths
from kvmha.policy.hosts.host_facts import Bond, PeerPath
from kvmha.tools.network import bonding, network_path
from tests.fake_psutil import use_fake_psutil
from tests.fakes import FakeHost

# From a public note: the first leg has lost its link, and the switch speaks no LACP.
BOND = """\
Ethernet Channel Bonding Driver: v3.7.1 (April 27, 2011)

Bonding Mode: IEEE 802.3ad Dynamic link aggregation
MII Status: up
MII Polling Interval (ms): 100

802.3ad info
LACP rate: fast
Active Aggregator Info:
\tAggregator ID: 2
\tNumber of ports: 1
\tPartner Mac Address: 00:00:00:00:00:00

Slave Interface: enp1s0f0
MII Status: down
Speed: Unknown
Link Failure Count: 2
Aggregator ID: 1

Slave Interface: enp1s0f1
MII Status: up
Speed: 1000 Mbps
Link Failure Count: 2
Aggregator ID: 2
"""

PING = """\
PING 10.77.1.12 (10.77.1.12) 56(84) bytes of data.

--- 10.77.1.12 ping statistics ---
2 packets transmitted, 2 received, 0% packet loss, time 301ms
rtt min/avg/max/mdev = 0.044/0.049/0.055/0.005 ms
"""


def test_a_leg_without_a_link_or_in_another_aggregator_does_not_carry_the_bond():
    host = FakeHost()
    host.files[f"{bonding.FOLDER}/bond0"] = BOND.encode()
    assert gather_bonds(host) == (Bond(name="bond0", legs=("enp1s0f0", "enp1s0f1"), dead_legs=("enp1s0f0",)),)
    host.files[f"{bonding.FOLDER}/bond0"] = BOND.replace("down", "up").encode()
    assert gather_bonds(host)[0].dead_legs == ("enp1s0f0",)
    # Another mode has no aggregators.
    plain = "\n".join(line for line in BOND.replace("down", "up").splitlines() if "Aggregator ID" not in line)
    assert bonding.parse_legs(f"{plain}\n") == {"enp1s0f0": True, "enp1s0f1": True}
    assert gather_bonds(FakeHost()) == ()


def test_a_way_is_tried_with_packets_as_large_as_its_link_takes(monkeypatch):
    host = FakeHost()
    use_fake_psutil(monkeypatch, host)
    address = "10.77.1.12"
    host.files |= {"/sys/class/net/eth1/mtu": b"9000\n", "/sys/class/net/eth1/speed": b"10000\n"}
    host.files["/sys/class/net/eth1/device/vendor"] = b"0x8086\n"
    host.commands |= {
        network_path.lookup_argv("n2.lan"): f"{address}      STREAM n2.lan\n",
        network_path.route_argv(address): f"{address} dev eth1 src 10.77.1.11 uid 0 \\    cache \n",
        network_path.ping_argv(address, 56): PING,
        network_path.ping_argv(address, 8972): (1, "", ""),
        network_path.route_argv("10.9.9.9"): (2, "", "RTNETLINK answers: Network is unreachable\n"),
    }
    path, lost = gather_paths(host, [("n2", "n2.lan"), ("n3", "10.9.9.9")])
    assert (path.device, path.mtu, path.carries_mtu, path.round_trip_ms) == ("eth1", 9000, False, 0.044)
    assert round(path.speed_mib_s) == 1121
    assert lost == PeerPath(node="n3", address="10.9.9.9", device="")
