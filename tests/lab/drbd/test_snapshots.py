"""Snapshots of a guest whose DRBD is on thin volumes, and backups that the other node reads from them."""

from __future__ import annotations

import pytest

from kvmha.host import Host
from tests.lab.drbd.pair import GUEST, RESOURCE, Pair
from tests.lab.drbd.test_story import boot_of, move
from tests.lab.drbd.thin_pair import SIZE, back_up, kvmha, listed, on_thin_volumes, restore_backup, sha256, write
from tests.lab.drbd.writer import Customer

pytestmark = pytest.mark.covers("kvmha/actions/guest_data/", "kvmha/features/backup/", "kvmha/features/snapshots/")


@pytest.fixture(scope="module")
def thin(uml_lab):
    with on_thin_volumes(Pair(uml_lab, Host())) as pair:
        yield pair


# test_pools.py restores a snapshot on a disk of a pool.
@pytest.mark.slow
def test_a_snapshot_is_restored_on_both_sides_and_the_guest_starts_from_it(thin):
    home, other = thin.sides()
    write(thin, "before", 0, 20)
    before = sha256(thin, home)
    boot = boot_of(thin)
    kvmha(thin, other, "snapshot", "create", GUEST)
    (snapshot,) = listed(thin, "manual")
    assert (snapshot["nodes"], snapshot["disks"]) == (list(thin.nodes), {"vda": SIZE})
    write(thin, "after", 20, 90)
    later = sha256(thin, other)
    assert later != before

    assert "no such snapshot: 123" in kvmha(thin, home, "snapshot", "restore", GUEST, "123", ok=(2,)).err
    kvmha(thin, home, "snapshot", "restore", GUEST, ok=(2,))
    assert boot_of(thin) == boot, "nobody has confirmed it"

    restore = ("snapshot", "restore", GUEST, "--confirm", GUEST)
    # The first one dies once it has begun to write, and the timer takes it back.
    killed = 'kvmha "$@" > /run/restore.log & until grep -q restoring /run/restore.log; do sleep 0.1; done; kill -9 $!'
    thin.run(home, "sh", "-c", killed, "test", *restore, timeout=600)
    thin.wait("the guest runs again", lambda: boot_of(thin) not in ("", boot), limit=300)
    assert sha256(thin, home) == sha256(thin, other) == later
    boot = boot_of(thin)
    home, other = thin.sides()
    assert "restoring 1 MiB of vda" in kvmha(thin, home, *restore).out
    assert sha256(thin, home) == sha256(thin, other) == before
    assert thin.is_in_step()
    assert thin.wait("the guest answers", lambda: boot_of(thin)) != boot
    for row in (snapshot, *listed(thin, "undo")):
        kvmha(thin, home, "snapshot", "remove", GUEST, row["id"])
    assert listed(thin, "manual") == []


@pytest.mark.slow
def test_the_other_node_reads_the_backups_and_only_what_changed_also_after_a_migration(thin):
    home, other = thin.sides()
    write(thin, "first", 0, 20, 40, 90)
    # The last piece shares a block of the pool with DRBD's metadata, which may change with each write.
    assert back_up(thin) in [(4, other), (5, other)]
    # One piece is checked in any case.
    assert back_up(thin) == (1, other)
    write(thin, "second", 40)
    move(thin, home, other)
    thin.wait("the pair is well", thin.is_well)
    assert back_up(thin) in [(2, home), (3, home)]
    assert sha256(thin, thin.nodes[0], restore_backup(thin)) == sha256(thin, home)
    assert [snapshot["nodes"] for snapshot in listed(thin, "backup")] == [list(thin.nodes)]


@pytest.mark.slow
def test_a_migration_to_the_node_that_reads_ends_the_backup_and_leaves_no_snapshot(thin, tmp_path):
    (home, other) = thin.sides()
    before = listed(thin, "backup")
    log = tmp_path / "backup.txt"
    pid = thin.host.start(*thin.lab.enter_argv(home, "kvmha", "backup", "run", GUEST), log=str(log))
    thin.run(other, "sh", "-c", "until pkill -STOP -f '^[^ ]*restic.* backup '; do sleep 0.3; done", timeout=300)
    move(thin, home, other)
    assert thin.host.wait(pid, timeout=300) == 1
    assert f"backup interrupted: the cluster needs {other}" in log.read_text()
    assert thin.run(other, "pgrep", "restic", ok=(0, 1)).out == ""
    assert listed(thin, "backup") == before
    thin.wait("the pair is well", thin.is_well)


@pytest.mark.slow
def test_a_backup_by_the_other_node_has_every_write_that_was_finished(thin):
    customer = Customer(thin, "order")
    (_, other) = thin.sides()
    try:
        customer.write_at_least(20)
        count = customer.safe
        expected = customer.expected()
        assert back_up(thin)[1] == other
    finally:
        customer.stop()
    checksum = f"import zlib; print('%08x' % zlib.crc32(open('{restore_backup(thin)}', 'rb').read({count * 512})))"
    assert thin.run(thin.nodes[0], "python3", "-c", checksum).out.strip() == expected
    # That of the guest's node has other data than the backup, so nothing may be counted from it.
    assert [snapshot["nodes"] for snapshot in listed(thin, "backup")] == [[other]]


@pytest.mark.slow
def test_the_timer_makes_one_in_each_interval_and_keeps_two(thin):
    home, _ = thin.sides()
    made = []
    for number in range(3):
        thin.run(home, "systemctl", "start", "kvmha-snapshot.service", timeout=600)
        snapshot = listed(thin, "timer")[-1]
        made.append(snapshot["id"])
        for node in thin.nodes:
            older = (f"--deltag=at={snapshot['at']}", f"--addtag=at={snapshot['at'] - 3600 + number}")
            thin.run(node, "lvchange", *older, f"vg/web1-kvmha-{snapshot['id']}")
    thin.run(thin.sides()[1], "systemctl", "start", "kvmha-snapshot.service", timeout=600)
    assert [(snapshot["id"], len(snapshot["nodes"])) for snapshot in listed(thin, "timer")] == [
        (made[1], 2), (made[2], 2),
    ]  # fmt: skip


@pytest.mark.slow
def test_a_pool_that_fills_up_gets_no_snapshot_and_grows_for_those_that_it_has(thin):
    home, other = thin.sides()
    kvmha(thin, home, "snapshot", "create", GUEST)
    thin.run(other, "lvcreate", "--thin", "--virtualsize", "184M", "--name", "filler", "vg/pool")
    thin.run(other, "dd", "if=/dev/zero", "of=/dev/vg/filler", "bs=4M", "count=46", "oflag=direct", timeout=300)
    assert (
        f"no snapshot on {other}: thin pool vg/pool is 9" in kvmha(thin, home, "snapshot", "create", GUEST, ok=(1,)).err
    )
    assert back_up(thin)[1] == home

    thin.run(other, "systemctl", "start", "kvmha-snapshot.service", timeout=600)
    assert [len(snapshot["nodes"]) for snapshot in listed(thin, "manual")] == [2, 1]
    assert "extended thin pool vg/pool" in thin.run(other, "journalctl", "--priority=warning", "--output=cat").out
    assert "filler" in thin.run(other, "lvs").out


REPLACE = f"""\
set -e
drbdadm down {RESOURCE}
lvremove --yes --force vg
lvcreate --thin --size 200M --virtualsize 128M --name web1 vg/pool
drbdadm create-md --force {RESOURCE}
"""


@pytest.mark.slow
def test_the_thin_volume_of_a_replaced_host_stays_thin(thin):
    write(thin, "before", 1, 60)
    home, other = thin.sides()
    thin.run(home, "crm_standby", "--node", other, "--update", "on")
    thin.wait("its replica is down", lambda: thin.replica(other).connection in ("", "Unconfigured"))
    thin.settled()
    thin.run(other, "sh", "-c", REPLACE, timeout=300)
    thin.run(home, "crm_standby", "--node", other, "--delete")
    thin.wait("the pair is well again", thin.is_well)
    assert sha256(thin, other) == sha256(thin, home)
    assert float(thin.run(other, "lvs", "--noheadings", "--options=data_percent", "vg/web1").out) < 5
