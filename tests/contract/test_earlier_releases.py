"""What an earlier release has made of a cluster.yaml, today's kvmha changes in nothing that would restart anything."""

from __future__ import annotations

import functools
import json
import re
import sys

import pytest

from kvmha.cluster.description import cluster_yaml, primary_role, render
from kvmha.features.apply.parameter_meaning import TABLES, is_same_parameter
from kvmha.host import Host
from kvmha.record import plain
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import difference
from kvmha.tools.pacemaker.cib.configuration_items import RESOURCE
from tests.cluster_templates import TEMPLATES
from tests.unit.cluster.check import examples
from tests.unit.cluster.check.hosts import healthy

RELEASES = ("d10af15", "064374f5", "29fb8672")

UNUSUAL = """\
cluster: demo
nodes:
  - {{name: n1, addresses: [10.0.0.1], fencing: {{agent: fence_ipmilan, options: {{ip: a, lanplus: {0}}}}}}}
  - {{name: n2, addresses: [10.0.0.2], fencing: {{agent: fence_ipmilan, options: {{ip: b, power_wait: {1}}}}}}}
guests:
  - {{name: web1, config: /etc/web1.xml, options: {{force_stop: {0}, migration_speed: {1}}}}}
floating_ips:
  - {{name: vip, ip: 10.0.0.9, cidr_netmask: 24, nic: br0, options: {{noprefixroute: {0}, arp_count: {1}}}}}
"""

VALUES = (("yes", "5"), ("On", "'5'"), ("NO", "10"), ("off", "0"), ("True", "1"), ("'yes'", "100"), ("1", "3"))
VALUES += (("true", "010"), ("true", "1_000"), ("true", "0x1F"), ("true", "1.50"))

TAKEN = ("config", "domain")


@pytest.fixture(scope="module", params=RELEASES)
def release(request, checkout, tmp_path_factory):
    """The sources of an earlier release."""
    folder = tmp_path_factory.mktemp("release")
    script = (
        'git -C "$1" archive --output="$3/all.tar" "$2" kvmha agents cluster-templates && tar -C "$3" -xf "$3/all.tar"'
    )
    if Host().run("sh", "-c", script, "sh", str(checkout), request.param, str(folder), timeout=120, ok=None).rc:
        pytest.skip(f"this checkout has no history back to {request.param}")
    return folder


def find_restarts(release, path, folder):
    """Return what today's kvmha would change by a restart in what the release has made of a description."""
    argv = (sys.executable, "-m", "kvmha", "cluster", "render", str(path), "--out", str(folder))
    Host().run("env", f"--chdir={release}", *argv, timeout=120)
    live = cib.parse((folder / "cib.xml").read_text())
    wanted = cib.parse(render.render_cib(cluster_yaml.read(Host(), str(path))))
    changes = difference.compare(wanted, live, ("all",), is_same_parameter=is_same_parameter).to_do()
    return [
        (each.item.id, each.act, change)
        for each in changes
        # Those are converted before the upgrade.
        if each.item.kind == RESOURCE and each.item.id not in primary_role.list_retired(live)
        for change in (each.fields if each.act == difference.CHANGE else (None,))
        if change is None or change.field in list_restarting(release, wanted.resource(each.item.id).agent)
    ]


@functools.cache
def list_restarting(release, agent):
    """Return the fields whose change is a restart: Pacemaker goes by the metadata of the agent that did the start."""
    if not agent.startswith("ocf:kvmha:"):
        return {"agent", "params.config"}
    text = Host().run(str(release / "agents" / agent.rpartition(":")[2]), "meta-data", timeout=60).out
    names = re.findall(r'<parameter name="(\w+)"[^>]* reloadable="0"', text)
    assert names
    return {"agent", *(f"params.{name}" for name in names)}


@pytest.mark.parametrize("template", TEMPLATES)
def test_a_template_restarts_nothing(release, template, tmp_path):
    assert find_restarts(release, release / f"cluster-templates/{template}/cluster.yaml", tmp_path / "out") == []


@pytest.mark.parametrize("values", VALUES, ids="-".join)
def test_unusual_values_restart_nothing(release, values, tmp_path):
    (tmp_path / "cluster.yaml").write_text(UNUSUAL.format(*values))
    assert find_restarts(release, tmp_path / "cluster.yaml", tmp_path / "out") == []


@pytest.mark.parametrize("word", ["on", "No", "TRUE"])
def test_no_parameter_restarts_for_a_word_that_yaml_takes_for_a_boolean(release, word, tmp_path):
    def format_options(agent, *taken):
        params = TABLES[f"ocf:kvmha:{agent}"].values()
        return ", ".join(f"{each.name}: {word}" for each in params if not each.choices and each.name not in taken)

    text = UNUSUAL.replace("force_stop: {0}, migration_speed: {1}", format_options("VirtualDomain", *TAKEN))
    text = text.replace("noprefixroute: {0}, arp_count: {1}", format_options("FloatingIP", "ip", "cidr_netmask", "nic"))
    (tmp_path / "cluster.yaml").write_text(text.format(word, 5))
    assert find_restarts(release, tmp_path / "cluster.yaml", tmp_path / "out") == []


@pytest.mark.parametrize("release", ["57d848e8"], indirect=True)
def test_the_facts_of_a_node_are_understood_by_a_peer_of_the_last_release(release):
    facts = examples.facts("three").nodes[0].replace(host=healthy.HOST)
    code = "import json, sys; from kvmha.policy import node_facts; node_facts.parse_node_facts(json.load(sys.stdin))"
    given = json.dumps(plain(facts))
    Host().run("env", f"--chdir={release}", sys.executable, "-c", code, given=given, timeout=60)
