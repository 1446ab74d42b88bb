"""The keys of maps name things, and some values would mean something else than their writer does."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, description_text, stored_description
from kvmha.cluster.description.host_network import is_ups_server
from kvmha.tools.pacemaker import cib
from tests.unit.cluster.description.rooms import describe
from tests.unit.cluster.description.test_site import BACKUP, OF, POOLS, mistakes, read_machine

THIN = "pools: [{name: fast, drbd: vg0/pool, ports: %s}]"
MAPS = "networks: {br0.20: br1.20, 'a long name of a network': br2}, services: {web.example: 'tcp://192.0.2.7:443'}"


def with_domains(*lines):
    return (
        describe("--", *lines).replace("name: n1", "name: n1.example.org").replace("name: n2", "name: n2.example.org")
    )


def parse(text):
    return cluster_yaml.parse(text, "cluster.yaml")


def test_nodes_guests_and_bridges_have_dots():
    devices = "7800-7899, devices: {n1.example.org: /dev/sdb, n2: /dev/sdc}"
    power = "power: {nodes: {n1.example.org: a@N1, n2.example.org: b@n1.example.org}}"
    described = parse(with_domains(BACKUP, THIN % devices, power, f"site: {{{OF}, {MAPS}}}"))
    assert [described.pools[0].find_device(node.name) for node in described.nodes] == ["/dev/sdb", "/dev/sdc"]
    assert [is_ups_server(node, described.ups_by_node[node.name]) for node in described.nodes] == [True, False]
    machine = read_machine(f"name: lyon\n{BACKUP}\nsite: {{{OF}, folder: /srv/replicas, {MAPS}}}")
    for site in (described.site, machine.site):
        assert (site.networks["br0.20"], list(site.services)) == ("br1.20", ["web.example"])


def test_a_guest_whose_name_sounds_like_a_secret_keeps_its_probe():
    text = describe("--", BACKUP, POOLS, f"site: {{{OF}, services: {{password-vault: 'tcp://192.0.2.7:443'}}}}")
    assert description_text.hide_secrets(text) == text


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("power: {ups: a@nas, nodes: {'n 1': a@nas}}", "power.nodes.n 1: not the name of a node"),
        (f"{POOLS}\nsite: {{{OF}, networks: {{br/0: br1}}}}",
         "site.networks.br/0: not the name of a bridge or network"),
        (THIN % "7800-7899, devices: {n1: /dev/sdb, n1.example.org: /dev/sdb}",
         "pools[0].devices.n1: the same node as n1.example.org"),
        (THIN % "7800-7899, devices: {n1.example.com: /dev/sdb}",
         "pools[0].devices.n1.example.com: no such node: n1.example.com"),
        ("properties: {a.b: c}", "properties.a.b: not a valid option name"),
    ],
)  # fmt: skip
def test_a_key_is_checked_as_what_it_names(line, expected):
    assert mistakes(lambda: parse(with_domains(BACKUP, line))) == [expected]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (describe("aA"), "nodes[1].room: A would be another server room than a"),
        (describe("--", "pools: [{name: ceph, rbd: guests, user: client.kvmha}]"),
         "pools[0].user: Ceph would look for client.client.kvmha"),
        (with_domains(BACKUP, "site: {standby: lyon, hosts: [n1.lyon.example, N2]}"),
         "site.hosts[1]: N2 is this cluster's node n2.example.org"),
        (describe("--", BACKUP, "site: {standby: lyon, hosts: [10.77.1.11]}"),
         "site.hosts[0]: 10.77.1.11 is this cluster's node n1"),
        (describe("--", BACKUP, POOLS, f"site: {{{OF}, services: {{1web: 'tcp://192.0.2.7:443'}}}}"),
         "site.services.1web: not the name of a guest"),
    ],
)  # fmt: skip
def test_a_misleading_value_is_refused_and_still_opens_where_it_was_applied(text, expected):
    assert mistakes(lambda: parse(text)) == [expected]
    root = cib.parse_tree("<cib><configuration><crm_config/></configuration></cib>")
    stored_description.write(root, text + "guests: [{name: web1}]\n")
    assert stored_description.set_guest_fields(root, "web1", {"priority": "5"}, {}) == ""
    assert stored_description.read(cib.read_records(root)).guests[0].priority == 5
