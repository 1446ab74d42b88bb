"""kvmha cluster describe: what it writes for a cluster that kvmha has not set up, and what it names instead."""

from __future__ import annotations

import json

import pytest

from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml, render
from kvmha.features.apply import apply_plan
from kvmha.tools import drbd
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.drbd import drbd_conf
from kvmha.tools.pacemaker import crm_simulate
from tests.unit.features.apply.scripted_node import NOTHING, RESTART, node_with
from tests.unit.tools.pacemaker.cib.test_difference import YAML

PATH = "/root/first.yaml"

WITH_DRBD = f"""\
{YAML.replace("prefers: n2,", "prefers: n2, disks: [r2], memory: 512, apart_from: [web1], priority: 7,")}\
replication: {{version: "8.4", ping_timeout: 30}}
drbd: [{{name: r2, minor: 3, disk: /dev/vg0/r2, port: 7789}}]
properties: {{no-quorum-policy: stop, batch-limit: 4}}
alerts: [{{name: chat, path: /bin/true, recipients: ["https://chat.example.org/hooks/geheim-3"]}}]
"""

CONF_OF_PCS = """\
totem {
    cluster_name: old
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
}
nodelist {
    node {
        ring0_addr: n1
        name: n1
        nodeid: 1
    }
    node {
        ring0_addr: n2
        name: n2
        nodeid: 2
    }
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
"""


def primitive(name, agent, **params):
    kind, *provider, type_ = agent.split(":")
    pairs = "".join(f'<nvpair id="{name}-{key}" name="{key}" value="{value}"/>' for key, value in params.items())
    attributes = f'id="{name}" class="{kind}" type="{type_}"' + "".join(f' provider="{each}"' for each in provider)
    return f'<primitive {attributes}><instance_attributes id="{name}-p">{pairs}</instance_attributes></primitive>'


BY_HAND = f"""\
<cib validate-with="pacemaker-3.0"><configuration><crm_config/>
<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources>
{primitive("pdu", "stonith:fence_apc", ip="10.0.9.1", password="geheim-1", pcmk_host_map="n1:3;n2:4")}
{primitive("web1", "ocf:kvmha:VirtualDomain", config="/etc/web1.xml")}
{primitive("web2", "ocf:kvmha:VirtualDomain", config="/etc/web2.xml", migration_transport="ssh")}
{primitive("web3", "ocf:heartbeat:VirtualDomain", config="/etc/web3.xml")}
{primitive("vip", "ocf:kvmha:FloatingIP", ip="10.0.0.9", cidr_netmask=24)}
<group id="g">{primitive("web4", "ocf:kvmha:VirtualDomain", config="/etc/web4.xml")}</group>
</resources><constraints><rsc_location id="l" rsc="web2" node="n2" score="INFINITY"/></constraints>
</configuration><status/></cib>"""


def node_by_hand(configuration=BY_HAND):
    host = node_with(configuration, CONF_OF_PCS)
    for name in ("n1", "n2"):
        host.commands["getent", "ahosts", name] = f"127.0.1.1 STREAM {name}\n10.0.0.{name[1:]} STREAM\n"
    return host


def read_described(host):
    return cluster_yaml.parse(host.read(PATH), PATH, needs_secrets=True)


@pytest.fixture
def rendered():
    """A node with what the rendered scripts make."""
    files = render.render(cluster_yaml.parse(WITH_DRBD, ""))
    host = node_with(files["cib.xml"], files["corosync.conf"])
    host.files[drbd.MODULE_VERSION] = b"8.4.11\n"
    host.commands[drbd_conf.dump_argv()] = files["drbd/global_common.conf"] + files["drbd/r2.res"]
    return host


def describe(host, capsys, *words, code=0):
    assert main(["cluster", "describe", *words, "--json"], host) == code
    return json.loads(capsys.readouterr().out)


def test_a_cluster_of_the_templates_is_described_without_a_difference(rendered, capsys):
    result = describe(rendered, capsys, PATH)
    assert (result["not_described"], result["additions"]) == ([], [])
    original = cluster_yaml.parse(WITH_DRBD, "")
    described = read_described(rendered)
    assert described.replication == original.replication
    assert described.drbd == (original.drbd[0].replace(nodes=("n1", "n2")),)
    assert apply_plan.render_wanted(described).corosync == rendered.read(corosync_conf.PATH)


def test_passwords_are_in_the_file_and_nowhere_else(rendered, capsys):
    for words in ((), ("--json",), (PATH, "--dry-run"), (PATH,)):
        assert not rendered.exists(PATH)
        assert main(["cluster", "describe", *words], rendered) == 0
    assert "geheim" not in "".join(capsys.readouterr())
    assert rendered.read(PATH).count("geheim") == 3
    assert main(["cluster", "describe", PATH], rendered) == 2
    assert "exists already" in capsys.readouterr().err


def test_what_a_cluster_by_hand_has_beyond_the_description_is_named(capsys):
    host = node_by_hand()
    result = describe(host, capsys, PATH)
    assert set(result["not_described"]) == {
        "corosync.conf: node n1.ring0_addr, node n2.ring0_addr",
        "fence device pdu (cluster.yaml has a device for each node; delete this one after kvmha fence prove)",
        "primitive web3 (has a shell agent: kvmha adopt)",
        "floating IP vip (has no nic)",
        "group g",
        "guest web4 (is in g)",
        "location of web2: score INFINITY on n2",
    }
    described = read_described(host)
    assert [(node.addresses, node.fencing[0].options["plug"]) for node in described.nodes] == [
        (("10.0.0.1",), "3"),
        (("10.0.0.2",), "4"),
    ]
    # Migrations go on as they did: these hosts may have no certificates for QEMU.
    assert [guest.options for guest in described.guests] == [{"migration_tls": "false"}, {"migration_transport": "ssh"}]
    assert (described.timing.token, described.hosts.firewall) == (3000, False)


def test_a_guest_that_the_description_would_restart_is_left_out(capsys):
    host = node_by_hand()
    # The scheduler is asked about the cluster as it is, and as described: first with web1, then without.
    host.commands[crm_simulate.ARGV] = iter((NOTHING, RESTART, NOTHING, NOTHING)).__next__
    result = describe(host, capsys, PATH)
    assert "guest web1 (apply would restart it: resource definition change)" in result["not_described"]
    assert ([guest.name for guest in read_described(host).guests], result["errors"]) == (["web2"], [])


def test_a_node_without_fencing_is_to_be_corrected(capsys):
    result = describe(node_by_hand(BY_HAND.replace(";n2:4", "")), capsys, code=1)
    assert [error.partition(" (")[0] for error in result["errors"]] == ["nodes[1].fencing: missing"]
    assert "geheim" not in result["text"]
