"""A port on a bridge that filters VLANs comes back with its own VLANs, or not at all."""

from __future__ import annotations

import json

import pytest

from kvmha.host import CommandError
from kvmha.policy.networks.network_links import Link
from kvmha.store.files import PORT_VLANS
from kvmha.tools.network import guest_ports, rtnetlink
from tests.fakes import FakeHost

PORT = guest_ports.GuestPort(name="vnet0", bridge="br0")

FILTERING = "/sys/class/net/br0/bridge/vlan_filtering"

SHOW = ("bridge", "-json", "-compressvlans", "vlan", "show")
BATCH = ("bridge", "-batch", "-")
SET = ("ip", "link", "set", "dev", "vnet0")


def show(native, *others):
    return json.dumps([{"ifname": "vnet0", "vlans": [{"vlan": native, "flags": ["PVID", "Egress Untagged"]}, *others]}])


@pytest.fixture
def host(monkeypatch):
    """The watch has seen the port in its VLANs, and again after it has left."""
    host = FakeHost()
    links = [Link(index=1, name="br0", kind="bridge"), Link(index=2, name="vnet0", kind="tun", master=1)]
    monkeypatch.setattr(rtnetlink, "links", lambda: tuple(links))
    host.files[FILTERING] = b"1\n"
    host.commands[SHOW] = show(20, {"vlan": 30, "vlanEnd": 32})
    guest_ports.note_vlans(host, [PORT])
    links[1] = links[1].replace(master=0)
    host.commands[SHOW] = "[]"
    guest_ports.note_vlans(host, [PORT])
    host.commands[SHOW] = show(1)
    for argv in (BATCH, (*SET, "master", "br0", "down"), (*SET, "up"), (*SET, "nomaster")):
        host.commands[argv] = ""
    host.ran.clear()
    return host


def test_a_port_is_down_until_it_has_its_vlans(host, mocker):
    run = mocker.spy(host, "run")
    assert guest_ports.put_back(host, PORT) == ""
    assert host.ran == [(*SET, "master", "br0", "down"), SHOW, BATCH, (*SET, "up")]
    assert run.call_args_list[2].kwargs["given"].splitlines() == [
        "vlan del dev vnet0 vid 1",
        "vlan add dev vnet0 vid 20 pvid untagged",
        "vlan add dev vnet0 vid 30-32",
    ]


def test_a_port_whose_vlans_cannot_be_set_leaves_again(host):
    host.commands[BATCH] = (1, "", "RTNETLINK answers: Invalid argument")
    with pytest.raises(CommandError):
        guest_ports.put_back(host, PORT)
    assert host.ran[-2:] == [BATCH, (*SET, "nomaster")]


@pytest.mark.parametrize(
    ("missing", "obstacle"),
    [(PORT_VLANS.path, "its VLANs are not known"), (FILTERING, "br0 no longer filters VLANs")],
)
def test_no_port_is_put_into_the_untagged_network(host, missing, obstacle):
    del host.files[missing]
    assert guest_ports.put_back(host, PORT) == obstacle
    assert host.ran == []


def test_a_port_that_a_killed_run_has_left_down_gets_its_vlans_first(host, monkeypatch):
    links = (Link(index=1, name="br0", kind="bridge"), Link(index=2, name="vnet0", master=1, is_up=False))
    monkeypatch.setattr(rtnetlink, "links", lambda: links)
    assert guest_ports.put_back(host, PORT) == ""
    assert host.ran[-2:] == [BATCH, (*SET, "up")]


BRIDGED = "<interface type='bridge'><source bridge='br0'/><target dev='vnet0'/>{}</interface>"
MACVTAP = "<interface type='direct'><source dev='br0'/><target dev='vnet0'/></interface>"


@pytest.mark.parametrize(
    ("state", "card", "master", "reason"),
    [
        ("running", BRIDGED.format(""), 1, "its port vnet0 is down"),
        ("running", BRIDGED.format("<link state='down'/>"), 1, ""),
        ("running", BRIDGED.format(""), 3, ""),
        ("running", MACVTAP, 0, "its port vnet0 is down"),
        ("paused", MACVTAP, 0, ""),
    ],
    ids=["down", "down-in-libvirt", "on-another-bridge", "macvtap", "macvtap-of-paused-guest"],
)
def test_a_port_may_be_down_on_purpose(state, card, master, reason):
    status = f"<domstatus state='{state}'><domain><devices>{card}</devices></domain></domstatus>"
    (port,) = guest_ports.parse_ports(status)
    bridges = (Link(index=1, name="br0", kind="bridge"), Link(index=3, name="br1", kind="bridge"))
    links = (*bridges, Link(index=2, name="vnet0", master=master, is_up=False))
    assert guest_ports.why_detached(FakeHost(), port, links) == reason
