"""What an adoption changes, and the XML of a resource after each of its steps."""

from __future__ import annotations

import pytest

from kvmha.errors import UserError
from kvmha.features.adopt import adopt_plan
from kvmha.policy.cluster.adoption import ADOPTING, TO_KVMHA, TO_SHELL
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor
from tests.unit.features.adopt.adopt_cluster import CLUSTER, changed, make


@pytest.mark.parametrize(
    "around",
    [
        pytest.param('<clone id="r0-clone">{meta}{r0}</clone>', id="clone"),
        pytest.param('<master id="r0-clone">{r0}</master>', id="master-of-1.1"),
        pytest.param('<clone id="r0-clone">{meta}<group id="r0-group">{r0}</group></clone>', id="group-in-clone"),
    ],
)
def test_a_replica_stays_in_its_promotable_clone(around):
    meta = """<meta_attributes id="r0-m"><nvpair id="r0-p" name="promotable" value="true"/></meta_attributes>"""
    r0 = """<primitive id="r0" class="ocf" provider="linbit" type="drbd"><instance_attributes id="r0-i">
        <nvpair id="r0-r" name="drbd_resource" value="r0"/></instance_attributes></primitive>"""
    text = CLUSTER.replace("<resources>", f"<resources>{around.format(meta=meta, r0=r0)}")
    plan = make(text, ("r0",))
    assert plan.refusals == ()
    seen = cib.parse(
        changed(
            text,
            (adopt_plan.start_maintenance, plan),
            (adopt_plan.replace_agents, plan),
            (adopt_plan.end_maintenance, plan),
        )
    )
    assert (seen.resource("r0").agent, seen.resource("r0-clone").is_promotable) == ("ocf:kvmha:DRBD", True)


def test_only_what_can_be_adopted_is_adopted():
    plan = make(names=())
    assert [swap.resource for swap in plan.swaps] == ["web1", "vip", "shared"]
    assert [sentence.partition(":")[0] for sentence in plan.refusals] == ["shared"]


@pytest.mark.parametrize(
    ("name", "message"),
    [("wbe1", "did you mean web1"), ("office", "name its members: vip"), ("fence", "agents: ocf:heartbeat:IPaddr2")],
)
def test_a_name_that_cannot_be_meant(name, message):
    with pytest.raises(UserError, match=message):
        make(names=(name,))


def test_an_agent_that_is_not_installed_is_refused():
    plan = adopt_plan.make_plan(cib.parse(CLUSTER), ("web1",), TO_KVMHA, lambda _agent: None, {})
    assert "not installed" in plan.refusals[0]


def test_parameters_with_a_rule_and_templates_are_refused():
    ruled = CLUSTER.replace(
        '<instance_attributes id="vip-ia">', '<instance_attributes id="vip-ia"><rule id="r" score="0"/>'
    )
    assert "with a rule" in make(ruled, ("vip",)).refusals[0]


def test_all_the_way_forth_and_back_leaves_the_document_as_it_was():
    plan = make(names=("web1", "vip"))
    ours = changed(
        CLUSTER,
        (adopt_plan.start_maintenance, plan),
        (adopt_plan.replace_agents, plan),
        (adopt_plan.end_maintenance, plan),
    )
    seen = cib.parse(ours)
    assert (seen.resource("web1").agent, seen.resource("web1").params) == (
        "ocf:kvmha:VirtualDomain", {"config": "/etc/web1.xml"},
    )  # fmt: skip
    assert seen.resource("web1").meta == {"priority": "5"}
    originals = {swap.resource: (swap.old_agent, swap.old_params) for swap in plan.swaps}
    back = make(ours, ("web1", "vip"), TO_SHELL, originals)
    shell = changed(
        ours,
        (adopt_plan.start_maintenance, back),
        (adopt_plan.replace_agents, back),
        (adopt_plan.end_maintenance, back),
    )
    assert cib.parse(shell) == cib.parse(CLUSTER)


GUEST = {"config": "/old.xml", "migration_transport": "ssh", "unset_utilization_cpu": "true", "unheard_of": "1"}
ADDRESS = {"ip": "192.0.2.9", "nic": "br0:web", "cidr_netmask": "255.255.255.0"}


def set_parameters(text, name, values):
    root = cib.parse_tree(text)
    for key, value in values.items():
        editor.set_value(root, editor.find_element(root, name), "instance_attributes", key, value)
    return cib.format_tree(root)


def plan_way_back(name, original, since):
    before = set_parameters(CLUSTER, name, original)
    plan = make(before, (name,))
    now = set_parameters(changed(before, (adopt_plan.replace_agents, plan)), name, since)
    return make(now, (name,), TO_SHELL, {name: (plan.swaps[0].old_agent, original)}).swaps[0]


@pytest.mark.parametrize(
    ("name", "original", "since", "other"),
    [
        ("web1", GUEST, {}, {}),
        ("web1", GUEST, {"config": "/new.xml", "hypervisor": "qemu:///system"}, {}),
        ("web1", GUEST, {"migration_transport": None, "trace_ra": "1"}, {}),
        ("web1", {**GUEST, "autoset_utilization_host_memory": "true", "migrateport": "49200"}, {}, {}),
        ("vip", ADDRESS, {"ip": "192.0.2.10"}, {}),
        ("vip", ADDRESS, {"cidr_netmask": "25"}, {}),
        ("vip", ADDRESS, {"nic": "br1"}, {"iflabel": "web"}),
        ("vip", ADDRESS, {"iflabel": "www"}, {"nic": "br0"}),
    ],
)
def test_the_way_back_keeps_what_was_changed_since_and_restores_the_rest(name, original, since, other):
    swap = plan_way_back(name, original, since)
    assert swap.new_params == {key: value for key, value in {**original, **since, **other}.items() if value}
    assert swap.notes == ()


def test_the_way_back_names_what_the_shell_agent_does_not_understand():
    swap = plan_way_back("web1", GUEST, {"peer_check": "false"})
    assert swap.new_params == GUEST
    assert swap.notes == ("peer_check=false is dropped: the shell agent has no such parameter",)


@pytest.mark.parametrize("since", [{"drbd_resources": "r0"}, {"domain": "web1", "config": None}])
def test_the_way_back_puts_no_original_in_the_place_of_what_the_guest_needs_now(since):
    (refusal,) = plan_way_back("web1", GUEST, since).refusals
    assert refusal.startswith(tuple(since))


def test_maintenance_is_a_block_of_its_own_and_comes_once():
    plan = make()
    held = changed(CLUSTER, (adopt_plan.start_maintenance, plan), (adopt_plan.start_maintenance, plan))
    meta = cib.parse(held).resource("web1").meta
    assert (meta["maintenance"], meta[ADOPTING], meta["priority"]) == ("true", "forth", "5")
    assert cib.parse(changed(held, (adopt_plan.end_maintenance, plan))) == cib.parse(CLUSTER)


@pytest.mark.parametrize("direction", [TO_KVMHA, TO_SHELL])
@pytest.mark.parametrize("steps", [1, 2])
def test_what_an_interrupted_run_left_is_taken_up_whatever_is_asked_for(direction, steps):
    first = make()
    left = changed(CLUSTER, *[(adopt_plan.start_maintenance, first), (adopt_plan.replace_agents, first)][:steps])
    originals = {"web1": (first.swaps[0].old_agent, first.swaps[0].old_params)}
    names = ("vip",) if direction == TO_KVMHA else ()
    plan = make(left, names, direction, originals)
    assert "web1" in [swap.resource for swap in plan.swaps]
    done = changed(
        left,
        (adopt_plan.start_maintenance, plan),
        (adopt_plan.replace_agents, plan),
        (adopt_plan.end_maintenance, plan),
    )
    wanted = "ocf:kvmha:VirtualDomain" if direction == TO_KVMHA else "ocf:heartbeat:VirtualDomain"
    assert cib.parse(done).resource("web1").agent == wanted
    assert "maintenance" not in cib.parse(done).resource("web1").meta


def test_the_way_out_restores_what_was_there():
    plan = make()
    half = changed(CLUSTER, (adopt_plan.start_maintenance, plan), (adopt_plan.replace_agents, plan))
    assert cib.parse(changed(half, (adopt_plan.restore_agents, plan), (adopt_plan.end_maintenance, plan))) == cib.parse(
        CLUSTER
    )


def test_a_monitor_that_was_added_goes_on_the_way_back():
    scripted = CLUSTER.replace('name="unset_utilization_cpu" value="true"', 'name="monitor_scripts" value="/check"')
    plan = make(scripted)
    ours = changed(scripted, (adopt_plan.replace_agents, plan))
    assert [op.options for op in cib.parse(ours).resource("web1").operations] == [{}, {"OCF_CHECK_LEVEL": "20"}]
    back = make(ours, ("web1",), TO_SHELL)
    assert [
        op.id for op in cib.parse(changed(ours, (adopt_plan.replace_agents, back))).resource("web1").operations
    ] == ["web1-mon"]
