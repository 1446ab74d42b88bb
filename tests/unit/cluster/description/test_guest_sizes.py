"""Memory, processors and disks of a described guest come from its definition, and contradict it nowhere."""

from __future__ import annotations

import pytest

from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml, configuration, guest_sizes
from kvmha.errors import UserError
from kvmha.host import CommandTimeout
from kvmha.store import blocks
from kvmha.tools.pacemaker import guest_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from tests.fakes import FakeHost

YAML = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], memory: 8192, vcpu: 8, fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.1}}}
  - {name: n2, addresses: [10.0.0.2], memory: 8192, vcpu: 8, fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.2}}}
drbd:
  - {name: data, minor: 3, disk: /dev/vg0/data, port: 7789}
  - {name: logs, minor: 4, disk: /dev/vg0/logs, port: 7790}
guests:
  - name: web1
"""

XML = """\
<domain type='kvm'><name>web1</name><uuid>00000000-0000-0000-0000-000000000001</uuid>
<memory unit='MiB'>256</memory><vcpu>2</vcpu><os><type>hvm</type></os><devices>
<disk type='block' device='disk'><source dev='/dev/drbd3'/><target dev='vda'/></disk>
<disk type='block' device='disk'><source dev='/dev/drbd/by-res/logs/0'/><target dev='vdb'/></disk>
<disk type='block' device='disk'><source dev='/dev/drbd7'/><target dev='vdc'/></disk></devices></domain>"""

QUERY = ("cibadmin", "--query", "--xpath", f"//cluster_property_set[@id='{blocks.DEFINITIONS.place}']")


def node(fields="", **definitions):
    """Return a node with this description, whose cluster keeps these definitions."""
    host = FakeHost()
    host.files["/root/cluster.yaml"] = f"{YAML}{fields}".encode()
    host.files["/root/guests/web1.xml"] = XML.encode()
    stored = {name: StoredDefinition(xml=xml) for name, xml in definitions.items()}
    pairs = guest_definitions.to_properties(stored)
    block = "".join(f'<nvpair id="{name}" name="{name}" value="{value}"/>' for name, value in pairs.items())
    host.commands[QUERY] = f"<cluster_property_set>{block}</cluster_property_set>"
    return host


def read(host):
    return cluster_yaml.read_complete(host, "/root/cluster.yaml")


def errors(host):
    with pytest.raises(cluster_yaml.DescriptionError) as caught:
        read(host)
    return str(caught.value).splitlines()


@pytest.mark.parametrize(
    "host",
    [
        pytest.param(node(web1=XML), id="kept by the cluster"),
        pytest.param(node("    definition: guests/web1.xml\n"), id="a file beside"),
        pytest.param(node("    definition: guests/web1.xml\n", web1=XML.replace("256", "512")), id="the file wins"),
        pytest.param(node("    memory: 256\n    vcpu: 2\n    disks: [logs, data]\n", web1=XML), id="said again"),
    ],
)
def test_sizes_and_disks_come_from_the_definition(host):
    described = read(host)
    (guest,) = described.guests
    assert (guest.memory, guest.vcpu, sorted(guest.disks)) == (256, 2, ["data", "logs"])
    part = next(part for part in configuration.build_configuration(described).parts if part.primitive.id == "web1")
    assert part.primitive.utilization == {"hv_memory": "256", "cpu": "2"}
    assert part.primitive.params["definition"] == "cluster"


def test_what_is_known_nowhere_stays_out():
    assert read(node()).guests[0].memory is None
    without_cluster = node()
    without_cluster.commands[QUERY] = (102, "", "Could not connect")
    assert read(without_cluster).guests[0].memory is None
    with_config = node("    config: /etc/web1.xml\n", web1=XML)
    assert read(with_config).guests[0].memory is None
    assert QUERY not in with_config.ran


@pytest.mark.parametrize(
    ("fields", "definition", "expected"),
    [
        pytest.param("    memory: 64\n", XML,
                     "10: guests[0].memory: 64 MiB, but its definition says 256 (leave memory out)",
                     id="memory"),
        pytest.param("    vcpu: 4\n", XML,
                     "10: guests[0].vcpu: 4, but its definition says 2 (leave vcpu out)", id="vcpu"),
        pytest.param("    disks: [data]\n", XML,
                     "10: guests[0].disks: data, and its definition uses logs as well (leave disks out)", id="disks"),
        pytest.param("    definition: web2.xml\n", "",
                     "10: guests[0].definition: /root/web2.xml: cannot read: No such file or directory", id="no file"),
        pytest.param("    definition: guests/web1.xml\n    config: /etc/web1.xml\n", "",
                     "10: guests[0].definition: given together with config (expected only one of the two)", id="both"),
        pytest.param("", XML.replace("<name>web1", "<name>web9"),
                     "9: guests[0]: definition of another guest: web9 (expected web1 in its <name>)", id="another's"),
        pytest.param("", XML.replace("256", "16384"),
                     "9: guests[0].memory: too large for every node: 16384 (expected at most 8192 MiB)",
                     id="too large"),
    ],
)  # fmt: skip
def test_a_fact_that_stands_twice_and_differs_is_a_mistake_with_its_line(fields, definition, expected):
    assert errors(node(fields, web1=definition)) == [f"/root/cluster.yaml:{expected}"]


def test_a_definition_that_is_none_is_named():
    host = node("    definition: guests/web1.xml\n")
    host.files["/root/guests/web1.xml"] = b"<domain>"
    (error,) = errors(host)
    assert error.startswith("/root/cluster.yaml:10: guests[0].definition: not a guest's definition: ")


def test_a_config_on_this_node_that_says_another_size_is_a_finding_and_no_mistake(capsys):
    host = node("    config: /etc/web1.xml\n    memory: 64\n")
    host.files["/etc/web1.xml"] = XML.encode()
    assert read(host).guests[0].memory == 64
    main(["cluster", "check", "/root/cluster.yaml"], host)
    assert (
        "web1: memory size differs between the definition and cluster.yaml  [guest-memory]" in capsys.readouterr().out
    )


def test_a_cluster_that_does_not_answer_in_time_is_not_one_without_definitions():
    """A guest would get another UUID and other MAC addresses."""
    host = FakeHost()
    host.commands[QUERY] = (102, "", "Could not connect")
    assert guest_sizes.query_stored(host) == {}
    for answer in (CommandTimeout, (124, "", "Timer expired")):
        host.commands[QUERY] = answer
        with pytest.raises(UserError, match="cannot read the guests' definitions from the cluster: cibadmin"):
            guest_sizes.query_stored(host)


@pytest.mark.parametrize(("fields", "vcpu"), [("", 2), ("    vcpu: 2\n", 2), ("    vcpu: 8\n", 8)])
def test_processors_that_are_not_plugged_in_count_only_where_the_description_says_so(fields, vcpu):
    host = node(fields, web1=XML.replace("<vcpu>2", "<vcpu current='2'>8"))
    assert cluster_yaml.read_complete(host, "/root/cluster.yaml").guests[0].vcpu == vcpu
