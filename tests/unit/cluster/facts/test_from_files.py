"""Files that a guest needs to start: which of them a node has to have before the guest comes."""

from __future__ import annotations

from xml.sax.saxutils import quoteattr

import pytest

from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.facts.records import definition_path
from kvmha.policy.guests import start_files
from kvmha.policy.hosts.node_facts import GuestDefinition, NodeFacts
from kvmha.store.attributes import START_FILES

PATH = "/etc/kvmha/guests/web1.xml"
LACKING = NodeFacts(node="n2", definitions=(GuestDefinition(path=PATH, missing=("/srv/web1.img",)),))

GUEST = f"""<primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"><instance_attributes id="web1-i">
<nvpair id="web1-config" name="config" value="{PATH}"/></instance_attributes></primitive>"""
DISK = '<primitive id="disk" class="ocf" provider="heartbeat" type="{}"/>'
ORDER = '<rsc_order id="o" first="{}" then="web1"/>'
SETS = """<rsc_colocation id="c" score="INFINITY"><resource_set id="s1"><resource_ref id="web1"/></resource_set>
<resource_set id="s2"><resource_ref id="disk"/></resource_set></rsc_colocation>"""


def cib(resources, constraints=""):
    return (
        '<cib><configuration><crm_config/><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>'
        f"<resources>{resources}</resources><constraints>{constraints}</constraints></configuration><status/></cib>"
    )


@pytest.mark.parametrize(
    ("resources", "constraints", "is_missed"),
    [
        (GUEST, "", True),
        (GUEST + DISK.format("Filesystem"), "", True),
        (GUEST + DISK.format("IPaddr2"), ORDER.format("disk"), True),
        (GUEST + DISK.format("Filesystem"), ORDER.format("disk"), False),
        (f'{GUEST}<clone id="disks">{DISK.format("LVM-activate")}</clone>', ORDER.format("disks"), False),
        (f'<group id="all">{DISK.format("Filesystem")}{GUEST}</group>', "", False),
        (GUEST + DISK.format("Filesystem"), SETS, False),
    ],
    ids=["alone", "beside", "after-an-address", "after-a-file-system", "after-a-clone", "in-a-group", "in-sets"],
)
def test_a_file_that_the_cluster_brings_with_the_guest_is_not_missed(resources, constraints, is_missed):
    (guest,) = facts_from_files(cib=cib(resources, constraints), nodes=(LACKING,)).guests
    assert guest.missing == ({"n2": ("/srv/web1.img",)} if is_missed else {})


NOW = 1_800_000_000.0


STATE = """<node_state id="{node}" uname="{node}"><transient_attributes id="{node}"><instance_attributes id="s">
<nvpair id="r" name="{name}" value={report}/></instance_attributes></transient_attributes></node_state>"""
NO_DEFINITION = (GuestDefinition(path=PATH, error="gone", missing=(PATH,)),)
UNREADABLE = (GuestDefinition(path=PATH, error="Permission denied"),)


def reporting(*nodes, at=NOW, missing=("/srv/seed.iso",), guest="web1"):
    """Return the state of nodes that report what the guest lacks there."""
    report = quoteattr(start_files.format_report({guest: missing}, at=at))
    states = "".join(STATE.format(node=node, name=START_FILES.place, report=report) for node in nodes)
    return f"<status>{states}</status>"


@pytest.mark.parametrize(
    ("status", "nodes", "missing"),
    [
        (reporting("n1", "n2"), (), {"n1": ("/srv/seed.iso",), "n2": ("/srv/seed.iso",)}),
        (reporting("n1", missing=()), (), {"n1": ()}),
        (reporting("n1", guest="web2"), (), {}),
        (reporting("n1", at=NOW - 7 * 86400), (), {}),
        (reporting("n1", "n2"), (LACKING,), {"n1": ("/srv/seed.iso",), "n2": ("/srv/web1.img",)}),
        ("<status/>", (NodeFacts(node="n2", definitions=NO_DEFINITION),), {"n2": (PATH,)}),
        ("<status/>", (NodeFacts(node="n2", definitions=UNREADABLE),), {}),
        ("<status/>", (NodeFacts(node="", definitions=NO_DEFINITION),), {}),
    ],
    ids=["all", "nothing-missing", "not-looked-at", "old", "seen-now", "no-definition", "unreadable",
         "a-folder-of-definitions"],
)  # fmt: skip
def test_what_nodes_report_counts_where_nobody_has_just_looked(status, nodes, missing):
    (guest,) = facts_from_files(cib=cib(GUEST).replace("<status/>", status), nodes=nodes, now=NOW).guests
    assert guest.missing == missing


def test_what_the_cluster_mounts_is_not_missed_whatever_a_node_reports():
    text = cib(GUEST + DISK.format("Filesystem"), ORDER.format("disk")).replace("<status/>", reporting("n1"))
    (guest,) = facts_from_files(cib=text, now=NOW).guests
    assert guest.missing == {}


@pytest.mark.parametrize(
    ("params", "path"),
    [
        ({"config": "/a.xml"}, "/a.xml"),
        ({"domain": "web1"}, "/etc/libvirt/qemu/web1.xml"),
        ({"domain": "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"}, ""),
        ({"domain": "web1", "hypervisor": "qemu:///session"}, ""),
        ({"domain": "web1", "definition": "cluster"}, "the cluster's definition of web1"),
        ({}, ""),
    ],
    ids=["config", "domain", "uuid", "session", "cluster", "neither"],
)
def test_the_definition_of_a_guest_is_found_by_its_parameters(params, path):
    assert definition_path(params) == path
