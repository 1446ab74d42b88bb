"""The verbs that need no lab, file or fault of their own: each is typed on the shared cluster."""

from __future__ import annotations

import json
import re

import pytest
import yaml

from kvmha.cluster.description import cluster_yaml
from kvmha.lab.cluster_setup import NODE_FOLDER
from kvmha.tools.domain import drives, interfaces
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import stale_history
from tests.lab import lab_state, small_guests
from tests.lab.new_guests import QUICK, kvmha, remove_guests
from tests.lab.test_guest_commands import pids
from tests.lab.test_pacemaker_alerts import PORT, SINK

pytestmark = pytest.mark.covers("kvmha/cli/")

YAML = "/root/changed.yaml"

EMULATOR = "<emulator>/usr/bin/qemu-system-x86_64</emulator>"

OF_THE_SHELL_AGENT = """\
<primitive id="old" class="ocf" provider="heartbeat" type="VirtualDomain">
  <instance_attributes id="old-parameters">
    <nvpair id="old-config" name="config" value="/run/old.xml"/>
    <nvpair id="old-force_stop" name="force_stop" value="true"/>
  </instance_attributes>
  <operations>
    <op id="old-start" name="start" interval="0" timeout="90s"/>
    <op id="old-stop" name="stop" interval="0" timeout="90s"/>
    <op id="old-monitor" name="monitor" interval="30s" timeout="60s"/>
  </operations>
</primitive>
"""


def ask(cluster, line, node="n1", code=0):
    """Return what a command prints as JSON."""
    return json.loads(kvmha(cluster, node, *line.split(), "--json", code=code).out)


@pytest.fixture
def described(cluster):
    """The text of the lab's cluster.yaml; what applying it changes is undone."""
    before = lab_state.read_state(cluster.lab)
    yield cluster.run("n1", "cat", f"{NODE_FOLDER}/cluster.yaml").out
    lab_state.put_back(cluster.lab, before, lab_state.read_state(cluster.lab))


def test_a_change_of_the_description_is_shown_and_applied_and_restarts_nothing(cluster, described):
    def list_pids():
        return [cluster.qemu_pids(guest.prefers, guest.name) for guest in cluster.plan.guests]

    before = list_pids()
    cluster.lab.write_file("n1", YAML, described)
    kvmha(cluster, "n1", "cluster", "apply", YAML)
    changed = described.replace("prefers: n1", "prefers: n1\n    options: {migration_speed: 77}", 1)
    cluster.lab.write_file("n1", YAML, changed)
    assert [each["id"] for each in ask(cluster, f"cluster diff {YAML}", code=1)["to_do"]] == ["web1"]

    kvmha(cluster, "n1", "cluster", "apply", YAML)
    cluster.settled()
    assert cib.parse(cluster.run("n2", *cib.query_argv()).out).resource("web1").params["migration_speed"] == "77"
    assert (list_pids(), ask(cluster, f"cluster diff {YAML}")["to_do"]) == (before, [])
    shown = kvmha(cluster, "n3", "cluster", "show").out
    assert ("migration_speed: 77" in shown, "password: kvmha" in shown) == (True, False)


def test_the_files_that_a_node_renders_are_those_that_the_cluster_was_made_of(cluster):
    kvmha(cluster, "n2", "cluster", "render", f"{NODE_FOLDER}/cluster.yaml", "--out", "/run/rendered")
    try:
        for name in ("corosync.conf", "cib.xml", "pcs.sh"):
            cluster.run("n2", "cmp", f"/run/rendered/{name}", f"{NODE_FOLDER}/{name}")
    finally:
        cluster.run("n2", "rm", "-r", "/run/rendered")


def test_the_running_cluster_is_described(cluster):
    path = "/run/described.yaml"
    assert "applying it restarts nothing" in kvmha(cluster, "n1", "cluster", "describe", path).out
    text = cluster.run("n1", "sh", "-c", f"cat {path} && rm {path}").out
    assert [guest.name for guest in cluster_yaml.parse(text, path, needs_secrets=True).guests] == list(cluster.guests)


def test_quorum_is_what_corosync_says_and_one_node_alone_has_none(cluster):
    votes = re.search(r"Quorum: +(\d+)", cluster.run("n1", "corosync-quorumtool", "-s").out)[1]
    assert f"it has 3 of 3 votes, and {votes} are needed" in kvmha(cluster, "n1", "quorum").out
    kvmha(cluster, "n1", "quorum", "--partition", "n3", code=1)


def test_a_guest_that_runs_twice_is_found_and_the_alert_is_sent(cluster):
    """Its copies are no resource, so the cluster does nothing about them."""
    try:
        for node in ("n2", "n3"):
            cluster.run(node, "virsh", "create", "/dev/stdin", given=small_guests.diskless_definition("twin"))
        found = kvmha(cluster, "n1", "double-run", "--seconds", "8", "--json", code=1).out
    finally:
        for node in ("n2", "n3"):
            cluster.run(node, "virsh", "destroy", "twin", ok=None)
    assert small_guests.uuid_of("twin") in found
    assert "twin" in cluster.run("n1", "journalctl", "--output=cat", "KVMHA_ALERT_KIND=double-run").out


@pytest.fixture
def without_summaries(cluster):
    with cluster.lab.without_timer("kvmha-alerts.timer"):
        yield


@pytest.mark.usefixtures("without_summaries")
def test_an_alert_that_is_held_back_is_listed_and_sent_with_the_summary(cluster):
    alert = (
        "env",
        "CRM_alert_kind=node",
        "CRM_alert_node=test",
        "CRM_alert_desc=lost",
        "/usr/lib/kvmha/pacemaker-alert",
    )
    cluster.run("n1", "systemd-run", "--quiet", "--collect", "--unit=kvmha-test-sink", "python3", "-IS", "-c", SINK)
    try:
        cluster.wait("the webhook listens", lambda: cluster.run("n1", "ss", "-Hltn", "sport", f":{PORT}").out)
        cluster.lab.write_file("n1", "/etc/kvmha/alert.conf", f"webhook http://127.0.0.1:{PORT}/hook\n")
        for _ in range(2):
            cluster.run("n1", *alert)
        assert "node-lost" in kvmha(cluster, "n1", "alerts").out
        kvmha(cluster, "n1", "alerts", "--tell")
        first, summary = map(json.loads, cluster.run("n1", "cat", "/run/kvmha-test-alerts").out.splitlines())
        assert (first["kind"], "node-lost" in summary["text"]) == ("node-lost", True)
        assert kvmha(cluster, "n1", "alerts").out == "no alerts are held back\n"
    finally:
        cluster.run("n1", "systemctl", "stop", "kvmha-test-sink")
        cluster.run("n1", "rm", "-f", "/etc/kvmha/alert.conf", "/run/kvmha-test-alerts")


@pytest.fixture
def small(cluster):
    """A guest on n2 whose definition the cluster has."""
    cluster.lab.write_file("n1", "/run/small.xml", small_guests.diskless_definition("small"))
    kvmha(cluster, "n1", "guest", "add", "/run/small.xml", "prefers=n2", QUICK)
    yield
    remove_guests(cluster, "small")


@pytest.mark.usefixtures("small")
def test_a_definition_is_edited_taken_from_libvirt_and_taken_back(cluster):
    def show_title():
        return re.findall("<title>(.*)</title>", kvmha(cluster, "n3", "guest", "show", "small", "--xml").out)

    cluster.run(
        "n1", "env", "EDITOR=sed -i 's,</name>,</name><title>edited</title>,'", "kvmha", "guest", "edit", "small"
    )
    assert show_title() == ["edited"]
    assert [each["revision"] for each in ask(cluster, "guest log small")["revisions"]][:2] == [2, 1]
    kvmha(cluster, "n1", "guest", "undo", "small")
    assert show_title() == []
    cluster.run("n2", "virsh", "desc", "small", "--live", "--title", "taken")
    kvmha(cluster, "n2", "guest", "take", "small")
    assert show_title() == ["taken"]


@pytest.mark.slow(rare="a probe and a change within one maintenance")
@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("election", ["during", "after"])
def test_a_change_in_maintenance_restarts_a_probed_guest_only_after_a_warning(cluster, election):
    def elect():
        # Every release of Pacemaker answers a replaced section of nodes with an election.
        script = 'cibadmin --query --scope nodes | sed "$1" | cibadmin --replace --scope nodes --xml-pipe'
        journal = ("journalctl", "--unit=pacemaker", f"--since=@{cluster.host.wall_clock():.3f}")
        for change in ('s,<node ,&description="x" ,', 's,description="x",,'):
            cluster.run("n1", "sh", "-c", script, "sh", change)
            cluster.settled()
        assert any("S_ELECTION" in cluster.run(node, *journal).out for node in cluster.nodes)

    before = pids(cluster, "small")
    cluster.pause_management("small", "n1")
    try:
        cluster.run("n1", "crm_resource", "--refresh", "--resource", "small")
        cluster.settled()
        root = cib.parse_tree(cluster.run("n1", *cib.query_argv()).out)
        assert "small" in [entry.resource for entry in stale_history.list_probe_copies(root)]
        said = kvmha(cluster, "n1", "guest", "set", "small", "downtime_limit=500").err
        if election == "during":
            elect()
    finally:
        cluster.run("n1", "crm_resource", "--resource", "small", "--meta", "--delete-parameter", "maintenance")
    cluster.settled()
    if election == "after":
        elect()
    can_patch = cluster.plan.suite == "bookworm"
    assert ("if it holds an election" if can_patch else "once it is managed again") in said
    assert (pids(cluster, "small") == before) == (can_patch and election == "after")


def test_a_guest_gets_a_medium_and_an_interface_and_migrates_with_them(cluster):
    def read_running(node):
        xml = cluster.run(node, "virsh", "dumpxml", "small").out
        return [each.source for each in drives.list_drives(xml)], [each.mac for each in interfaces.list_interfaces(xml)]

    iso = "/run/small.iso"
    xml = drives.add_drive(small_guests.diskless_definition("small"))[0]
    cluster.lab.write_file("n1", "/run/small.xml", xml)
    for node in cluster.nodes:
        cluster.run(node, "truncate", "--size", "1M", iso)
    try:
        kvmha(cluster, "n1", "guest", "add", "/run/small.xml", "prefers=n2", QUICK)
        assert "br0" in ask(cluster, "guest bridges")["common"]
        assert ask(cluster, f"guest cdrom small {iso}")["result"] == "inserted"
        mac = ask(cluster, "guest nic small add br0")["mac"]
        assert read_running("n2") == ([iso], [mac])
        kvmha(cluster, "n1", "guest", "cdrom", "small", "--eject")
        kvmha(cluster, "n1", "migrate", "small", "n3")
        assert (read_running("n3"), ask(cluster, "guest show small")["waiting"]) == (([""], [mac]), [])
    finally:
        remove_guests(cluster, "small")
        for node in cluster.nodes:
            cluster.run(node, "rm", iso)


def test_a_guest_of_the_shell_agent_is_adopted_while_it_runs_and_given_back(cluster):
    def query_agent():
        return cib.parse(cluster.run("n1", *cib.query_argv()).out).resource("old").agent

    # The shell agent reads a definition by its lines.
    xml = small_guests.diskless_definition("old").replace("><", ">\n<")
    for node in cluster.nodes:
        cluster.lab.write_file(node, "/run/old.xml", xml.replace("<devices>", f"<devices>\n{EMULATOR}"))
    cluster.run("n1", "cibadmin", "--create", "--scope", "resources", "--xml-text", OF_THE_SHELL_AGENT)
    try:
        (node,) = cluster.settled()["old"]
        before = pids(cluster, "old")
        assert list(before) == [node]
        (adopted,) = ask(cluster, "adopt old", node)["resources"]
        assert (adopted["is_same"], adopted["is_proven"], query_agent()) == (True, True, "ocf:kvmha:VirtualDomain")
        kvmha(cluster, "n2", "adopt", "old", "--back")
        assert (query_agent(), cluster.settled()["old"]) == ("ocf:heartbeat:VirtualDomain", (node,))
        assert pids(cluster, "old") == before
    finally:
        # Deleted while it runs, what a probe has found is stopped without parameters, which the shell agent refuses.
        cluster.run("n1", "pcs", "resource", "disable", "old")
        cluster.settled()
        cluster.run("n1", "cibadmin", "--delete", "--xml-text", '<primitive id="old"/>')
        cluster.settled()


def test_the_load_of_a_guest_is_measured_on_another_node(cluster):
    load = ask(cluster, "guest load web2")
    assert (load["node"], load["memory_bytes"], load["resident_bytes"] > 0) == ("n2", 256 << 20, True)


def test_a_guest_is_exported(cluster):
    kvmha(cluster, "n1", "export", "web2", "--kubevirt", "/run/exported")
    text = cluster.run("n1", "sh", "-c", "cat /run/exported/virtual-machine.yaml && rm -r /run/exported").out
    guest = cluster.plan.guest("web2")
    domain = yaml.safe_load(text)["spec"]["template"]["spec"]["domain"]
    assert (domain["firmware"]["uuid"], domain["devices"]["interfaces"][0]["macAddress"]) == (guest.uuid, guest.mac)
