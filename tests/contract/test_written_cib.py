"""All that kvmha writes into a CIB, taken by the installed Pacemaker into one that it made itself.

Pacemaker gives a new cluster its newest schema, which takes less than older ones do: since 3.0 an rsc_location has one
rule.
"""

from __future__ import annotations

from functools import partial

import pytest
from lxml import etree

from kvmha.cluster.description import cluster_yaml
from kvmha.features.adopt import adopt_plan
from kvmha.features.apply import apply_plan, fence_trial
from kvmha.host import Host
from kvmha.policy.cluster.adoption import TO_KVMHA
from kvmha.store.files import CIB_DRAFTS
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor, fence_delay, history_marks, kept_stopped, move_constraint, stay_constraint
from tests.cluster_templates import TEMPLATES
from tests.places import relocate

pytestmark = pytest.mark.pacemaker_tools

GUEST = "web1"
FENCE = "fence-n1"
SETTINGS = move_constraint.MigrationSettings(allow_migrate="false", on_fail="block")
LATER = 4_000_000_000

SHELL_GUEST = """\
<primitive id="old1" class="ocf" provider="heartbeat" type="VirtualDomain"><instance_attributes id="old1-ia">
<nvpair id="old1-ia-config" name="config" value="/etc/old1.xml"/>
<nvpair id="old1-ia-scripts" name="monitor_scripts" value="/usr/local/bin/check"/></instance_attributes>
<operations><op id="old1-monitor" name="monitor" interval="10s"/></operations></primitive>"""


class NewCluster(Host):
    """A machine whose cluster is a file, seen through Pacemaker's own tools."""

    def __init__(self, path):
        super().__init__()
        self.path = str(path)

    def run(self, *argv, env=None, **options):
        return super().run(*argv, env={"CIB_file": self.path, **(env or {})}, **options)


@pytest.fixture
def wanted(checkout):
    """Return what the example of three nodes describes."""
    return example(checkout, "three-node")


def example(checkout, name):
    return apply_plan.render_wanted(cluster_yaml.read(Host(), str(checkout / f"cluster-templates/{name}/cluster.yaml")))


def apply(cluster, wanted):
    cib.apply_edit(cluster, apply_plan.make_editor(cluster, wanted, (), lambda comparison: comparison.to_do()))


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Return a cluster as the installed Pacemaker begins it, without anything in it."""
    missing = [name for name in ("cibadmin", "crm_diff", "crm_verify") if Host().which(name) is None]
    if missing:
        pytest.skip(f"not installed: {', '.join(missing)} (apt install pacemaker-cli-utils)")
    relocate(monkeypatch, CIB_DRAFTS, str(tmp_path))
    path = tmp_path / "cib.xml"
    path.write_text(Host().run("cibadmin", "--empty", timeout=30).out)
    return NewCluster(path)


@pytest.fixture
def applied(cluster, wanted):
    """Return the cluster with all that the example describes, and a guest of the shell agent."""
    apply(cluster, wanted)
    cib.apply_edit(
        cluster, lambda root: editor.find_or_add_section(root, "resources").append(etree.fromstring(SHELL_GUEST))
    )
    return cluster


def adoption(host):
    known = frozenset({"config", "monitor_scripts"})
    return adopt_plan.make_plan(cib.parse(cib.query(host)), ("old1",), TO_KVMHA, lambda _agent: known, {})


MARKS = history_marks.make_name(LATER, "n1.example.org")

WRITERS = {
    "move": partial(move_constraint.add, resource=GUEST, node="n2", until=LATER, settings=SETTINGS),
    "move-of-a-guest-that-sticks": partial(
        move_constraint.add, resource=GUEST, node="n2", until=LATER, settings=SETTINGS, source="n1"
    ),
    "move-with-its-disks": partial(move_constraint.tie_to_disks, resource=GUEST, source="n1", until=LATER),
    "stay": partial(stay_constraint.add, guest=GUEST, node="n1", now=LATER),
    "lifted-block": partial(move_constraint.lift_block, resource=GUEST, source="n1", now=LATER),
    "changed-monitors": partial(history_marks.change_monitors, name=MARKS, resources=[GUEST]),
    "unmanaged-for-a-probe": partial(history_marks.unmanage, name=MARKS, resources=[GUEST]),
    "survivor": partial(fence_delay.set_delays, delays={FENCE: "n1:9s"}),
    "removal": partial(kept_stopped.stop_resources, names=[GUEST]),
}


@pytest.mark.parametrize("name", TEMPLATES)
def test_pacemaker_takes_each_example(cluster, checkout, name):
    wanted = example(checkout, name)
    apply(cluster, wanted)
    assert {each.id for each in wanted.cib().walk()} <= {each.id for each in cib.parse(cib.query(cluster)).walk()}


@pytest.mark.parametrize("write", WRITERS.values(), ids=WRITERS)
def test_pacemaker_takes_it(applied, write):
    before = cib.query(applied)
    cib.apply_edit(applied, write)
    assert cib.query(applied) != before


def test_pacemaker_takes_the_end_of_a_move_whose_failure_is_yet_to_be_forgotten(applied):
    before = cib.format_tree(cib.parse_tree(cib.query(applied)).find("configuration"))
    cib.apply_edit(applied, WRITERS["move-of-a-guest-that-sticks"])
    cib.apply_edit(applied, partial(move_constraint.zero_scores, resource=GUEST))
    cib.apply_edit(applied, partial(move_constraint.remove, resource=GUEST))
    assert cib.format_tree(cib.parse_tree(cib.query(applied)).find("configuration")) == before


def test_pacemaker_takes_each_step_of_an_adoption(applied):
    plan = adoption(applied)
    assert [swap.resource for swap in plan.swaps] == ["old1"]
    for step in (
        adopt_plan.start_maintenance,
        adopt_plan.replace_agents,
        adopt_plan.restore_agents,
        adopt_plan.end_maintenance,
    ):
        before = cib.query(applied)
        cib.apply_edit(applied, partial(step, plan=plan))
        assert cib.query(applied) != before


def test_pacemaker_takes_a_fence_device_that_is_tried(applied, wanted):
    fence_trial.start_trials(applied, wanted.xml, (FENCE,))
    assert cib.parse(cib.query(applied)).resource(fence_trial.trial_id(FENCE))
    assert fence_trial.remove_trials(applied)
