"""A guest that both sites have, the ways out of that, and what is left of a guest whose standby is lost."""

from __future__ import annotations

import json

import pytest

from kvmha.policy.sites.site_status import ONE_SITE_S
from tests.sim import clusters, invariants, sites
from tests.sim.faults import KILL
from tests.sim.guests import END, REWIND, STOP, own_records
from tests.sim.moments import held
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.test_sites_faults import run_until, wrong_loss
from tests.sim.verbs.disks import DAY_S
from tests.sim.verbs.sites import (
    BACK,
    GUEST,
    LOST,
    check_stays,
    end_orders,
    home_returned,
    is_back,
    replicated,
    switched,
)

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

RECLAIM = "site back web1 --lost --confirm lyon"

RARE = pytest.mark.slow(rare="further ways to the same end")


def list_alerts(world, site, kind="site-twice"):
    logs = (node.log for node in world.nodes.values() if node.site == site)
    return [text for log in logs for _at, _name, text, fields in log if fields.get("ALERT_KIND") == kind]


def find_qemu(world, site):
    (qemu,) = (each for each in invariants.find_qemus(world) if each.node.site == site)
    return qemu


def read_disks(world, site):
    return {target: own_records(records) for target, records in find_qemu(world, site).read_disks().items()}


def write(world, site):
    """Have one copy write a record, and return its disks. No guest writes by itself in these stories."""
    qemu = find_qemu(world, site)
    world.guests.find(qemu.uuid, qemu.name).disks = read_disks(world, site)
    world.guests.write(qemu)
    return read_disks(world, site)


def list_aside(world, site):
    return [records for backup, records in sites.read_backups(world, site) if backup.is_aside and backup.is_protected]


def read_levels(world, node):
    """Return what both statuses say of the site."""
    points = json.loads(world.kvmha(node, "status --json").out)["points"]
    level = next(point["level"] for point in points if point["name"] == "site")
    return {level, json.loads(world.kvmha(node, "site status --json").out)["level"]}


def record_boots(world):
    """Return a list that gets the site and the disks of each boot from now on."""
    boots = []
    booted = world.guests.booted

    def note(qemu):
        boots.append((qemu.node.site, {target: own_records(each) for target, each in qemu.read_disks().items()}))
        booted(qemu)

    world.guests.booted = note
    return boots


def check_protected(world):
    """Check that the guest is at home for good, that its backups and pulls go on, and that no status is bad."""
    assert is_back(world), world.story()
    check_stays(world)
    newest = write(world, HOME)
    expect(world, "n1", "backup run web1")
    expect(world, "b1", "site pull")
    assert sites.read_backups(world, STANDBY)[-1][1] == newest
    expect(world, "n1", "site status")
    assert not json.loads(world.kvmha("b1", "site status --json").out)["twice"]


@clusters.stored
def away():
    world = switched()
    world.watchers = [sites.check_replicas]
    world.guests.allow(GUEST, END, REWIND, STOP)
    return world


@clusters.stored
def taken_back():
    """The link was cut, the home has taken web1 back, and the link has returned. Each copy has its own records."""
    world = away()
    world.cut_line()
    expect(world, "n1", RECLAIM)
    world.written = {site: write(world, site) for site in (HOME, STANDBY)}
    world.cut_line(False)
    return world


@clusters.stored
def wrongly_lost():
    world = wrong_loss()
    world.guests.allow(GUEST, END, REWIND, STOP)
    world.written = {site: write(world, site) for site in (HOME, STANDBY)}
    return world


@clusters.stored
def stopped_at_home():
    world = wrongly_lost()
    sites.watch(world)
    return world


@clusters.stored
def half_returned():
    """A way back has overwritten the home's disks, and was killed."""
    world = stopped_at_home()
    return run_until(world, BACK, lambda: sites.read_replicas(world)[GUEST].stage == "stopping", KILL)


# ------------------------------------------------------------------ it is reported


def test_one_look_of_the_home_makes_both_sites_bad_and_each_alerts_once():
    world = taken_back()
    for node in sites.NODES[HOME]:
        assert "kvmha site back web1 --keep home" in world.kvmha(node, "site watch", rc=1).err
    assert (read_levels(world, "n2"), read_levels(world, "b2")) == ({"bad"}, {"bad"})
    assert [len(list_alerts(world, site)) for site in (HOME, STANDBY)] == [1, 1]
    assert sites.find_sites(world, GUEST) == [HOME, STANDBY]


@pytest.mark.in_turns
def test_each_site_says_once_that_it_is_over_and_not_before():
    def look():
        for node in sites.NODES[HOME]:
            world.kvmha(node, "site watch")
        for node in sites.NODES[STANDBY]:
            world.kvmha(node, "site pull --due")
        return [list_alerts(world, site, "over") for site in (HOME, STANDBY)]

    world = taken_back()
    assert look() == look() == [[], []]
    expect(world, "b1", f"{BACK} --keep home")
    told = [[f"over: {text}" for text in list_alerts(world, site)] for site in (HOME, STANDBY)]
    assert (list(map(len, told)), look(), look()) == ([1, 1], told, told)


@pytest.mark.parametrize("site", [HOME, STANDBY])
def test_a_site_alerts_although_its_look_after_the_record_fails(site):
    world = taken_back()
    steps = []

    def fail_after_the_record(process, name):
        if process.node.site != site:
            return False
        steps.append(name.split()[:2])
        return steps[-2:] == [["cibadmin", "--patch"], ["crm_mon", "--one-shot"]]

    world.on_step = fail_after_the_record
    world.kvmha("n1", "site watch", rc=1)
    world.on_step = None
    assert ["cibadmin", "--patch"] in steps
    world.kvmha("n1", "site watch", rc=1)
    assert [len(list_alerts(world, each)) for each in (HOME, STANDBY)] == [1, 1]


def test_the_standby_finds_it_out_by_itself_and_a_removal_at_home_ends_it():
    world = taken_back()
    world.kvmha("b1", "site pull --due")
    assert json.loads(world.kvmha("b1", "site status --json", rc=1).out)["twice"] == [GUEST]
    assert len(list_alerts(world, STANDBY)) == 1
    world.kvmha("n1", "site watch", rc=1)
    for line in ("guest remove web1 --confirm web1", "site watch", "site status"):
        expect(world, "n1", line)
    expect(world, "b1", "site status")


def test_a_home_shows_a_guest_as_away_from_its_boot_until_the_way_back_without_a_watch():
    world = home_returned()
    assert json.loads(world.kvmha("n1", "site status --json").out)["away"] == [GUEST]
    assert json.loads(world.kvmha("n1", "status --json").out)["guests"][0]["state"] == "away"
    world.guests.allow(GUEST, STOP)
    expect(world, "b1", BACK)
    world.guests.allow(GUEST, STOP)
    expect(world, "n1", "guest stop web1")
    for node in sites.NODES[HOME]:
        assert "no guest is away" in expect(world, node, "site status").out


def test_a_standby_that_is_silent_for_long_is_not_well():
    world = away()
    world.cut_line()
    expect(world, "n1", "site watch")
    assert "lyon last answered" in expect(world, "n1", "site status").out
    world.skip_time(1000)
    expect(world, "n1", "site watch")
    assert read_levels(world, "n1") == {"reduced"}
    world.cut_line(False)
    expect(world, "n1", "site watch")
    expect(world, "n1", "site status")


# -------------------------------------------------------------------- the ways out


@pytest.mark.parametrize(
    ("build", "keep"),
    [
        (taken_back, "standby"),
        pytest.param(wrongly_lost, "home", marks=RARE),
        pytest.param(wrongly_lost, "standby", marks=RARE),
        pytest.param(half_returned, "home", marks=RARE),
    ],
)
def test_the_chosen_data_win_the_others_are_protected_and_nothing_boots_on_those(build, keep):
    world = build()
    winner, loser = (HOME, STANDBY) if keep == "home" else (STANDBY, HOME)
    if build is taken_back:
        world.kvmha("n1", "site watch", rc=1)
    boots = record_boots(world)
    expect(world, "b1", f"{BACK} --keep {keep}")
    assert read_disks(world, HOME) == world.written[winner]
    assert all(boot == (HOME, world.written[winner]) for boot in boots)
    assert world.written[loser] in list_aside(world, loser)
    assert [records for backup, records in sites.read_backups(world, HOME) if not backup.is_aside][-1] == (
        world.written[winner]
    )
    check_protected(world)


@RARE
@pytest.mark.parametrize(("build", "keep"), [(taken_back, "standby"), (taken_back, "home"), (stopped_at_home, "home")])
@pytest.mark.parametrize("number", range(1, 20, 3))
def test_a_way_out_that_is_killed_is_continued(build, keep, number):
    line = f"{BACK} --keep {keep}"
    count = iter(range(999))
    world = run_until(build(), line, lambda: next(count) == number, KILL)
    winner, loser = (HOME, STANDBY) if keep == "home" else (STANDBY, HOME)
    world.guests.allow(GUEST, END, REWIND, STOP)
    expect(world, "b1", BACK if sites.read_replicas(world)[GUEST].keep else line)
    assert (is_back(world), read_disks(world, HOME)) == (True, world.written[winner])
    assert world.written[loser] in list_aside(world, loser)


def test_a_home_that_has_renamed_its_copy_is_told_to_rename_it_back():
    world = taken_back()
    for line in ("guest stop web1", "guest rename web1 www", "guest start www"):
        expect(world, "n1", line)
    assert "run kvmha guest rename www web1" in world.kvmha("b1", f"{BACK} --keep home", rc=2).err
    for line in ("guest stop www", "guest rename www web1", "guest start web1"):
        expect(world, "n1", line)
    expect(world, "b1", f"{BACK} --keep home")
    assert (is_back(world), read_disks(world, HOME)) == (True, world.written[HOME])


@clusters.stored
def taken_under_old_name():
    world = replicated()
    world.watchers = [sites.check_replicas]
    world.guests.allow(GUEST, END, REWIND, STOP)
    for line in ("guest stop web1", "guest rename web1 www", "guest start www"):
        expect(world, "n1", line)
    world.written = write(world, HOME)
    world.cut_line()
    expect(world, "b1", LOST)
    world.cut_line(False)
    sites.watch(world)
    return world


def test_a_home_does_not_take_backups_under_another_name_for_none():
    world = taken_under_old_name()
    remedy = "run kvmha guest rename www web1"
    written = write(world, STANDBY)
    expect(world, "b1", "backup run web1")
    done = world.kvmha("n1", "site pull", rc=1)
    assert remedy in done.out + done.err
    for name in sites.NODES[STANDBY]:
        world.nodes[name].is_broken = True
        invariants.cut_power(world, world.nodes[name])
    assert remedy in expect(world, "n1", "site back www --lost --dry-run").out
    for line in ("guest rename www web1", "site pull", RECLAIM):
        expect(world, "n1", line)
    assert read_disks(world, HOME) == written


def test_the_home_warns_that_the_backups_under_an_old_name_are_at_one_site():
    world = taken_under_old_name()
    world.skip_time(ONE_SITE_S + 60)
    done = world.kvmha("n1", "site status", rc=1)
    assert "www: is backed up at one site only" in done.out
    assert "run kvmha guest rename www web1, then kvmha site pull here" in " ".join(done.out.split())


def test_a_guest_that_was_taken_under_its_old_name_gets_that_back_and_no_other():
    world = taken_under_old_name()
    assert "run kvmha guest rename www web1;" in world.kvmha("b1", f"{BACK} --keep home", rc=2).err
    for line in ("guest start www", "guest restart www"):
        assert "kvmha site back web1 at the standby site" in world.kvmha("n1", line, rc=2).err
    expect(world, "n1", "guest rename www web1")
    assert "has left for another site" in world.kvmha("n1", "guest rename web1 www", rc=2).err
    expect(world, "b1", f"{BACK} --keep home")
    assert read_disks(world, HOME) == world.written
    check_protected(world)


def test_a_guest_gets_its_old_name_back_after_a_way_back_that_was_killed_before_its_start():
    world = taken_under_old_name()
    world.cut_line()
    with held(world, RECLAIM.replace("web1", "www"), "cibadmin --patch", "cibadmin --patch") as way_back:
        way_back.command.end()
    world.cut_line(False)
    assert "(there, run kvmha guest rename www web1;" in world.kvmha("b1", f"{BACK} --keep home", rc=2).err
    expect(world, "n1", "guest rename www web1")
    expect(world, "b1", f"{BACK} --keep home")
    assert (is_back(world), read_disks(world, HOME)) == (True, world.written)


# ------------------------------------------------------------------ started by hand


def break_at_resume(world):
    with held(world, BACK, '"question":"resume"', node="b1"):
        world.cut_line()
    assert (sites.read_replicas(world)[GUEST].stage, sites.find_sites(world, GUEST)) == ("released", [])


@pytest.mark.parametrize("is_stopped_again", [False, pytest.param(True, marks=RARE)])
def test_what_a_guest_writes_that_was_started_after_it_was_given_up_comes_home(is_stopped_again):
    world = away()
    break_at_resume(world)
    expect(world, "b1", "guest start web1 --override")
    written = write(world, STANDBY)
    if is_stopped_again:
        expect(world, "b1", "guest stop web1")
    world.cut_line(False)
    world.watchers = [invariants.check_single_copies, sites.check_replicas]
    expect(world, "b1", BACK)
    assert read_disks(world, HOME) == written
    check_protected(world)


@RARE
def test_such_a_guest_is_reported_if_its_home_has_started_it_too():
    world = away()
    break_at_resume(world)
    world.cut_line(False)
    sites.deliver(world, next(text for text in sites.list_messages(world) if '"resume"' in text))
    expect(world, "b1", "guest start web1 --override")
    written = write(world, STANDBY)
    assert "active at both sites" in world.kvmha("n1", "site watch", rc=1).err
    expect(world, "b1", f"{BACK} --keep standby")
    assert read_disks(world, HOME) == written
    check_protected(world)


@RARE
def test_what_such_a_guest_has_written_before_a_switch_with_lost_counts_in_a_stated_loss():
    world = away()
    break_at_resume(world)
    expect(world, "b1", "guest start web1 --override")
    write(world, STANDBY)
    world.skip_time(4.5 * 3600)
    expect(world, "b1", LOST)
    world.cut_line(False)
    assert "at lyon, in up to 5 hours, is only kept" in world.kvmha("b1", f"{BACK} --keep home", rc=0).out


@RARE
def test_what_was_set_aside_counts_in_a_stated_loss_if_a_switch_with_lost_has_gone_on_from_it():
    world = away()
    write(world, STANDBY)
    world.skip_time(4.5 * 3600)
    world.guests.allow(GUEST, END, REWIND)
    expect(world, "b1", f"{BACK} --keep home")
    world.cut_line()
    expect(world, "b1", LOST)
    world.cut_line(False)
    assert "at lyon, in up to 5 hours, is only kept" in world.kvmha("b1", f"{BACK} --keep home", rc=0).out


# ------------------------------------------------------------------- a lost standby


@clusters.stored
def backed_up_there():
    world = away()
    world.skip_time(3 * DAY_S)
    world.written = write(world, STANDBY)
    expect(world, "b1", "backup run web1")
    sites.watch(world)
    return world


def reclaim(world, *words):
    """Return the estimated loss."""
    return json.loads(expect(world, "n1", " ".join((RECLAIM, "--json", *words))).out)["losses"][GUEST]


def test_a_guest_is_at_one_site_until_its_backup_is_copied_home_and_then_survives_the_standby():
    world = backed_up_there()
    for node in ("n1", "b1"):
        assert "at one site only" in world.kvmha(node, "site status", rc=1).out
    for node, line in (("n2", "site pull --due"), ("n1", "site status"), ("b1", "site pull --due")):
        expect(world, node, line)
    assert not json.loads(world.kvmha("b1", "site status --json").out)["one_site"]
    sites.lose(world, STANDBY)
    assert reclaim(world) < 3600
    assert read_disks(world, HOME) == world.written
    end_orders(world)
    expect(world, "n1", "backup run web1")


def test_the_standbys_repository_is_read_if_it_still_answers():
    world = backed_up_there()
    for name in sites.NODES[STANDBY]:
        world.nodes[name].is_broken = True
        invariants.cut_power(world, world.nodes[name])
    world.settle()
    assert reclaim(world) < 3600
    assert read_disks(world, HOME) == world.written


@pytest.mark.parametrize("is_copied", [False, pytest.param(True, marks=RARE)])
def test_the_disks_of_the_day_of_the_switch_are_used_only_with_their_age(is_copied):
    world = backed_up_there()
    if is_copied:
        expect(world, "n1", "site pull")
    sites.lose(world, STANDBY)
    assert reclaim(world, *["--keep home"] * is_copied) >= 3 * DAY_S
    assert read_disks(world, HOME) != world.written
    expect(world, "n1", "backup run web1")


@RARE
def test_the_homes_own_data_can_be_had_after_a_way_back_has_overwritten_them():
    world = half_returned()
    sites.lose(world, STANDBY)
    reclaim(world, "--keep home")
    assert read_disks(world, HOME) == world.written[HOME]
    expect(world, "n1", "backup run web1")


# ------------------------------------------------------------------------ a restore


@pytest.mark.parametrize(("is_cut", "why"), [(False, "lyon has taken it"), (True, "the standby site may run it")])
def test_a_restore_leaves_a_guest_stopped_that_the_standby_may_run(is_cut, why):
    world = away()
    expect(world, "n1", "guest remove web1 --confirm web1")
    # As on new hosts, which have heard nothing yet.
    for name in sites.NODES[HOME]:
        world.run(name, "rm", "-f", "/var/lib/kvmha/site/watch.json")
    world.cut_line(is_cut)
    assert why in expect(world, "n1", "backup restore web1 --add --confirm web1").out
    assert sites.find_sites(world, GUEST) == [STANDBY]


@pytest.mark.parametrize("keep", ["", " --keep home"], ids=["from a backup", "from its own disks"])
def test_all_backups_of_the_copy_that_loses_are_set_aside_but_none_that_the_home_has_gone_on_from(keep):
    world = away()
    left = sites.read_backups(world, STANDBY)[-1][1]
    copied = write(world, STANDBY)
    expect(world, "b1", "backup run web1")
    expect(world, "n1", "site pull")
    world.cut_line()
    expect(world, "n1", RECLAIM + keep)
    write(world, STANDBY)
    expect(world, "b1", "backup run web1")
    world.cut_line(False)
    expect(world, "b1", BACK)
    counting = [records for backup, records in sites.read_backups(world, STANDBY) if not backup.is_aside]
    assert counting[-1] == (left if keep else copied)
    check_protected(world)
