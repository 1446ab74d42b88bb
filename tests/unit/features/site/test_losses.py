"""What a switch must not lose or keep silent, and how long a loss waits for the line."""

from __future__ import annotations

import errno
import os
from types import SimpleNamespace

import pytest
from lxml import etree

from kvmha.errors import UserError
from kvmha.features.site import home_cluster, home_disks, pull, pull_round, watch
from kvmha.host import CommandTimeout, Host
from kvmha.policy.sites import site_messages as messages
from kvmha.policy.sites.site_messages import HomeGuest, Reply
from kvmha.policy.sites.site_switch import Absence, DiskStamp, Watch
from kvmha.tools.pacemaker.cib import kept_stopped
from kvmha.tools.restic import Restic
from tests.fakes import FakeHost
from tests.unit.features.site.test_link import WEB1, script

DISK = "<disk type='file' device='disk'><source file='/srv/{0}.img'/><target dev='{0}'/></disk>"
GUEST = "web1"
UUID = "5e0f6a1c-0000-4000-8000-000000000001"
NOTE = "site:lyon"


@pytest.fixture
def home(mocker):
    """Return a home whose guest has two disks, and backups without the second; what it says is in ``lines``."""
    xml = f"<domain><name>web1</name><devices>{DISK.format('vda')}{DISK.format('vdb')}</devices></domain>"
    for name in (
        "kvmha.features.site.home_disks.read_definition",
        "kvmha.actions.guest_data.live_cluster.read_definition",
    ):
        mocker.patch(name, return_value=xml)
    for name in ("LiveCluster", "open_repository"):
        mocker.patch(f"kvmha.features.site.home_disks.{name}")
    mocker.patch("kvmha.cluster.state.live.cib")
    mocker.patch.object(home_cluster, "own_name", return_value="n1")
    settings = SimpleNamespace(of_guest=lambda _guest: SimpleNamespace(without=("vdb",)))
    mocker.patch.object(home_cluster.backup_settings, "from_description", return_value=settings)
    site = SimpleNamespace(standby="lyon", hook=None)
    lines = []
    cluster = home_cluster.HomeCluster(FakeHost(), SimpleNamespace(cluster="demo", site=site, nodes=()), lines.append)
    cluster.lines, cluster.disks = lines, home_disks.HomeDisks(cluster)
    cluster.disks._list_others = lambda _guest: ()
    return cluster


def test_a_disk_of_the_standby_does_not_overwrite_one_that_no_backup_has(home):
    guest = HomeGuest(guest=GUEST, uuid=UUID)
    home.disks.check_disks(guest, {"vda": 1})
    with pytest.raises(UserError, match="vdb would overwrite a disk that no backup of demo has"):
        home.disks.check_disks(guest, {"vda": 1, "vdb": 1})


def test_a_device_that_another_node_judges_does_not_hide_a_file_that_was_written_to(home, mocker):
    before = {"vda": DiskStamp(place="a", counter="n2"), "vdc": DiskStamp(place="c", identity="1", writes="1")}
    now = {"vda": DiskStamp(place="a", counter="n1"), "vdc": DiskStamp(place="c", identity="2", writes="2")}
    home.disks._list_own = lambda _guest: now
    home.choose_writer = lambda _guest: "n2"
    mocker.patch.object(home_disks, "read_stamp", lambda _host, mark: mark)
    assert home.disks.has_changed(GUEST, Absence(marks=before))
    assert not home.disks.has_changed(GUEST, Absence(marks={**before, "vdc": now["vdc"]}))


def test_a_disk_that_stays_at_home_is_named_before_the_stop(home, mocker):
    mocker.patch.object(home_cluster.last_backup, "leave", side_effect=KeyboardInterrupt)
    with pytest.raises(KeyboardInterrupt):
        home.back_up_last(GUEST)
    assert home.lines == ["web1: vdb is not in its backups (backup.without), and stays at demo as it is"]


def test_disks_that_a_way_back_writes_no_longer_count_as_their_last_backup(home, mocker):
    root = etree.fromstring(
        f"<cib><configuration><resources><primitive id='{GUEST}'/></resources></configuration></cib>"
    )
    kept_stopped.write_last_backup(root, GUEST, NOTE, "c41d0b62")
    home_disks.LiveCluster().edit.side_effect = lambda edit: edit(root)
    mocker.patch.object(home_disks.stored_disks, "restore_disk", side_effect=KeyboardInterrupt)
    disks = (SimpleNamespace(target="vda", disk=SimpleNamespace(path="")),)
    with pytest.raises(KeyboardInterrupt):
        home.disks.write(GUEST, SimpleNamespace(old=None, new=None, disks=disks, received=None))
    assert (kept_stopped.read_stop_note(root, GUEST), kept_stopped.read_last_backup(root, GUEST, NOTE)) == (NOTE, "")


def test_a_way_back_with_uefi_variables_that_name_a_file_is_refused_before_it_writes(home, mocker):
    xml = "<domain><name>web1</name><os><loader type='pflash'>/code</loader><nvram>/vars.qcow2</nvram></os></domain>"
    backup = SimpleNamespace(guest=GUEST, id="ab12", at=2.0, disks={})
    header = bytearray(b"QFI\xfb".ljust(104, b"\0"))
    mocker.patch.object(home_disks.catalog, "find_backups", return_value=[backup])
    mocker.patch.object(home_disks.stored_disks, "read_definition", return_value=xml)
    mocker.patch.object(home_disks.stored_disks, "read_files", return_value={"nvram": header})
    home.disks._find_disks = lambda *_: []
    home.disks._list_own = lambda _guest: {}
    assert home.disks.plan_write(GUEST, Absence(at=1.0), 2.0)
    header[15] = 1
    with pytest.raises(UserError, match="backup ab12 cannot be used: its UEFI variables are an image that names"):
        home.disks.plan_write(GUEST, Absence(at=1.0), 2.0)


@pytest.mark.timeout(20)
@pytest.mark.parametrize("is_copy", [False, True])
def test_a_restic_that_hangs_on_the_other_site_is_ended_at_the_deadline(tmp_path, monkeypatch, is_copy):
    host = Host()
    program = tmp_path / "restic"
    host.write(str(program), '#!/bin/sh\ncase "$*" in *version*) echo restic 0.14.0;; *) exec sleep 30;; esac\n', 0o755)
    monkeypatch.setattr("kvmha.tools.restic.process.PROGRAM", str(program))
    other, own = (Restic(host, str(tmp_path / name), os.devnull, cache=str(tmp_path)) for name in ("other", "own"))
    puller = SimpleNamespace(
        other=other, refresh=lambda: own.copy_snapshot(other, "1") if is_copy else other.snapshots()
    )
    monkeypatch.setattr(pull, "Puller", lambda _standby: puller)
    standby = SimpleNamespace(find=lambda _guest: SimpleNamespace(state="replica"))
    with pytest.raises(CommandTimeout):
        pull.pull_guest(standby, GUEST, deadline=host.now() + 0.3)


def test_a_node_with_a_full_disk_still_learns_what_is_taken(mocker):
    host = FakeHost()
    script(host, "b1", Reply(site="lyon", taken=(WEB1,)), messages.TAKEN_GUESTS, "demo", "lyon")
    mocker.patch.object(host, "write", side_effect=OSError(errno.ENOSPC, "No space left on device"))
    known = Watch(home="demo", standby="lyon", hosts=("b1",))
    result = watch.query_standby(host, known, print, is_dry_run=False)
    assert (result.taken, result.errors[0].rpartition(": ")[2]) == ((WEB1,), "No space left on device")


@pytest.mark.parametrize(("told_at", "was_stopped"), [(100.0, False), (300.0, True)])
def test_a_guest_that_has_come_back_is_not_left_out_as_one_that_is_stopped(told_at, was_stopped):
    each_round = pull_round.PullRound(SimpleNamespace(host=SimpleNamespace(wall_clock=lambda: 1000.0)))
    each_round._puller = SimpleNamespace(guests={GUEST: [SimpleNamespace(at=200.0, pulled_at=201.0)]})
    each_round._latest = SimpleNamespace(backup=SimpleNamespace(at=told_at), stopped=(GUEST,))
    assert each_round._describe(GUEST)["was_stopped"] == was_stopped
