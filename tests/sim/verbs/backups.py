"""kvmha backup and kvmha snapshot on disks in shared folders and on DRBD."""

from __future__ import annotations

import functools
import json

from kvmha.actions.backup_store import catalog
from kvmha.policy.backups import backup_records
from kvmha.policy.backups.disk_pieces import piece_index, piece_size
from kvmha.store import blocks
from kvmha.tools import restic
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, invariants, pair
from tests.sim.driver import Case
from tests.sim.guests import END, MIB, REWIND, STOP, own_records
from tests.sim.tools import images, qemu, timers
from tests.sim.verbs.disks import DAY_S, find_disks
from tests.sim.violation import Violation

REPOSITORY = f"{clusters.SHARED}/repository"
OFFSITE = f"{clusters.SHARED}/offsite"

FOLDER = "/root/restored"

# What the guests write before and after their backup or snapshot, where their numbered records do not lie.
EARLY = b"early"
LATE = b"late"

PLACES = {EARLY: (MIB // 2, 5 * MIB + MIB // 2), LATE: (MIB // 2, 7 * MIB + MIB // 2)}

NEW_PIECE = 13 * MIB
"""Where the later mark is too, on vda: in a piece that the earlier backup does not have."""

# -------------------------------------------------------------- what is achieved


def read_backups(world, guest, path=REPOSITORY):
    """Return the records of the disks in each backup that counts, by id. Raises Violation for one that is torn."""
    repository = world.nodes["n1"].files.find(f"{path}/config")
    backups = {}
    listed = json.dumps([snapshot.describe() for snapshot in repository.snapshots.values()] if repository else [])
    for backup in catalog.parse_backups(restic.parse_snapshots(listed)):
        if backup.guest == guest and catalog.is_finished(backup):
            disks = backups[backup.id] = {target: {} for target in backup.disks}
            for name, file in repository.find(backup.id).files.items():
                if (target := name.split("/")[1]) in disks:
                    start = piece_index(name) * piece_size(backup.disks[target])
                    disks[target] |= {start + offset: record for offset, record in file.content.records}
            if any(own_records(records) not in world.guests.states for records in disks.values()):
                raise Violation("a backup is of one moment", f"{backup.id} of {guest} is a mixture of states")
    return backups


def has_mark(disks, mark):
    """Tell whether all disks have this mark, and nothing of a later one; and the guest's own records."""
    expected = {**dict.fromkeys(PLACES[EARLY], EARLY), **dict.fromkeys(PLACES[mark], mark)}
    for target, records in disks.items():
        marks = {at: record for at, record in records.items() if record in PLACES}
        if marks != (expected | {NEW_PIECE: LATE} if (target, mark) == ("vda", LATE) else expected):
            return False
    return bool(disks) and all(map(own_records, disks.values()))


def check_guests_are_free(world):
    """Check that nothing stays frozen, and that the timer ends a job that is left."""
    for each in invariants.find_qemus(world):
        if each.job:
            world.kvmha(each.node.name, "backup run --due")
        if each.job or each.is_frozen:
            raise Violation("no hold is left", f"{each.name} has a job, or is frozen")


def is_backed_up(*guests, mark=LATE, paths=(REPOSITORY,)):
    def is_done(world):
        newest = [list(read_backups(world, guest, path).values())[-1:] for guest in guests for path in paths]
        return all(each and has_mark(each[0], mark) for each in newest)

    return is_done


def read_disks(world, name):
    """Return the records of the disks that a guest is defined with; none if the cluster lacks the guest."""
    (partition,) = invariants.find_partitions(world)
    guests = [guest for guest in invariants.defined_guests(partition) if guest.name == name]
    return qemu.read_disks(world.nodes["n1"], guests[0].xml) if guests else {}


def has_state(mark, **counts):
    """Return whether these guests have so many disks, all with this mark, and no pool has any other file."""

    def is_done(world):
        disks = {name: read_disks(world, name) for name in counts}
        if any(len(disks[name]) != count or not has_mark(disks[name], mark) for name, count in counts.items()):
            return False
        used = {image.path for name in counts for image in find_disks(world, name).values()}
        files = (
            path for pool in ("one", "two") for path, _ in world.nodes["n1"].files.walk(f"{clusters.SHARED}/{pool}")
        )
        return all(path in used or "/." in path for path in files)

    return is_done


def read_files(world):
    """Return the records of the disks that were restored to files."""
    disks = {name: images.read_records(world.nodes["n1"], f"{FOLDER}/{name}.img", "raw") for name in ("vda", "vdb")}
    return {target: records for target, records in disks.items() if records is not None}


def has_files(world):
    return len(read_files(world)) == 2 and has_mark(read_files(world), EARLY)


def is_pruned(world):
    """Tell whether each guest has lost its first backup, and the repository the data of that."""
    repository = world.nodes["n1"].files.get(f"{REPOSITORY}/config")
    needed = {file.content for snapshot in repository.snapshots.values() for file in snapshot.files.values()}
    are_two_left = all(len(read_backups(world, guest)) == 2 for guest in ("web1", "db1"))
    return are_two_left and is_backed_up("web1", "db1")(world) and repository.contents == needed


def is_verified(world):
    (partition,) = invariants.find_partitions(world)
    properties = own_properties.read(cib.parse(partition.cib.text), blocks.BACKUPS)
    return backup_records.parse_upkeep(properties).verified_parts > 0


def list_snapshots(world, guest):
    """Return the records of each snapshot in each image of a guest."""
    opened = (images.Image(world.nodes["n1"], image.path, "qcow2") for image in find_disks(world, guest).values())
    return [[snapshot[2] for snapshot in image.qcow2.snapshots.values()] for image in opened]


def has_snapshot(world):
    """Tell whether both disks of db1 have the same number of snapshots, and the last ones have the later mark."""
    first, second = list_snapshots(world, "db1")
    is_whole = len(first) == len(second) > 0
    return is_whole and has_mark({"vda": first[-1], "vdb": second[-1]}, LATE)


def has_no_snapshot(world):
    return not any(list_snapshots(world, "db1"))


# ------------------------------------------------------------ where it is typed

SETTINGS = f"""\
backup:
  repository: {REPOSITORY}
  offsite: {OFFSITE}
  keep: {{within: 0m, by_hand: 1, daily: 1, weekly: 0, monthly: 0}}
snapshots: {{every: 30m, keep: 1, images: yes}}
"""

AGENT = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"


def write_mark(world, mark):
    for each in invariants.find_qemus(world):
        for target in each.read_disks():
            places = (*PLACES[mark], *[NEW_PIECE] * ((target, mark) == ("vda", LATE)))
            assert all(each.write(target, at, mark.ljust(512, b"\0")) for at in places)
    invariants.write_records(world, 3)


def run(world, *lines, node="n1"):
    for line in lines:
        world.kvmha(node, line, rc=0)
        world.settle()
    return world


def apply_settings(world):
    timers.leave_out(world, "kvmha-snapshot.timer")
    files = world.nodes["n1"].files
    files.put("/root/cluster.yaml", files.read("/root/cluster.yaml").decode().partition("backup:")[0] + SETTINGS)
    return run(world, "cluster apply /root/cluster.yaml")


@clusters.stored
def without_backup():
    """web1 on n1 has a qcow2 and a raw disk, and db1 on n2 two qcow2 disks. Both have a guest agent."""
    world = apply_settings(clusters.empty_nodes())
    invariants.watch(world)
    clusters.add_guest(world, "n1", "web1", "qcow2", "raw", fields="prefers=n1", devices=AGENT)
    clusters.add_guest(world, "n2", "db1", "qcow2", "qcow2", fields="prefers=n2", devices=AGENT)
    clusters.age(world)
    invariants.write_records(world, 8)
    write_mark(world, EARLY)
    return world


@clusters.stored
def with_backup():
    """Both have a backup, db1 has a snapshot, and they have written since."""
    world = run(without_backup(), "backup run --all", "snapshot create db1")
    write_mark(world, LATE)
    return world


@clusters.stored
def with_three_backups():
    return run(with_backup(), "backup run --all", "backup run --all")


@clusters.stored
def next_day():
    world = with_backup()
    world.skip_time(DAY_S + 3600)
    return world


@clusters.stored
def stopped_with_backup():
    world = with_backup()
    for name in ("web1", "db1"):
        world.guests.allow(name, STOP)
    return run(world, "guest stop web1", "guest stop db1")


@clusters.stored
def removed_with_backup():
    return run(stopped_with_backup(), "guest remove web1", "guest remove db1")


@clusters.stored
def pair_with_backup():
    """web1 on the pair with DRBD has a backup, which n2 has read from a snapshot, and has written since."""
    world = pair.pair()
    clusters.share_folder(world, pair.NODES)
    write_mark(apply_settings(world), EARLY)
    write_mark(run(world, "backup run web1"), LATE)
    return world


@clusters.stored
def stopped_pair():
    world = pair_with_backup()
    world.guests.allow("web1", STOP)
    return run(world, "guest stop web1")


@functools.cache
def find_first_backup():
    return next(iter(read_backups(with_three_backups(), "web1")))


@functools.cache
def find_snapshot():
    return json.loads(with_backup().kvmha("n2", "snapshot list db1 --json", rc=0).out)[0]["id"]


def lacks_first_backup(world):
    backups = read_backups(world, "web1")
    return len(backups) == 2 and find_first_backup() not in backups


def run_timers(line):
    """Return what the timers of all nodes do some hours later, when a failure is tried again.

    They run twice: the node that copies backups to the second repository may come before the one that makes them.
    """

    def again(world, _done):
        results = []
        for seconds in (3 * 3600, 300):
            world.skip_time(seconds)
            results += [world.kvmha(node, line) for node in world.nodes]
        return max(results, key=lambda done: done.rc)

    return again


def restore_to_new_folder(world, _done):
    """The folder must be new; a file with its final name in the old one is whole."""
    if read_files(world) and not has_mark(read_files(world), EARLY):
        raise Violation("no record is lost", f"{FOLDER} has a disk that is half written, and is not called so")
    world.nodes["n1"].files.remove(FOLDER)
    return world.kvmha("n1", f"backup restore web1 --as {FOLDER}")


FreezingCase = functools.partial(Case, then=check_guests_are_free)

RESTORE = Case(
    "backup restore web1 --confirm web1", has_state(EARLY, web1=2), stopped_with_backup, orders={"web1": [REWIND]},
    points=50,
)  # fmt: skip

CASES = [
    FreezingCase("backup run web1", is_backed_up("web1", mark=EARLY), without_backup, name="first", points=15),
    FreezingCase("backup run web1", is_backed_up("web1"), with_backup, points=50),
    FreezingCase("backup run db1", is_backed_up("db1"), with_backup, name="on another node", points=10),
    Case("backup run web1", is_backed_up("web1"), stopped_with_backup, name="stopped", points=15),
    FreezingCase(
        "backup run --due", is_backed_up("web1", paths=(REPOSITORY, OFFSITE)), next_day,
        again=run_timers("backup run --due"), points=10,
    ),
    RESTORE,
    Case(f"backup restore web1 --as {FOLDER}", has_files, with_backup, again=restore_to_new_folder, points=10),
    Case("backup restore web1 --new web2 pool=one", has_state(EARLY, web2=2), with_backup, points=15),
    Case(
        "backup restore web1 --add pool=one --confirm web1", has_state(EARLY, web1=2), removed_with_backup,
        orders={"web1": [REWIND]}, points=20,
    ),
    Case(
        "backup restore --all pool=one --confirm demo", has_state(EARLY, web1=2, db1=2), removed_with_backup,
        orders={"web1": [REWIND], "db1": [REWIND]}, points=10,
    ),
    Case(
        "backup remove web1 --all --confirm web1", lambda world: not read_backups(world, "web1"), with_three_backups,
        points=20,
    ),
    Case(
        "backup remove web1 ID --confirm web1", lacks_first_backup, with_three_backups, find_id=find_first_backup,
        points=10,
    ),
    Case("backup prune", is_pruned, with_three_backups, points=15),
    Case("backup verify", is_verified, with_backup, points=5),
    FreezingCase("snapshot create db1", has_snapshot, with_backup, points=20),
    Case("snapshot create db1", has_snapshot, stopped_with_backup, name="stopped", points=25),
    FreezingCase(
        "snapshot create --due", has_snapshot, next_day, node="n2", again=run_timers("snapshot create --due"),
        points=10,
    ),
    Case("snapshot remove db1 ID", has_no_snapshot, with_backup, find_id=find_snapshot, points=20),
    Case(
        "snapshot restore db1 --confirm db1", has_state(EARLY, db1=2), with_backup, orders={"db1": [END, REWIND]},
        points=35,
    ),
    FreezingCase("backup run web1", is_backed_up("web1"), pair_with_backup, name="DRBD", points=25),
    Case(
        "backup restore web1 --confirm web1", has_state(EARLY, web1=2), stopped_pair, name="DRBD",
        orders={"web1": [REWIND]}, points=20,
    ),
]  # fmt: skip
