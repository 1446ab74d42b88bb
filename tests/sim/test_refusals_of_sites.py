"""What pulls, switches and ways back refuse, so that no guest loses its data or gets another's."""

from __future__ import annotations

from unittest import mock

import pytest

from kvmha.actions.backup_store.catalog import NOT_WHOLE
from kvmha.features.site.link import Link
from kvmha.policy.sites.site import TAKING
from kvmha.policy.sites.site_messages import WRITE
from kvmha.policy.sites.site_switch import RELEASED
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import kept_stopped
from tests.sim import clusters, invariants, sites
from tests.sim.guest_stories import edit_cib, virsh
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.refusals import (
    assert_refused,
    change_backup,
    edit_definition,
    edit_description,
    replace_by_namesake,
    set_by_hand,
)
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.tools import images
from tests.sim.tools.qemu import Habits
from tests.sim.verbs.backups import (
    REPOSITORY,
)
from tests.sim.verbs.disks import (
    DAY_S,
    MIB,
)
from tests.sim.verbs.guests import find_qemu
from tests.sim.verbs.sites import (
    BACK,
    EARLIER,
    LOST,
    SWITCH,
    backed_up,
    removed_at_home,
    replicated,
    switched,
    with_later_backup,
)


def kill_when(world, line, is_reached):
    """Kill a command of the standby before its first step at which this is true of the replica."""

    def on_step(_process, _name):
        if is_reached(sites.read_replicas(world)["web1"]):
            world.on_step = None
            command.end()

    command = world.start("b1", "kvmha", *line.split())
    world.on_step = on_step
    world.settle()
    assert world.on_step is None


def test_the_way_back_does_not_overwrite_a_disk_that_is_shared_at_home():
    world = switched()
    edit_definition(world, "web1", "<target dev='vdb'", "<shareable/><target dev='vdb'")
    assert_refused(world, BACK, "vdb cannot be overwritten at demo: other guests may write to it", node="b1")


def test_a_guest_does_not_go_back_to_a_backup_of_an_earlier_guest_of_its_name():
    world = replicated()
    earlier = sites.read_replicas(world)["web1"].backup
    world.skip_time(DAY_S)
    replace_by_namesake(world, "web1")
    expect(world, "n1", "backup run web1")
    expect(world, "b1", "site pull")
    for choice in (f"--at {EARLIER}", f"--id {earlier}"):
        assert_refused(world, f"{SWITCH} {choice}", "belongs to another guest of that name", node="b1")


def test_a_switch_that_has_begun_does_not_pull_a_later_guest_of_that_name():
    world = replicated()
    kill_when(world, SWITCH, lambda replica: replica.state == TAKING)
    uuid = sites.read_replicas(world)["web1"].uuid
    disks = sites.read_replica_disks(world, "web1")
    replace_by_namesake(world, "web1")
    expect(world, "n1", "backup run web1")
    sites.lose(world, HOME)
    server = world.nodes[sites.SERVERS[HOME]]
    server.is_broken = False
    server.power_on()
    world.settle()
    world.guests.allow("web1", REWIND)
    done = expect(world, "b1", LOST)
    assert [(qemu.uuid, qemu.node.site) for qemu in invariants.find_qemus(world)] == [(uuid, STANDBY)]
    assert world.guests.by_uuid[uuid].booted_with == disks
    assert "belongs to another guest of that name" in done.out


# ------------------------------------------------------------------------ pulls


def assert_not_pulled(world, message, rc=1):
    """The failure is recorded, so the configuration changes."""
    backup = sites.read_replicas(world)["web1"].backup
    disks = sites.read_replica_disks(world, "web1")
    done = world.kvmha("b1", "site pull", rc=rc)
    assert message in done.out + done.err, done.out + done.err
    assert sites.read_replicas(world)["web1"].backup == backup
    assert sites.read_replica_disks(world, "web1") == disks


def damage_newest(world):
    backup, _records = sites.read_backups(world, HOME)[-1]
    change_backup(world, "n1", REPOSITORY, backup.id, dict.pop)


def test_a_backup_that_lacks_a_piece_is_not_written_to_a_replica():
    world = replicated()
    damage_newest(world)
    assert_not_pulled(world, NOT_WHOLE)


def test_a_replica_goes_back_to_its_backup_if_a_piece_of_the_next_is_cut_short():
    world = replicated()
    backup, _records = sites.read_backups(world, HOME)[-1]

    def cut_short(files, piece):
        stored = files[piece]
        files[piece] = stored._replace(content=stored.content._replace(size=stored.size - 512))

    change_backup(world, "n1", REPOSITORY, backup.id, cut_short)
    assert_not_pulled(world, "is not a file of the expected size")


def test_a_backup_that_lacks_a_piece_makes_no_first_replica():
    world = backed_up()
    damage_newest(world)
    assert NOT_WHOLE in world.kvmha("b1", "site pull", rc=1).err
    assert_refused(world, SWITCH, "has no complete site replica yet", node="b1")


def test_a_backup_of_another_cluster_is_not_written_to_a_replica():
    world = replicated()
    edit_description(world, "b1", "of: demo", "of: paris")
    assert_not_pulled(world, "belongs to the cluster", rc=2)


def test_a_pull_does_not_fill_the_storage_of_the_standby():
    world = replicated()
    world.nodes["b1"].files.get(sites.FOLDERS[STANDBY]).volume.free = 10 * MIB
    assert_not_pulled(world, "are free")


def test_a_pull_makes_no_second_repository_where_the_first_is_not_mounted():
    world = replicated()
    world.watchers.remove(sites.check_replicas)
    files = world.nodes["b1"].files
    path = f"{sites.FOLDERS[STANDBY]}/repository"
    files.rename(path, f"{path}-away")
    assert_not_pulled(world, "the repository is gone")
    assert not files.find(path)


def test_the_backup_that_a_replica_holds_is_not_removed():
    world = with_later_backup()
    backup = sites.read_replicas(world)["web1"].backup
    assert_refused(world, f"backup remove web1 {backup} --confirm web1", "its site replica needs backup", node="b1")
    assert sites.read_backups(world, STANDBY)[-1][0].id == backup


def test_a_guest_of_the_standby_is_not_mixed_up_with_a_replica_of_its_name():
    world = replicated()
    xml = clusters.DOMAIN.format(name="web1", uuid="00000000-0000-4000-8000-000000000002", disks="")
    world.nodes["b1"].files.put("/root/web1.xml", xml)
    expect(world, "b1", "guest add /root/web1.xml --override")
    assert_not_pulled(world, "lyon has its own web1")
    assert_refused(world, SWITCH, "this cluster has another resource of that name", node="b1")


# --------------------------------------------------------------------- switches


def test_a_home_stops_no_guest_for_a_site_that_is_not_its_standby():
    world = replicated()
    edit_description(world, "n1", "standby: lyon", "standby: paris")
    assert_refused(world, SWITCH, "its other site is paris", node="b1")


def test_a_home_stops_no_guest_for_a_request_to_another_cluster():
    world = replicated()
    edit_description(world, "b1", "of: demo", "of: paris")
    assert_refused(world, SWITCH, "this host belongs to demo", node="b1")


def test_no_guest_is_stopped_for_a_switch_whose_hook_is_missing():
    world = replicated()
    edit_description(world, "b1", "of: demo", "of: demo, hook: /usr/local/sbin/announce")
    assert_refused(world, SWITCH, "site.hook: no such program", node="b1")


def test_a_guest_in_maintenance_is_not_switched():
    world = replicated()
    set_by_hand(world, "web1", "is-managed", "false")
    assert_refused(world, SWITCH, "not managed by the cluster", node="b1")


def test_a_paused_guest_is_not_switched():
    world = replicated()
    expect(world, "n1", "guest pause web1")
    qemus = invariants.find_qemus(world)
    assert "so it cannot shut down" in world.kvmha("b1", SWITCH, rc=1).err
    sites.watch(world)
    assert invariants.find_qemus(world) == qemus
    expect(world, "n1", "guest resume web1")
    expect(world, "b1", BACK)
    assert invariants.find_qemus(world) == qemus


def test_a_guest_that_does_not_shut_down_runs_on_at_home():
    world = replicated()
    qemu = find_qemu(world, "web1")
    world.part(Habits).ignore_power_button.add("web1")
    world.part(Habits).lack_agent.add("web1")
    assert "has not shut down within" in world.kvmha("b1", SWITCH, rc=1).err
    world.settle()
    assert invariants.find_qemus(world) == [qemu]
    assert qemu.is_executing


def test_a_guest_that_is_resumed_during_its_final_backup_is_not_switched():
    world = replicated()
    qemu = find_qemu(world, "web1")
    world.guests.allow("web1", END)
    with held(world, SWITCH, "backupBegin", "backupBegin", "restic: save snapshot", node="b1") as switch:
        assert not qemu.is_executing
        virsh(world, "n1", "resume", "web1")
        invariants.write_records(world, 3)
    assert "was resumed, moved or stopped during its final backup" in switch.done.err
    assert invariants.find_qemus(world) == [qemu]


@pytest.mark.parametrize(
    ("change", "remedy"),
    [
        ("guest set web1 backup.without=[vdb]", "remove it from backup.without"),
        ("disk remove web1 vdb", "give the guest"),
    ],
    ids=["left-out", "removed"],
)
def test_no_guest_is_stopped_to_go_back_with_a_disk_that_its_backup_would_lack(change, remedy):
    world = switched()
    world.guests.allow("web1", DROP)
    expect(world, "b1", change)
    first, _records = sites.read_backups(world, STANDBY)[0]
    message = f"vdb would be overwritten, and is not in any backup here ({remedy}"
    assert_refused(world, f"{SWITCH} --id {first.id}", message, node="b1")


def test_a_guest_that_is_enabled_at_home_during_its_final_backup_is_not_switched():
    world = replicated()
    world.guests.allow("web1", END, STOP)
    expect(world, "n1", "guest stop web1")
    with held(world, SWITCH, "restic: save snapshot", "restic: save snapshot", node="b1") as switch:
        edit_cib(world, lambda root: kept_stopped.cancel_stop(root, ["web1"]))
    assert "another command has cancelled its stop" in switch.done.err
    assert not sites.list_defined(world, STANDBY)


def test_the_newest_data_of_a_guest_that_the_standby_has_removed_are_not_given_up():
    world = switched()
    world.guests.allow("web1", STOP)
    expect(world, "b1", "guest remove web1 --confirm web1")
    first, _records = sites.read_backups(world, STANDBY)[0]
    assert_refused(world, f"{SWITCH} --id {first.id}", "its newest data cannot be backed up", node="b1")
    assert_refused(world, BACK, "has run at lyon, and is no longer a guest there", node="b1")
    assert_refused(world, "site forget web1 --confirm web1", "is not a guest of lyon yet", node="b1")


def test_a_guest_that_both_sites_have_is_not_forgotten():
    assert_refused(switched(), "site forget web1 --confirm web1", "demo still has it", node="b1")


# ----------------------------------------------------------------- the way back


def test_no_guest_is_stopped_for_a_way_back_to_a_home_in_maintenance():
    world = switched()
    set_by_hand(world, "web1", "is-managed", "false")
    assert_refused(world, BACK, "not managed by the cluster demo", node="b1")


def test_a_guest_that_was_given_back_can_only_complete_its_way():
    world = switched()
    world.guests.allow("web1", END, STOP)
    kill_when(world, BACK, lambda replica: replica.stage == RELEASED)
    assert_refused(world, SWITCH, "has been given back to its home site", node="b1")
    assert_refused(world, f"{BACK} --keep home", "too late for --keep home", node="b1")


@pytest.mark.parametrize(
    ("change", "message"),
    [("disk grow web1 vdb 32M", "vdb is too small at home"), ("disk add web1 16M", "has no disk vdc at demo")],
)
def test_no_guest_is_stopped_for_a_way_back_to_disks_that_cannot_take_its_data(change, message):
    world = switched()
    expect(world, "b1", change)
    qemu = find_qemu(world, "web1")
    path = sites.list_defined(world, HOME)[0].paths[0]
    before = images.read_records(world.nodes["n1"], path, "qcow2")
    assert message in world.kvmha("b1", BACK, rc=1).err
    assert invariants.find_qemus(world) == [qemu]
    assert images.read_records(world.nodes["n1"], path, "qcow2") == before


def test_the_disks_of_a_guest_that_has_left_are_not_restored_at_home():
    assert_refused(switched(), "backup restore web1 --confirm web1", "has left for another site")


def test_a_guest_whose_memory_would_be_saved_is_not_switched():
    world = replicated()
    expect(world, "n1", f"guest set web1 options.snapshot={clusters.SHARED} --override")
    assert_refused(world, SWITCH, "backups do not include saved memory", node="b1")


def test_no_guest_is_stopped_for_a_way_back_to_a_home_that_has_removed_it():
    assert_refused(removed_at_home(), BACK, "demo has no guest with the UUID", node="b1")


def test_no_guest_is_stopped_for_a_way_back_that_its_home_cannot_fetch():
    world = switched()
    right = f"nas-b:{sites.FOLDERS[STANDBY]}"
    wrong = f"nas-a:{sites.FOLDERS[HOME]}"
    edit_description(world, "n1", right, wrong)
    qemu = find_qemu(world, "web1")
    assert "is neither in the repository there nor in" in world.kvmha("b1", BACK, rc=1).err
    assert invariants.find_qemus(world) == [qemu]
    assert "is neither in the repository" in world.kvmha("b2", "site status --json", rc=1).out
    edit_description(world, "n1", wrong, right)
    world.guests.allow("web1", END, STOP)
    expect(world, "b1", BACK)
    assert not sites.read_replicas(world)["web1"].switch_failure


def test_a_guest_that_is_started_at_the_standby_on_its_way_back_is_not_started_at_home():
    world = switched()
    world.guests.allow("web1", END, STOP)
    kill_when(world, BACK, lambda replica: replica.stage == RELEASED)

    def start_before_write(link, question, request=Link.request, **fields):
        if question == WRITE:
            cib.apply_edit(world.nodes["b1"].host, lambda root: kept_stopped.cancel_stop(root, ["web1"]))
        return request(link, question, **fields)

    with mock.patch.object(Link, "request", start_before_write):
        assert "something has started it at lyon" in world.kvmha("b1", BACK, rc=1).err
    world.settle()
    assert sites.find_sites(world, "web1") == [STANDBY]
