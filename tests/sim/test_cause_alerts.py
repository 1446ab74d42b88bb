"""The mails for each of the twenty faults: one with the cause, one when it is over, and none for what was planned."""

from __future__ import annotations

import json
import re

import pytest

from tests.sim import clusters, invariants, lost_redundancy, mailboxes, pair, repeated_faults
from tests.sim.dead_disks import fail_disk
from tests.sim.described import DESCRIPTION, describe
from tests.sim.ill_walk import pair_with_address as on_drbd
from tests.sim.test_causes import FAULTS
from tests.sim.test_drills import finish, start
from tests.sim.verbs import backups
from tests.sim.verbs.cluster import bare_hosts
from tests.sim.verbs.disks import DAY_S
from tests.sim.verbs.updates import outdated

pytestmark = [pytest.mark.covers("kvmha/alert/", "kvmha/features/reconcile/", "kvmha/policy/protection/")]

TOLD_S = 90

DEAD_LINK = "demo: corosync's link 1 is dead between n1 and n2; corosync's link 1 is dead between n1 and n3"

OTHERWISE = {
    "a drain in a pair": [],
    "a boot loop": ["demo: n1 is offline", r"n\d: boot-loop n1"],
    "no mains in a pair": ["n2: node-not-fenced n1"],
    "no mains among three": [r"n\d: node-not-fenced n1"],
}
"""The subjects of the mails, where they are not the first line of status."""


def wait(world, seconds=TOLD_S):
    """Each turn of the watch counts here, also while nothing else changes."""
    for _ in range(0, seconds, 15):
        world.changed()
        world.sleep(15)


def connect_at_rest(world):
    """New recipients wake the watch; afterwards only the fault can."""
    wait(mailboxes.connect(world), 30)
    return world


@pytest.mark.slow(rare="twenty faults, each with the status of all nodes at each turn of the watch")
@pytest.mark.lasting_fault("the fault that is to be named")
@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_is_the_first_line_of_status_and_one_mail_with_its_remedy(fault):
    build, begin, _part, beginning, remedy = FAULTS[fault]
    world = connect_at_rest(build())
    begin(world)
    wait(world, 180)
    mails = mailboxes.take(world)
    cause = world.kvmha("n2", "status", rc=1).out.split("\n\n")[1]
    repeated_faults.end_all(world)
    print(cause, *(f"Subject: {mail['Subject']}\n{mail.get_content()}" for mail in mails), sep="\n\n")
    assert re.match(beginning, cause)
    subjects = [mail["Subject"].removeprefix("[kvmha] ") for mail in mails]
    wanted = OTHERWISE.get(fault, [f"demo: {beginning}"])
    assert len(subjects) == len(wanted), subjects
    assert all(map(re.match, wanted, subjects)), subjects
    assert all(remedy in mail.get_content() for mail in mails[-1:])


@pytest.mark.in_turns
@pytest.mark.lasting_fault("the pool stays as full")
def test_a_pool_that_fills_up_is_told_within_a_minute():
    world = connect_at_rest(on_drbd())
    pair.fill_pool(world, "n2", 83.0)
    wait(world, 60)
    assert [subject.partition(",")[0] for subject in mailboxes.take_subjects(world)] == [
        "demo: pool fast: 83 % used on n2"
    ]


@pytest.mark.in_turns
def test_a_failed_backup_is_over_when_any_node_has_made_one():
    def run_timers():
        for node in world.nodes:
            world.kvmha(node, "backup run --due")
        return mailboxes.take_subjects(world)

    world = backups.with_backup()
    files = world.nodes["n1"].files
    files.rename(backups.REPOSITORY, f"{backups.REPOSITORY}.away")
    world.skip_time(3 * DAY_S)
    mailboxes.connect(world)
    assert (run_timers(), run_timers()) == (["n1: backup-failed web1", "n2: backup-failed db1"], [])
    files.rename(f"{backups.REPOSITORY}.away", backups.REPOSITORY)
    world.kvmha("n1", "migrate web1 n3", rc=0)
    world.kvmha("n3", "backup run --all", rc=0)
    assert (run_timers(), run_timers()) == (["n1: over: backup-failed web1", "n2: over: backup-failed db1"], [])


@pytest.mark.in_turns
def test_a_power_cut_is_one_mail_and_one_when_the_host_is_back():
    world = mailboxes.connect(clusters.three_nodes())
    node = world.nodes["n1"]
    node.is_broken = True
    invariants.cut_power(world, node)
    wait(world)
    assert mailboxes.take_subjects(world) == ["demo: n1 is offline: it was fenced"]
    node.is_broken = False
    node.power_on()
    wait(world, 180)
    assert mailboxes.take_subjects(world) == ["demo: over: n1 is offline: it was fenced"]


@pytest.mark.slow
def test_a_fencing_is_told_even_if_the_host_is_back_before_anybody_looks():
    world = mailboxes.connect(clusters.three_nodes())
    invariants.cut_power(world, world.nodes["n2"])
    wait(world, 180)
    first, second = mailboxes.take_subjects(world)
    assert (re.match("demo: n2 .*fenced", first) is not None, second) == (True, first.replace(": ", ": over: ", 1))


@pytest.mark.slow
def test_the_next_node_sends_what_the_first_cannot_and_the_last_one_tries_until_it_arrives():
    world = mailboxes.connect(clusters.three_nodes())
    mailboxes.break_sendmail(world.nodes["n1"])
    lost_redundancy.kill_link(world, "n1")
    wait(world, 240)
    assert mailboxes.take_subjects(world) == [DEAD_LINK]
    for node in world.nodes.values():
        mailboxes.break_sendmail(node)
    lost_redundancy.end_all(world)
    wait(world, 240)
    mailboxes.install_sendmail(world.nodes["n3"])
    wait(world)
    assert mailboxes.take_subjects(world) == [DEAD_LINK.replace(": ", ": over: ", 1)]


@pytest.mark.slow
def test_a_fault_of_a_host_is_not_over_because_that_host_is_gone():
    world = mailboxes.connect(clusters.three_nodes())
    lost_redundancy.kill_link(world, "n1")
    wait(world)
    assert mailboxes.take_subjects(world) == [DEAD_LINK]
    world.nodes["n1"].is_broken = True
    invariants.cut_power(world, world.nodes["n1"])
    wait(world, 180)
    assert mailboxes.take_subjects(world) == ["demo: n1 is offline: it was fenced"]


@pytest.mark.slow
def test_the_last_node_tells_that_it_has_no_quorum():
    world = mailboxes.connect(clusters.three_nodes())
    for name in ("n1", "n2"):
        world.nodes[name].is_broken = True
        invariants.cut_power(world, world.nodes[name])
    wait(world, 210)
    (subject,) = mailboxes.take_subjects(world)
    assert subject.startswith("demo: quorum: ")


@pytest.mark.slow
def test_a_host_that_was_shut_down_is_no_alarm_until_it_stays_away():
    world = mailboxes.connect(clusters.three_nodes())
    world.run("n3", "systemctl", "stop", "pacemaker")
    wait(world, 120)
    assert mailboxes.take_subjects(world) == []
    world.sleep(1000)
    wait(world, 30)
    assert mailboxes.take_subjects(world) == ["demo: n3 is pending"]
    world.run("n3", "systemctl", "start", "pacemaker")


@pytest.mark.slow
def test_a_rolling_update_is_no_alarm():
    world = mailboxes.connect(outdated())
    world.kvmha("n1", "update run", rc=0)
    wait(world, 180)
    assert mailboxes.take_subjects(world) == []


@pytest.mark.slow
@pytest.mark.parametrize("drill", ["reset", "rolling-reboot"])
def test_a_drill_is_no_alarm(drill):
    world, runner = start(drill)
    mailboxes.connect(world)
    assert finish(world, runner).result == "passed"
    wait(world, 180)
    assert mailboxes.take_subjects(world) == []


def read_point(world):
    points = json.loads(world.kvmha("n2", "status --json").out)["points"]
    return "".join(f"{point['level']}: {point['said']}" for point in points if point["name"] == "alerts")


@pytest.mark.in_turns
def test_status_is_reduced_until_a_test_has_arrived_from_each_node():
    world = bare_hosts()
    setup = f"cluster setup {DESCRIPTION}"
    describe(world, "notify: none\n", "")
    world.kvmha("n1", setup, rc=0)
    assert read_point(world) == "reduced: alerts have no recipient"
    assert "n2: not sent: no recipient" in world.kvmha("n1", "alerts --test", rc=1).out

    describe(world, "migration:", "notify: {mail: [ops@example.org]}\nmigration:")
    assert "n2: sendmail is not installed" in world.kvmha("n1", setup, rc=2).err
    mailboxes.install_sendmail(world.nodes["n1"])
    mailboxes.break_sendmail(world.nodes["n2"])
    assert "not all test alerts have arrived" in world.kvmha("n1", setup, rc=1).err
    assert read_point(world) == "reduced: no test has arrived from n2"
    assert mailboxes.take_subjects(world) == ["test from n1"]

    mailboxes.install_sendmail(world.nodes["n2"])
    world.kvmha("n1", "alerts --test --dry-run", rc=0)
    world.kvmha("n1", "alerts --test", rc=0)
    assert (read_point(world), mailboxes.take_subjects(world)) == ("", ["test from n1", "test from n2"])

    describe(world, "{mail: [ops@example.org]}", "none")
    world.kvmha("n1", setup, rc=0)
    world.kvmha("n1", "alerts --test", rc=1)
    assert (read_point(world), mailboxes.take(world)) == ("", [])


@pytest.mark.in_turns
@pytest.mark.lasting_fault("the disk stays dead")
@pytest.mark.parametrize("is_gone", [True, False])
def test_a_replica_that_does_not_start_on_its_dead_disk_is_no_further_alarm(is_gone):
    world = mailboxes.connect(pair.pair())
    fail_disk(world, "n1", is_gone=is_gone)
    wait(world)
    assert len(mailboxes.take(world)) == 1
    world.run("n1", "systemctl", "reboot")
    wait(world, 420)
    assert [mail["Subject"] for mail in mailboxes.take(world)] == []
    assert "does not run on n1" not in world.kvmha("n2", "status").out


@pytest.mark.in_turns
@pytest.mark.lasting_fault("the disk stays dead")
def test_a_dead_disk_is_not_over_because_its_host_boots_and_has_not_tried_it_yet():
    world = mailboxes.connect(pair.pair())
    fail_disk(world, "n1")
    wait(world)
    assert len(mailboxes.take(world)) == 1
    world.kvmha("n2", "drain n1", rc=0)
    world.run("n1", "systemctl", "reboot")
    wait(world, 180)
    assert "has failed" not in world.kvmha("n2", "status").out, "nothing knows of the disk now"
    assert mailboxes.take_subjects(world) == []
