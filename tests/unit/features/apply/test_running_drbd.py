"""A running cluster's DRBD disks are read back."""

from __future__ import annotations

from kvmha.actions.guest_config import live_description
from kvmha.cluster.description import cluster_yaml, render
from kvmha.features.apply import host_requirements, running_resources
from kvmha.tools.drbd import drbd_conf
from kvmha.tools.libvirt import hook
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeHost

TEXT = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
drbd:
  - {name: a, minor: 1, disk: /dev/vg0/a, port: 7701}
  - {name: b, minor: 2, disk: /dev/vg1/b, port: 7702}
guests: [{name: web1, config: /etc/web1.xml, disks: [a, b]}]
"""


def test_a_guest_has_its_disks_and_no_option_for_them(monkeypatch):
    described = cluster_yaml.parse(TEXT, "cluster.yaml")
    files = render.render(described)
    live = cib.parse(files["cib.xml"])
    dump = files["drbd/a.res"] + files["drbd/b.res"]
    monkeypatch.setattr(drbd_conf, "dump", lambda _host, **_more: dump)
    monkeypatch.setattr(running_resources.drbd, "module_version", lambda _host: "9.1.0")
    nodes = [{"name": node.name, "addresses": node.addresses} for node in described.nodes]
    values = running_resources.describe_resources(FakeHost(), live, nodes, ())
    assert [disk["name"] for disk in values["drbd"]] == values["guests"][0]["disks"] == ["a", "b"]
    assert "drbd_resources" not in values["guests"][0].get("options", {})
    read = live_description.describe(FakeHost(), live)
    assert read.guests[0].disks == ("a", "b")
    assert hook.PATH in host_requirements.list_programs(described, "n1")
