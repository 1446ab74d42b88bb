"""Ports come back as libvirt has made them: a real libvirt, kernel and Open vSwitch, in name spaces."""

from __future__ import annotations

import json
import os
import signal

import pytest

from kvmha.cluster.state.node_bridges import gather_bridges
from kvmha.host import Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.networks import vlan_bridges
from kvmha.tools.network import guest_networks, guest_ports, rtnetlink
from kvmha.tools.qemu import qemu_process
from tests import private_libvirt
from tests.zoo.animals import OPEN_VSWITCH

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/tools/network/")]

HOST = Host()

GUEST = GuestIdentity(name="gw", uuid="6a1f5c1e-0000-4000-8000-000000000002")

JOINT = vlan_bridges.name_links("br0.v20")

# A veth stands in for the VLAN link, which this kernel may lack.
LINKS = f"""\
mount -t sysfs sysfs /sys
for name in br0 br1 br2 br0.v20; do ip link add $name up type bridge; done
ip link add {JOINT}-p up master br0 type veth peer name {JOINT}-t
ip link add {JOINT}-v up master br0.v20 type veth
"""

TRUNK = "<vlan trunk='yes'><tag id='30' nativeMode='untagged'/><tag id='31'/></vlan>"

NETWORKS = {
    "lan": "<bridge name='br1'/><port isolated='yes'/>",
    "trunk": f"<bridge name='ovs0'/><virtualport type='openvswitch'/><portgroup name='all'>{TRUNK}</portgroup>",
}

CARDS = (
    ("bridge", "<source bridge='br1'/>"),
    ("bridge", "<source bridge='br1'/><port isolated='yes'/>"),
    ("network", "<source network='lan'/>"),
    ("bridge", "<source bridge='br0.v20'/>"),
    ("bridge", "<source bridge='ovs0'/><virtualport type='openvswitch'/><vlan><tag id='20'/></vlan>"),
    ("network", "<source network='trunk' portgroup='all'/>"),
)

NEW_SWITCH = "ovs-vsctl del-br ovs0; ovs-vsctl add-br ovs0 -- set bridge ovs0 datapath_type=netdev"


def sh(script):
    return HOST.run("sh", "-ec", script, timeout=120).out


@pytest.fixture(scope="module")
def daemon(tmp_path_factory):
    if reason := private_libvirt.missing():
        pytest.skip(reason)
    if not HOST.which(guest_networks.OVS):
        pytest.skip("Open vSwitch is not installed")
    folder = tmp_path_factory.mktemp("libvirt")
    daemon = private_libvirt.PrivateLibvirt(folder, LINKS)
    try:
        with daemon, daemon.in_network():
            sh(OPEN_VSWITCH)
            for name, xml in NETWORKS.items():
                HOST.write("/run/own.xml", f"<network><name>{name}</name><forward mode='bridge'/>{xml}</network>")
                daemon.virsh("net-create", "/run/own.xml")
            cards = "".join(f"<interface type='{kind}'>{xml}<rom enabled='no'/></interface>" for kind, xml in CARDS)
            HOST.write("/run/own.xml", private_libvirt.DOMAIN.format(name=GUEST.name, uuid=GUEST.uuid, disks=cards))
            sh("virsh create --paused /run/own.xml")
        yield daemon
    finally:
        daemon.end()
        for path in folder.glob("run/openvswitch/*.pid"):
            os.kill(int(path.read_text()), signal.SIGKILL)


@pytest.fixture(autouse=True)
def _inside(daemon):
    with daemon, daemon.in_network():
        yield


def list_detached():
    ports = guest_ports.parse_ports(qemu_process.read_status_xml(HOST, GUEST))
    assert len(ports) == len(CARDS)
    return [port for port in ports if guest_ports.why_detached(HOST, port, rtnetlink.links())]


def describe_ports():
    described = {}
    for link in json.loads(sh("ip -json -details link show")):
        settings = link.get("linkinfo", {}).get("info_slave_data", {})
        if "master" in link:
            described[link["ifname"]] = (link["master"], "UP" in link["flags"], link["mtu"], settings["isolated"])
    for name in sh("ovs-vsctl list-ports ovs0").split():
        described[name] = sh(f"ovs-vsctl get Port {name} tag trunks vlan_mode -- get Interface {name} external_ids")
    return described


@pytest.mark.parametrize(("bridge", "count"), [("br1", 3), ("br0", 1), ("ovs0", 2)])
def test_the_ports_of_a_bridge_that_is_made_anew_come_back_with_their_settings(bridge, count):
    before = describe_ports()
    assert not list_detached()
    if bridge == "ovs0":
        sh(NEW_SWITCH)
    else:
        sh(f"ip link delete {bridge}")
        assert {guest_ports.put_back(HOST, port) for port in list_detached()} == {"that bridge is missing"}
        sh(f"ip link add {bridge} up type bridge")
    assert [guest_ports.put_back(HOST, port) for port in list_detached()] == [""] * count
    assert not list_detached()
    assert describe_ports() == before


def test_a_port_that_somebody_has_put_on_another_bridge_stays_there():
    sh("ip link set vnet0 master br2")
    detached = list_detached()
    sh("ip link set vnet0 master br1")
    assert not detached


def test_neither_a_missing_card_nor_the_link_to_a_vlan_is_an_uplink():
    sh("ovs-vsctl add-port ovs0 eth8")
    uplinks = {bridge.name: bridge.uplink for bridge in gather_bridges(HOST, ("trunk", "br0.v20"))}
    sh("ovs-vsctl del-port eth8")
    assert uplinks == {"ovs0": "", "br0": ""}


def test_the_spanning_tree_of_open_vswitch_is_read():
    def read():
        return guest_networks.read_stp_delay_s(HOST, rtnetlink.link_named("ovs0"), timeout=60)

    assert read() == 0
    sh("ovs-vsctl set Bridge ovs0 stp_enable=true")
    assert read() == 30
    sh("ovs-vsctl set Bridge ovs0 other_config:stp-forward-delay=20")
    assert read() == 40


def test_ports_that_are_set_down_come_back_with_their_settings():
    before = describe_ports()
    ports = guest_ports.parse_ports(qemu_process.read_status_xml(HOST, GUEST))
    for port in ports:
        sh(f"ip link set {port.name} down")
    assert [guest_ports.put_back(HOST, port) for port in list_detached()] == [""] * len(ports)
    assert not list_detached()
    assert describe_ports() == before
