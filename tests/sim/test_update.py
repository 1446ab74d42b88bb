"""What kvmha update run promises beside the invariants."""

from __future__ import annotations

import json
import re

from kvmha.features.update import plan as update_plan
from kvmha.features.update import runner
from kvmha.policy.maintenance.update_run import STOPPED
from kvmha.store.files import DRILL_RUNNER
from tests.sim import invariants
from tests.sim.moments import held
from tests.sim.tools import timers
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.packages import KERNEL, Archive, Packages
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.updates import is_updated, outdated, read_run

HOMES = {"web1": "n1", "db1": "n2"}

N2 = "update run --node n2"

CONTINUE = "update run --continue"


def assert_only_n2_was_begun(world):
    assert world.nodes["n3"].part(Packages).versions != world.part(Archive).versions
    assert [node.node for node in read_run(world).nodes if node.began_at] == ["n2"]


def run_for_json(world, line, rc=0, node="n1"):
    """Return the one object that is the standard output of a command with --json."""
    return json.loads(world.kvmha(node, f"{line} --json", rc=rc).out)


def take_alerts(world, node="n1"):
    """Return the alerts of updates that a node has sent since the last call."""
    log = world.nodes[node].log
    world.nodes[node].log = []
    return [text for _at, _identifier, text, fields in log if "update-stopped" in fields.values()]


def assert_refused(world, line, message, node="n1"):
    """A dry run has the same words, and sends no alert."""
    before = invariants.describe_state(world)
    for option, count in (("--dry-run", 0), ("", 1)):
        assert message in world.kvmha(node, f"{line} {option}", rc=2).err
        assert [message in alert for alert in take_alerts(world, node)] == [True] * count
    assert invariants.describe_state(world) == before


def read_status(world, node, options=""):
    return " ".join(world.kvmha(node, f"update status {options}", rc=0).out.split())


def test_one_node_after_the_other_is_emptied_updated_and_used_again():
    world = outdated("pacemaker", KERNEL)
    world.events.clear()
    printed = run_for_json(world, "update run")
    assert (printed["result"], printed["successor"], printed["dry_run"]) == ("handed-over", "n2", False)
    assert "n1: is updated by n2, which now continues the update" in printed["said"]
    assert not world.nodes["n1"].files.find(DRILL_RUNNER.path)
    world.settle()
    assert re.findall(r"(\w+: (?:has migrated to n\d|reboot))$", world.story(1000), re.MULTILINE) == [
        "db1: has migrated to n3", "n2: reboot", "db1: has migrated to n2",
        "db1: has migrated to n1", "db1: has migrated to n2",
        "n3: reboot",
        "web1: has migrated to n3", "n1: reboot", "web1: has migrated to n1",
    ]  # fmt: skip
    assert is_updated(world, "n1", "n2", "n3")
    assert (read_run(world).differences, invariants.find_leftovers(world)) == ((), [])
    assert_refused(world, CONTINUE, "no update to continue (kvmha update run starts one)")


def test_what_speaks_against_it_or_leaves_nothing_to_do_changes_nothing():
    world = outdated("tzdata")
    archive = world.part(Archive)
    assert_refused(world, "update run --despite mood", "--override: no such gate: mood")
    assert_refused(world, "update run --node n9", "--node: no such node: n9 (nodes: n1, n2, n3)")
    assert_refused(world, "update run --watch web1", "--watch: invalid service: web1")
    assert_refused(world, f"{N2} --continue", "--node: cannot be used with --continue")
    archive.is_away = True
    assert_refused(world, N2, "nothing was changed: n2: packages cannot be listed")
    archive.is_away = False
    archive.versions["tzdata"] = "1"
    printed = run_for_json(world, "update run")
    assert (printed["result"], printed["said"], printed["successor"]) == ("up-to-date", "every node is up to date", "")
    assert read_status(world, "n2") == "no update was run yet"


def test_a_dry_run_names_the_nodes_and_neither_changes_nor_records_anything():
    world = outdated("tzdata")
    steps = []
    before = invariants.describe_state(world)
    world.on_step = lambda _process, name: steps.append(name)
    printed = run_for_json(world, "update run --dry-run")
    assert (printed["result"], printed["dry_run"]) == ("planned", True)
    assert printed["said"] == "would update n2, then n3, then n1"
    assert invariants.describe_state(world) == before
    assert [step for step in steps if step.startswith("write ") or "systemd-run" in step] == []
    assert "drain n2" not in world.kvmha("n1", "decisions", rc=0).out
    world.kvmha("n1", "update plan", rc=0)
    assert "drain n2" in world.kvmha("n1", "decisions", rc=0).out


def test_a_killed_update_refuses_a_new_one_until_its_node_is_used_again():
    world = outdated("tzdata")
    with held(world, N2, "is-active kvmha-update-install") as update:
        assert "run from n1" in read_status(world, "n3", "--html /root/update.html")
        assert b"Update of the nodes" in world.nodes["n3"].files.read("/root/update.html")
        assert_refused(world, CONTINUE, "n1: an update is run from there", "n3")
        update.command.end()
    state = "n2 is out of use, and its guests run on the other nodes (kvmha update run --continue"
    assert re.search(f"stopped: its process on n1 has ended .* {re.escape(state)}", read_status(world, "n3"))
    assert_refused(world, "update run", f"{state} finishes it)")
    world.kvmha("n1", "undrain n2", rc=0)
    printed = run_for_json(world, N2)
    assert (printed["result"], printed["successor"]) == ("finished", "")
    assert is_updated(world, "n2")


def test_an_update_keeps_a_second_one_away_and_has_stopped_when_its_node_has_failed():
    world = outdated("tzdata")
    with held(world, N2, "cibadmin --patch", "cibadmin --patch"):
        assert_refused(world, "update run", "n1: an update is run from there", "n3")
        invariants.cut_power(world, world.nodes["n1"])
        world.nodes["n1"].is_broken = True
    assert "stopped: its process on n1 has ended" in read_status(world, "n3")


def test_a_handover_waits_for_the_moves_of_a_killed_run_and_tells_of_a_node_that_does_not_go_on():
    world = outdated("tzdata")
    successors = []
    places = []
    world.part(Habits).migrate_slowly.add("web1")
    killed = world.start("n2", "kvmha", "update", "run", "--node", "n1")
    assert world.wait_until(lambda: any(each.job for each in invariants.find_qemus(world)), 300)
    killed.end()

    def on_step(process, name):
        if process.node.name == "n2" and process.argv[:3] == ("kvmha", "update", "run"):
            successors.append(process.argv[1:])
            process.end()
        if name.startswith("cibadmin --patch") and "--continue" in process.argv:
            places.append(invariants.find_places(world)["web1"])

    world.on_step = on_step
    done = world.kvmha("n1", f"{CONTINUE} --watch web1=tcp://127.0.0.1:9", rc=2)
    assert places == ["n3"]
    assert successors == [("update", "run", "--continue", "--watch=web1=tcp://127.0.0.1:9")]
    message = "n2: does not go on with the update (journalctl --unit=kvmha-update there says why)"
    assert message in done.err
    assert [message in alert for alert in take_alerts(world)] == [True]


def test_a_package_that_fails_leaves_its_node_in_standby_and_its_repair_is_installed_by_continue():
    world = outdated("tzdata")
    archive = world.part(Archive)
    archive.broken.append(("tzdata", "1-1"))
    done = world.kvmha("n1", "update run --json", rc=1)
    printed = json.loads(done.out)
    assert (printed["result"], printed["successor"]) == ("stopped", "")
    state = "n2 is out of use, and its guests run on the other nodes (kvmha update run --continue goes on)"
    assert re.fullmatch(f"update stopped: n2: tzdata could not be installed.*; {re.escape(state)}", printed["said"])
    assert printed["said"] in done.err
    assert [printed["said"] in alert for alert in take_alerts(world)] == [True]
    assert invariants.find_leftovers(world) == ["standby of n2"]
    assert world.nodes["n2"].part(Pacemaker).has_joined
    assert read_run(world).state == STOPPED
    assert_only_n2_was_begun(world)
    archive.versions["tzdata"] = "2"
    assert run_for_json(world, f"{CONTINUE} --pause")["result"] == "paused"
    assert_only_n2_was_begun(world)
    assert [(each.installed, each.version) for each in read_run(world).nodes[0].updates] == [("1", "2")]
    assert invariants.find_places(world) == HOMES


def test_nothing_begins_while_a_gate_is_closed():
    world = outdated("tzdata")
    timers.leave_out(world, "kvmha-backup.timer")
    timers.stop(world, "kvmha-fence-prove.timer")
    world.skip_time(3 * 86_400)
    assert "update would stop: fencing: " in world.kvmha("n1", f"{N2} --dry-run", rc=2).err
    world.kvmha("n1", f"{N2} --dry-run --override fencing --override backup", rc=0)
    assert (read_run(world), take_alerts(world)) == (None, [])
    assert "update stopped: fencing: " in world.kvmha("n1", N2, rc=2).err
    assert (invariants.find_places(world), invariants.find_leftovers(world)) == (HOMES, [])


def test_a_node_is_not_taken_out_while_the_others_need_its_vote():
    world = outdated("tzdata")
    with held(world, N2, "is-active kvmha-update-install") as update:
        invariants.cut_power(world, world.nodes["n3"])
        world.nodes["n3"].is_broken = True
        world.sleep(60)
    assert "quorum" in update.done.err
    assert world.nodes["n2"].part(Pacemaker).is_running
    assert world.nodes["n2"].part(Packages).versions["tzdata"] == "1"


def test_a_node_that_has_booted_and_joined_by_itself_is_not_rebooted_again():
    world = outdated(KERNEL)
    boots = world.nodes["n2"].boots
    with held(world, N2, "systemctl reboot", "UserspaceTimestamp") as update:
        update.command.end()
    assert ": finished" in world.kvmha("n3", CONTINUE, rc=0).out
    assert is_updated(world, "n2")
    assert world.nodes["n2"].boots == boots + 1


def test_a_node_that_is_left_outside_returns_and_is_drained_again_if_it_was_taken_into_use():
    world = outdated("tzdata")
    with held(world, N2, "reset-failed") as update:
        assert not world.nodes["n2"].part(Pacemaker).is_running
        update.command.end()
    for line in ("undrain n2", "migrate db1 n2", CONTINUE):
        world.kvmha("n1", line, rc=0)
    assert is_updated(world, "n2")
    assert read_run(world).differences == ("tzdata is 1 on n1, 1-1 on n2, 1 on n3",)


def test_a_node_that_is_empty_already_hands_its_update_over_without_an_error():
    """Its successor stops the cluster there at once, so that this node cannot read the record any more."""
    world = outdated("tzdata")
    line = "update run --node n1"
    with held(world, line, "is-active kvmha-update-install"):
        world.run("n2", "systemctl", "kill", "--signal=KILL", "kvmha-update")
    assert "is updated by n2" in world.kvmha("n1", CONTINUE, rc=0).out
    world.settle()
    assert is_updated(world, "n1")


def test_before_the_second_node_it_is_known_whether_guests_can_return():
    world = outdated("tzdata")
    world.on_step = lambda _process, name: "migrate db1: prepare" in name and "on n2" not in name and is_back(world)

    def is_back(world):
        return world.nodes["n2"].part(Packages).versions["tzdata"] != "1"

    assert (
        "no way back to the old version: db1: cannot migrate from n2 to n1" in world.kvmha("n1", "update run", rc=1).err
    )
    assert_only_n2_was_begun(world)
    assert invariants.find_places(world) == HOMES


def test_before_the_second_node_it_is_said_that_an_old_one_cannot_join_again():
    world = outdated("pacemaker")
    world.part(Archive).versions["pacemaker"] = "2.1.7"
    error = world.kvmha("n1", "update run", rc=1).err
    assert re.search(r"no way back to the old version: .* 3\.19\.0 on n2, and 3\.16\.2 on n1, n3: .* join", error)
    assert_only_n2_was_begun(world)
    assert "paused" in world.kvmha("n1", f"{CONTINUE} --one-way --pause", rc=0).out


def test_guests_do_not_return_while_drbd_is_behind_nor_after_a_failure(monkeypatch):
    world = outdated("tzdata")
    failures = iter(("", "", "r0 failed on n2"))
    monkeypatch.setattr(update_plan, "find_disk_problem", lambda _host: "r0: not up to date on two nodes")
    monkeypatch.setattr(update_plan, "find_failure", lambda _host: next(failures))
    done = world.kvmha("n1", "update run", rc=1)
    assert "n2: waiting for DRBD: r0: not up to date" in done.out
    assert "n2: r0 failed on n2" in done.err
    assert invariants.find_places(world)["db1"] != "n2"
    assert_only_n2_was_begun(world)


def test_the_longest_pause_of_each_service_is_kept(monkeypatch):
    world = outdated("tzdata")

    class Clients:
        stalls = ()

        def __init__(self, _services):
            pass

        def __enter__(self):
            return self

        def __exit__(self, *_error):
            self.answers = {"db1": [world.wall_clock() - seconds for seconds in (0.7, 0.6, 0.1)], "web9": []}

    monkeypatch.setattr(runner, "Clients", Clients)
    world.kvmha("n1", N2, rc=0)
    assert read_run(world).nodes[0].pauses == {"db1": 0.5}


def test_a_cluster_that_keeps_no_record_stops_the_update():
    world = outdated("tzdata")
    world.on_step = lambda _process, name: name.startswith("cibadmin --patch")
    assert "cannot save the state of the update in the cluster" in world.kvmha("n1", N2, rc=2).err
    assert (invariants.find_places(world), invariants.find_leftovers(world)) == (HOMES, [])
