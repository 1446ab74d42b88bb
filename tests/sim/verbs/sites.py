"""kvmha site between two clusters."""

from __future__ import annotations

import functools

from kvmha.policy.sites.site import REPLICA, TAKEN
from kvmha.policy.sites.site_switch import SERVED
from tests.sim import clusters, invariants, sites
from tests.sim.driver import Case
from tests.sim.guests import END, REWIND
from tests.sim.sites import HOME, STANDBY, expect
from tests.sim.verbs.backups import AGENT
from tests.sim.verbs.disks import DAY_S
from tests.sim.violation import Violation
from tests.sim.world import EPOCH

GUEST = "web1"

EARLIER = sites.format_time(EPOCH + DAY_S // 2)

SWITCH = "site switch web1"
BACK = "site back web1"
LOST = "site switch web1 --lost --confirm demo"

# -------------------------------------------------------------- what is achieved


def is_pulled(world):
    """Tell whether the replica has the home's newest backup, and the pool no other disks."""
    replica = sites.read_replicas(world).get(GUEST)
    (newest, _records) = sites.read_backups(world, HOME)[-1]
    return bool(replica) and (replica.at, replica.next_backup, count_disks(world)) == (newest.at, "", 2)


def count_disks(world):
    return sum("/." not in path for path, _ in world.nodes["nas-b"].files.walk(f"{sites.FOLDERS[STANDBY]}/one"))


def list_defined(world):
    """Return the sites that have the guest in their configuration."""
    return [each.members[0].node.site for each in invariants.find_partitions(world) if invariants.defined_guests(each)]


def is_switched(world):
    replica = sites.read_replicas(world)[GUEST]
    return (replica.state, replica.stage, sites.find_sites(world, GUEST)) == (TAKEN, SERVED, [STANDBY])


def is_back(world):
    replica = sites.read_replicas(world)[GUEST]
    return (replica.state, sites.find_sites(world, GUEST), list_defined(world)) == (REPLICA, [HOME], [HOME])


def is_reclaimed(world):
    return sites.find_sites(world, GUEST) == [HOME]


def is_forgotten(world):
    return not sites.read_replicas(world) and not count_disks(world)


def is_own_guest(world):
    return not sites.read_replicas(world) and sites.find_sites(world, GUEST) == [STANDBY]


def end_orders(world):
    world.guests.end_orders(invariants.find_qemus(world))


def check_stays(world):
    """Check that the guest runs on where it is, whatever the home's watch hears, and whatever arrives late."""
    before = sites.find_sites(world, GUEST)
    end_orders(world)
    for message in sites.list_messages(world):
        sites.deliver(world, message)
    sites.watch(world)
    if sites.find_sites(world, GUEST) != before or len(before) != 1:
        raise Violation("a late message changes nothing", f"{before}, and then {sites.find_sites(world, GUEST)}")


def read_flushed(world):
    (guest,) = world.guests.by_uuid.values()
    return dict(guest.disks)


def list_aside(world):
    return [records for backup, records in sites.read_backups(world, HOME) if backup.is_aside and backup.is_protected]


def is_kept_aside(world):
    """Tell whether the home keeps the guest stopped, and what it had written until the loss in a protected backup."""
    (home,) = (each for each in invariants.find_partitions(world) if each.members[0].node.site == HOME)
    return invariants.defined_guests(home)[0].is_at_other_site and read_flushed(without_home()) in list_aside(world)


def goes_on_from(site, find_disks):
    """Return the test that the guest has arrived at a site, and goes on from these disks."""
    has_arrived = is_switched if site == STANDBY else is_back
    return lambda world: has_arrived(world) and read_booted(world) == find_disks(world)


def read_booted(world):
    (guest,) = world.guests.by_uuid.values()
    return guest.booted_with


def read_left(world):
    """Return what the guest had at home when it was switched."""
    return sites.read_backups(switched(), HOME)[-1][1]


def let_home_return(world):
    """Switch the home on after its loss: it must not start the guest, and must keep what it has written there."""
    sites.give_power(world, HOME)
    sites.watch(world)
    if not is_kept_aside(world):
        raise Violation("no record is lost", f"no protected backup has what {GUEST} has last written at {HOME}")
    check_stays(world)


# ------------------------------------------------------------ where it is typed


@clusters.stored
def backed_up():
    """web1 runs on n1 with a qcow2 and a raw disk, and has a backup; nothing was pulled."""
    world = sites.empty_sites()
    clusters.add_guest(world, "n1", GUEST, "qcow2", "raw", fields="prefers=n1", devices=AGENT)
    invariants.write_records(world, 8)
    expect(world, "n1", "backup run web1")
    return world


@clusters.stored
def replicated():
    """It has a replica, and a newer backup at home."""
    world = backed_up()
    expect(world, "b1", "site pull")
    expect(world, "n1", "backup run web1")
    sites.watch(world)
    return world


@clusters.stored
def switched():
    world = replicated()
    world.guests.allow(GUEST, END)
    expect(world, "b1", SWITCH)
    sites.watch(world)
    end_orders(world)
    return world


@clusters.stored
def without_home():
    world = replicated()
    sites.lose(world, HOME)
    return world


@clusters.stored
def without_standby():
    world = switched()
    sites.lose(world, STANDBY)
    return world


@clusters.stored
def removed_at_home():
    world = switched()
    expect(world, "n1", "guest remove web1 --confirm web1")
    return world


@clusters.stored
def home_returned():
    """The standby has taken web1 after the loss of the home, which has booted again; its watch has not yet run."""
    world = without_home()
    world.guests.allow(GUEST, REWIND)
    expect(world, "b1", LOST)
    sites.give_power(world, HOME)
    return world


@clusters.stored
def with_later_backup():
    """The standby has a backup from before EARLIER, and a later one."""
    world = replicated()
    world.earlier = sites.read_backups(world, STANDBY)[-1][1]
    world.skip_time(DAY_S)
    for node, line in (("n1", "backup run web1"), ("b1", "site pull")):
        expect(world, node, line)
    return world


StandbyCase = functools.partial(Case, node="b1")

CASES = [
    StandbyCase("site pull", is_pulled, backed_up, name="first", points=10),
    StandbyCase("site pull", is_pulled, replicated, node="b2", points=20),
    StandbyCase(SWITCH, is_switched, replicated, orders={GUEST: [END]}, then=check_stays, points=10),
    StandbyCase(BACK, is_back, switched, orders={GUEST: [END]}, then=check_stays, points=10),
    StandbyCase(
        f"{SWITCH} --at {EARLIER}", goes_on_from(STANDBY, lambda world: world.earlier), with_later_backup,
        orders={GUEST: [END, REWIND]}, then=check_stays, points=5,
    ),
    StandbyCase(
        f"{BACK} --keep home", goes_on_from(HOME, read_left), switched, orders={GUEST: [END, REWIND]},
        then=check_stays, points=5,
    ),
    Case(LOST, is_switched, without_home, "b1", orders={GUEST: [REWIND]}, then=let_home_return, points=8),
    Case("site back web1 --lost --confirm lyon", is_reclaimed, without_standby, orders={GUEST: [REWIND]}, points=24),
    Case("site watch", is_kept_aside, home_returned, points=15),
    StandbyCase("site forget web1 --confirm web1", is_forgotten, replicated, points=30),
    Case("site forget web1", is_own_guest, removed_at_home, node="b1", name="a final move", points=20),
]  # fmt: skip
