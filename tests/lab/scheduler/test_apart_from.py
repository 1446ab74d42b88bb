"""A node is lost, and two guests are kept apart: whoever ran there starts at once, and nobody else moves for it.

Every state of clusters of two and three nodes is given to the schedulers of both releases of Pacemaker, with what
``apart_from`` is rendered as: who runs where, who is lost, sizes, priorities and preferred nodes.
"""

from __future__ import annotations

import hashlib
import itertools
import random
import re
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree

import pytest

from kvmha.cluster.description import cluster_yaml, render
from kvmha.record import Record
from kvmha.tools.pacemaker import crm_mon, crm_simulate
from tests import pacemaker

pytestmark = pytest.mark.covers("kvmha/cluster/whatif/", "kvmha/policy/")

SOME = 100
ROOM = 16
GUESTS = ("mail", "wiki", "build")
"""wiki is kept apart from mail."""

SIZES = ((4, 4, 4), (4, 8, 4), (8, 4, 4), (12, 4, 4))
PRIORITIES = ((1, 1, 1), (20, 1, 1), (1, 20, 1))
PREFERRED = ((None, None), ("n1", "n2"), ("n2", "n2"))
"""The nodes that mail and wiki prefer."""

MEMBER = 'in_ccm="true" crmd="online" join="member" expected="member"'
LOST = 'in_ccm="false" crmd="offline" join="down" expected="member"'
DIGEST = hashlib.md5(b" <parameters/>\n").hexdigest()
"""Of no parameters, as Pacemaker makes it: without it a resource would count as defined anew."""


class State(Record):
    """A cluster at the moment when it loses a node."""

    nodes: tuple[str, ...]
    sizes: tuple[int, ...]
    priorities: tuple[int, ...]
    preferred: tuple[str | None, ...]
    where: tuple[str, ...]
    lost: str


def all_states() -> list[State]:
    """Return every state in which all guests have room, and the lost node ran some."""
    return [
        State(nodes=nodes, sizes=sizes, priorities=priorities, preferred=preferred, where=where, lost=lost)
        for nodes in (("n1", "n2"), ("n1", "n2", "n3"))
        for sizes, priorities, preferred in itertools.product(SIZES, PRIORITIES, PREFERRED)
        for where in itertools.product(nodes, repeat=len(GUESTS))
        for lost in sorted(set(where))
        if max(used(sizes, where).values()) <= ROOM
    ]


def used(sizes: tuple[int, ...], where: tuple[str, ...]) -> dict[str, int]:
    """Return how much of each node the guests take."""
    return {node: sum(size for size, place in zip(sizes, where) if place == node) for node in where}


def cib_of(state: State) -> str:
    """Return the CIB that is rendered for such a cluster, with all that runs in its status."""
    nodes = "".join(
        f"  - {{name: {node}, addresses: [10.0.0.{number}], memory: {ROOM * 64}, fencing: {{agent: fence_ipmilan}}}}\n"
        for number, node in enumerate(state.nodes, 1)
    )
    guests = "".join(
        f"  - {{name: {name}, config: /{name}.xml, memory: {size * 64}, priority: {priority}"
        f"{', apart_from: [mail]' if name == 'wiki' else ''}{f', prefers: {preferred}' if preferred else ''}}}\n"
        for name, size, priority, preferred in zip(GUESTS, state.sizes, state.priorities, (*state.preferred, None))
    )
    text = render.render_cib(cluster_yaml.parse(f"cluster: demo\nnodes:\n{nodes}guests:\n{guests}", "cluster.yaml"))
    # What is defined without parameters has a digest that is known here.
    text = re.sub(r'<instance_attributes id="(?!nodes-).*?</instance_attributes>', "", text, flags=re.DOTALL)
    left = [node for node in state.nodes if node != state.lost]
    running = dict(zip(GUESTS, state.where))
    running |= {f"fence-{node}": next((other for other in left if other != node), "") for node in state.nodes}
    members = "".join(
        f'<node_state id="{number}" uname="{node}" {LOST if node == state.lost else MEMBER}><lrm id="{number}">'
        f"<lrm_resources>{''.join(_history(name, node, place) for name, place in running.items())}</lrm_resources>"
        "</lrm></node_state>"
        for number, node in enumerate(state.nodes, 1)
    )
    dc = state.nodes.index(left[0]) + 1
    # test_templates.py has the schema's word; without it the scheduler is five times as fast.
    text = re.sub('validate-with="[^"]*"', 'validate-with="none"', text, count=1)
    text = text.replace("<cib ", f'<cib have-quorum="1" dc-uuid="{dc}" crm_feature_set="3.15.0" ', 1)
    return text.replace("<status/>", f"<status>{members}</status>")


def _history(name: str, node: str, place: str) -> str:
    kind = 'class="ocf" provider="kvmha" type="VirtualDomain"'
    if name.startswith("fence-"):
        kind = 'class="stonith" type="fence_ipmilan"'
    operation, code = ("start", 0) if node == place else ("monitor", 7)
    key = f"5:1:{code}:11111111-1111-1111-1111-111111111111"
    return (
        f'<lrm_resource id="{name}" {kind}><lrm_rsc_op id="{name}_last_0" operation_key="{name}_{operation}_0" '
        f'operation="{operation}" crm_feature_set="3.15.0" transition-key="{key}" transition-magic="0:{code};{key}" '
        f'on_node="{node}" call-id="5" rc-code="{code}" op-status="0" interval="0" op-digest="{DIGEST}" '
        'last-rc-change="1790000000"/></lrm_resource>'
    )


def faults(scheduler: pacemaker.Scheduler, state: State) -> list[str]:
    """Return what is wrong with what the scheduler makes of a state."""
    said = scheduler.simulate(cib_of(state))
    plan = crm_simulate.parse(said)
    assert plan is not None
    assert plan.fenced == (state.lost,), said
    shown = ElementTree.tostring(ElementTree.fromstring(said), encoding="unicode")
    after = crm_mon.parse_part(shown, "revised_cluster_status", is_quorate=True)
    places = {each.name: each.nodes for each in after.resources if each.name in GUESTS}
    before = dict(zip(GUESTS, state.where))
    dead = [name for name in GUESTS if before[name] == state.lost]
    found = [f"{name} moves" for name in GUESTS if name not in dead and places[name] != (before[name],)]
    found += [f"{name} stays down" for name in dead if not places[name]]
    mail = places["mail"]
    wiki = places["wiki"]
    alone = [node for node in state.nodes if node not in (state.lost, *mail) and not found]
    if mail == wiki and before["mail"] != before["wiki"] and alone:
        size = max(state.sizes[GUESTS.index(name)] for name in dead if name in ("mail", "wiki"))
        there = sum(size for name, size in zip(GUESTS, state.sizes) if places[name] == (alone[0],))
        found += [f"mail and wiki are on {mail[0]}, and {alone[0]} has room"] if there + size <= ROOM else []
    return found


def fits(state: State) -> bool:
    """Tell whether the guests of the lost node have room while all others stay."""
    left = [node for node in state.nodes if node != state.lost]
    choices = [left if place == state.lost else [place] for place in state.where]
    return any(max(used(state.sizes, where).values()) <= ROOM for where in itertools.product(*choices))


ON_TRIXIE = pytest.param("trixie", marks=pytest.mark.slow(rare="the same states for Pacemaker 3, from a second image"))


@pytest.fixture(scope="module", params=["bookworm", ON_TRIXIE])
def scheduler(request, tmp_path_factory) -> pacemaker.Scheduler:
    return pacemaker.scheduler(request.param, tmp_path_factory.mktemp("drafts"))


def check(scheduler: pacemaker.Scheduler, states: list[State]) -> None:
    with ThreadPoolExecutor(2) as threads:
        wrong = [
            (state, said) for state, said in zip(states, threads.map(lambda s: faults(scheduler, s), states)) if said
        ]
    assert wrong == []


def test_a_lost_nodes_guests_wait_for_nobody(scheduler):
    check(scheduler, random.Random(3).sample([state for state in all_states() if fits(state)], SOME))


@pytest.mark.soak
def test_a_lost_nodes_guests_wait_for_nobody_in_any_state(scheduler):
    check(scheduler, [state for state in all_states() if fits(state)])
