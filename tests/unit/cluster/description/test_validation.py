"""Fields that are right in themselves and do not go together: each is named by its line, with what would be right."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, validation
from kvmha.cluster.description.cluster_yaml import DescriptionError

PAIR = """\
cluster: demo
nodes:
  - name: n1
    addresses: [10.77.0.11, 10.77.1.11]
    migration_address: 10.77.2.11
    memory: 8192
    vcpu: 8
    fencing: {agent: fence_ipmilan}
  - name: n2
    addresses: [10.77.0.12, 10.77.1.12]
    migration_address: 10.77.2.12
    memory: 8192
    vcpu: 8
    fencing: {agent: fence_ipmilan}
quorum: {}
timing: {token: 2000}
network: {}
sbd: {devices: [/dev/sdx]}
replication: {version: "8.4"}
drbd:
  - {name: d1, minor: 0, disk: /dev/vg0/d1, port: 7788}
  - {name: d2, minor: 1, disk: /dev/vg0/d2, port: 7789, nodes: [n1, n2]}
guests:
  - name: web1
    config: /etc/web1.xml
    disks: [d1]
    ticket: t1
  - name: web2
    config: /etc/web2.xml
    nodes: [n1, n2]
    disks: [d2]
booth:
  here: paris
  nic: br0
  cidr_netmask: 24
  sites: [{name: paris, address: 10.77.0.90}, {name: lyon, address: 10.78.0.90}]
  arbitrators: [10.79.0.90]
  tickets: [{name: t1}]
"""
TRIO = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
  - {name: n3, addresses: [10.77.0.13], fencing: {agent: fence_ipmilan}}
quorum: {}
timing: {token: 2000}
replication: {version: "8.4"}
drbd:
  - {name: d1, minor: 0, disk: /dev/vg0/d1, port: 7788, nodes: [n1, n2]}
guests:
  - {name: web1, config: /etc/web1.xml, disks: [d1]}
  - {name: web2, config: /etc/web2.xml, nodes: [n1, n2]}
"""


def mistakes(text: str) -> list[str]:
    """Return the lines that a text is refused with."""
    with pytest.raises(DescriptionError) as refused:
        cluster_yaml.parse(text, "cluster.yaml")
    return str(refused.value).splitlines()


def changed(text: str, old: str, new: str) -> str:
    assert text.count(old) == 1, f"{old!r} must name one place of the text"
    return text.replace(old, new)


def test_what_the_cases_begin_with_is_right():
    assert cluster_yaml.template_folder(cluster_yaml.parse(PAIR, "cluster.yaml")) == "stretched-pair"
    assert cluster_yaml.template_folder(cluster_yaml.parse(TRIO, "cluster.yaml")) == "three-node"


def test_every_rule_bears_a_document_of_which_nothing_is_right():
    assert mistakes("cluster: a b\nnodes: 1\nquorum: 2\nsbd: 3\nbooth: 4\nguests: [5]\ndrbd: [6]\nfloating_ips: [7]\n")
    assert list(validation.find_errors({"nodes": ({},), "guests": ({},), "drbd": ({},), "booth": {}, "sbd": {}}))[:1]


@pytest.mark.parametrize(
    ("text", "old", "new", "message"),
    [
        pytest.param(PAIR, "    migration_address: 10.77.2.12\n", "",
                     "9: nodes[1]: migration_address is missing (expected on all nodes as on nodes[0], or on none)",
                     id="an address for moves is given for all nodes or for none"),
        pytest.param(PAIR, "    migration_address: 10.77.2.11\n",
                     "    migration_address: 10.77.2.11\n    devices: []\n",
                     "10: nodes[1]: devices is missing (expected on all nodes as on nodes[0], or on none)",
                     id="what a node has for guests is said of all nodes or of none"),
        pytest.param(PAIR, "    memory: 8192\n    vcpu: 8\n    fencing: {agent: fence_ipmilan}\n  - name: n2",
                     "    vcpu: 8\n    fencing: {agent: fence_ipmilan}\n  - name: n2",
                     "3: nodes[0]: memory is missing (expected on all nodes as on nodes[1], or on none)",
                     id="memory is given for all nodes or for none"),
        pytest.param(TRIO, "[10.77.0.13], fencing: {agent: fence_ipmilan}", "[10.77.0.13]",
                     "5: nodes[2].fencing: missing (expected agent and options of the node's fence device, or a list "
                     "of such)",
                     id="a node without a fence device needs sbd"),
        pytest.param(PAIR, "[/dev/sdx]", "[]",
                     "18: sbd: no devices in a pair without a quorum device: each half would count as the majority "
                     "(expected sbd.devices, quorum.device or a third node)",
                     id="a watchdog alone needs a majority"),
        pytest.param(PAIR, "[/dev/sdx]", "[/dev/sdx, /dev/sdy]",
                     "18: sbd.devices: 2 devices (expected none, 1 or 3: with 2, both must work)",
                     id="two disks for sbd are worse than one"),
        pytest.param(PAIR, "[/dev/sdx]", "[/dev/sdx], watchdog_timeout: 10, msgwait: 15",
                     "18: sbd.msgwait: too short: 15 (expected at least 20, twice watchdog_timeout)",
                     id="a poison pill has twice the watchdog's time"),
        pytest.param(PAIR, "[/dev/sdx]", "[/dev/sdx], stonith_watchdog_timeout: 30",
                     "18: sbd.stonith_watchdog_timeout: given together with devices (expected only without them)",
                     id="the watchdog alone fences only where there is no disk"),
        pytest.param(TRIO, "quorum: {}", "quorum: {device: {host: 10.0.0.1}}",
                     "6: quorum.device.algorithm: ffsplit needs an even number of nodes (expected lms with 3 nodes)",
                     id="three nodes have no fifty-fifty split"),
        pytest.param(PAIR, "quorum: {}", "quorum: {device: {host: n2}}",
                     "15: quorum.device.host: node of this cluster: n2 (expected a machine outside of it)",
                     id="a quorum device is no node"),
        pytest.param(PAIR, "quorum: {}", "quorum: {device: {host: q, tie_breaker: 3}}",
                     "15: quorum.device.tie_breaker: no such node id: 3 (expected lowest, highest or one of 1, 2)",
                     id="a tie breaker is a node"),
        pytest.param(PAIR, "quorum: {}", "quorum: {device: {host: q, timeout: 20000, sync_timeout: 15000}}",
                     "15: quorum.device.sync_timeout: too short: 15000 (expected at least timeout, 20000)",
                     id="a device that is waited for has its time"),
        pytest.param(PAIR, "quorum: {}", "quorum: {wait_for_all: no}",
                     "15: quorum.wait_for_all: no, in a pair without a quorum device: a node that boots alone would "
                     "fence the other (expected yes)",
                     id="a pair waits for both"),
        pytest.param(TRIO, "token: 2000", "token: 2000, consensus: 2000",
                     "7: timing.consensus: too short: 2000 (expected more than the token, 2000, with 3 nodes)",
                     id="three nodes take longer to agree than the token"),
        pytest.param(PAIR, "token: 2000", "token: 2000, consensus: 60, join: 60",
                     "16: timing.consensus: too short: 60 (expected more than join, 60)",
                     id="agreeing takes longer than joining"),
        pytest.param(PAIR, "token: 2000", "token: 2000, knet_ping_interval: 500, knet_ping_timeout: 400",
                     "16: timing.knet_ping_timeout: too short: 400 (expected at least knet_ping_interval, 500)",
                     id="a ping has its time"),
        pytest.param(PAIR, "network: {}", "network: {crypto_hash: none}",
                     "17: network.crypto_hash: none, with a cipher (expected a hash, or crypto_cipher none as well)",
                     id="what is encrypted is signed"),
        pytest.param(PAIR, "migration_address: 10.77.2.12", "migration_address: 10.77.0.11",
                     "11: nodes[1].migration_address: duplicate address: 10.77.0.11 (also nodes[0].addresses[0])",
                     id="an address for moves is the node's own"),
        pytest.param(PAIR, "address: 10.78.0.90", "address: 10.77.0.12",
                     "36: booth.sites[1].address: duplicate address: 10.77.0.12 (also nodes[1].addresses[0])",
                     id="a site's address is no node's"),
        pytest.param(PAIR, "cidr_netmask: 24", "cidr_netmask: 64",
                     "35: booth.cidr_netmask: too long for IPv4: 64 (expected at most 32)",
                     id="the prefix of a site's address fits it"),
        pytest.param(PAIR, "name: web2", "name: drbd-d1",
                     "28: guests[1].name: duplicate name: drbd-d1 (also a resource of the DRBD resource d1)",
                     id="a guest is not called as what is made for a disk"),
        pytest.param(PAIR, "name: web2", "name: booth-ip",
                     "28: guests[1].name: duplicate name: booth-ip (also a resource of booth)",
                     id="a guest is not called as what is made for booth"),
        pytest.param(PAIR, "name: web2", "name: fence-sbd",
                     "28: guests[1].name: duplicate name: fence-sbd (also the fence device of sbd)",
                     id="a guest is not called as the fence device of sbd"),
        pytest.param(PAIR, "minor: 1", "minor: 0",
                     "22: drbd[1].minor: duplicate number: 0 (also drbd[0].minor)",
                     id="two disks share no device"),
        pytest.param(PAIR, "port: 7789", "port: 7788",
                     "22: drbd[1].port: duplicate port: 7788 (also drbd[0].port)",
                     id="two disks share no port"),
        pytest.param(PAIR, "/dev/vg0/d2", "/dev/vg0/d1",
                     "22: drbd[1].disk: duplicate disk: /dev/vg0/d1 (also drbd[0].disk)",
                     id="two DRBD resources share no disk"),
        pytest.param(PAIR, 'version: "8.4"', 'version: "8.4", link: 2',
                     "19: replication.link: no such link: 2 (expected a number from 0 to 1)",
                     id="replication goes over a link that exists"),
        pytest.param(TRIO, ", nodes: [n1, n2]}\nguests", "}\nguests",
                     "10: drbd[0]: replicas on 3 nodes (expected 2 in nodes: DRBD 8.4 connects no more)",
                     id="DRBD 8.4 has two copies"),
        pytest.param(TRIO, "nodes: [n1, n2]}\nguests", "nodes: [n1, n2], diskless: [n3]}\nguests",
                     "10: drbd[0].diskless: not possible with replication.version 8.4 (needs DRBD 9)",
                     id="DRBD 8.4 has no diskless nodes"),
        pytest.param(TRIO, "nodes: [n1, n2]}\nguests", "nodes: [n1]}\nguests",
                     "10: drbd[0].nodes: 1 node (expected at least 2)",
                     id="one copy is no replication"),
        pytest.param(PAIR, "disks: [d2]", "disks: [d1]",
                     "31: guests[1].disks[0]: duplicate disk: d1 (also guests[0].disks[0])",
                     id="two guests share no disk"),
        pytest.param(TRIO, "disks: [d1]", "disks: [d1], nodes: [n1, n3]",
                     "12: guests[0].nodes[1]: no replica of d1 on n3 (replicas: n1, n2)",
                     id="a guest runs where its disk is"),
        pytest.param(TRIO, "disks: [d1]", "disks: [d1], prefers: n3",
                     "12: guests[0].prefers: no replica of d1 on n3 (replicas: n1, n2)",
                     id="a guest prefers a node where its disk is"),
        pytest.param(TRIO, "web2.xml, nodes: [n1, n2]", "web2.xml, nodes: [n1, n2], prefers: n3",
                     "13: guests[1].prefers: not among its nodes: n3 (nodes: n1, n2)",
                     id="a guest prefers a node that it may run on"),
        pytest.param(TRIO, "disks: [d1]", "apart_from: [web1]",
                     "12: guests[0].apart_from[0]: the guest itself: web1 (expected another guest)",
                     id="a guest is not kept apart from itself"),
        pytest.param(TRIO, "disks: [d1]", "apart_from: [web2], never_with: [web2]",
                     "12: guests[0].never_with[0]: also in apart_from: web2 (expected in one of the two)",
                     id="two guests are kept apart in one way"),
        pytest.param(PAIR, "    disks: [d1]\n", "    disks: [d1]\n    memory: 9000\n",
                     "27: guests[0].memory: too large for every node: 9000 (expected at most 8192 MiB)",
                     id="a guest fits on a node"),
        pytest.param(PAIR, "    disks: [d1]\n", "    disks: [d1]\n    vcpu: 16\n",
                     "27: guests[0].vcpu: too large for every node: 16 (expected at most 8 virtual CPUs)",
                     id="a guest's processors fit on a node"),
        pytest.param(PAIR, "    disks: [d1]\n", "    downtime_limit: 9\n    options: {migration_downtime: 8}\n",
                     "27: guests[0].options.migration_downtime: already given by the guest's field downtime_limit "
                     "(leave it out)",
                     id="the limit of a pause is given in one place"),
        pytest.param(PAIR, "    disks: [d1]\n", "    service: {probe: /bin/true}\n    options: {monitor_scripts: /x}\n",
                     "27: guests[0].options.monitor_scripts: already given by the guest's field service (leave it out)",
                     id="a guest's service is asked in one way"),
        pytest.param(PAIR, "    disks: [d1]\n", "    boot_time: 60\n    recovery_limit: 60\n",
                     "27: guests[0].recovery_limit: too short: 60 (expected more than boot_time, 60)",
                     id="a guest has time to boot"),
        pytest.param(PAIR, "ticket: t1", "ticket: t2",
                     "27: guests[0].ticket: no such ticket: t2 (tickets: t1)",
                     id="a guest's ticket exists"),
        pytest.param(TRIO, "disks: [d1]", "ticket: t1",
                     "12: guests[0].ticket: no such ticket: t1 (tickets: none)",
                     id="a ticket needs booth"),
        pytest.param(PAIR, "here: paris", "here: rome",
                     "33: booth.here: no such site: rome (sites: paris, lyon)",
                     id="this cluster is one of the sites"),
        pytest.param(PAIR, "arbitrators: [10.79.0.90]", "arbitrators: []",
                     "36: booth.sites: 2 sites and 0 arbitrators (expected an odd number together, so that one part "
                     "of a split has the majority)",
                     id="two sites need an arbitrator"),
        pytest.param(PAIR, "name: lyon", "name: paris",
                     "36: booth.sites[1].name: duplicate name: paris (also booth.sites[0].name)",
                     id="two sites have two names"),
        pytest.param(PAIR, "{name: t1}]", "{name: t1, expire: 120, timeout: 10, retries: 5}]",
                     "38: booth.tickets[0].expire: too short for 5 retries of 10 s: 120 (expected more than 120)",
                     id="a ticket can be renewed before it expires"),
    ],
)  # fmt: skip
def test_a_contradiction_is_named_by_line_and_field(text: str, old: str, new: str, message: str):
    assert mistakes(changed(text, old, new)) == [f"cluster.yaml:{message}"]
