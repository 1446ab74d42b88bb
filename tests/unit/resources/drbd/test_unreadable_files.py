"""A file that may not be read, as after a relabel of SELinux or on a failed disk, is never "nothing known"."""

from __future__ import annotations

import errno
import os

import pytest

from kvmha import alert
from kvmha.ocf import codes
from kvmha.policy.drbd.peer_fencing import FENCED, HANDLER_ERROR
from kvmha.policy.drbd.replica import dual_primary_mark
from kvmha.resources.drbd import before_resync, dual_primary, fence_peer, lasting_file, split_brain_mark
from tests.unit.resources.drbd.test_before_resync import ACCOUNT, ENVIRON, MARK
from tests.unit.resources.drbd.test_fence_peer import ScriptedNode

DENIED = f"cannot read {ACCOUNT}: Permission denied (with SELinux, see kvmha host check)"


def deny(host, path, number=errno.EACCES):
    host.files[path] = OSError(number, os.strerror(number), path)
    return host.files[path]


@pytest.fixture
def survivor(drbd, act):
    """A replica that was equal to its peer, which is off now."""
    assert act("monitor") == codes.SUCCESS
    drbd.lose_peer()
    drbd.cluster["n2"] = "off"


@pytest.mark.usefixtures("survivor")
def test_a_promotion_is_refused_with_the_file_as_its_reason_and_the_file_stays(host, drbd, act, reasons):
    denial = deny(host, ACCOUNT)
    assert (act("monitor"), act("promote")) == (codes.DEGRADED, codes.ERR_GENERIC)
    assert reasons[0].startswith(f"r0: {DENIED}")
    assert reasons[1] == f"r0: cannot promote: {DENIED}"
    assert (drbd.role, host.files[ACCOUNT]) == ("Secondary", denial)


@pytest.mark.usefixtures("survivor")
def test_a_record_that_has_missed_a_time_alone_no_longer_calls_the_peer_equal(host, drbd, act):
    equal = host.files[ACCOUNT]
    host.sleep(10)
    deny(host, ACCOUNT)
    act("monitor")
    host.files[ACCOUNT] = equal
    assert (act("promote"), drbd.role) == (codes.ERR_GENERIC, "Secondary")


@pytest.mark.usefixtures("survivor")
def test_a_spare_that_cannot_be_read_is_not_passed_over_for_the_older_file(host, drbd, act):
    deny(host, lasting_file.SPARES + ACCOUNT)
    assert (act("promote"), drbd.role) == (codes.ERR_GENERIC, "Secondary")


def test_with_its_peer_connected_a_replica_is_promoted_and_recorded_anew(host, drbd, act, known):
    deny(host, ACCOUNT, errno.EIO)
    assert (act("promote"), drbd.role) == (codes.SUCCESS, "Primary")
    assert known().of("n2").standing == "equal"


@pytest.mark.parametrize("path", [ACCOUNT, MARK, "/run/kvmha/DRBD/r0"])
def test_a_monitor_names_the_file_and_neither_it_nor_a_stop_fails(host, drbd, act, reasons, path):
    drbd.role = "Primary"
    drbd.lose_peer()
    deny(host, path, errno.EIO)
    assert act("monitor") == codes.DEGRADED_PROMOTED
    assert reasons[0].startswith(f"r0: cannot read {path}: Input/output error")
    assert act("stop") == codes.SUCCESS


def test_a_start_connects_nothing(host, drbd, act, reasons, mocker):
    mocker.patch("posix.geteuid", return_value=0)
    drbd.is_up = False
    deny(host, ACCOUNT)
    assert (act("start"), drbd.is_up) == (codes.ERR_GENERIC, False)
    assert ACCOUNT in reasons[0]


@pytest.mark.usefixtures("drbd")
def test_a_hidden_proc_drbd_is_no_proof_that_the_replica_is_down(host, act):
    deny(host, "/proc/drbd")
    host.exists = lambda path: path != "/proc/drbd" and type(host).exists(host, path)
    assert act("monitor") == codes.SUCCESS


def test_a_hidden_mark_of_a_migration_counts_as_one(host):
    deny(host, dual_primary_mark("r0"))
    host.exists = lambda _path: False
    assert dual_primary.is_marked(host, "r0")


@pytest.mark.parametrize(
    ("side", "disk", "code"), [("target", "UpToDate", 1), ("source", "UpToDate", 1), ("target", "Inconsistent", 0)]
)
def test_no_resync_overwrites_whole_data(host, drbd, logged, side, disk, code):
    drbd.disk = disk
    deny(host, ACCOUNT)
    assert before_resync.run([side], ENVIRON, host) == code
    assert logged == [f"r0: no resync with n2: {DENIED}"] * code


def test_a_split_brain_is_told_and_its_mark_keeps_the_other_peers(host, monkeypatch):
    sent = []
    monkeypatch.setattr(alert, "send", lambda host, what, seconds: sent.append(what.kind))
    deny(host, ACCOUNT)
    denial = deny(host, MARK)
    split_brain_mark.run(ENVIRON, host)
    assert (sent, host.files[MARK]) == (["drbd-split-brain"], denial)


@pytest.mark.parametrize(("role", "code"), [("Primary", FENCED), ("Secondary", HANDLER_ERROR)])
def test_the_handler_lets_a_promoted_replica_go_on_and_promotes_no_other(host, logged, role, code):
    node = ScriptedNode(host)
    node.online = False
    node.role = role
    path = "/var/lib/kvmha/drbd/r1"
    denial = deny(host, path)
    assert fence_peer.run("fence", [], {**ENVIRON, "DRBD_RESOURCE": "r1"}, host) == code
    assert any(path in line and "Permission denied" in line for line in logged)
    assert host.files[path] is denial
