"""kvmha preflight, migrate and drain on the command line: what is refused with one sentence, and what is printed."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.cli.main import main
from kvmha.cluster.state import update_record
from kvmha.features.migration import placement_check, preflight
from kvmha.features.migration.context import MigrationContext
from kvmha.policy import placement
from kvmha.policy.hosts.processors import CpuComparison
from kvmha.policy.maintenance import update_run
from kvmha.policy.maintenance.update_run import NodeUpdate, UpdateRun
from kvmha.policy.migration_preflight import SchedulerPlacement
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.store import decision_reader
from kvmha.tools.network import network_path
from kvmha.tools.pacemaker import cib, crm_attribute, crm_mon, crm_resource
from tests.fakes import UNREACHABLE, FakeHost, FakeLibvirt

MOVABLE = """\
<domain type='kvm'><name>web1</name><uuid>3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01</uuid>
<os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type></os><devices/></domain>"""
TIED = MOVABLE.replace("<devices/>", "<devices><shmem name='s'/></devices>")
FREE = MOVABLE.replace("<devices/>", "<devices><disk type='network'><source name='rbd/x'/></disk></devices>")
CIB = """\
<cib validate-with="pacemaker-3.9" epoch="5" num_updates="0" admin_epoch="0"><configuration><crm_config/><nodes/>
<resources><primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"><instance_attributes id="i">
<nvpair id="i-c" name="config" value="/etc/web1.xml"/></instance_attributes></primitive>
<primitive id="vip" class="ocf" provider="kvmha" type="FloatingIP"/></resources><constraints/></configuration></cib>"""
STATUS = """\
<pacemaker-result><summary><current_dc present="true" with_quorum="true"/></summary><nodes>
<node name="n1" online="true" standby="false" unclean="false"/>
<node name="n2" online="{online}" standby="{standby}" unclean="false"/></nodes>
<resources><resource id="web1" resource_agent="ocf:kvmha:VirtualDomain" role="Started" active="true" failed="false">
<node name="n1"/></resource></resources></pacemaker-result>"""


@pytest.fixture
def host():
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    host.files["/etc/web1.xml"] = MOVABLE.encode()
    host.commands[cib.query_argv()] = CIB
    host.commands[crm_mon.ARGV] = STATUS.format(online="true", standby="false")
    host.commands[network_path.lookup_argv("n2")] = (2, "", "")
    return host


@pytest.fixture
def libvirt(host, monkeypatch):
    """Return a libvirt that answers on no node."""
    fake = FakeLibvirt(host)
    fake.trouble[""] = UNREACHABLE
    monkeypatch.setattr("kvmha.actions.guest_config.guest_resource.Libvirt", lambda host, uri, left: fake)
    monkeypatch.setattr(
        "kvmha.features.migration.placement_check.predict_placement", lambda *_words: SchedulerPlacement()
    )
    return fake


def refused(host, capsys, *words):
    code = main(list(words), host)
    printed = capsys.readouterr()
    assert (code, printed.out) == (2, "")
    assert printed.err.startswith("kvmha: ")
    return printed.err[len("kvmha: ") :].strip().removesuffix("; nothing was changed" * (words[0] != "preflight"))


@pytest.mark.parametrize("verb", ["migrate", "preflight"])
@pytest.mark.parametrize("name", ["web9", "vip", ""])
def test_what_is_no_guest_is_refused(host, capsys, verb, name):
    message = refused(host, capsys, verb, name or "''")
    assert message == f"no such guest: {name or repr(name)} (guests: web1)"


@pytest.mark.parametrize(
    "container",
    [
        '<primitive id="shop" class="ocf" provider="heartbeat" type="podman"/>',
        '<bundle id="shop"><podman image="localhost/shop:1"/></bundle>',
    ],
)
def test_a_container_is_refused_with_the_reason(host, capsys, container):
    host.commands[cib.query_argv()] = CIB.replace("</resources>", f"{container}</resources>")
    assert refused(host, capsys, "migrate", "shop", "n2") == (
        "shop: a container cannot migrate while it runs: Pacemaker only restarts it "
        "(pcs resource move shop stops it, and starts it on another node)"
    )


def test_a_node_that_is_none_is_refused(host, capsys):
    wanted = "no such node: n9 (nodes: n1, n2)"
    assert refused(host, capsys, "migrate", "web1", "n9") == wanted
    assert refused(host, capsys, "preflight", "web1", "--to", "n9") == wanted
    assert refused(host, capsys, "drain", "n9") == wanted
    assert refused(host, capsys, "undrain", "n9") == wanted


@pytest.mark.parametrize("verb", ["migrate", "preflight"])
def test_a_target_is_named_in_either_way_and_once(host, capsys, verb):
    wanted = "no such node: n9 (nodes: n1, n2)"
    for words in (["n9"], ["--to", "n9"], ["n9", "--to", "n9"]):
        assert refused(host, capsys, verb, "web1", *words) == wanted
    assert (
        refused(host, capsys, verb, "web1", "n2", "--to", "n1") == "two targets given: n2 and --to n1 (name only one)"
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (MOVABLE, ""),
        (MOVABLE.replace("web1", "db1"), "has a /etc/web1.xml that defines db1"),
        (None, "has no /etc/web1.xml"),
    ],
    ids=["its-own", "another-guests", "missing"],
)
def test_a_preflight_asks_the_target_for_the_definition(host, monkeypatch, text, message):
    here = FakeLibvirt(host)
    there = FakeLibvirt(FakeHost())
    monkeypatch.setattr("kvmha.actions.guest_config.guest_resource.Libvirt", here)
    there.host.files["/etc/web1.xml"] = FileNotFoundError(2, "") if text is None else text.encode()
    sight = MigrationContext(host)
    guest = GuestResource(sight, "web1")
    here.elsewhere[migration_parameters.peer_uri(guest, "n2")] = there
    found = preflight._definition_error(guest, "n2")
    assert found.startswith(message) if message else found == ""


def test_a_guest_that_is_there_already_is_refused(host, capsys):
    assert refused(host, capsys, "migrate", "web1", "n1") == "web1: already runs on n1"


@pytest.mark.parametrize(
    ("state", "message"),
    [
        ({"online": "true", "standby": "true"}, "n2 is in standby (kvmha undrain n2)"),
        ({"online": "false", "standby": "false"}, "not online"),
    ],
)
def test_a_target_that_takes_no_guests_is_refused(host, libvirt, capsys, state, message):
    host.commands[crm_mon.ARGV] = STATUS.format(**state)
    assert message in refused(host, capsys, "migrate", "web1", "n2")


def test_a_node_that_is_off_is_not_waited_for(host, libvirt, capsys):
    host.commands[crm_mon.ARGV] = STATUS.format(online="false", standby="false")
    asked = libvirt.calls
    assert refused(host, capsys, "migrate", "web1", "n2").startswith("n2 is not online in the cluster (bring n2 back")
    assert asked.count("versions") == 1, "of the source alone"
    assert network_path.lookup_argv("n2") not in host.ran


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        pytest.param('failed="false"', 'failed="false" managed="false"', "web1: not managed", id="guest"),
        pytest.param('<node name="n2"', '<node name="n2" maintenance="true"', "n2 is in maintenance", id="target"),
    ],
)
def test_what_the_cluster_leaves_alone_is_not_moved(host, libvirt, capsys, old, new, message):
    shown = STATUS.format(online="true", standby="false")
    host.commands[crm_mon.ARGV] = shown.replace(old, new)
    assert message in refused(host, capsys, "migrate", "web1", "n2")
    host.commands[crm_mon.ARGV] = shown.replace('failed="false"', 'failed="false" managed="false" blocked="true"')
    assert "not managed" not in refused(host, capsys, "migrate", "web1", "n2")


def test_a_guest_that_is_on_its_way_already_is_not_moved(host, libvirt, capsys):
    """Two people, or a person and the cluster: the second command would have the cluster probe it again, half over."""
    shown = STATUS.format(online="true", standby="false")
    host.commands[crm_mon.ARGV] = shown.replace('failed="false"', 'failed="false" pending="Migrating"')
    assert "web1 is already migrating to another node" in refused(host, capsys, "migrate", "web1", "n2")


def test_huge_pages_of_the_usual_size_are_not_sought_in_ordinary_memory(host, libvirt, capsys, monkeypatch):
    """<hugepages/> alone, as most have it."""
    asked = []
    xml = MOVABLE.replace("<os>", "<memory unit='GiB'>16</memory><memoryBacking><hugepages/></memoryBacking><os>")
    libvirt.trouble.clear()
    answers = {
        "free_memory_mib": 4096.0, "free_pages_mib": {2048: 16384.0}, "compare_cpu": CpuComparison(),
        "missing_machine_type": "", "links": None, "active_networks": (), "count_migrations": 0, "live_definition": xml,
    }  # fmt: skip
    for name, answer in answers.items():
        monkeypatch.setattr(libvirt, name, lambda *words, a=answer: (asked.append(words), a)[1], raising=False)
    monkeypatch.setattr("kvmha.features.migration.context.MigrationContext.steal_percent", lambda _sight, _node: None)
    libvirt.run_guest("web1", "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01")
    main(["preflight", "web1", "--to", "n2", "--no-probe", "--json"], host)
    (target,) = json.loads(capsys.readouterr().out)["targets"]
    assert ((2048,),) in asked
    assert [reason["code"] for reason in target["reasons"] if "short" in reason["code"]] == []


def test_a_node_that_is_drained_already_and_one_that_is_not(host, capsys):
    assert "not in standby" in refused(host, capsys, "undrain", "n2")
    host.commands[crm_mon.ARGV] = STATUS.format(online="true", standby="true")
    assert "already in standby (kvmha undrain n2 ends that)" in refused(host, capsys, "drain", "n2")
    root = cib.parse_tree(CIB)
    nodes = (NodeUpdate(node="n2", phase=update_run.INSTALLING),)
    update_record.write(root, UpdateRun(began_at=1000.0, runner="n1", state=update_run.RUNNING, nodes=nodes))
    host.commands[cib.query_argv()] = cib.format_tree(root)
    assert "already in standby (kvmha update status shows" in refused(host, capsys, "drain", "n2")
    host.commands[crm_mon.ARGV] = STATUS.format(online="false", standby="false")
    assert "n2: offline" in refused(host, capsys, "drain", "n2")


def test_without_a_cluster_it_says_so(host, capsys):
    host.commands[crm_mon.ARGV] = (crm_mon.DISCONNECTED, "", "")
    assert "no cluster answers" in refused(host, capsys, "migrate", "web1")


def test_what_a_preflight_found_is_written_down(host, libvirt, capsys):
    assert main(["preflight", "web1"], host) == 1
    assert "web1 to n2: cannot migrate" in capsys.readouterr().out
    (entry,) = decision_reader.read_entries(host)
    assert (entry.kind, entry.subject, entry.guests) == ("preflight", "preflight web1 n2", ("web1",))
    assert main(["replay", entry.id], host) == 0


@pytest.mark.parametrize(("xml", "code", "verdict"), [(MOVABLE, 0, "live"), (TIED, 1, "cold")])
def test_a_definition_is_judged_without_a_cluster(host, capsys, xml, code, verdict):
    host.files["/tmp/x.xml"] = xml.encode()
    assert main(["preflight", "--domain-xml", "/tmp/x.xml", "--json"], host) == code
    assert json.loads(capsys.readouterr().out)["verdict"] == verdict
    assert main(["preflight", "--domain-xml", "/tmp/x.xml"], host) == code
    assert "/tmp/x.xml: can migrate" in capsys.readouterr().out
    assert host.ran == []


def test_what_allows_a_live_move_is_told_of_a_definition_too(host, capsys):
    host.files["/tmp/x.xml"] = FREE.encode()
    assert main(["preflight", "--domain-xml", "/tmp/x.xml"], host) == 0
    assert "    allows: rbd/x is reached over the network by both nodes\n" in capsys.readouterr().out


def test_a_definition_that_is_none_is_refused(host, capsys):
    assert refused(host, capsys, "preflight", "--domain-xml", "/none") == "/none: No such file or directory"
    host.files["/tmp/x.xml"] = b"<network/>"
    assert "/tmp/x.xml: not a domain definition" in refused(host, capsys, "preflight", "--domain-xml", "/tmp/x.xml")
    host.files["/tmp/x.xml"] = b"<domain><devices/></domain>"
    assert "it has no <name>" in refused(host, capsys, "preflight", "--domain-xml", "/tmp/x.xml")
    assert "name a guest" in refused(host, capsys, "preflight")
    assert "--domain-xml: takes no target" in refused(
        host, capsys, "preflight", "--domain-xml", "/tmp/x.xml", "--to", "n2"
    )


def test_where_a_size_is_not_known_placement_forbids_nothing():
    host = placement.HostCapacity(name="n1", memory_mib=4096)
    guest = placement.GuestDemand(name="web1", memory_mib=512, node="n1")
    assert placement_check.has_all_sizes(placement.PlacementCluster(hosts=(host,), guests=(guest,)))
    assert not placement_check.has_all_sizes(
        placement.PlacementCluster(hosts=(host.replace(memory_mib=None),), guests=(guest,))
    )
    assert not placement_check.has_all_sizes(
        placement.PlacementCluster(hosts=(host,), guests=(guest.replace(memory_mib=None),))
    )


ON_DRBD = CIB.replace(
    "</resources><constraints/>",
    '<clone id="r1-clone"><primitive id="r1" class="ocf" provider="kvmha" type="DRBD"><instance_attributes id="p">'
    '<nvpair id="p-r" name="drbd_resource" value="r1"/></instance_attributes></primitive></clone></resources>'
    '<constraints><rsc_colocation id="c" rsc="web1" with-rsc="r1-clone" score="INFINITY"/></constraints>',
)
SCORES = (
    '</resources><node_attributes><node name="n2"><attribute name="drbd-promotion-score-r1" value="{0}"/></node>'
    "</node_attributes></pacemaker-result>"
)


@pytest.mark.parametrize(
    ("score", "message"),
    [
        ("10000", "r1: connected, and UpToDate on n2"),
        ("1000", "r1: not connected to n2"),
        ("10", "r1: not known to be UpToDate on n2"),
        ("INFINITY", "r1: not known to be UpToDate on n2"),
    ],
)
def test_from_a_node_that_is_neither_source_nor_target_promotion_scores_tell_of_the_disk(
    host, libvirt, capsys, score, message
):
    host.files["/proc/sys/kernel/hostname"] = b"n3\n"
    host.commands[cib.query_argv()] = ON_DRBD
    shown = STATUS.format(online="true", standby="false").replace("</nodes>", '<node name="n3" online="true"/></nodes>')
    host.commands[crm_mon.ARGV] = shown.replace("</resources></pacemaker-result>", SCORES.format(score))
    main(["preflight", "web1", "--to", "n2", "--json"], host)
    (target,) = json.loads(capsys.readouterr().out)["targets"]
    assert any(message in reason["said"] for reason in target["reasons"])


def test_a_dry_run_of_undrain_leaves_the_node_in_standby(host, capsys, monkeypatch):
    assert "not in standby" in refused(host, capsys, "undrain", "n2", "--dry-run")
    host.commands[crm_mon.ARGV] = STATUS.format(online="true", standby="true")
    end_standby = crm_attribute.standby_argv("n2", is_on=False)
    host.commands[end_standby] = ""
    monkeypatch.setattr(crm_resource, "wait_idle", lambda _host, timeout: None)
    for words in (("--dry-run",), ()):
        assert main(["undrain", "n2", "--json", *words], host) == 0
        assert json.loads(capsys.readouterr().out) == {"node": "n2", "runs": [], "dry_run": bool(words)}
        assert (end_standby in host.ran) == (not words)


@pytest.mark.parametrize("words", [("migrate", "web1", "n2"), ("drain", "n1")])
def test_a_dry_run_is_refused_alike_and_records_nothing(host, libvirt, words):
    assert main([*words, "--dry-run"], host) == 2
    assert list(decision_reader.read_entries(host)) == []
    assert main(list(words), host) == 2
    assert list(decision_reader.read_entries(host)) != []


@pytest.mark.parametrize("words", [("migrate", "web1", "n2"), ("drain", "n1")])
def test_a_dry_run_prints_its_plan_as_json_and_records_no_prediction(host, libvirt, capsys, monkeypatch, words):
    xml = MOVABLE.replace("<os>", "<memory unit='GiB'>1</memory><os>")
    host.commands[cib.query_argv()] = CIB.replace(
        "</instance_attributes>",
        '</instance_attributes><meta_attributes id="m"><nvpair id="a" name="allow-migrate" value="true"/>'
        "</meta_attributes>",
    )
    libvirt.trouble.clear()
    answers = {
        "free_memory_mib": 4096.0, "free_pages_mib": {}, "compare_cpu": CpuComparison(), "missing_machine_type": "",
        "links": None, "active_networks": (), "count_migrations": 0, "live_definition": xml, "read_file": xml.encode(),
    }  # fmt: skip
    for name, answer in answers.items():
        monkeypatch.setattr(FakeLibvirt, name, lambda *_words, a=answer, **_options: a, raising=False)
    monkeypatch.setattr("kvmha.actions.guest_config.guest_resource.Libvirt", libvirt)
    monkeypatch.setattr("kvmha.features.migration.context.MigrationContext.steal_percent", lambda _context, _node: None)
    libvirt.run_guest("web1", "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01")
    before = dict(host.files)
    assert main([*words, "--dry-run", "--no-probe", "--json"], host) == 0
    assert json.loads(capsys.readouterr().out)["dry_run"] is True
    assert host.files == before
