"""A pair in a rack: the real fence_redfish and fence_apc_snmp, and two power strips that feed the nodes."""

from __future__ import annotations

import contextlib
import json
import os

import pytest

from kvmha.host import Host
from kvmha.lab import mains
from kvmha.lab.plan import OUTLETS, REDFISH_FIRST, STRIPS, make_plan
from kvmha.lab.process_watch import ProcessWatch
from tests.lab.conftest import LAB, Cluster
from tests.lab.story_lab import LONG_TOKEN_MS, StoryLab, note_time
from tests.lab.test_drill import GATES
from tests.lab.test_survivor import whatif

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/features/drill/", "kvmha/lab/"),
]

EMPTY_OUTLET = OUTLETS[-1]


@contextlib.contextmanager
def make_rack(request, kind):
    """Yield a pair with a guest on each node, whose devices have all answered."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    suite = os.environ.get("KVMHA_TEST_SUITE", "bookworm")
    plan = make_plan(f"{kind}-{os.getpid()}", nodes=2, suite=suite, rack=kind)
    lab = StoryLab(Host(), plan.replace(guests=plan.guests[:2], token_ms=LONG_TOKEN_MS))
    before = request.session.stash.get(LAB, None)
    request.session.stash[LAB] = lab
    try:
        lab.up(lambda _phase, _text: None)
        lab.run("n1", "kvmha", "fence", "prove", "--count", "1", timeout=200)
        yield Cluster(lab, Host())
    finally:
        lab.down()
        if before is None:
            del request.session.stash[LAB]
        else:
            request.session.stash[LAB] = before


def watch_processes(rack):
    return ProcessWatch(rack.host, {node.name: f"/run/netns/{node.netns}" for node in rack.plan.nodes})


def list_off(rack):
    outlets = ((strip, outlet) for strip in STRIPS for outlet in OUTLETS)
    return [each for each in outlets if not mains.is_outlet_on(rack.host, rack.plan, *each)]


def read_status(rack):
    return json.loads(rack.run("n1", "kvmha", "status", "--json", timeout=120, ok=None).out)


def read_fencing_point(rack):
    return next(point for point in read_status(rack)["points"] if point["name"] == "fencing")


def cycle_n2(rack, *options, rc):
    words = ("kvmha", "fence", "prove", "--node", "n2", "--power-cycle", "--confirm", "n2", "--count", "1", "--json")
    done = rack.run("n1", *words, *options, *GATES, timeout=400, ok=None)
    print(done.err)
    assert done.rc == rc, done.out
    return json.loads(done.out)


def update_device(rack, device, option):
    rack.run("n1", "pcs", "stonith", "update", device, option, timeout=120)
    rack.settled()


@pytest.fixture(scope="module")
def made(request):
    with make_rack(request, REDFISH_FIRST) as rack:
        yield rack


@pytest.fixture
def rack(made):
    made.bring_home()
    return made


def test_a_host_without_mains_fails_over_by_the_second_level(rack):
    predicted = next(fate for fate in whatif(rack, "unplug", "n2")["fates"] if fate["name"] == "web2")
    assert predicted["after"] == ["n1"]
    with watch_processes(rack) as census:
        began = rack.host.now()
        rack.lab.power("n2", "unplug")
        rack.wait("web2 runs on n1", lambda: rack.lab.guest_nodes("web2") == ["n1"])
        note_time("failover without mains", rack.host.now() - began, predicted["back"]["usual_s"])
    switched = rack.host.read(f"{rack.plan.folder}/outlets.log")
    assert all(f"strip {strip} outlet 2 off done" in switched for strip in STRIPS)
    assert not census.double_runs
    rack.restore()


def test_a_wrong_outlet_fails_its_proof_until_it_is_mended_and_proven(rack):
    leaders = {node: rack.lab.leader(node) for node in rack.nodes}
    update_device(rack, "strip-b-n2", f"plug={EMPTY_OUTLET}")
    answer = cycle_n2(rack, "--level", "2", rc=1)
    assert answer["power_cycle"]["said"] == "n2 ran on, while its devices reported it off"
    assert {node: rack.lab.leader(node) for node in rack.nodes} == leaders
    assert list_off(rack) == []
    update_device(rack, "strip-b-n2", "plug=2")
    point = read_fencing_point(rack)
    assert point["level"] == "bad"
    assert point["remedy"].endswith("kvmha fence prove --node n2 --power-cycle --level 2")

    levels = cycle_n2(rack, "--level", "2", rc=0)["levels"]
    assert [(each["level"], each["state"]) for each in levels] == [(1, "untested"), (2, "proven")]
    assert levels[1]["off_s"] > 0
    assert rack.lab.leader("n1") == leaders["n1"]
    assert rack.lab.leader("n2") != leaders["n2"]
    assert list_off(rack) == []
    assert [loss["said"] for loss in read_status(rack)["losses"]] == ["n2 was fenced in a test, and is back"]


def test_without_a_level_the_controller_is_proven(rack):
    leader = rack.lab.leader("n2")
    assert cycle_n2(rack, rc=0)["levels"][0]["state"] == "proven"
    assert rack.lab.leader("n2") != leader
    point = read_fencing_point(rack)
    assert (point["level"], point["said"].startswith("proven: level 1 of n2")) == ("reduced", True)
    assert "power cycle of n2, level 1" in rack.run("n1", "kvmha", "tasks", timeout=120).out
