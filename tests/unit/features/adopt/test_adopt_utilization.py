"""What the shell agent writes of a guest's size, and what becomes of it: no guest takes what no node offers."""

from __future__ import annotations

import json

import pytest

from kvmha.features.adopt import adopt_plan, adopt_steps
from kvmha.policy.cluster.adoption import TO_SHELL
from kvmha.store.files import ORIGINALS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor
from tests.fakes import FakeHost
from tests.unit.features.adopt.adopt_cluster import CLUSTER, KNOWN, changed, make

WRITTEN = {"cpu": "1", "host_memory": "256", "hv_memory": "256"}
OURS = {"cpu": "1", "hv_memory": "256"}
SHELL_NAMES = KNOWN["ocf:heartbeat:VirtualDomain"] | {
    "autoset_utilization_cpu", "autoset_utilization_host_memory", "autoset_utilization_hv_memory",
}  # fmt: skip


def cluster(guest, offers=None, strategy="", **params):
    """Return a cluster with a guest that takes this, and nodes that offer that."""
    root = cib.parse_tree(
        CLUSTER.replace("<nodes/>", '<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>')
    )
    web1 = editor.find_element(root, "web1")
    for tag, values in (("utilization", guest), ("instance_attributes", params)):
        for name, value in values.items():
            editor.set_value(root, web1, tag, name, value)
    for node in root.iterfind("configuration/nodes/node"):
        for name, value in (offers or {}).items():
            editor.set_value(root, node, "utilization", name, value)
    if strategy:
        editor.set_value(
            root,
            editor.find_or_add_section(root, "crm_config"),
            "cluster_property_set",
            "placement-strategy",
            strategy,
            block="c",
        )
    return cib.format_tree(root)


def taken(text):
    return dict(cib.parse(text).resource("web1").utilization)


@pytest.mark.parametrize(
    ("guest", "offers", "strategy", "wanted"),
    [
        pytest.param(WRITTEN, {}, "", OURS, id="nothing-is-counted"),
        pytest.param({"host_memory": "256"}, {}, "", {"hv_memory": "256"}, id="host-memory-alone"),
        pytest.param({**WRITTEN, "disk": "3"}, {}, "", {**OURS, "disk": "3"}, id="what-people-wrote-stays"),
        pytest.param(
            WRITTEN, {"host_memory": "9000", "cpu": "8", "hv_memory": "0"}, "balanced",
            {"cpu": "1", "host_memory": "256"}, id="as-NodeUtilization-offers-with-KVM",
        ),
        pytest.param(WRITTEN, {"hv_memory": "9000"}, "utilization", {"hv_memory": "256"}, id="memory-alone-is-offered"),
        pytest.param(
            WRITTEN, {"hv_memory": "9000", "cpu": "8", "host_memory": "1000000000"}, "balanced", OURS,
            id="a-cluster-made-by-apply",
        ),
    ],
)  # fmt: skip
def test_forth_a_guest_takes_what_ours_count_and_back_what_it_had(guest, offers, strategy, wanted):
    before = cluster(guest, offers, strategy)
    plan = make(before)
    ours = changed(before, (adopt_plan.replace_agents, plan))
    assert taken(ours) == wanted
    assert cib.parse(changed(ours, (adopt_plan.restore_agents, plan))) == cib.parse(before)
    if strategy:
        return
    (swap,) = plan.swaps
    back = adopt_plan.make_plan(
        cib.parse(ours), ("web1",), TO_SHELL, KNOWN.get, {"web1": (swap.old_agent, swap.old_params)},
        {"web1": swap.old_utilization},
    )  # fmt: skip
    assert cib.parse(changed(ours, (adopt_plan.replace_agents, back))) == cib.parse(before)


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_back_the_shell_agent_does_not_write_what_no_node_offers(is_interrupted):
    known = {**KNOWN, "ocf:heartbeat:VirtualDomain": SHELL_NAMES}.get
    shell = cluster(WRITTEN, {"hv_memory": "9000", "cpu": "8"}, "balanced")
    left = changed(shell, (adopt_plan.start_maintenance if is_interrupted else adopt_plan.replace_agents, make(shell)))
    plan = adopt_plan.make_plan(cib.parse(left), ("web1",), TO_SHELL, known, {}, {"web1": WRITTEN})
    after = cib.parse(changed(left, (adopt_plan.replace_agents, plan))).resource("web1")
    assert after.agent == "ocf:heartbeat:VirtualDomain"
    assert after.utilization == OURS
    assert after.params["autoset_utilization_host_memory"] == "false"
    assert not {"autoset_utilization_cpu", "autoset_utilization_hv_memory"} & {*after.params}
    assert any("no node offers host_memory" in note for note in plan.swaps[0].notes)


def test_what_the_agent_was_told_to_write_it_writes_under_the_name_that_counts():
    before = cluster(WRITTEN, autoset_utilization_host_memory="true")
    params = cib.parse(changed(before, (adopt_plan.replace_agents, make(before)))).resource("web1").params
    assert (params.get("autoset_utilization_hv_memory"), "autoset_utilization_host_memory" in params) == ("true", False)


def test_what_an_earlier_version_wrote_down_is_read():
    host = FakeHost()
    old = {"resource": "web1", "agent": "ocf:heartbeat:VirtualDomain", "params": {"config": "/a.xml"}}
    host.files[f"{ORIGINALS.path}/web1.json"] = json.dumps(old).encode()
    host.files[f"{ORIGINALS.path}/web2.json"] = json.dumps({**old, "resource": "web2", "utilization": WRITTEN}).encode()
    assert adopt_steps.read_originals(host) == dict.fromkeys(("web1", "web2"), (old["agent"], old["params"]))
    assert adopt_steps.read_original_utilization(host) == {"web2": WRITTEN}
