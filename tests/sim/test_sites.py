"""What a switch between two clusters must not keep silent, and how long a loss waits for the line."""

from __future__ import annotations

import json

from kvmha.features.site.lost import LAST_PULLS_S
from tests.sim import clusters, faults, invariants, sites
from tests.sim.guests import END, REWIND
from tests.sim.moments import held
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.tools import qemu
from tests.sim.verbs.disks import DAY_S
from tests.sim.verbs.sites import BACK, GUEST, LOST, SWITCH, end_orders, is_back, is_pulled, replicated, switched


def test_a_disk_that_does_not_come_back_is_named_before_the_stop():
    world = switched()
    expect(world, "b1", "guest set web1 backup.without=vdb")
    world.guests.allow(GUEST, END, REWIND)
    with held(world, f"{BACK} --override", '"question":"write"', node="b1") as back:
        assert "web1: vdb is not in its backups here, so it stays as it was at demo" in back.command.out.text()
        assert invariants.find_places(world) == {GUEST: "b1"}
    assert (back.done.rc, is_back(world)) == (0, True)


def test_the_quote_has_what_a_home_has_written_since_it_has_taken_a_guest_back():
    world = switched()
    world.cut_line()
    # From here on it runs at both sites, as the manual warns.
    world.watchers = [sites.check_replicas]
    taken_back_at = world.clock
    world.guests.allow(GUEST, END, REWIND)
    expect(world, "n1", "site back web1 --lost --confirm lyon")
    world.skip_time(DAY_S)
    world.cut_line(False)
    expect(world, "b1", BACK)
    world.cut_line()
    least_s = world.clock - taken_back_at
    assert json.loads(expect(world, "b1", f"{LOST} --dry-run --json").out)["losses"][GUEST] >= least_s


def test_the_last_pulls_of_a_loss_share_one_deadline():
    world = replicated()
    clusters.add_guest(world, "n1", "web2", "qcow2")
    for node, line in (("n1", "backup run web2"), ("b1", "site pull"), ("n1", "backup run --all")):
        expect(world, node, line)
    sites.lose(world, HOME)
    world.nodes["nas-a"].is_broken = False
    world.nodes["nas-a"].power_on()
    world.settle()
    copies = []

    def hang(process, name):
        if name == "restic: save snapshot" and "copy" in process.argv:
            copies.append(process)
            world.sleep(DAY_S)

    for name in (GUEST, "web2"):
        world.guests.allow(name, REWIND)
    world.on_step = hang
    begun = world.clock
    done = world.kvmha("b1", "site switch --all --lost --confirm demo", rc=0)
    assert LAST_PULLS_S <= world.clock - begun < LAST_PULLS_S + 60
    assert (len(copies), "web2: no time is left for a last pull" in done.out) == (1, True)
    assert [sites.find_sites(world, name) for name in (GUEST, "web2")] == [[STANDBY], [STANDBY]]


def test_an_answer_that_reaches_the_watch_after_the_way_back_stops_nothing():
    world = switched()
    world.guests.allow(GUEST, END)
    with held(world, "site watch", "site answer", "cibadmin --query") as watch:
        assert world.kvmha("b1", BACK).rc == 0
        end_orders(world)
    assert "taken by the standby site: web1" in watch.done.out
    assert is_back(world)


def test_a_node_that_is_cut_off_while_it_records_an_update_writes_nothing_to_the_replica():
    """Its record goes with the node when that is fenced, and the other would start the replica as a whole one."""
    world = replicated()
    with held(world, "site pull", "restic: save snapshot", "cibadmin --patch", node="b2") as pull:
        faults.inject(world, faults.CUT, world.nodes["b2"], pull.command)
    assert world.nodes["b2"].boots > replicated().nodes["b2"].boots
    sites.check_replicas(world)
    faults.end_all(world)
    expect(world, "b1", "site pull")
    assert is_pulled(world)


def test_a_node_of_the_home_that_is_cut_off_while_it_records_a_way_back_writes_nothing():
    """The other node would take the disks for whole, and kvmha site back --lost would start the guest from them."""
    world = replicated()
    world.guests.allow(GUEST, END)
    for node, line in (("n1", "migrate web1 n2"), ("b1", SWITCH)):
        expect(world, node, line)
    sites.watch(world)
    xml = world.nodes["n1"].files.read("/root/web1.xml").decode()
    before = qemu.read_disks(world.nodes["n1"], xml)
    with held(world, BACK, '"question":"write"', "restic: save snapshot", "cibadmin --patch", node="b1") as back:
        faults.inject(world, faults.CUT, world.nodes["n2"], back.command)
    assert (back.done.rc, qemu.read_disks(world.nodes["n1"], xml)) == (1, before)
    faults.end_all(world)
    expect(world, "b1", BACK)
    assert is_back(world)
