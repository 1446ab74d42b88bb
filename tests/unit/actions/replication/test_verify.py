"""kvmha drbd verify."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.replication import resync, verify, verify_timer
from kvmha.errors import UserError
from tests.unit.actions.replication.drbd_node import (
    VERIFY,
    run,
)


def test_verify_shows_its_progress_and_that_all_is_equal(host, capsys):
    def begin():
        host.replication = "VerifyS"
        host.files["/proc/drbd"] = b" 0: cs:VerifyS\n\t[=>...] verified: 50.0% (51200/102400)K\n"
        host.after(3.0, lambda: host.__dict__.update(replication="Established"))
        return ""

    host.commands[VERIFY] = begin
    assert run(host, "verify", "r1") == 0
    out = capsys.readouterr().out
    assert "comparing, 50.0 % done, 50.0 MiB to go" in out
    assert out.splitlines()[-1].split() == ["r1", "100.0", "MiB", "0", "KiB", "3", "s"]


def test_what_differs_is_told_and_how_it_is_mended(host, capsys):
    host.commands[VERIFY] = lambda: host.__dict__.update(out_of_sync=8) or ""
    assert run(host, "verify", "r1", "--json") == 1
    assert json.loads(capsys.readouterr().out)["verified"][0]["differs_kib"] == 8
    host.out_of_sync = 0
    assert run(host, "verify", "r1") == 1
    assert capsys.readouterr().out.splitlines()[-1].endswith("(kvmha drbd mend r1)")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        pytest.param({"connection": "Connecting"}, "is not connected", id="alone"),
        pytest.param({"replication": "SyncSource"}, "busy (SyncSource)", id="busy"),
    ],
)
def test_what_cannot_be_compared_is_no_success(host, capsys, change, message):
    host.__dict__.update(change)
    assert run(host, "verify", "r1") == 1
    assert message in capsys.readouterr().out


def test_a_comparison_that_breaks_off_is_no_success(host, capsys):
    def begin():
        host.replication = "VerifyS"
        host.after(2.0, lambda: host.__dict__.update(replication="Off", connection="Connecting"))
        return ""

    host.commands[VERIFY] = begin
    assert run(host, "verify", "r1") == 1
    assert "was disconnected (Connecting)" in capsys.readouterr().out


def test_all_is_what_is_promoted_here(host, capsys):
    host.peer_role = "Primary"
    assert run(host, "verify", "--all") == 0
    assert VERIFY not in host.ran
    host.role = "Primary"
    host.commands[VERIFY] = ""
    assert run(host, "verify", "--all") == 0
    assert VERIFY in host.ran


@pytest.mark.parametrize(("connection", "code"), [("Connected", 0), ("Connecting", 1)])
def test_a_dry_run_compares_measures_and_writes_nothing(host, capsys, tmp_path, connection, code):
    """The host fails on a command that is not scripted, as drbdadm verify and fio are not."""
    host.connection = connection
    before = dict(host.files)
    words = ("verify", "r1", "--dry-run", "--measure-disks", "--report", str(tmp_path / "report.html"))
    assert run(host, *words, "--json") == code
    result = json.loads(capsys.readouterr().out)
    assert (result["dry_run"], result["verified"][0]["differs_kib"]) == (True, None)
    assert run(host, *words) == code
    assert ("cannot be compared" if code else "would compare 100.0 MiB") in capsys.readouterr().out
    assert host.files == before


def test_a_verification_that_stands_still_is_given_up(host, capsys, mocker):
    mocker.patch.object(resync, "POLL_S", 100.0)
    host.commands[VERIFY] = lambda: host.__dict__.update(replication="VerifyS") or ""
    host.after(3 * verify.STALL_S, lambda: host.__dict__.update(replication="Established"))
    assert run(host, "verify", "r1") == 1
    assert "DRBD has compared nothing for 30 min" in capsys.readouterr().out


def test_the_timer_goes_on_after_a_disk_that_fails_each_time(host, mocker):
    mocker.patch.object(verify_timer, "_list_due", return_value=["r9", "r1"])
    mocker.patch.object(verify_timer, "_list_mendable", return_value=[("r9", "db1"), ("r1", "web1")])
    mocker.patch.object(verify_timer.alert, "tell")
    mend = mocker.patch.object(verify_timer.mend, "mend", side_effect=[UserError("r9: cannot be mended"), None])
    host.commands[VERIFY] = ""
    errors = verify_timer.run_due(host, mocker.Mock())
    assert (["r9" in error for error in errors], VERIFY in host.ran, mend.call_count) == ([True, True], True, 2)


def test_a_disk_that_is_never_proven_keeps_no_other_from_its_comparison(host, mocker):
    host.clock += verify_timer.AFTER_BOOT_S
    mocker.patch.object(verify_timer, "_list_own", return_value=["r1", "r9"])
    mocker.patch.object(verify_timer, "LiveCluster")
    mocker.patch.object(verify_timer.comparisons, "read", return_value={})
    unproven = mocker.Mock(is_made_whole=False, nodes=("n1", "n2"), size=1)
    mocker.patch.object(verify_timer.pool_disks, "read", return_value={"r9": unproven})
    assert verify_timer._list_due(host) == ["r9", "r1"]
