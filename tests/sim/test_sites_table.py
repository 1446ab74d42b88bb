"""Each way of each row of "How it can end" in the manual is typed as it stands there, until the guests are protected.

A story makes happen what its row is about, and what a person does beside typing. It returns where the guests then run
unless that is at home, and the commands that it has not typed follow.
"""

from __future__ import annotations

import pytest

from tests.sim import clusters, sites
from tests.sim.site_operator import BURNT_HOME, LOST_STANDBY, Operator, Way, read_endings
from tests.sim.sites import HOME, NODES, STANDBY
from tests.sim.tools import images, ssh

pytestmark = pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")

RARE = pytest.mark.slow(rare="the rows of which other tests type the main command")

AWAY = {"web1": STANDBY}
MOVED = "moved"


def work(operator, *, is_copied=True):
    """Let the guests write, back them up at both sites, and let them write on."""
    operator.pass_time(4000)
    for line in ("backup run --all", "site pull") if is_copied else ("backup run --all",):
        for site in NODES:
            operator.type(site, line)
    operator.pass_time(500)


def switch(operator):
    operator.expect(STANDBY, "site switch web1")
    operator.run_timers("site watch")
    work(operator)


def cut_link_at(operator, line, question):
    def on_step(_command, _process, name):
        if f'"question":"{question}"' in name and not operator.world.is_line_cut:
            operator.world.cut_line()

    assert operator.type(STANDBY, line, on_step=on_step).rc == 1


def find_history(operator):
    return operator.histories[operator.name_guests(STANDBY)["web1"]]


def check_wins(operator, way, site):
    """Type the rest, after which web1 has to go on from what it last wrote at a site."""
    history = find_history(operator)
    wanted = history.last[site]
    way.type()
    assert not history.list_lacking(wanted, history.last[history.counting])


# --------------------------------------------------------------------- the stories


def replaced_storage(operator, way):
    switch(operator)
    node = operator.world.nodes["n1"]
    old = f"{clusters.SHARED}/web1-vda.qcow2"
    node.files.remove(old)
    images.create(node, f"{clusters.SHARED}/new.qcow2", "qcow2", 16 << 20)
    images.create(node, f"{clusters.SHARED}/web1-vdb.raw", "raw", 16 << 20)
    xml = operator.expect(HOME, "guest show web1 --xml").out
    node.files.put("/root/edited.xml", xml.replace(old, f"{clusters.SHARED}/new.qcow2"))
    way.type(1, more="/root/edited.xml")


def lost_standby(operator, way):
    switch(operator)
    history = find_history(operator)
    copied = max(history.numbers.get(disks, 0) for _backup, disks in operator.read_backups(STANDBY))
    operator.burn(STANDBY)
    operator.end_lost_standby(way)
    assert not history.list_lacking(copied, history.last[HOME])


def let_standby_return(operator):
    switch(operator)
    sites.lose(operator.world, STANDBY)
    Way(operator, LOST_STANDBY).type(2)
    sites.give_power(operator.world, STANDBY)
    assert sites.find_sites(operator.world, "web1") == [HOME, STANDBY]
    operator.check_reported()


def standby_returns_and_loses(operator, way):
    let_standby_return(operator)
    check_wins(operator, way, HOME)


def standby_returns_and_wins(operator, way):
    let_standby_return(operator)
    check_wins(operator, way, STANDBY)
    return AWAY if way.number else None


def wrong_loss(operator, way):
    operator.world.cut_line()
    operator.expect(STANDBY, "site switch web1 --lost")
    work(operator, is_copied=False)
    operator.world.cut_line(False)
    operator.check_reported()
    check_wins(operator, way, HOME)


def broken_way_back(operator, way):
    switch(operator)
    cut_link_at(operator, "site back web1", "resume")
    if not way.number:
        operator.expect(STANDBY, "guest start web1 --override")
        operator.world.cut_line(False)
    check_wins(operator, way, STANDBY)
    operator.world.cut_line(False)
    return AWAY if way.number else None


def refused_login(operator, _way):
    def permit(*names):
        for node in NODES[STANDBY]:
            operator.world.nodes[node].files.put(ssh.KEYS, "".join(f"ssh-ed25519 AAAA root@{it}\n" for it in names))

    permit(*NODES[STANDBY])
    operator.pass_time(600)
    assert "Permission denied" in operator.type(HOME, "site watch").err
    assert {level for level, _said in operator.read_levels(HOME, "site")} == {"reduced"}
    permit(*NODES[STANDBY], *NODES[HOME])


def touched_replica(operator, way):
    before = sites.read_replica_disks(operator.world, "web1")
    sites.write_stray(operator.world, "b1", sites.find_replica_disks(operator.world, "web1")["vdb"])
    way.type()
    assert sites.read_replica_disks(operator.world, "web1") == before


def repository_away(operator, way):
    files = operator.world.nodes["nas-b"].files
    path = f"{sites.FOLDERS[STANDBY]}/repository/config"
    work(operator)
    sites.lose(operator.world, HOME)
    repository = files.get(path)
    files.remove(path)
    way.type(1)
    files.put(path, repository)
    way.type()
    sites.give_power(operator.world, HOME)
    return dict.fromkeys(("web1", "web2"), STANDBY)


def burnt_home(operator, way):
    work(operator)
    operator.burn(HOME)
    operator.end_burnt_home(way)


def encrypted_backups(operator, way):
    work(operator)
    history = find_history(operator)
    time = sites.format_time(operator.world.wall_clock())
    good = history.last[HOME]
    work(operator)
    encrypted = history.list_lacking(history.last[HOME], good)
    if not way.number:
        operator.burn(HOME)
    way.type(time=time)
    if not way.number:
        rest = Way(operator, BURNT_HOME)
        del rest.left[0]
        operator.rebuild()
        rest.type()
    assert not set(encrypted) & set(history.list_lacking(history.last[HOME], 0))


def failed_switch(operator, way):
    cut_link_at(operator, "site switch web1", "leave")
    operator.world.cut_line(False)
    assert sites.find_sites(operator.world, "web1") == [HOME]
    operator.pass_time(5000)
    return AWAY if way.number else None


def final_move(_operator, _way):
    return {"web1": MOVED}


def home_gone(operator, way):
    sites.lose(operator.world, HOME)
    way.type(1)
    way.type(1, guests=("web1", "web2"))
    sites.give_power(operator.world, HOME)
    operator.run_timers("site watch")
    assert sites.find_sites(operator.world, "web1") == [STANDBY]
    way.type(guests=("web1", "web2"))
    return dict.fromkeys(("web1", "web2"), MOVED)


STORIES = {
    "the home's storage was replaced while a guest is away": replaced_storage,
    LOST_STANDBY: lost_standby,
    "the standby site returns after that, and the home's data count": standby_returns_and_loses,
    "the standby site returns after that, and its data count": standby_returns_and_wins,
    "`site switch --lost` was wrong, and the home's data count": wrong_loss,
    "the link broke at the end of a way back": broken_way_back,
    "the standby site refuses the home's login": refused_login,
    "a site replica was written to, or its storage has a fault": touched_replica,
    "the home is lost, and the standby site's repository is away": repository_away,
    BURNT_HOME: burnt_home,
    "the newest backups are encrypted": encrypted_backups,
    "a switch has failed, and the guest runs at home": failed_switch,
    "a guest moves for good": final_move,
    "the home is gone for good": home_gone,
}

QUICK = (refused_login, wrong_loss)


def test_each_row_has_a_story_and_each_of_its_ways_a_command():
    assert list(read_endings()) == list(STORIES)
    assert all(way for ways in read_endings().values() for way in ways)


@pytest.mark.parametrize(
    ("what", "number"),
    [
        pytest.param(what, number, id=f"{story.__name__}-{number}", marks=() if story in QUICK else RARE)
        for what, story in STORIES.items()
        for number in range(len(read_endings().get(what, ())))
    ],
)
def test_an_ending(what, number):
    operator = Operator()
    way = Way(operator, what, number)
    try:
        places = {"web1": HOME, "web2": HOME} | (STORIES[what](operator, way) or {})
        way.type()
        found = operator.check_protected(moved=[name for name, place in places.items() if place == MOVED])
        assert found == {name: STANDBY if place == MOVED else place for name, place in places.items()}
    finally:
        print(*operator.lines, operator.world.story(12), sep="\n")
        operator.world.close()


def test_a_burnt_home_gets_a_guest_back_whose_new_name_the_standby_has_never_pulled():
    """The later backup of another guest lacks the old name, as if the guest had been removed."""
    operator = Operator()
    try:
        for line in ("guest stop web2", "guest rename web2 www", "guest start www"):
            operator.expect(HOME, line)
        operator.expect(STANDBY, "site switch web1")
        operator.burn(HOME)
        operator.end_burnt_home(Way(operator, BURNT_HOME))
        assert sites.find_sites(operator.world, "web2") == [HOME]
    finally:
        operator.world.close()


def test_a_loss_is_not_counted_from_an_earlier_point_of_the_copy_that_has_lost():
    operator = Operator()
    world = operator.world
    try:
        world.cut_line()
        operator.expect(STANDBY, "site switch web1 --lost")
        work(operator, is_copied=False)
        operator.expect(STANDBY, f"site switch web1 --lost --at {sites.format_time(world.wall_clock() - 60)}")
        world.cut_line(False)
        operator.expect(STANDBY, "site back web1 --keep home")
        operator.burn(HOME)
        assert "web1 loses up to" in operator.expect(STANDBY, "site switch web1 --lost").out
    finally:
        world.close()


@pytest.mark.parametrize("has_repository", [False, True])
def test_the_home_takes_back_a_guest_of_which_it_has_heard_only_at_its_boot(has_repository):
    operator = Operator()
    world = operator.world
    try:
        sites.lose(world, HOME)
        operator.expect(STANDBY, "site switch web1 --lost")
        operator.expect(STANDBY, "backup run web1")
        sites.give_power(world, HOME)
        operator.burn(STANDBY)
        if has_repository:
            server = world.nodes[sites.SERVERS[STANDBY]]
            server.is_broken = False
            server.power_on()
        world.settle()
        out = operator.expect(HOME, "site back --all --lost").out
        assert "web1 loses up to" in out
        assert ("from its disks here" not in out) == has_repository, out
        assert sites.find_sites(world, "web1") == [HOME]
    finally:
        world.close()
