"""kvmha status beside Pacemaker's own scheduler: what that cannot start is bad, with the reason."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml
from kvmha.cluster.state import stopped_resources
from kvmha.features.apply import apply_plan, apply_steps
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import UNCOUNTED
from kvmha.tools.pacemaker import cib, crm_simulate
from kvmha.tools.pacemaker.cib import difference, editor

pytestmark = pytest.mark.pacemaker_tools

HOST = Host()
RECORDED = Path(__file__).parent / "recorded/pacemaker-2.1.5/cluster"
COUNTS = {"placement-strategy": "balanced"}

DUMMY = '<primitive id="{0}" class="ocf" provider="pacemaker" type="Dummy"/>'


@pytest.fixture
def ask(tmp_path, capsys):
    """Return a function that changes the recorded cluster, lets the scheduler bring it to rest, and asks the status."""
    if HOST.which("crm_simulate") is None:
        pytest.skip("not installed: crm_simulate (apt install pacemaker-cli-utils)")

    def asked(resources="", constraints="", properties=None, **blocks):
        root = cib.parse_tree((RECORDED / "well.cib.xml").read_text())
        for key, value in (properties or {}).items():
            editor.set_value(root, editor.find_or_add_section(root, "crm_config"), "cluster_property_set", key, value)
        for tag, text in (("resources", resources), ("constraints", constraints)):
            for each in cib.parse_tree(f"<cib><configuration>{text}</configuration></cib>").find("configuration"):
                editor.find_or_add_section(root, tag).append(each)
        for name, values in blocks.items():
            for tag, pairs in values.items():
                for key, value in pairs.items():
                    editor.set_value(root, editor.find_element(root, name), tag, key, value)
        before = tmp_path / "before.xml"
        after = tmp_path / "after.xml"
        before.write_text(cib.format_tree(root))
        for _ in range(3):
            HOST.run("crm_simulate", "-x", str(before), "-S", "-O", str(after), timeout=60)
            before, after = after, before
        code = main(
            ["status", "--cib", str(before), "--corosync-conf", str(RECORDED / "corosync.conf"), "--json"], HOST
        )
        answer = json.loads(capsys.readouterr().out)
        level, said = next(
            ((each["level"], each["said"]) for each in answer["points"] if each["name"] == "resources"), ("well", "")
        )
        return code, level, said, {each["name"]: each["state"] for each in answer["guests"]}

    return asked


def test_the_cluster_as_recorded_runs_all_that_should(ask):
    assert ask()[1:3] == ("well", "")


@pytest.mark.parametrize("name", ["host_memory", "cpu", "anything"])
def test_a_guest_that_takes_what_no_node_offers(ask, name):
    code, level, said, states = ask(properties=COUNTS, web1={"utilization": {name: "256"}})
    assert (code, level, states["web1"]) == (1, "bad", "stopped")
    assert f"short of 256 of the utilization {name}" in said


def test_what_an_application_would_leave_down_is_foretold_with_the_reason():
    if HOST.which("crm_simulate") is None:
        pytest.skip("not installed: crm_simulate (apt install pacemaker-cli-utils)")
    root = cib.parse_tree((RECORDED / "well.cib.xml").read_text())
    assert stopped_resources.predict_stopped(HOST, cib.format_tree(root)) == {}
    for key, value in COUNTS.items():
        editor.set_value(root, editor.find_or_add_section(root, "crm_config"), "cluster_property_set", key, value)
    editor.set_value(root, editor.find_element(root, "web1"), "utilization", "host_memory", "256")
    found = stopped_resources.predict_stopped(HOST, cib.format_tree(root))
    assert "n1: short of 256 of the utilization host_memory for web1" in found["web1"]
    # The address follows the guest.
    assert {*found} == {"web1", "vip"}
    for node in root.iterfind("configuration/nodes/node"):
        editor.set_value(root, node, "utilization", "host_memory", str(UNCOUNTED), block=f"u-{node.get('id')}")
    assert stopped_resources.predict_stopped(HOST, cib.format_tree(root)) == {}


@pytest.mark.parametrize("sizes", ["memory: 2048", "vcpu: 4", "memory: 2048, vcpu: 4"])
def test_no_step_of_an_application_disturbs_guests_with_the_shell_agents_utilization(sizes):
    if HOST.which("crm_simulate") is None:
        pytest.skip("not installed: crm_simulate (apt install pacemaker-cli-utils)")
    live = cib.parse_tree((RECORDED / "well.cib.xml").read_text())
    for guest in ("web1", "web2", "web3"):
        for name, value in (("cpu", "1"), ("hv_memory", "256"), ("host_memory", "256")):
            editor.set_value(live, editor.find_element(live, guest), "utilization", name, value)
    nodes = "".join(
        f"  - {{name: n{n}, addresses: [10.77.0.1{n}], fencing: {{agent: fence_ipmilan}}, {sizes}}}\n"
        for n in (1, 2, 3)
    )
    wanted = apply_plan.render_wanted(cluster_yaml.parse(f"cluster: demo\nnodes:\n{nodes}", ""))
    for choose in (apply_steps._fencing_differences, apply_steps._other_differences):
        compared = difference.compare(wanted.cib(), cib.parse(cib.format_tree(live)))
        apply_plan.apply_differences(live, wanted, compared, choose(compared))
        text = cib.format_tree(live)
        assert cib.parse(text).properties["placement-strategy"] == "balanced"
        assert crm_simulate.simulate(HOST, text).disruptions("web1", "web2", "web3", "vip") == ()


GROUP = f'<group id="g">{DUMMY.format("a")}{DUMMY.format("b")}{DUMMY.format("c")}</group>'
BUNDLE = f'<bundle id="b"><podman image="i" replicas="2"/><network control-port="9999"/>{DUMMY.format("a")}</bundle>'
CLONE = f'<clone id="c">{DUMMY.format("a")}</clone>'
BANNED = "".join(f'<rsc_location id="ban-{{0}}-{n}" rsc="{{0}}" node="n{n}" score="-INFINITY"/>' for n in (1, 2, 3))
DISABLED = {"meta_attributes": {"target-role": "Stopped"}}
UNMANAGED = {"meta_attributes": {"is-managed": "false"}}


@pytest.mark.parametrize(
    ("change", "level", "said"),
    [
        pytest.param({"web1": DISABLED}, "well", "", id="disabled"),
        pytest.param({"resources": GROUP, "a": DISABLED}, "well", "", id="group-behind-a-disabled-member"),
        pytest.param({"resources": GROUP, "g": DISABLED}, "well", "", id="disabled-group"),
        pytest.param({"resources": CLONE, "c": DISABLED}, "well", "", id="disabled-clone"),
        pytest.param({"resources": GROUP}, "well", "", id="group"),
        pytest.param({"resources": BUNDLE}, "well", "", id="bundle"),
        pytest.param({"resources": CLONE}, "well", "", id="clone"),
        pytest.param(
            {"resources": CLONE, "c": {"meta_attributes": {"clone-max": "2"}}}, "well", "", id="clone-of-two"
        ),
        pytest.param(
            {"resources": GROUP, "constraints": BANNED.format("b")}, "bad", "c: it cannot run without b", id="banned"
        ),
        pytest.param(
            {"resources": DUMMY.format("a"),
             "constraints": '<rsc_colocation id="w" rsc="a" with-rsc="web1" score="INFINITY"/>', "web1": DISABLED},
            "well", "", id="beside-a-disabled-one",
        ),
        pytest.param(
            {"resources": DUMMY.format("a"),
             "constraints": '<rsc_order id="o" first="web1" then="a"/>', "web1": DISABLED},
            "well", "", id="after-a-disabled-one",
        ),
        pytest.param(
            {"constraints": '<rsc_ticket id="t" rsc="web1" ticket="site" loss-policy="stop"/>'}, "well", "", id="ticket"
        ),
    ],
)  # fmt: skip
def test_what_the_configuration_keeps_stopped_is_told_from_what_it_cannot_start(ask, change, level, said):
    _code, seen, text, _states = ask(**change)
    assert (seen, said in text) == (level, True), text
