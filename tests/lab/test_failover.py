"""What the cluster does when a node dies, is cut off, or loses one of its links."""

from __future__ import annotations

import pytest

from kvmha.lab.demo import Demo
from kvmha.lab.process_watch import ProcessWatch
from kvmha.store.files import POWER_ON_NOTES

pytestmark = pytest.mark.covers("kvmha/lab/", "kvmha/resources/", "cluster-templates/")


@pytest.mark.slow(rare="the lab's demo, which no cluster in use runs; the drill's story has the same power cut")
def test_everything_comes_back_after_a_power_cut_and_no_guest_ever_runs_twice(cluster):
    shown = []
    demo = Demo(cluster.host, cluster.lab, lambda _text: None, lambda moment, _cut: shown.append(moment.phase))
    outcome = demo.run()
    assert outcome.ran_twice == ()
    assert outcome.all_back, outcome
    assert outcome.move.is_same_boot
    assert set(shown) == {
        "power cut", "lost", "fencing asked", "fencing confirmed", "start asked", "QEMU running", "answers"
    }  # fmt: skip
    order = [moment.phase for moment in outcome.moments if moment.subject in (outcome.victim, "web1")]
    assert order == [
        "power cut",
        "lost",
        "fencing asked",
        "fencing confirmed",
        "start asked",
        "QEMU running",
        "answers",
    ]


@pytest.fixture
def unmanaged(cluster):
    """The cluster with web3 in maintenance, so that it does not mend what the test does to it."""
    cluster.pause_management("web3", "n3")
    yield cluster
    cluster.run("n1", "virsh", "destroy", "web3", ok=None)
    cluster.resume_management("web3", "n3")


@pytest.mark.slow(rare="a guest that runs twice")
def test_the_census_sees_a_guest_that_runs_twice(unmanaged):
    census = ProcessWatch(unmanaged.host, {node.name: f"/run/netns/{node.netns}" for node in unmanaged.plan.nodes})
    with census:
        unmanaged.run("n1", "virsh", "create", "/etc/kvmha/guests/web3.xml")
        unmanaged.wait("the census has seen it", lambda: census.double_runs, limit=60)
    assert sorted((copy.name, copy.node) for copy in census.double_runs[0].copies) == [("web3", "n1"), ("web3", "n3")]


@pytest.mark.slow
def test_who_dies_before_it_gives_another_its_power_back_does_so_after_its_boot(cluster):
    """All three go within seconds, one comes back by itself: without the others it has no quorum, and fences nobody."""
    cluster.lab.power("n3", "off")
    note = f"{POWER_ON_NOTES.path}/n3"
    cluster.wait("n3 was fenced", lambda: cluster.run("n1", "test", "-s", note, ok=(0, 1)).rc == 0)
    for node in ("n1", "n2"):
        cluster.lab.power(node, "off")
    assert cluster.lab.leader("n3") is None, "it was too late: n3 has its power already"
    cluster.lab.power("n1", "on")
    cluster.wait("n1 has switched n3 on", lambda: cluster.lab.leader("n3"))
    # The two of them have quorum, and do the same for n2.
    cluster.wait("the cluster is well", cluster.is_well)


@pytest.mark.slow(rare="the loss of one link")
def test_one_cut_link_moves_nothing(cluster):
    before = cluster.settled()
    cluster.lab.cut("n2", 1)
    try:
        cluster.wait("corosync sees the link down", lambda: link_is_down(cluster, "n1", "n2", 1), limit=60)
        cluster.host.sleep(5)
        assert cluster.settled() == before
        assert cluster.is_well()
    finally:
        cluster.lab.heal("n2")


@pytest.mark.slow(rare="the loss of both links of a node that stays up")
def test_a_node_that_is_cut_off_is_fenced_and_its_guest_runs_elsewhere(cluster):
    leader = cluster.lab.leader("n3")
    cluster.lab.cut("n3")
    cluster.wait("web3 runs elsewhere", lambda: cluster.guest_nodes("n1").get("web3") not in ((), None, ("n3",)))
    assert cluster.lab.leader("n3") != leader, "web3 was started before n3 was fenced"


@pytest.mark.slow(guards=("returning-node-wins",))
def test_changes_of_a_node_that_was_cut_off_do_not_return_with_it(cluster):
    note = ("crm_attribute", "--type", "crm_config", "--name", "note")
    earlier = set(cluster.status("n1").losses_of_power("n3"))
    changes = f"for number in 1 2 3 4 5; do {' '.join(note)} --update $number & done; wait"
    cluster.lab.cut("n3")
    # The fencing may end this shell; the node's files show below that it has made a change.
    cluster.run("n3", "sh", "-c", changes, ok=None)
    cluster.wait("n3 is lost", lambda: not node_is_online(cluster, "n3"))
    cluster.wait("n3 was fenced", lambda: set(cluster.status("n1").losses_of_power("n3")) - earlier)
    cluster.lab.heal("n3")
    cluster.wait("n3 has booted and joined", lambda: node_is_online(cluster, "n3"))
    assert cluster.run("n3", "sh", "-c", "grep -l 'name=.note.' /var/lib/pacemaker/cib/cib-*.raw").out
    assert [cluster.run(node, *note, "--query", ok=None).rc for node in cluster.nodes] == [105] * 3


def test_every_node_can_ask_every_other_nodes_power(cluster):
    for asker in cluster.nodes:
        for node in cluster.plan.nodes:
            if node.name != asker:
                done = cluster.run(
                    asker, "fence_ipmilan", "--ip", node.bmc, "--username", "kvmha", "--password", "kvmha",
                    "--lanplus", "--cipher=3", "--action=status", ok=None,
                )  # fmt: skip
                assert (done.rc, "ON" in done.out) == (0, True), done.err


def node_is_online(cluster, name):
    status = cluster.status("n1")
    return status is not None and status.node(name).is_online


def link_is_down(cluster, here, there, link):
    text = cluster.run(here, "corosync-cfgtool", "-n", ok=None).out
    section = text.partition(f"nodeid: {there[1:]}")[2].partition("nodeid:")[0]
    return any(
        f"LINK: {link} " in line and "connected" not in line.replace("disconnected", "")
        for line in section.splitlines()
    )
