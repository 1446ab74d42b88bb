"""Pools in cluster.yaml: their mistakes, their ports, and the DRBD resources that their disks add."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, host_network, render
from kvmha.policy.disks.pools import DELETING, MAKING, READY, PoolDisk

YAML = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.1}}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.2}}}
replication: {version: "8.4"}
pools:
"""

FAST = "  - {name: fast, drbd: vg0/pool, ports: 7800-7899}\n"

DISK = PoolDisk(
    name="web1-vda", id="0123456789ab", pool="fast", kind="drbd", size=1 << 30, guest="web1", target="vda",
    place="vg0/pool", source="/dev/drbd100", state=READY, minor=100, port=7800, nodes=("n1", "n2"),
)  # fmt: skip

XML = """\
<domain type='kvm'><name>web1</name><memory unit='MiB'>256</memory><os><type>hvm</type></os><devices>
<disk type='block' device='disk'><source dev='/dev/drbd100'/><target dev='vda'/></disk></devices></domain>"""


def parse(pools, *disks):
    return cluster_yaml.parse(YAML + pools, "c.yaml", find_definition=lambda _: XML, find_disks=lambda _: disks)


@pytest.mark.parametrize(
    ("pools", "mistake"),
    [
        ("  - {name: a}", "pools[0]: no kind given (expected one of drbd, folder and rbd)"),
        ("  - {name: a, folder: /a, rbd: b}", "pools[0]: folder and rbd given (expected one of drbd, folder and rbd)"),
        ("  - {name: a, drbd: vg0/pool}", "pools[0].ports: missing (expected with drbd, such as 7800-7899)"),
        ("  - {name: a, folder: /a, device: /dev/a}", "pools[0].device: only for drbd"),
        (FAST.replace("}", ", devices: {n3: /dev/a}}"), "pools[0].devices.n3: no such node: n3"),
        (FAST.replace("}", ", devices: {n1: sdb}}"), "pools[0].devices.n1: not a device: 'sdb'"),
        (
            FAST.replace("}", ", device: /dev/a}\ndrbd: [{name: b, minor: 1, disk: /dev/a, port: 7701}]"),
            "used by a DRBD",
        ),
        (
            FAST + "  - {name: b, drbd: vg0/b, ports: 7900-7901, device: /dev/a}",
            "pools[1].drbd: another pool is in vg0",
        ),
        ("  - {name: a, rbd: vms}", "pools[0].user: missing (expected with rbd, such as kvmha)"),
        ("  - {name: a, folder: /a, nodes: [n1]}", "pools[0].nodes: only for drbd (leave it out)"),
        ("  - {name: a, drbd: /dev/vg0/pool, ports: 1-2}", 'pools[0].drbd: not valid: "/dev/vg0/pool"'),
        ("  - {name: a, drbd: a/b, ports: 7899-7800}", 'pools[0].ports: not valid: "7899-7800"'),
        ("  - {name: a, drbd: a/b, ports: 2000-3000}", "pools[0].ports: port 2224 is used by pcsd"),
        (FAST + "  - {name: b, drbd: a/b, ports: 7899-7900}", "pools[1].ports: port 7899 is used by pools[0]"),
        (FAST + "  - {name: b, drbd: vg0/pool, ports: 1000-1001}", "pools[1].drbd: duplicate thin pool: vg0/pool"),
        (FAST + "  - {name: fast, folder: /a}", "pools[1].name: duplicate name: fast"),
        ("  - {name: a, drbd: a/b, ports: 1-2, nodes: [n1, n9]}", "pools[0].nodes[1]: no such node: n9"),
        ("  - {name: a, drbd: a/b, ports: 1-2, nodes: [n1]}", "pools[0].nodes: 1 node (expected at least 2)"),
    ],
)
def test_a_mistake_is_named_with_its_field(pools, mistake):
    with pytest.raises(cluster_yaml.DescriptionError) as raised:
        parse(pools)
    (only,) = raised.value.mistakes
    assert mistake in str(only)


def test_a_pool_without_disks_gets_the_common_file_of_drbd_and_its_ports():
    described = parse(FAST)
    files = render.render(described)
    assert "drbd-fence-peer" in files["drbd/global_common.conf"]
    assert "7800-7899" in files["nftables/kvmha.nft"]


def test_a_disk_of_a_pool_is_a_drbd_resource_that_its_guest_needs_and_changes_no_firewall():
    described = parse(FAST + "guests: [{name: web1}]\n", DISK)
    assert described.guests[0].disks == ("web1-vda",)
    assert "meta-disk /dev/vg0/web1-vda.meta;" in render.render(described)["drbd/web1-vda.res"]
    assert 'id="web1-with-drbd-web1-vda-clone"' in render.render_cib(described)
    assert host_network.firewall_ports(described) == host_network.firewall_ports(parse(FAST))


@pytest.mark.parametrize(("work", "disks"), [("remove", ("web1-vda", "web1-sdb")), ("", ("web1-vda",))])
def test_a_guest_stays_tied_to_a_disk_that_waits_to_be_unplugged(work, disks):
    removed = DISK.replace(name="web1-sdb", source="/dev/drbd101", minor=101, port=7801, work=work)
    assert parse(FAST + "guests: [{name: web1}]\n", DISK, removed).guests[0].disks == disks


def test_a_description_that_could_not_be_read_once_it_is_applied_is_refused():
    with pytest.raises(cluster_yaml.DescriptionError, match=r"guests\[0\].disks: a disk of a pool: web1-vda"):
        parse(FAST + "guests: [{name: web1, disks: [web1-vda]}]\n", DISK)


@pytest.mark.parametrize("state", [MAKING, DELETING])
def test_apply_does_not_start_a_disk_that_is_not_whole(state):
    assert parse(FAST, DISK.replace(state=state)).drbd == ()


@pytest.mark.parametrize("pools", ["  - {name: nas, folder: /a}", FAST.replace("g0", "g1"), FAST.replace("fast", "b")])
def test_a_pool_that_has_disks_stays_where_it_is(pools):
    with pytest.raises(cluster_yaml.DescriptionError, match=r"in fast: web1-vda \(keep {name: fast, drbd: vg0"):
        parse(pools, DISK)


def test_a_resource_by_hand_cannot_take_the_device_of_a_pools_disk():
    with pytest.raises(cluster_yaml.DescriptionError, match="duplicate number: 100"):
        parse(FAST + "drbd: [{name: db, minor: 100, disk: /dev/vg0/db, port: 7788}]\n", DISK)
