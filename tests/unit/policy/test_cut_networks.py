"""Which networks of guests count as cut, and a node's report of them."""

from __future__ import annotations

import pytest

from kvmha.policy.networks.cut_networks import parse_report, renew_report, why_network_cut
from kvmha.policy.networks.network_links import Link
from kvmha.tools.libvirt import network_bridges
from kvmha.tools.network.guest_networks import why_cut
from tests.fakes import FakeHost

BRIDGE = Link(index=1, name="br1", kind="bridge")
GUEST = Link(index=2, name="vnet0", kind="tun", master=1)
CARD = Link(index=3, name="eth1", has_carrier=False)
BOND = Link(index=4, name="bond0", kind="bond", master=1)
VLAN = Link(index=5, name="v7", kind="vlan", master=1, below=3)


@pytest.mark.parametrize(
    ("links", "is_cut"),
    [
        ((BRIDGE, GUEST, CARD.replace(master=1)), True),
        ((BRIDGE, GUEST, CARD.replace(master=1, has_carrier=True, is_up=False)), True),
        ((BRIDGE, VLAN, CARD), True),
        ((BRIDGE, BOND, CARD.replace(master=4)), True),
        ((CARD.replace(name="br1"),), True),
        ((BRIDGE, BOND, CARD.replace(master=4), Link(index=6, name="eth2", master=4)), False),
        ((BRIDGE.replace(has_carrier=False), CARD), False),
        ((BRIDGE, GUEST.replace(has_carrier=False)), False),
        ((BRIDGE.replace(kind="openvswitch", is_up=False),), False),
        ((), False),
    ],
)
def test_a_network_is_cut_if_it_has_uplinks_and_none_works(links, is_cut):
    assert bool(why_network_cut("br1", links)) == is_cut


@pytest.mark.parametrize(
    ("ports", "is_cut"),
    [
        ("eth1 mgmt vnet0", True),
        ("eth1 eth2 vnet0", False),
        ("eth1 patch0", False),
        ("mgmt vnet0", False),
        ("eth1 gone0", True),
    ],
)
def test_a_bridge_of_open_vswitch_is_cut_as_any_other(ports, is_cut):
    host = FakeHost()
    bridge = Link(index=7, name="br1", kind="openvswitch", is_up=False)
    host.commands["ovs-vsctl", "br-to-parent", "br1"] = "br0\n"
    host.commands["ovs-vsctl", "list-ifaces", "br0"] = ports.replace(" ", "\n")
    host.commands["ovs-vsctl", "--bare", "--columns=name", "find", "Interface", "ofport=-1"] = "gone0\n"
    links = (bridge, GUEST, CARD, Link(index=6, name="eth2"), Link(index=8, name="mgmt", kind="openvswitch"))
    assert bool(why_cut(host, "br1", links, timeout=2)) == is_cut


@pytest.mark.parametrize(
    ("kind", "bridge", "is_cut"),
    [("bond", BRIDGE, True), ("veth", BRIDGE, False), ("bond", BRIDGE.replace(index=9), False)],
)
def test_a_bridge_misses_its_uplink_but_no_container_and_a_new_one_nothing(kind, bridge, is_cut):
    host = FakeHost()
    assert not why_cut(host, "br1", (BRIDGE, CARD, BOND.replace(kind=kind)), timeout=2)
    assert bool(why_cut(host, "br1", (bridge, CARD), timeout=2)) == is_cut


@pytest.mark.parametrize(("bridge", "links"), [("", ["eth1"]), ("<bridge name='virbr1'/>", ["virbr1"])])
def test_a_network_of_libvirt_has_a_bridge_or_cards(bridge, links):
    host = FakeHost()
    network = f"<network><forward><interface dev='eth1'/></forward>{bridge}</network>"
    host.files[f"{network_bridges.FOLDER}/lan.xml"] = f"<networkstatus>{network}</networkstatus>".encode()
    assert network_bridges.read_links(host, "lan") == links


def test_the_time_of_a_report_is_that_of_its_last_new_network():
    first = renew_report("", {"br1": "no carrier"}, now=100)
    assert renew_report(first, {"br1": "no carrier"}, now=200) == first
    assert parse_report(renew_report(first, {"br1": "no carrier", "br2": "down"}, now=200)).since == 200
    assert renew_report(first, {}, now=200) == ""


@pytest.mark.parametrize("text", ["", "[]", '{"version":2,"since":1,"networks":{}}', '{"version":1,"networks":3}'])
def test_a_report_that_cannot_be_read_says_nothing(text):
    assert parse_report(text) is None
