"""kvmha site pull and forget: replicas follow their guests."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.backup_store import catalog
from kvmha.errors import UserError
from kvmha.features.site import pull
from kvmha.policy.sites.site import TAKEN, TAKING
from kvmha.tools.qemu.qemu_nbd import OpenImage
from tests import private_libvirt
from tests.site.two_sites import DAY, MIB

pytestmark = pytest.mark.covers("kvmha/actions/backup_store/", "kvmha/features/site/")

BRIDGE = "<interface type='bridge'><source bridge='br7'/><model type='virtio'/></interface>"


def test_a_replica_gets_the_newest_backup_and_then_only_what_has_changed(sites, mocker):
    sites.define(vda=4096)
    sites.write(100, 5)
    sites.back_up()
    sites.write(1)
    newest = sites.back_up()
    reads = mocker.spy(OpenImage, "read")
    assert "web1: would get backup" in sites.pull("--dry-run")
    assert (sites.state.replicas, sites.copies()) == ({}, ())

    assert "web1: its site replica has backup" in sites.pull()
    replica = sites.replica()
    (copy,) = sites.copies()
    assert sites.differs() == ""
    assert (replica.backup, replica.at, replica.uuid) == (copy.id, newest.at, sites.guests["web1"][0])
    assert (replica.every_s, replica.obstacle, sites.state.pull.nodes) == (900, "", ("n1", "n2"))
    assert sum(call.args[1] for call in reads.call_args_list) < 17 * MIB

    sites.write(4095)
    sites.write(100, data=bytes(8 * MIB))
    sites.back_up()
    reads.reset_mock()
    assert json.loads(sites.pull("web1 --json"))["guests"][0]["result"] == "updated"
    assert sum(call.args[1] for call in reads.call_args_list) < 5 * MIB
    assert sites.differs() == ""
    assert sites.pull("--due") == ""


def test_forget_deletes_the_replica_of_a_guest_that_was_removed(sites):
    sites.define()
    sites.define("db1")
    sites.back_up()
    sites.pull()
    sites.remove("web1")
    sites.back_up("db1")
    assert "web1: removed at demo; its site replica stays" in sites.pull()
    assert sites.replica().removed_at
    assert sites.differs() == ""

    assert "not confirmed" in sites.kvmha("site forget web1 --confirm db1", 2)
    removal = f"backup remove web1 --all --confirm web1 --repository {sites.own.repository}"
    assert "its site replica needs backup" in sites.kvmha(f"{removal} --password-file {sites.own.password_file}", 2)
    assert "would delete" in sites.kvmha("site forget web1 --dry-run")
    assert sites.differs() == ""
    sites.kvmha("site forget web1 --confirm web1")
    sites.pull()
    assert (list(sites.state.replicas), sites.find_leftovers(), len(sites.copies("web1"))) == (["db1"], [], 1)
    assert "no such replica: web1" in sites.kvmha("site forget web1 --confirm web1", 2)
    assert "no such guest: web9" in sites.pull("web9", 2)
    assert sites.state.pull.failure == ""


@pytest.mark.slow
def test_the_repository_is_made_once_and_cuts_files_as_that_of_the_home(sites):
    sites.sh("rm -r copy")
    sites.define()
    sites.back_up()
    sites.pull("--dry-run")
    assert not (sites.folder / "copy").exists()
    assert "the repository was created" in sites.pull()
    polynomials = sites.sh(
        "for each in copy repository; do restic -r $each -p password --no-cache cat config | grep chunker; done"
    )
    assert len(set(polynomials.splitlines())) == 1
    sites.kvmha("site forget web1 --confirm web1")
    with sites.without("copy"):
        assert "the repository is gone (mount its storage)" in sites.pull(code=1)
        assert not (sites.folder / "copy").exists()


@pytest.mark.slow
def test_disks_come_grow_shrink_and_go(sites):
    sites.define(vda=10.5)
    sites.write(10, 0.5)
    sites.check()
    first = sites.replica().disks["vda"].name
    sites.define(vda=30, vdb=16)
    sites.write(29)
    sites.check()
    # From 512 GiB on the pieces are larger.
    sites.define(vda=513 << 10, vdb=16)
    sites.write(0, data=bytes(17 * MIB))
    sites.write(512 << 10)
    sites.check()
    assert sites.replica().disks["vda"].name == first
    sites.define(vda=9, vdb=16)
    sites.write(8)
    sites.check()
    sites.define(vdb=16)
    sites.check()


@pytest.mark.slow
def test_a_replica_follows_its_guest_s_name_and_another_guest_gets_the_old_one(sites):
    sites.define()
    sites.check()
    disks = sites.replica().disks
    # This backup has the old name, and is pulled under the new one.
    sites.write(2)
    sites.back_up()
    uuid, _targets = sites.remove("web1")
    sites.sh("mv web1-vda.img old-vda.img; mv web1-vda.saved old-vda.saved")
    sites.define("old", uuid=uuid)
    catalog.note_rename(sites.at_home, "web1", "old", sites.wall_clock())
    sites.define()
    sites.back_up()
    assert "web1: would be renamed to old" in sites.pull("--dry-run")
    assert "web1: renamed to old" in sites.pull()
    assert (sites.replica("old").disks, sites.differs("old"), sites.differs()) == (disks, "", "")
    assert [copy.guest for copy in sites.copies()].count("old") == 2
    pull._last_pulled.clear()
    assert "<name>old</name>" in pull.read_stored(sites.standby, sites.replica("old")).definition
    assert sites.pull("--due") == ""


@pytest.mark.slow
def test_a_guest_that_is_made_again_does_not_displace_the_backups_of_the_earlier_one(sites):
    sites.set_up(backup="keep: {hourly: 0, daily: 1, weekly: 0, monthly: 0, within: 1h}")
    sites.define()
    sites.check()
    earlier = sites.replica().backup
    sites.remove("web1")
    sites.disk().unlink()
    sites.define()
    sites.ahead_s += 9 * DAY
    assert "is another guest now" in sites.check()
    assert sites.replica().uuid == sites.guests["web1"][0]
    sites.pull("--due")
    assert sites.state.pull.upkeep.pruned_at
    assert earlier in [copy.id for copy in sites.copies()]


@pytest.mark.slow
def test_what_speaks_against_a_start_is_recorded_until_it_is_mended(sites):
    sites.define(devices=BRIDGE)
    sites.back_up()
    assert "web1: cannot be started here: lyon has no" in sites.pull(code=1)
    assert ("br7" in sites.replica().obstacle, sites.differs()) == (True, "")
    sites.set_up(site="networks: {br7: br0}")
    sites.pull("--due")
    assert sites.replica().obstacle == ""


@pytest.mark.slow
def test_guests_of_this_site_are_left_alone(sites):
    sites.define()
    sites.define("db1")
    sites.check()
    sites.write(3)
    second = sites.back_up()
    sites.back_up("db1")
    other = private_libvirt.DOMAIN.format(name="db1", uuid="6a1f5c1e-0000-4000-8000-000000000009", disks="")
    (sites.folder / "own.xml").write_text(other)
    sites.sh("virsh -q define own.xml")
    before = sites.standby.update("web1", state=TAKEN)
    said = sites.pull(code=1)
    assert "web1: left alone" in said
    assert "db1: lyon has its own db1" in said
    assert (sites.replica(), len(sites.copies())) == (before, 1)
    assert "is a guest of lyon" in sites.kvmha("site forget web1 --confirm web1", 2)
    with pytest.raises(UserError, match="not a site replica"):
        pull.pull_guest(sites.standby, "web1")

    sites.standby.update("web1", state=TAKING)
    sites.keep(suffix="second")
    sites.write(4)
    sites.back_up()
    assert pull.pull_guest(sites.standby, "web1", at=second.at).at == second.at
    assert sites.differs(suffix="second") == ""
    with pytest.raises(UserError, match="lacks the backup"):
        pull.pull_guest(sites.standby, "web1", at=second.at + 0.5)
