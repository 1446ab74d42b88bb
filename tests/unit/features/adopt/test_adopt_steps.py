"""The adoption of what the simulation has no shell agent for: DRBD and an address. The node's answers are fixed."""

from __future__ import annotations

import pytest

from kvmha.cli.main import main
from kvmha.features.adopt import adopt_plan, adopt_steps, live_plan
from kvmha.policy.cluster.adoption import TO_KVMHA, TO_SHELL
from kvmha.tools.pacemaker import cib, crm_mon, crm_resource
from tests.fakes import FakeHost
from tests.unit.features.adopt.adopt_cluster import KNOWN, changed, make

CLUSTER = """\
<cib epoch="1"><configuration><crm_config/><nodes/><resources>
  <primitive id="web1" class="ocf" provider="heartbeat" type="VirtualDomain">
    <instance_attributes id="web1-ia"><nvpair id="web1-config" name="config" value="/etc/web1.xml"/>
    </instance_attributes></primitive>
  <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
    <instance_attributes id="vip-ia"><nvpair id="vip-ip" name="ip" value="192.0.2.9"/></instance_attributes></primitive>
</resources><constraints/></configuration><status/></cib>"""

CLONE = """<clone id="r0-clone">
    <meta_attributes id="r0-m"><nvpair id="r0-p" name="promotable" value="true"/>
      <nvpair id="r0-n" name="notify" value="true"/></meta_attributes>
    <primitive id="r0" class="ocf" provider="linbit" type="drbd"><instance_attributes id="r0-ia">
      <nvpair id="r0-r" name="drbd_resource" value="r0"/><nvpair id="r0-u" name="unfence_if_all_uptodate" value="true"/>
    </instance_attributes></primitive></clone>"""

SCORED = """<node_state id="{0}" uname="n{0}"><transient_attributes id="{0}"><instance_attributes id="s{0}">
    <nvpair id="s{0}-r0" name="master-r0" value="10000"/></instance_attributes></transient_attributes></node_state>"""

REPLICATED = (
    CLUSTER.replace("<nodes/>", '<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>')
    .replace("<resources>", f"<resources>{CLONE}")
    .replace("<status/>", f"<status>{SCORED.format(1)}{SCORED.format(2)}</status>")
)

STEPS = (adopt_plan.start_maintenance, adopt_plan.replace_agents, adopt_plan.end_maintenance)


def after_steps(text, plan, count=3):
    return changed(text, *((step, plan) for step in STEPS[:count]))


@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_replicated_disk_goes_with_its_guest_and_after_any_step_either_way(count):
    first = make(REPLICATED, ())
    originals = {swap.resource: (swap.old_agent, swap.old_params) for swap in first.swaps}
    left = after_steps(REPLICATED, first, count)
    forth, back = (cib.parse(after_steps(left, make(left, (), way, originals))) for way in (TO_KVMHA, TO_SHELL))
    assert {each.id: (each.agent, each.meta) for each in forth.primitives()} == {
        "r0": ("ocf:kvmha:DRBD", {}), "web1": ("ocf:kvmha:VirtualDomain", {}), "vip": ("ocf:kvmha:FloatingIP", {}),
    }  # fmt: skip
    assert forth.resource("r0").params == {"drbd_resource": "r0"}
    assert back.resources == cib.parse(REPLICATED).resources


def format_status(promoted):
    replicas = "".join(
        f'<resource id="r0" active="true" failed="false" role="{"Promoted" if node == promoted else "Unpromoted"}">'
        f'<node name="{node}"/></resource>'
        for node in ("n1", "n2")
    )
    return (
        '<pacemaker-result><summary><current_dc with_quorum="true"/></summary><nodes><node name="n1" online="true"/>'
        f'<node name="n2" online="true"/></nodes><resources>{replicas}</resources></pacemaker-result>'
    )


class ScriptedNode(FakeHost):
    """Its agents take any parameters, and its cluster is idle. A change of the CIB fails the test."""

    def __init__(self, text):
        super().__init__()
        self.commands.update({cib.query_argv(): text, crm_mon.ARGV: format_status("n1")})
        for agent, names in KNOWN.items():
            listed = "".join(f'<parameter name="{name}"/>' for name in names)
            self.commands[crm_resource.metadata_argv(agent)] = f"<agent><parameters>{listed}</parameters></agent>"

    def run(self, *argv, **options):
        if argv[0] in ("ssh", "env", "cat") or argv[:2] in (("crm_resource", "--validate"), ("crm_resource", "--wait")):
            self.commands[argv] = ""
        return super().run(*argv, **options)


def test_an_agent_is_told_of_the_clone_before_it_judges_parameters():
    """Without that DRBD's shell agent refuses every set of them: expected clone-max -le 2, but found unset."""
    host = ScriptedNode(after_steps(REPLICATED, make(REPLICATED, ())))
    live_plan.make_plan(host, (), TO_SHELL)
    (asked,) = (argv for argv in host.ran if "--validate" in argv and "linbit" in argv)
    told = {argv for argv in asked if "CRM_meta" in argv}
    assert {"CRM_meta_clone_max=2", "CRM_meta_clone_node_max=1", "CRM_meta_master_max=1"} <= told
    assert {"CRM_meta_master_node_max=1", "CRM_meta_notify=true"} <= told


def test_a_replica_that_is_not_in_step_is_refused_before_anything_is_changed(capsys):
    host = ScriptedNode(
        REPLICATED.replace('"s2-r0" name="master-r0" value="10000"', '"s2-r0" name="master-r0" value="10"')
    )
    assert main(["adopt", "r0"], host) == 1
    assert "r0: promotion score on n2 is 10, not 10000" in capsys.readouterr().err


def test_the_proof_of_a_replica_has_its_roles_and_fails_if_it_changes_its_side():
    host = ScriptedNode(REPLICATED)
    adoption = adopt_steps.Adoption(host, make(REPLICATED, ("r0",)), print)
    adoption._record_initial_state()
    assert [proof.after for proof in adoption._gather_proofs()] == [(("n1", "Promoted"), ("n2", "Unpromoted"))]
    host.commands[crm_mon.ARGV] = format_status("n2")
    message = "r0: was promoted on n1, unpromoted on n2, now unpromoted on n1, promoted on n2"
    with pytest.raises(adopt_steps.AdoptError, match=message):
        adoption._require_no_change()


def test_what_cannot_be_adopted_is_refused_before_anything_is_changed(capsys):
    mac = '<nvpair id="vip-mac" name="mac" value="01:00:5e:00:00:01"/>'
    assert (
        main(["adopt", "--all"], ScriptedNode(CLUSTER.replace('<nvpair id="vip-ip"', f'{mac}<nvpair id="vip-ip"'))) == 2
    )
    assert "vip: mac=01:00:5e:00:00:01" in capsys.readouterr().err


@pytest.mark.parametrize("words", [(), ("web1", "--all")])
def test_names_or_all(words, capsys):
    assert main(["adopt", *words], FakeHost()) == 2
    assert "give either the names of resources, or --all" in capsys.readouterr().err


def test_without_a_cluster_there_is_a_sentence(capsys):
    assert main(["adopt", "--all"], ScriptedNode((102, "", ""))) == 2
    assert "cannot reach the cluster" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('with_quorum="true"', 'with_quorum="false"', "no quorum"),
        ('"n2" online="true"', '"n2" online="false" unclean="true"', "n2: waiting to be fenced"),
        ('failed="false"', 'failed="true"', "r0: failed"),
    ],
)
def test_nothing_is_adopted_in_a_cluster_that_has_become_unhealthy(old, new, message):
    host = ScriptedNode(REPLICATED)
    host.commands[crm_mon.ARGV] = format_status("n1").replace(old, new)
    with pytest.raises(adopt_steps.AdoptError, match=message):
        adopt_steps.Adoption(host, make(REPLICATED, ("r0",)), print)._record_initial_state()


def test_an_agent_that_has_not_probed_is_not_taken_for_proven(monkeypatch):
    monkeypatch.setattr(crm_resource, "refresh", lambda *_arguments, **_options: None)
    adoption = adopt_steps.Adoption(ScriptedNode(REPLICATED), make(REPLICATED, ("r0",)), print)
    with pytest.raises(adopt_steps.AdoptError, match=r"not probed within \d+ s: r0 on n1, r0 on n2"):
        adoption._probe_again({"r0": "ocf:kvmha:DRBD"})
