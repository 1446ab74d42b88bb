"""A process, a QEMU or the disk of /var hangs on a host that lives: no healthy guest pays for it."""

from __future__ import annotations

import json
import signal

import pytest

from kvmha.actions.guest_data.running_guest import POWER_CUT, RunningGuest
from kvmha.resources.drbd import lasting_file, peer_data_store
from kvmha.tools.pacemaker import cib
from tests.sim import faults, hangs, invariants, pair
from tests.sim.guests import END
from tests.sim.test_needless_restarts import find, pass_time
from tests.sim.test_real_time import ALL_ON_N1, expect_places, hit


def list_processes(world):
    return {each.name: each.process for each in invariants.find_qemus(world)}


def test_a_stuck_qemu_is_named_and_ended_and_no_other_guest_notices():
    world = pair.busy_pair()
    before = list_processes(world)
    hangs.stick_process(before["db1"])
    world.guests.allow("web1", END)
    world.kvmha("n2", "guest restart web1", rc=0)
    world.kvmha("n2", "migrate mail n1", rc=0)
    pass_time(world, 30)
    assert "db1 is stuck: its QEMU waits in the kernel" in world.kvmha("n2", "status --json").out
    assert before["db1"].is_alive
    world.guests.allow("db1", END)
    world.kvmha("n2", "guest restart db1", rc=0)
    assert not before["db1"].is_alive
    assert before["shop"].is_alive


def test_the_monitor_finds_a_stuck_qemu_by_its_main_thread():
    world = pair.pair()
    process = find(world, "web1").process
    hangs.stick_process(process)
    process.state = "D"
    pass_time(world, 30)
    assert "monitor web1: 190 web1 is stuck" in world.story()
    process.state = "S"


def test_a_stuck_foreign_process_holds_up_no_failover():
    world = pair.busy_pair()
    stuck = hangs.add_stuck_process(world.nodes["n1"])
    hit(world, faults.POWER, "n2")
    expect_places(world, ALL_ON_N1, 30)
    assert stuck.is_alive


def test_a_slow_var_and_a_reboot_of_the_peer_restart_no_guest():
    world = pair.pair()
    before = list_processes(world)
    node = world.nodes["n1"]
    hangs.slow_down_var(node)
    world.run("n2", "systemctl", "reboot")
    pass_time(world, 200)
    assert list_processes(world) == before
    assert not node.host.list_names(lasting_file.SPARES + peer_data_store.FOLDER)


@pytest.mark.parametrize("seconds", [hangs.SLOW_VAR_S, 3600])
def test_a_host_with_a_slow_var_takes_over(seconds):
    world = pair.busy_pair()
    node = world.nodes["n1"]
    hangs.slow_down_var(node, seconds)
    hit(world, faults.POWER, "n2")
    expect_places(world, ALL_ON_N1, 60)
    assert peer_data_store.read(node.host, "mail-vda").of("n2").standing == "behind"
    hangs.end_all(world)
    pass_time(world, 20)
    assert b"peer n2 behind" in node.files.read(peer_data_store.path("mail-vda"))


def test_a_hung_main_loop_is_named_and_ended_by_force():
    world = pair.pair()
    guest = find(world, "web1")
    hangs.hang_main_loop(guest)
    pass_time(world, 40)
    assert "monitor web1: 190 " in world.story()
    status = json.loads(world.kvmha("n2", "status --json").out)
    assert "web1: its QEMU does not answer" in [point["said"] for point in status["points"]]
    assert "--force cuts its power" in world.kvmha("n2", "guest restart web1", rc=1).err
    world.guests.allow("web1", END)
    assert "web1: its power was cut" in world.kvmha("n2", "guest restart web1 --force", rc=0).out
    assert not guest.process.is_alive


def test_a_qemu_that_a_signal_ends_has_not_shut_down():
    world = pair.pair()
    running = []

    def watch_its_end(process):
        running.append(
            RunningGuest(process.node.host, cib.query_document(process.node.host, timeout=10).records, "web1", "n1")
        )
        world.wait_until(lambda: not guest.process.is_alive)
        return running[0].query_ending()

    guest = find(world, "web1")
    watcher = world.nodes["n2"].spawn(["watcher"], play=watch_its_end)
    world.wait_until(lambda: running)
    world.guests.allow("web1", END)
    world.finish(world.nodes["n1"].spawn(["kill"], play=lambda _: guest.process.send_signal(signal.SIGTERM)))
    assert world.finish(watcher).out == POWER_CUT


def test_a_main_loop_that_goes_on_needs_nobody():
    world = pair.pair()
    guest = find(world, "web1")
    hangs.hang_main_loop(guest)
    pass_time(world, 40)
    hangs.end_all(world)
    pass_time(world, 30)
    assert guest.process.is_alive
    assert "QEMU" not in world.kvmha("n2", "status --verbose", rc=0).out
