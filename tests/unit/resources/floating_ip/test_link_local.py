"""A link-local address belongs to its link: the same one on another link is another one, and none of ours."""

from __future__ import annotations

import pytest

from kvmha.policy.networks.network_links import normalize_address

GATEWAYS = ("fe80::1", "169.254.1.1")
"""One on each link: guests have the same default gateway in each VLAN."""

by_nic_or_zone = pytest.mark.parametrize(
    "on",
    [lambda ip, nic: {"ip": ip, "nic": nic}, lambda ip, nic: {"ip": f"{ip}%{nic}"}],
    ids=["nic", "zone"],
)  # fmt: skip


@by_nic_or_zone
def test_two_links_have_the_same_address_and_neither_takes_the_others_away(network, call, on):
    first, second = ({**on("fe80::1", nic), "cidr_netmask": "64"} for nic in ("br0", "br1"))
    assert call("start", instance="a", **first) == 0
    assert call("monitor", instance="b", interval=0, **second) == 7
    assert call("stop", instance="b", **second) == 0
    assert call("start", instance="b", **second) == 0
    assert network.of("fe80::1") == ["br0/64", "br1/64"]
    assert [call("monitor", instance=name, **given) for name, given in (("a", first), ("b", second))] == [0, 0]
    assert call("stop", instance="a", **first) == 0
    assert network.of("fe80::1") == ["br1/64"]
    assert call("monitor", instance="a", **first) == 7


@pytest.mark.parametrize("ip", GATEWAYS)
def test_an_address_of_somebody_else_on_another_link_stays(network, call, ip):
    given = {"ip": ip, "nic": "br0", "cidr_netmask": "24"}
    network.put(ip, "br1", 24)
    assert [call(action, **given) for action in ("monitor", "start", "monitor", "stop", "stop")] == [7, 0, 0, 0, 0]
    assert network.of(ip) == ["br1/24"]


@pytest.mark.parametrize("ip", GATEWAYS)
def test_a_link_that_was_renamed_is_the_same_link(network, call, ip):
    given = {"ip": ip, "nic": "br0", "cidr_netmask": "24"}
    assert call("start", **given) == 0
    network.change("br0", name="lan")
    network.change("br1", name="br0")
    network.put(ip, "br0", 24)
    assert call("monitor", **given) == 190
    assert call("stop", **given) == 0
    assert network.of(ip) == ["br0/24"]


def test_a_link_that_has_gone_took_its_address_along(network, call):
    given = {"ip": "fe80::1", "nic": "br0", "cidr_netmask": "64"}
    assert call("start", **given) == 0
    network.here = [one for one in network.here if one.index != 4]
    network.all = [link for link in network.all if link.index != 4]
    network.put("fe80::1", "br1", 64)
    assert [call(action, **given) for action in ("monitor", "stop")] == [7, 0]
    assert network.of("fe80::1") == ["br1/64"]


def test_without_parameters_the_link_is_the_one_that_was_written_down(network, call):
    network.put("fe80::1", "br1", 64)
    assert call("start", ip="fe80::1%br0", cidr_netmask="64") == 0
    assert call("monitor", ip=None) == 0
    assert call("stop", ip=None) == 0
    assert network.of("fe80::1") == ["br1/64"]


def test_so_it_is_for_an_adopted_address(network, call):
    for link in ("br0", "br1"):
        network.put("fe80::1", link, 64)
    assert call("monitor", ip="fe80::1%br0") == 0
    assert call("stop", ip=None) == 0
    assert network.of("fe80::1") == ["br1/64"]


def test_an_address_whose_link_was_changed_is_still_found_where_it_was_started(network, call, reason):
    assert call("start", ip="fe80::1", nic="br0", cidr_netmask="64") == 0
    changed = {"ip": "fe80::1", "nic": "br1", "cidr_netmask": "64"}
    assert call("monitor", **changed) == 1
    assert "is on br0, not on nic=br1" in reason()
    assert call("stop", **changed) == 0
    assert network.of("fe80::1") == []


def test_a_stop_that_names_no_link_takes_nobodys_address(network, call):
    network.put("fe80::1", "br1", 64)
    assert [call(action, ip="fe80::1") for action in ("monitor", "stop")] == [7, 0]
    assert network.of("fe80::1") == ["br1/64"]


@pytest.mark.parametrize(
    ("given", "code"),
    [
        ({"ip": "fe80::1%br0"}, 0),
        ({"ip": "FE80:0::1%br0", "nic": "br0"}, 0),
        ({"ip": "2001:db8::9%br0", "check_gateway": "fe80::1%br0"}, 0),
        ({"ip": "fe80::1"}, 6),
        ({"ip": "fe80::1%"}, 6),
        ({"ip": "fe80::1%br0", "nic": "br1"}, 6),
        ({"ip": "10.77.0.9%br0"}, 6),
        ({"ip": "ff02::1%br0"}, 6),
        ({"ip": "fe80::1%br0", "check_gateway": "fe80::1%br0"}, 6),
    ],
)
def test_a_zone_is_the_links_name(network, call, given, code):
    assert call("validate-all", cidr_netmask="64", **given) == code


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        (("fe80::1", "br0"), ("FE80:0::1%br0", ""), True),
        (("fe80::1", "br0"), ("fe80::1", "br1"), False),
        (("169.254.1.1", "br0"), ("169.254.1.1", "br1"), False),
        (("2001:DB8::1", "br0"), ("2001:db8:0::1", "br1"), True),
        (("10.0.0.1", "br0"), ("10.0.0.1", ""), True),
    ],
)
def test_one_address_is_one_in_every_spelling(one, other, is_same):
    assert (normalize_address(*one) == normalize_address(*other)) == is_same
