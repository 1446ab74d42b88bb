"""The standby's copy outlives a home that has lost its backups, or whose repository has false ones."""

from __future__ import annotations

import os

import pytest

from kvmha.actions.backup_store import catalog, cluster_records, differences
from kvmha.features.backup import maintenance
from kvmha.features.site import pull
from kvmha.policy.sites import site_records
from kvmha.policy.sites.site import TAKEN, age_s
from kvmha.store import blocks
from kvmha.tools.pacemaker.cib import own_properties
from tests.site.two_sites import DAY, MIB

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/features/site/")]

KEEP = "keep: {hourly: 0, daily: 3, weekly: 0, monthly: 0, within: 1h}"


def forge(sites, like, script="", *, tags=(), **fields):
    """Add a confirmed backup to the home's repository: the files of another after a script, with other fields."""
    sites.sh("rm -rf forged")
    sites.at_home.restore(like.id, str(sites.folder / "forged"))
    sites.sh(f"cd forged; {script}")
    backup = like.replace(**{"at": round(sites.wall_clock(), 3), **fields})
    tags = (*catalog.format_tags(backup), *tags)
    sites.at_home.back_up(str(sites.folder / "forged"), host=backup.guest, at=backup.at, tags=tags)
    return catalog.confirm_backup(sites.at_home, backup, MIB)


@pytest.mark.timeout(900)
def test_backups_that_are_not_as_kvmha_makes_them_are_refused(sites):
    sites.define()
    real = sites.back_up()
    sites.pull()
    (sites.folder / "secret").write_bytes(os.urandom(4 * MIB))
    for reason, script, fields in (
        ("is not the target of a disk", "", {"disks": {"../x": MIB}, "data": {"../x": 0}}),
        ("the size of vda is not plausible", "", {"disks": {"vda": 1 << 60}}),
        ("its tags cannot be read", "", {"tags": ("disk=vdb=much",)}),
        ("both as a backup and as a note", "", {"tags": (catalog.RENAMED, "from=web1")}),
        ("is not the name of a guest", "", {"guest": "../../etc/web1"}),
        ("is not a part of vda", "mv vda/000000/01 vda/000000/ff", {}),
        ("lacks a part of its disks", "rm vda/000000/01", {}),
        ("is not a file of the expected size; it keeps", f"ln -sf {sites.folder}/secret vda/000000/01", {}),
        (
            "is not a file of the expected size; it keeps",
            "echo x | dd of=vda/000000/00 conv=notrunc; echo x >> vda/000000/01",
            {},
        ),
        ("it has no domain.xml", "rm domain.xml", {}),
    ):
        forge(sites, real, script, **fields)
        assert reason in sites.pull(code=1)
        assert (sites.differs(), list(sites.state.replicas), sites.find_leftovers()) == ("", ["web1"], [])
    assert {copy.guest for copy in sites.copies()} == {"web1"}
    sites.at_home.forget(*(each.id for each in sites.at_home.snapshots() if each.at > real.at))
    sites.write(5)
    sites.check()


def test_the_repository_of_another_cluster_gives_nothing(sites):
    sites.define()
    sites.back_up()
    sites.set_up(of="paris")
    sites.sh("rm -r copy")
    assert "belongs to the cluster 'demo' (expected paris" in sites.pull(code=2)
    assert (sites.state.replicas, (sites.folder / "copy").exists()) == ({}, False)


def test_a_replica_stays_when_the_home_loses_backups(sites):
    sites.define()
    sites.back_up()
    sites.write(1)
    sites.check()
    last = catalog.find_backups(sites.at_home)[-1]
    sites.at_home.forget(last.id, *last.marks)
    assert "older than the site replica, so the replica is not changed" in sites.pull("--due", 1)
    sites.at_home.forget(*(each.id for each in sites.at_home.snapshots()))
    sites.ahead_s += 9 * DAY
    assert "demo has no backup of it" in sites.pull("--due", 1)
    assert (sites.differs(), len(sites.copies()), sites.replica().removed_at) == ("", 1, 0.0)
    assert [alert.subject for alert in sites.alerts] == ["web1"]


def test_a_backup_that_is_dated_ahead_waits_and_its_age_is_not_understated(sites):
    sites.define()
    sites.check()
    sites.keep(suffix="old")
    sites.write(1)
    sites.ahead_s, made_at = 3600, sites.wall_clock()
    sites.back_up()
    sites.ahead_s = 0
    assert "in the future (set the clocks" in sites.pull(code=1)
    assert sites.differs(suffix="old") == ""
    sites.ahead_s = 3700
    sites.pull()
    assert sites.differs() == ""
    assert age_s(sites.replica(), sites.state.pull, sites.wall_clock()) > sites.wall_clock() - made_at - 120


def pull_for_days(sites):
    """Pull a backup on each of five days, of which the home protects the first; then three false ones within a day."""
    sites.define()
    sites.ahead_s = -10 * DAY - sites.wall_clock() % DAY + DAY / 2
    for day in range(5):
        sites.write(day)
        last = sites.back_up()
        sites.pull()
        if not day:
            catalog.protect_backup(sites.at_home, last)
        sites.ahead_s += DAY
    real = [copy.id for copy in sites.copies()]
    sites.ahead_s += 4 * DAY
    for days in (1, 2, 3):
        forge(sites, last, at=last.at + days * DAY, is_by_hand=False, order=9e10 + days)
        sites.pull()
    return real


@pytest.mark.timeout(900)
def test_a_single_machine_keeps_backups_by_when_it_got_them(sites):
    sites.set_up(backup=f"offsite: {sites.folder}/third, {KEEP}")
    real = pull_for_days(sites)
    assert "would have its old backups removed" in sites.pull("--due --dry-run")
    sites.pull("--due")
    kept = [copy.id for copy in sites.copies()]
    assert (kept[:3], len(kept)) == ([real[0], *real[3:]], 6)
    upkeep = sites.state.pull.upkeep
    assert (upkeep.verified_parts, upkeep.offsite_verified_parts, upkeep.failure) == (1, 1, "")
    assert len(catalog.find_backups(sites.workplace.repository("third"))) == 6

    sites.sh("for pack in copy/data/*/*; do truncate -s -1 $pack; done")
    sites.ahead_s += 8 * DAY
    assert "damaged" in sites.pull("--due", 1)
    assert ([alert.kind for alert in sites.alerts], len(sites.copies())) == (["backup-damaged"], 6)


@pytest.mark.timeout(900)
def test_a_cluster_maintains_a_repository_that_has_only_pulled_backups(sites):
    """The played cluster becomes the standby, with the machine's repository and records."""
    real = pull_for_days(sites)
    state = sites.state
    # As after an update that was taken back.
    state = state.replace(replicas={"web1": sites.replica().replace(backup=real[1])})
    sites.new_cluster("copy", KEEP)
    own_properties.write(sites.node.pacemaker.root, blocks.REPLICAS, site_records.format_state(state))
    assert maintenance.maintain_repositories(sites.node) == ()
    kept = [copy.id for copy in sites.copies()]
    assert (kept[:4], len(kept)) == ([*real[:2], *real[3:]], 7)
    assert cluster_records.read_known(sites.node).upkeep.verified_parts == 1


def test_a_guest_that_runs_here_is_backed_up_and_is_a_replica_again_after_the_way_back(sites):
    sites.define()
    sites.check()
    standby = sites.standby
    standby.start(sites.replica(), pull.read_stored(standby, sites.replica()))
    assert (sites.replica().state, sites.replica().stage) == (TAKEN, "started")
    with sites.without("repository"):
        assert "web1: backed up as" in sites.pull("--due", 1)
        assert "backed up" not in sites.pull("--due", 1)
    sites.sh("virsh -q destroy web1")
    last = standby.back_up("web1", is_last=True)
    differences.copy_backup(sites.node, sites.own, sites.at_home, last)
    standby.withdraw(sites.replica())
    standby.update("web1", state="replica", backup=last.id, at=last.at)

    assert "web1: its site replica is up to date" in sites.pull()
    assert len(sites.copies()) == 3
    sites.write(2)
    sites.back_up(options="--override")
    sites.pull()
    assert sites.differs() == ""
