"""What an operator demands before a drill: it is read from a file and the command line, and never passed over."""

from __future__ import annotations

import os
import time

import pytest

from kvmha.cluster.state import preconditions
from kvmha.cluster.state.preconditions import Preconditions
from kvmha.errors import UserError
from kvmha.host import CommandTimeout, Host
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Resource
from kvmha.store.files import DRILL_CONF
from tests.fakes import FakeHost

QUIET = ClusterSnapshot()


def of_file(text):
    host = FakeHost()
    host.files[DRILL_CONF.path] = text.encode()
    return preconditions.read_preconditions(host)


def test_nothing_is_demanded_where_nobody_has_said_so():
    assert preconditions.read_preconditions(FakeHost()) == Preconditions()
    assert preconditions.check_backup(FakeHost(), Preconditions(), QUIET) is None


def test_the_file_demands_and_the_command_line_comes_before_it():
    found = of_file("# at night\nwindow 22:00-04:00\n\nbackup-command /usr/local/sbin/fresh --days 1\nbackup-age 12\n")
    assert found == Preconditions(
        window="22:00-04:00", backup_command="/usr/local/sbin/fresh --days 1", backup_age_h=12.0
    )
    laid = preconditions.override(found, prefix="--", window="01:00-02:00", backup_file="/srv/stamp")
    assert (laid.window, laid.backup_command, laid.backup_file) == (
        "01:00-02:00", found.backup_command, "/srv/stamp",
    )  # fmt: skip


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("windows 22:00-04:00", f"{DRILL_CONF.path}:1: invalid setting: windows 22:00-04:00"),
        ("\nwindow", f"{DRILL_CONF.path}:2: invalid setting: window"),
        (
            "window at night",
            f"{DRILL_CONF.path}: window: invalid time: at night (expected HH:MM-HH:MM, as 22:00-04:00)",
        ),
        ("backup-age never", f"{DRILL_CONF.path}: backup-age: invalid number of hours: never"),
        ("backup-age 0", f"{DRILL_CONF.path}: backup-age: invalid number of hours: 0"),
    ],
)
def test_a_demand_that_is_not_understood_is_named(text, message):
    with pytest.raises(UserError) as caught:
        of_file(text)
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("command", "is_fresh", "message"),
    [
        ("echo the last one is of tonight", True, "exited with 0: the last one is of tonight"),
        ("echo none since Friday >&2; exit 3", False, "exited with 3: none since Friday"),
        ("/no/such/program", False, "exited with 127"),
    ],
)
def test_a_command_of_the_operator_says_whether_there_is_one(command, is_fresh, message):
    found = preconditions.check_backup(Host(), Preconditions(backup_command=command), QUIET)
    assert found.is_fresh is is_fresh
    assert message in found.said


def test_a_command_that_hangs_is_no_backup():
    host = FakeHost()
    host.commands["/bin/sh", "-c", "wait"] = CommandTimeout
    found = preconditions.check_backup(host, Preconditions(backup_command="wait"), QUIET)
    assert (found.is_fresh, found.said) == (False, "wait: still running after 60 s")


def test_a_file_says_it_by_its_age(tmp_path):
    stamp = tmp_path / "stamp"
    wanted = Preconditions(backup_file=str(stamp), backup_age_h=2.0)
    assert preconditions.check_backup(Host(), wanted, QUIET).is_fresh is False, "there is none"
    stamp.touch()
    assert preconditions.check_backup(Host(), wanted, QUIET).is_fresh is True
    old = time.time() - 3 * 3600
    os.utime(stamp, (old, old))
    found = preconditions.check_backup(Host(), wanted, QUIET)
    assert found.is_fresh is False
    assert found.said == f"{stamp}: written 3 hours ago (limit: 2 hours)"
    both = preconditions.check_backup(Host(), wanted.replace(backup_command="true"), QUIET)
    assert both.is_fresh is False, "one that is fresh does not stand in for one that is not"


def test_a_cluster_that_makes_backups_says_itself_whether_they_are_fresh():
    settings = BackupSettings(repository="/srv/backup", password_file="/etc/kvmha/backup.key")
    web1 = Resource(name="web1", agent="a", kind=GUEST, nodes=("n1",))
    known = ClusterBackups(settings=settings, backups={"web1": BackupRecord(at=time.time() - 60)})
    fresh = ClusterSnapshot(resources=(web1,), is_quorate=True, backups=known)
    found = preconditions.check_backup(Host(), Preconditions(), fresh)
    assert (found.is_fresh, found.said) == (True, "every guest has a fresh backup")
    none = fresh.replace(backups=known.replace(backups={}))
    found = preconditions.check_backup(Host(), Preconditions(backup_command="true"), none)
    assert found.is_fresh is False
    assert "web1: no backup" in found.said


def test_a_value_that_is_not_utf_8_is_refused():
    host = FakeHost()
    host.files[DRILL_CONF.path] = "# für alle\nbackup-file /srv/büro\n".encode("latin-1")
    with pytest.raises(UserError, match=":2: not UTF-8"):
        preconditions.read_preconditions(host)
