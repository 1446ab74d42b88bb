"""A cluster that needs one of its own guests: from a description, and from what nodes read."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster import check
from kvmha.cluster.check import own_servers
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.facts import facts_from_description
from kvmha.cluster.state.servers import SERVER_OF_MOUNT, gather_servers
from kvmha.host import CommandTimeout
from kvmha.policy.hosts.node_facts import SERVICE, Server, parse_node_facts
from kvmha.record import plain
from tests.fakes import FakeHost
from tests.unit.cluster.check import examples

DESCRIPTION = """\
cluster: demo
nodes:
  - name: n1
    addresses: [192.0.2.11]
    fencing: {agent: fence_ipmilan, options: {ip: 192.0.2.21}}
  - name: n2
    addresses: [192.0.2.12]
    fencing: {agent: fence_ipmilan, options: {ip: 192.0.2.22}}
guests:
  - {name: nas, config: /etc/kvmha/guests/nas.xml, memory: 1024}
  - {name: infra, config: /etc/kvmha/guests/infra.xml, memory: 1024, service: {probe: "tcp://192.0.2.53:53"}}
floating_ips:
  - {name: vip, ip: "2001:db8::7", cidr_netmask: 64, nic: br0}
"""

DOMAIN = """<domain><name>web1</name><devices><disk type="file"><source file="/srv/guests/web1.img"/></disk>
<disk type="network"><source protocol="nbd"><host name="{}"/></source></disk></devices></domain>"""


def found(facts):
    report = check.check(facts, own_servers.RULES)
    return [(*finding.subjects, finding.said.partition(" of this cluster")[0]) for finding in report.findings]


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ("quorum: {device: {host: 192.0.2.53}}", [("192.0.2.53", "the quorum device is the guest infra")]),
        ("quorum: {device: {host: '2001:DB8:0::7'}}", [("2001:db8::7", "the quorum device is the floating IP vip")]),
        ("quorum: {device: {host: nas.example.org}}", []),
        ("power: {ups: ups@nas}", [("nas", "the UPS server is the guest nas")]),
        ("power: {ups: ups@n1}", []),
        ("hosts: {time_servers: [192.0.2.53]}", [("192.0.2.53", "the time server is the guest infra")]),
        ("hosts: {time_servers: [192.0.2.53, 192.0.2.1]}", []),
    ],
)
def test_a_description_alone(more, expected):
    description = cluster_yaml.parse_complete(FakeHost(), f"{DESCRIPTION}{more}\n", "cluster.yaml", needs_secrets=False)
    assert found(facts_from_description(description)) == expected


def live(files, *, dns=None, fence="10.77.9.11"):
    """Return the example's facts, with web2 at 10.77.0.53, and with n1's servers from these files."""
    facts = examples.facts("three", examples.Change(cib=(("10.77.9.11", fence),)))
    facts = facts.replace(described_servers=(Server(role=SERVICE, host="10.77.0.53", guest="web2"),))
    host = FakeHost()
    host.files = {path: text.encode() for path, text in files.items()}
    host.commands.update({("getent", "ahosts", name): answer for name, answer in (dns or {}).items()})
    first = facts.nodes[0].replace(servers=gather_servers(host, facts))
    return facts.replace(nodes=(parse_node_facts(json.loads(json.dumps(plain(first)))), *facts.nodes[1:]))


OWN_DNS = {"/etc/resolv.conf": "# by hand\nnameserver 10.77.0.53\n"}
BMC = {"bmc1": "10.77.9.11      STREAM bmc1\n10.77.9.11      DGRAM\n"}


def test_an_own_name_server_counts_only_for_a_name_that_the_cluster_needs_and_etc_hosts_lacks():
    (finding,) = check.check(live(OWN_DNS, dns=BMC, fence="bmc1"), own_servers.RULES).findings
    assert finding.said == "the name server is the guest web2 of this cluster: in a cold start no server resolves bmc1"
    assert (finding.subjects, finding.by_hand) == (("n1",), ("add bmc1 to /etc/hosts",))
    assert found(live(OWN_DNS)) == []
    assert found(live({**OWN_DNS, "/etc/hosts": "10.77.9.11 bmc1.example.org BMC1\n"}, fence="bmc1")) == []
    assert found(live({**OWN_DNS, "/etc/hosts": "#10.77.9.11 bmc1\n"}, dns={"bmc1": CommandTimeout}, fence="bmc1"))


def test_one_name_server_outside_is_enough_also_behind_systemd_resolved():
    stub = {"/etc/resolv.conf": "nameserver 127.0.0.53\n"}
    real = "/run/systemd/resolve/resolv.conf"
    assert found(live({**stub, real: "nameserver 10.77.0.53\n"}, dns=BMC, fence="bmc1"))
    assert not found(live({**stub, real: "nameserver 10.77.0.53\nnameserver 10.77.0.1\n"}, dns=BMC, fence="bmc1"))


def test_a_name_of_the_configuration_is_compared_as_the_nodes_resolve_it():
    facts = live({}, dns={"pdu": "10.77.0.53      STREAM pdu\n"}, fence="pdu")
    assert found(facts) == [("pdu", "the fence device is the guest web2")]


def test_a_time_server_counts_unless_there_is_a_pool():
    own = {"/etc/chrony/conf.d/kvmha.conf": "server 10.77.0.53 iburst\npeer 10.77.0.12\n"}
    assert found(live(own)) == [("n1", "the time server is the guest web2")]
    assert found(live({**own, "/etc/chrony/chrony.conf": "pool ntp.example.org iburst\n"})) == []


@pytest.mark.parametrize(
    ("point", "disk_server", "portal", "is_found"),
    [
        ("/srv/guests", "10.77.0.1", "10.77.0.1", True),
        ("/etc/kvmha/guests", "10.77.0.1", "10.77.0.1", True),
        ("/srv/films", "10.77.0.1", "10.77.0.1", False),
        ("/srv/films", "10.77.0.53", "10.77.0.1", True),
        ("/srv/films", "10.77.0.1", "10.77.0.53", True),
    ],
)
def test_only_storage_that_guests_need(point, disk_server, portal, is_found):
    files = {
        "/etc/kvmha/guests/web1.xml": DOMAIN.format(disk_server),
        "/proc/self/mountinfo": f"40 1 0:50 / {point} rw - nfs4 10.77.0.53:/export rw,vers=4.2,addr=10.77.0.53\n",
        "/sys/class/iscsi_connection/connection1:0/persistent_address": f"{portal}\n",
    }
    assert found(live(files)) == [("n1", "the storage server is the guest web2")] * is_found


@pytest.mark.parametrize(
    ("source", "hosts"),
    [
        ("nas.example.org:/a/b", ["nas.example.org"]),
        ("[fd00::7]:/a", ["[fd00::7]"]),
        ("//nas/share", ["nas"]),
        ("root@nas:", ["nas"]),
        ("mon1:6789,10.0.0.2:6789:/a", ["mon1", "10.0.0.2"]),
        ("admin@0-1.cephfs=/", []),
    ],
)
def test_the_servers_of_a_mount(source, hosts):
    assert SERVER_OF_MOUNT.findall(source) == hosts
