"""kvmha drill as an administrator runs it on one of the pair, and what has to hold when a drill is over."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import CLUSTER
from kvmha.features.drill import catalogue
from kvmha.features.drill.faults.plan import NFT_TABLE
from kvmha.policy.drbd.promotion import PromotionScores
from tests.lab.root_logins import root_logins
from tests.places import FAULT_STATES

DATA = "/dev/mapper/data"


@pytest.fixture(scope="module")
def logged_in(uml_lab):
    """Each node's root may log in on the other, and all fencing was tried."""
    nodes = [node.name for node in uml_lab.plan.nodes]
    with root_logins(uml_lab, nodes):
        for node in nodes:
            uml_lab.run(node, "kvmha", "fence", "prove", "--here", "--count", "1", timeout=200)
            # The keys are to outlast a power cut.
            uml_lab.run(node, "sync", timeout=120)
        yield


@pytest.fixture
def drill(logged_in, build):
    """What runs a drill on a pair; its report lies with the test's artefacts."""

    def run(pair, runner, target, name, *more):
        """Return the outcome, whatever it is."""
        open_gates(pair)
        about = catalogue.find_drill(name)
        whom = pair.plan.name if about.aim == CLUSTER else target
        words = [f"--limit={pair.limit:.0f}", "--json", *more]
        words += ["--node", target] if about.aim != CLUSTER else []
        words += ["--destructive", "--confirm", whom] if about.is_destructive else []
        argv = ("kvmha", "drill", "run", name, *words)
        outcome = json.loads(pair.run(runner, *argv, timeout=2 * pair.limit, ok=(0, 1)).out)
        (build / f"{name}.html").write_text(pair.run(runner, "cat", drill_store.file_path(outcome["id"], "html")).out)
        return outcome

    return run


def open_gates(pair):
    """End what an earlier test may have left in a pair that is well, and what would refuse a drill."""
    if pair.list_failed():
        pair.run(pair.nodes[0], "crm_resource", "--cleanup")
    pair.wait("both replicas have their scores", lambda: min(map(pair.score, pair.nodes)) >= PromotionScores.alone)
    pair.settled()


def check_whole(pair, outcome):
    """Check that a drill ended as it should, and that no node shows that there was one."""
    assert (outcome["result"], outcome["breaches"]) == ("passed", []), (outcome["said"], outcome["log"])
    pair.wait("the pair is well again", pair.is_well)
    for node in pair.nodes:
        assert not pair.run(node, "ls", *FAULT_STATES, ok=None).out
        assert NFT_TABLE not in pair.run(node, "nft", "list", "tables").out
        assert "error" not in pair.run(node, "dmsetup", "table", DATA).out
