"""What a switch and its way back refuse when something has changed under them."""

from __future__ import annotations

from unittest import mock

import pytest

from kvmha.actions.guest_data import overwritten_disks
from kvmha.features.backup import last_backup
from kvmha.features.backup.leaving_guest import LeavingGuest
from kvmha.features.site import earlier_point, home, pull, this_site
from kvmha.features.site import switch as site_switch
from kvmha.features.site.cluster_standby import ClusterStandby
from kvmha.features.site.home_cluster import HomeCluster, open_home
from kvmha.features.site.home_disks import HomeDisks
from kvmha.features.site.last_changes import ReplicaListener
from kvmha.features.site.link import Link
from kvmha.host import CommandError
from kvmha.policy.disks.pools import DELETING
from kvmha.policy.sites.site import RETURNING, TAKING, name_taken
from kvmha.policy.sites.site_messages import GUESTS, RESUME, WRITE
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor, own_properties, pool_disks, site_records
from tests.sim import clusters, invariants, sites
from tests.sim.guest_stories import edit_cib
from tests.sim.guests import END, STOP
from tests.sim.moments import held_at_call
from tests.sim.refusals import assert_call_refused, assert_refused, kill_before
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.tools import images
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.guests import find_qemu
from tests.sim.verbs.sites import BACK, EARLIER, LOST, SWITCH, home_returned, replicated, switched, with_later_backup

DISK_AT_HOME = f"{clusters.SHARED}/web1-vda.qcow2"


def read_home_disk(world):
    return dict(images.read_records(world.nodes["n1"], DISK_AT_HOME, "qcow2"))


def lose_newest_backup(world, site):
    backup, _records = sites.read_backups(world, site)[-1]
    repository = world.nodes[sites.SERVERS[site]].files.get(f"{sites.FOLDERS[site]}/repository/config")
    del repository.snapshots[repository.find(backup.id).id]


def edit_standby(world, edit):
    process = world.nodes["b1"].spawn(["pcs"], play=lambda process: cib.apply_edit(process.node.host, edit) and 0)
    assert world.finish(process).rc == 0


def with_stray_write():
    world = switched()
    sites.write_stray(world, "n1", DISK_AT_HOME)
    return world


@pytest.mark.parametrize("make_world", [home_returned, with_stray_write])
def test_data_that_only_the_home_has_are_not_overwritten_if_their_backup_is_gone(make_world):
    world = make_world()
    qemu = find_qemu(world, "web1")
    before = read_home_disk(world)
    with held_at_call(world, BACK, HomeCluster, "set_aside", node="b1") as back:
        lose_newest_backup(world, HOME)
    assert "the repository of demo lacks the backup that was just made" in back.done.err
    assert read_home_disk(world) == before
    assert invariants.find_qemus(world) == [qemu]


def test_a_restore_does_not_take_over_the_stop_of_a_guest_that_has_left_meanwhile():
    assert_call_refused(
        switched(), lambda host: overwritten_disks.keep_stopped(host, "web1", ""), "is kept stopped, as it has left"
    )


def test_a_home_takes_no_guest_back_from_an_earlier_switch():
    world = switched()
    taken = name_taken(sites.read_replicas(world)["web1"])
    earlier = taken.replace(turn=taken.turn - 1)
    assert_call_refused(
        world, lambda host: home.check_return(open_home(host, print), earlier, {}), "it knows of a later switch"
    )


def test_a_late_step_of_an_earlier_switch_does_not_change_what_the_home_has_recorded():
    world = switched()
    taken = name_taken(sites.read_replicas(world)["web1"])
    earlier = taken.replace(turn=taken.turn - 1)
    assert_call_refused(
        world,
        lambda host: home._update_absence(open_home(host, print), earlier, at=1.0),
        "a later switch has begun",
        error=home.TurnError,
    )


@pytest.mark.parametrize(("seconds", "message"), [(7200, "s ahead"), (-7200, "s behind")])
def test_no_guest_is_stopped_at_a_home_whose_clock_is_wrong(monkeypatch, seconds, message):
    world = replicated()
    with monkeypatch.context() as patch:
        for name in sites.NODES[HOME]:
            patch.setattr(world.nodes[name].host, "wall_clock", lambda: world.wall_clock() + seconds)
        assert_refused(world, SWITCH, f"{message} (set the clocks", node="b1")


def test_a_guest_that_migrates_before_its_final_backup_is_not_stopped():
    world = replicated()
    with held_at_call(world, SWITCH, last_backup, "_make_last", node="b1") as switch:
        edit_cib(world, lambda root: root.find(".//rsc_location[@rsc='web1']").set("score", "-INFINITY"))
        world.sleep(60)
    assert "has moved to n2" in switch.done.err
    assert invariants.find_places(world) == {"web1": "n2"}
    assert not sites.list_defined(world, STANDBY)


def test_a_guest_that_its_home_does_not_stop_is_not_started_at_the_standby(monkeypatch):
    def manage(value):
        edit_cib(
            world,
            lambda root: editor.set_value(
                root, editor.find_element(root, "web1"), "meta_attributes", "is-managed", value
            ),
        )

    world = replicated()
    world.guests.allow("web1", END, STOP)
    monkeypatch.setattr(last_backup, "WAIT_LIMIT_S", 10.0)
    with held_at_call(world, SWITCH, last_backup, "_keep_stopped", node="b1") as switch:
        manage("false")
    assert "the cluster has not stopped it" in switch.done.err
    assert sites.find_sites(world, "web1") == [HOME]
    manage("true")
    world.settle()


def test_a_guest_that_ends_during_its_shutdown_is_not_taken_for_shut_down():
    world = replicated()
    world.guests.allow("web1", END, STOP)
    world.part(Habits).ignore_power_button.add("web1")
    world.part(Habits).lack_agent.add("web1")
    with held_at_call(world, SWITCH, LeavingGuest, "_shut_down", node="b1") as switch:
        world.after(4.0, find_qemu(world, "web1").process.end)
    assert "was stopped or moved during its shutdown" in switch.done.err
    assert not sites.list_defined(world, STANDBY)


def test_no_guest_is_stopped_if_its_backup_for_the_switch_is_gone_at_home():
    world = replicated()
    qemu = find_qemu(world, "web1")
    with held_at_call(world, SWITCH, last_backup, "_find_backup", node="b1") as switch:
        lose_newest_backup(world, HOME)
    assert "lacks its backup" in switch.done.err
    assert invariants.find_qemus(world) == [qemu]


def test_no_guest_is_stopped_if_the_standby_does_not_see_its_backup_for_the_switch():
    world = replicated()
    qemu = find_qemu(world, "web1")
    disks = sites.read_replica_disks(world, "web1")
    with held_at_call(world, SWITCH, pull, "pull_guest", node="b1") as switch:
        lose_newest_backup(world, HOME)
    assert "site.repository lacks the backup that demo has just made" in switch.done.err
    assert invariants.find_qemus(world) == [qemu]
    assert sites.read_replica_disks(world, "web1") == disks


def test_a_half_written_replica_whose_backup_is_gone_is_not_started():
    world = replicated()
    kill_before(world, "site pull", "NBD: write", "NBD: write", node="b1")
    lose_newest_backup(world, STANDBY)
    sites.lose(world, HOME)
    assert "that would complete it was removed" in world.kvmha("b1", LOST, rc=1).out
    assert not sites.list_defined(world, STANDBY)


def with_same_uuid(name):
    """The standby has a stopped guest with the UUID of the replica."""
    world = replicated()
    xml = clusters.DOMAIN.format(name=name, uuid=sites.read_replicas(world)["web1"].uuid, disks="")
    # The invariant knows guests by their UUIDs, and this one has no disks.
    world.watchers.remove(invariants.check_disks)
    world.nodes["b1"].files.put("/root/other.xml", xml)
    expect(world, "b1", "guest add /root/other.xml --stopped --override")
    return world


def test_a_replica_that_was_made_a_guest_by_hand_is_neither_written_nor_deleted():
    def finish(host):
        standby = this_site.open_standby(host, print)
        replica = standby.find("web1")
        pull.finish_update(standby, replica.replace(next_backup=replica.backup))

    world = with_same_uuid("web1")
    disks = sites.read_replica_disks(world, "web1")
    assert_call_refused(world, finish, "already has a guest with the same UUID", node="b1")
    assert_refused(world, "site forget web1 --confirm web1", "is a guest of lyon", node="b1")
    assert sites.read_replica_disks(world, "web1") == disks


def test_no_guest_is_stopped_for_a_replica_whose_disk_is_being_deleted():
    def begin_deletion(root):
        for disk in pool_disks.read(cib.read_records(root)).values():
            pool_disks.write(root, disk.replace(state=DELETING))

    world = replicated()
    edit_standby(world, begin_deletion)
    assert_refused(world, SWITCH, "is no longer in any pool", node="b1")


def test_no_guest_is_stopped_for_a_standby_that_could_not_start_it():
    assert_refused(with_same_uuid("other"), SWITCH, "has the UUID of other", node="b1")


def test_a_guest_is_not_added_from_a_backup_while_the_records_of_the_site_cannot_be_read():
    def damage(root):
        records.update(own_properties.read(cib.read_records(root), blocks.REPLICAS))
        own_properties.write(root, blocks.REPLICAS, dict.fromkeys(records, "{"))

    records = {}
    world = replicated()
    world.watchers.remove(sites.check_replicas)
    edit_standby(world, damage)
    assert_refused(
        world,
        "backup restore web1 --add pool=one --confirm web1",
        "cannot tell whether it runs at another site",
        node="b1",
    )
    edit_standby(world, lambda root: own_properties.write(root, blocks.REPLICAS, records))


def test_a_pull_makes_no_second_repository_where_that_of_the_standbys_own_guests_is_not_mounted():
    world = switched()
    expect(world, "b1", "backup run web1")
    files = world.nodes["b1"].files
    path = f"{sites.FOLDERS[STANDBY]}/repository"
    files.rename(path, f"{path}-away")

    def create(host):
        standby = this_site.open_standby(host, print)
        standby.create_repository(pull.open_repository(host, standby.backup), pull.open_other(host, standby.settings))

    assert_call_refused(world, create, "the repository is gone", node="b1", error=CommandError)
    assert not files.find(path)


def test_a_guest_that_is_active_again_after_its_home_has_resumed_it_is_not_made_a_replica():
    def activate_after_resume(link, question, request=Link.request, **fields):
        reply = request(link, question, **fields)
        if question == RESUME:
            patch.setattr(ClusterStandby, "is_active", lambda *_arguments: True)
        return reply

    world = switched()
    world.guests.allow("web1", END, STOP)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Link, "request", activate_after_resume)
        assert "is active at both sites" in world.kvmha("b1", BACK, rc=1).err
    assert sites.read_replicas(world)["web1"].state == RETURNING
    assert sites.list_defined(world, STANDBY)


def test_the_data_that_were_to_be_kept_are_not_set_aside_if_the_home_has_just_taken_the_guest_back(monkeypatch):
    def answer_as_taken_back(link, question, request=Link.request, **fields):
        if question == WRITE and "changes" in fields:
            return request(link, GUESTS).replace(at=0.0)
        return request(link, question, **fields)

    world = switched()
    world.guests.allow("web1", END, STOP)
    with monkeypatch.context() as patch:
        patch.setattr(Link, "request", answer_as_taken_back)
        assert "--keep standby is not applied" in world.kvmha("b1", f"{BACK} --keep standby", rc=1).err
    assert not any(backup.is_aside for backup, _records in sites.read_backups(world, STANDBY))
    assert sites.list_defined(world, STANDBY)


def test_a_guest_is_not_stopped_for_data_that_a_home_of_an_earlier_release_has_lost():
    def record_lost_backup(process):
        home._update_absence(open_home(process.node.host, print), taken, is_kept=True, aside="0badf00d", own_at=0.0)

    world = switched()
    qemu = find_qemu(world, "web1")
    taken = name_taken(sites.read_replicas(world)["web1"])
    assert world.finish(world.nodes["n1"].spawn(["kvmha"], play=record_lost_backup)).rc == 0
    assert "no longer has the backup 0badf00d" in world.kvmha("b1", f"{BACK} --keep home", rc=1).err
    assert invariants.find_qemus(world) == [qemu]


def test_a_replica_whose_switch_has_begun_is_neither_renamed_nor_made_a_second_time():
    def begin_switch(root):
        state = site_records.read(cib.read_records(root))
        site_records.write(root, state.replace(replicas={"web1": state.replicas["web1"].replace(state=TAKING)}))

    world = replicated()
    world.guests.allow("web1", STOP)
    for line in ("guest stop web1", "guest rename web1 www --override", "backup run www"):
        expect(world, "n1", line)
    with held_at_call(world, "site pull", pull.Puller, "refuse_name", node="b1") as pulled:
        edit_standby(world, begin_switch)
    said = pulled.done.out + pulled.done.err
    assert "not renamed to www: a switch has begun" in said
    assert "the site replica web1 has the same UUID" in said
    assert list(sites.read_replicas(world)) == ["web1"]


def test_no_guest_is_stopped_to_go_back_to_a_backup_whose_date_cannot_be_trusted(monkeypatch):
    world = with_later_backup()
    monkeypatch.setattr(earlier_point, "list_backdated", list)
    assert_refused(world, f"{SWITCH} --at {EARLIER}", "--at cannot trust the date of backup", node="b1")


def test_a_backup_that_came_only_after_the_chosen_time_is_named_with_the_last_that_came_before():
    world = replicated()
    good = sites.read_replicas(world)["web1"].backup
    world.skip_time(600)
    expect(world, "n1", "backup run web1")
    line = f"{SWITCH} --dry-run --at {sites.format_time(sites.read_backups(world, HOME)[-1][0].at + 60)}"
    world.skip_time(600)
    assert "may have set its date" not in expect(world, "b1", line).out
    expect(world, "b1", "site pull")
    assert f"may have set its date (--id {good} chooses" in expect(world, "b1", line).out


def test_a_guest_whose_writes_cannot_be_counted_is_not_taken_for_shut_down(monkeypatch):
    def count_without_counters(leaving, count=LeavingGuest._count_requests):
        with mock.patch.object(leaving._libvirt, "counters", return_value=None):
            return count(leaving)

    world = replicated()
    world.guests.allow("web1", END)
    monkeypatch.setattr(LeavingGuest, "_count_requests", count_without_counters)
    assert "reports no I/O counters" in world.kvmha("b1", SWITCH, rc=1).err
    world.settle()
    assert find_qemu(world, "web1").node.site == HOME
    assert not sites.list_defined(world, STANDBY)


def test_the_changes_of_another_backup_are_not_written_at_home(monkeypatch):
    def expect_later(disks, old, at, receive=HomeDisks._receive):
        return receive(disks, old, at + 60)

    world = switched()
    world.guests.allow("web1", END)
    monkeypatch.setattr(HomeDisks, "_receive", expect_later)
    assert "the changes belong to another backup" in expect(world, "b1", BACK).out
    assert sites.find_sites(world, "web1") == [HOME]


def test_no_changes_are_taken_for_a_replica_that_lacks_their_base():
    def prepare(process):
        standby = this_site.open_standby(process.node.host, print)
        print(ReplicaListener(standby, standby.find("web1").replace(backup=first.id)).prepare())

    world = with_later_backup()
    first, _records = sites.read_backups(world, STANDBY)[0]
    said = world.finish(world.nodes["b1"].spawn(["kvmha"], play=prepare)).out
    assert "the site replica does not have the newest backup" in said
    assert said.endswith("False\n")


def take_capacity(world):
    def edit(root):
        for pair in root.iterfind("configuration/nodes/node/utilization/nvpair"):
            if "memory" in pair.get("name"):
                pair.set("value", "256")

    edit_standby(world, edit)


def test_a_guest_that_fits_on_no_node_of_the_standby_is_not_switched():
    world = replicated()
    take_capacity(world)
    world.settle()
    assert_refused(world, SWITCH, "web1: no node has capacity for it", node="b1")


@pytest.mark.parametrize("is_set_back", [False, True])
def test_a_guest_runs_on_at_home_if_the_capacity_is_gone_before_its_turn(is_set_back):
    world = replicated()
    qemu = find_qemu(world, "web1")
    backup, _records = sites.read_backups(world, STANDBY)[0]
    line = f"{SWITCH} --id {backup.id}" if is_set_back else SWITCH
    with held_at_call(world, line, site_switch, "_take_from_home", node="b1") as command:
        take_capacity(world)
    assert "web1: no node has capacity for it" in command.done.err
    assert invariants.find_qemus(world) == [qemu]
