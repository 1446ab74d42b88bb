"""The drill blackout, and kvmha cluster start: nodes that come late, or never."""

from __future__ import annotations

import contextlib
import json
import os
import re
import sys

import pytest

from kvmha.host import Host
from kvmha.lab import guest as lab_guest
from kvmha.lab import network
from kvmha.lab.blackout import BlackoutDrill
from kvmha.lab.cluster_setup import describe_cluster
from kvmha.lab.plan import BMC_PASSWORD, make_plan
from kvmha.lab.process_watch import ProcessWatch
from kvmha.policy.drills.blackout import find_problems
from kvmha.policy.guests.guest_state import WAIT_META
from kvmha.policy.maintenance.cold_start import WAIT_S
from kvmha.store.files import CLUSTER_YAML
from kvmha.tools.pacemaker import crmadmin
from tests.lab.conftest import Cluster
from tests.lab.story_lab import LONG_TOKEN_MS, StoryLab, note_time
from tests.lab.test_shutdown import begin, ignore_power_button

pytestmark = pytest.mark.covers("kvmha/alert/", "kvmha/features/power/")

RUNS = int(os.environ.get("KVMHA_TEST_BLACKOUTS", "20"))

BOOT_S = 6
"""From the start of a lab's guest to its answer, as the demo measures it."""

START = ("kvmha", "cluster", "start")

PROBE = "/usr/local/sbin/test-web1-answers"

ORDER = '<rsc_order id="web2-after-web1" first="web1" then="web2" kind="Optional"/>'

LATE_MOUNT = "overlay /srv/late overlay lowerdir=/late/a:/late/b,_netdev,nofail 0 0"


def run_blackout(cluster, *options):
    """Run the drill as a user does, and return what it has seen."""
    cluster.lab.story.touch(*cluster.nodes)
    command = (sys.executable, "-m", "kvmha", "lab", "blackout", "--name", cluster.plan.name, "--json", *options)
    checkout = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    env = {name: value for name, value in os.environ.items() if name.startswith("KVMHA_LAB_")}
    done = cluster.host.run(*command, timeout=3000, ok=(0, 1), env={**env, "PYTHONPATH": checkout})
    print(done.err)
    seen = json.loads(done.out)
    assert (done.rc, seen["problems"]) == (0, [])
    note_time("the shutdown", seen["shutdown_s"], seen["predicted_shutdown_s"])
    return seen


def on_all(cluster, script):
    for node in cluster.nodes:
        cluster.run(node, "sh", "-c", script)


@contextlib.contextmanager
def ordered(cluster):
    """Have web2 start after the service of web1, and tell n1 how long the guests boot."""
    probe = f"#!/bin/bash\nexec timeout 1 bash -c ': < /dev/tcp/{cluster.plan.guest('web1').address}/7000'\n"
    text = re.sub(r"(?m)^    config: .*", rf"\g<0>\n    boot_time: {BOOT_S}", describe_cluster(cluster.plan))
    operation = cluster.run("n1", "cibadmin", "--query", "--xpath", "//primitive[@id='web2']//op[@name='start']").out
    replace = ("cibadmin", "--replace", "--xml-text")
    cluster.wait("web1 answers", lambda: cluster.boot_id("web1"))
    for node in cluster.nodes:
        cluster.lab.write_file(node, PROBE, probe, mode=0o755)
    try:
        cluster.run("n1", "crm_resource", "-r", "web1", "--set-parameter", "monitor_scripts", "-v", PROBE)
        cluster.run("n1", *replace, operation.replace("<op ", f'<op description="{WAIT_META}" '))
        cluster.run("n1", "cibadmin", "--create", "--scope=constraints", "--xml-text", ORDER)
        cluster.lab.write_file("n1", CLUSTER_YAML.path, text)
        yield
    finally:
        cluster.restore()
        cluster.run("n1", "rm", "-f", CLUSTER_YAML.path)
        cluster.run("n1", "cibadmin", "--delete", "--xml-text", ORDER)
        cluster.run("n1", *replace, operation)
        cluster.run("n1", "crm_resource", "-r", "web1", "--delete-parameter", "monitor_scripts")
        cluster.settled("n1")
        on_all(cluster, f"rm {PROBE}")


@contextlib.contextmanager
def with_disk(cluster):
    """Give web3 a disk on n3. On another node it would have none, and its records could not be read."""
    path = f"{lab_guest.CONFIG_FOLDER}/web3.xml"
    image = "/var/lib/libvirt/images/records.img"
    before = cluster.run("n3", "cat", path).out
    disk = f"<disk type='file'><driver type='raw'/><source file='{image}'/><target dev='vda' bus='virtio'/></disk>"

    def restart(xml):
        cluster.lab.write_file("n3", path, xml)
        cluster.run("n3", "kvmha", "guest", "restart", "web3", "--force", timeout=240)

    cluster.run("n3", "truncate", "--size=16M", image)
    try:
        restart(before.replace("</devices>", f"{disk}</devices>"))
        yield
    finally:
        restart(before)
        cluster.run("n3", "rm", image)


def shut_down(cluster):
    """Shut the cluster down, and leave every node without mains."""
    for guest in cluster.guests:
        cluster.wait(f"{guest} obeys its power button", lambda guest=guest: cluster.boot_id(guest))
    cluster.run("n1", "kvmha", "cluster", "shutdown", "--confirm", cluster.plan.name, timeout=120)
    cluster.wait("all nodes are off", lambda: not any(map(cluster.lab.leader, cluster.nodes)))
    cut_power(cluster)


def cut_power(cluster):
    for node in cluster.nodes:
        cluster.lab.power(node, "dead")


def give_mains(cluster, node):
    """Leave a node off, and let its fence device switch it on."""
    cluster.host.remove(f"{cluster.plan.node(node).folder}/dead")


def wait_for_status(cluster, words, node="n1"):
    """Return all that kvmha status prints, once it has these words."""

    def find():
        if not cluster.lab.leader(node):
            return ""
        done = cluster.run(node, "kvmha", "status", "--json", ok=None, timeout=120)
        return done.out + done.err if words in done.out + done.err else ""

    return cluster.wait(f"status says {words}", find)


def start(cluster, *options, ok=(0,)):
    done = cluster.run("n1", *START, *options, ok=None, timeout=600)
    print(" ".join((*START, *options)), done.out, done.err, sep="\n")
    assert done.rc in ok
    return done.out + done.err


def assert_guests_answer(cluster):
    for guest in cluster.guests:
        cluster.wait(f"{guest} answers", lambda guest=guest: cluster.boot_id(guest))


def fenced_by_device(cluster):
    return {each.target for each in cluster.status("n1").fencings if each.takes_power and not each.is_confirmed_by_hand}


@contextlib.contextmanager
def watched(cluster):
    """Fail if a guest runs twice, also when all nodes are back."""
    with ProcessWatch(cluster.host, {node.name: f"/run/netns/{node.netns}" for node in cluster.plan.nodes}) as watch:
        try:
            yield
        finally:
            cluster.restore()
    assert not watch.double_runs


@pytest.mark.timeout(900)
def test_a_blackout(cluster):
    refusal = cluster.run("n1", "kvmha", "drill", "run", "blackout", ok=(2,))
    assert "no node can run it (kvmha lab blackout" in refusal.err
    seen = BlackoutDrill(cluster.host, cluster.lab, apart_s=0, writes=(), report=print).run()
    assert (find_problems(seen), set(seen.guests)) == ((), set(cluster.guests))
    assert "hold" not in start(cluster), "the nodes have removed it by themselves"
    assert all(cluster.settled()[guest] for guest in cluster.guests)


@pytest.mark.slow
@pytest.mark.timeout(600 + 400 * RUNS)
@pytest.mark.parametrize("runs", [1, pytest.param(RUNS, marks=pytest.mark.soak)], ids=["once", "many"])
def test_blackouts_while_records_are_written_and_one_guest_starts_after_another(cluster, runs):
    with with_disk(cluster), ordered(cluster):
        for _ in range(runs):
            guests = run_blackout(cluster, "--writes", "web3")["guests"]
            assert guests["web3"]["records"]
            assert guests["web2"]["after"] == ["web1"]


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_nodes_that_return_minutes_apart_are_not_fenced(cluster):
    with watched(cluster):
        run_blackout(cluster, "--apart", os.environ.get("KVMHA_TEST_APART", "120"))


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_first_node_switches_the_others_on_and_a_late_file_system_is_mounted(cluster):
    on_all(cluster, f"echo '{LATE_MOUNT}' >> /etc/fstab")
    try:
        shut_down(cluster)
        for node in ("n2", "n3"):
            give_mains(cluster, node)
        cluster.lab.power("n1", "on")
        wait_for_status(cluster, "waits for srv-late.mount")
        on_all(cluster, "mkdir -p /late/a /late/b")
        assert_guests_answer(cluster)
        assert cluster.run("n1", "journalctl", "--boot", "--unit=kvmha-cold-start").out.count("switched on") == 2
        on_all(cluster, "mountpoint /srv/late")
        assert not fenced_by_device(cluster)
    finally:
        cluster.restore()
        on_all(cluster, "sed -i /srv.late/d /etc/fstab; umount /srv/late; rm -rf /late; systemctl daemon-reload")


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_a_node_that_never_returns_is_fenced_after_the_wait(cluster):
    with watched(cluster):
        shut_down(cluster)
        for node in ("n1", "n2"):
            cluster.lab.power(node, "on")
        began = cluster.host.now()
        cluster.wait("the guests run", lambda: all(map(cluster.boot_id, cluster.guests)), limit=WAIT_S + 240)
        assert cluster.host.now() - began > WAIT_S
        assert fenced_by_device(cluster) == {"n3"}


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_three_nodes_start_without_one(cluster):
    with watched(cluster):
        shut_down(cluster)
        for node in ("n1", "n2"):
            cluster.lab.power(node, "on")
        assert "kvmha cluster start --without n3" in wait_for_status(cluster, "waits for n3, ")
        assert "n2: is a member" in start(cluster, "--without", "n2", ok=(2,))
        assert "n3: is off" in start(cluster, "--without", "n3", "--dry-run")
        wait_for_status(cluster, "waits for n3, ")
        start(cluster, "--without", "n3")
        assert_guests_answer(cluster)
        assert not fenced_by_device(cluster)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_one_node_of_three_starts_alone_after_a_power_cut(cluster):
    with watched(cluster):
        cut_power(cluster)
        cluster.lab.power("n1", "on")
        assert "kvmha cluster start --without n2 --without n3" in wait_for_status(cluster, "waits for n2, n3")
        assert "n3: missing too" in start(cluster, "--without", "n2", ok=(2,))
        start(cluster, "--without", "n2", "--without", "n3")
        assert_guests_answer(cluster)
    assert "Expected votes:   3" in cluster.run("n1", "corosync-quorumtool", "-s").out


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_nodes_are_switched_on_whose_services_are_not_enabled_and_failed_starts_are_forgotten(cluster):
    path = f"{lab_guest.CONFIG_FOLDER}/web3.xml"
    on_all(cluster, f"systemctl disable corosync pacemaker; mv {path} {path}.late; sync")
    try:
        for node in cluster.nodes:
            cluster.lab.power(node, "off")
        cluster.lab.power("n1", "on")
        cluster.lab.wait_booted("n1")
        said = start(cluster, ok=(1,))
        assert "n3: switched on" in said
        assert "web3: " in said
        assert not fenced_by_device(cluster)
        on_all(cluster, f"mv {path}.late {path}")
        assert "web3: clearing its failures" in start(cluster)
        assert_guests_answer(cluster)
    finally:
        for node in cluster.nodes:
            cluster.lab.power(node, "on")
            cluster.lab.wait_booted(node)
        on_all(cluster, f"mv {path}.late {path}; systemctl enable --now corosync pacemaker")
        cluster.restore()


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_the_hold_of_a_shutdown_that_was_ended_is_removed(cluster):
    # A guest that does not shut down keeps all nodes waiting.
    ignore_power_button(cluster, "web3", "n3")
    journal = ("journalctl", f"--since=@{begin(cluster):.0f}", "--unit=kvmha-shutdown")
    try:
        cluster.run("n1", "kvmha", "cluster", "shutdown", "--confirm", cluster.plan.name, timeout=120)
        cluster.wait("web1 is off", lambda: cluster.guest_nodes("n1").get("web1") == ())
        # Until then a node would start the service again where it was stopped.
        for node in cluster.nodes:
            cluster.wait(f"{node} waits", lambda node=node: "shutting down: " in cluster.run(node, *journal).out)
        assert "is shutting down" in start(cluster, ok=(2,))
        on_all(cluster, "systemctl stop kvmha-shutdown")
    finally:
        cluster.run("n3", "virsh", "destroy", "web3", ok=None)
    assert "removing the hold" in start(cluster)
    assert_guests_answer(cluster)
    on_all(cluster, "systemctl is-active kvmha-alerts.timer")
    cluster.wait("the mark is gone", lambda: cluster.run("n2", "ls", "/var/lib/kvmha/shutdown.json", ok=None).rc)


@pytest.fixture(scope="module")
def pair_lab():
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    plan = make_plan(f"cold-{os.getpid()}", nodes=2, suite=os.environ.get("KVMHA_TEST_SUITE", "bookworm"))
    lab = StoryLab(Host(), plan.replace(token_ms=LONG_TOKEN_MS))
    try:
        lab.up(lambda _phase, _text: None)
        yield lab
    finally:
        lab.down()


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_pair_starts_without_a_node_whose_device_does_not_answer(pair_lab):
    pair = Cluster(pair_lab, Host())
    pair.run("n1", "crm_resource", "-r", "fence-n2", "--set-parameter", "password", "-v", "wrong")
    with watched(pair):
        try:
            shut_down(pair)
            pair.lab.power("n1", "on")
            assert "kvmha cluster start --without n2" in wait_for_status(pair, "waits for n2, until there is quorum")
            assert "not confirmed" in start(pair, "--without", "n2", ok=(2,))
            wait_for_status(pair, "waits for n2, until there is quorum")
            start(pair, "--without", "n2", "--confirm", "n2")
            assert_guests_answer(pair)
        finally:
            pair.run("n1", "crm_resource", "-r", "fence-n2", "--set-parameter", "password", "-v", BMC_PASSWORD, ok=None)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_node_of_a_pair_that_runs_guests_unseen_is_switched_off_first(pair_lab):
    pair = Cluster(pair_lab, Host())
    with watched(pair):
        pair.lab.power("n1", "dead")
        pair.wait("n2 runs all guests", lambda: all(pair.lab.guest_nodes(name) == ["n2"] for name in pair.guests))
        pair.lab.cut("n2")
        pair.lab.power("n1", "on")
        wait_for_status(pair, "the cluster waits for n2")
        assert "n2: would be switched off" in start(pair, "--without", "n2", "--dry-run")
        assert pair.lab.leader("n2")
        assert "n2: switched off" in start(pair, "--without", "n2")
        assert_guests_answer(pair)
        assert pair.lab.leader("n2") is None


def set_switch(pair, *, is_on):
    for node in pair.plan.nodes:
        network.set_links(pair.host, pair.plan, node, range(len(network.BRIDGES)), is_joined=is_on)


def read_journal(pair, node, *matches):
    return pair.run(node, "journalctl", "--quiet", "--output=cat", *matches).out


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_one_node_gives_way_when_the_only_switch_restarts(pair_lab):
    pair = Cluster(pair_lab, Host())

    def list_giving_way():
        return [node for node in pair.nodes if "cannot reach" in read_journal(pair, node, "KVMHA_EVENT=fence-race")]

    pair.settled()
    with watched(pair):
        set_switch(pair, is_on=False)
        try:
            (loser,) = pair.wait("a node gives way", list_giving_way)
            pair.lab.story.touch(loser)
            pair.wait("its agent is ended", lambda: "signal" in read_journal(pair, loser, "-t", "pacemaker-fenced"))
        finally:
            set_switch(pair, is_on=True)
        (survivor,) = set(pair.nodes) - {loser}
        pair.wait("the fencing is over", lambda: all(e.status != "pending" for e in pair.status(survivor).fencings))
        print(read_journal(pair, survivor, "-t", "pacemaker-fenced"))
        pair.settled(survivor)
        pair.wait("both are online", lambda: all(node.is_online for node in pair.status(survivor).nodes))
        assert not pair.status(survivor).losses_of_power(survivor)
        assert_guests_answer(pair)


@contextlib.contextmanager
def slow_fence_agents(pair):
    for node in pair.nodes:
        pair.run("n1", "crm_resource", "-r", f"fence-{node}", "--set-parameter", "delay", "-v", "25")
    pair.settled()
    try:
        yield
    finally:
        here = next(filter(pair.lab.leader, pair.nodes))
        for node in pair.nodes:
            pair.run(here, "crm_resource", "-r", f"fence-{node}", "--delete-parameter", "delay")


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_one_command_ends_the_wait_for_a_node_that_has_won_the_election_as_it_died(pair_lab):
    pair = Cluster(pair_lab, Host())

    def is_fencing(node):
        return any(each.status == "pending" for each in pair.status(node).fencings)

    def list_waiting():
        nodes = filter(pair.lab.leader, pair.nodes)
        return [node for node in nodes if crmadmin.PENDING in pair.run(node, *crmadmin.status_argv(node)).out]

    with watched(pair), slow_fence_agents(pair):
        pair.lab.cut("n2")
        pair.wait("each node fences the other", lambda: all(map(is_fencing, pair.nodes)))
        pair.lab.heal("n2")
        (survivor,) = pair.wait("a node loses the election", list_waiting)
        (winner,) = set(pair.nodes) - {survivor}
        pair.lab.power(winner, "dead")
        command = (*START, "--without", winner)
        told = f"if {winner} does not boot, run on {survivor}: {' '.join(command)}"
        pair.wait("people are told", lambda: told in read_journal(pair, survivor, "-t", "kvmha"))
        assert " ".join(command) in " ".join(pair.run(survivor, "kvmha", "status", ok=None).out.split())
        assert list_waiting() == [survivor]

        assert "restarting pacemaker-controld" in pair.run(survivor, *command, timeout=300).out
        assert_guests_answer(pair)
