"""A guest that somebody else has libvirt do something with, and that is to move, or stands still because of it."""

from __future__ import annotations

import pytest

from kvmha.ocf import codes
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.tools.network import ss
from tests.fakes import REFUSES
from tests.unit.resources.virtual_domain.calls import CONFIG, call, reason


@pytest.fixture
def guest(host, libvirt, config):
    """Return a guest that runs here."""
    host.commands[ss.orphaned_connections_argv("n2", 16509)] = ""
    return libvirt.run_guest()


def move(host, **params):
    params = {"config": CONFIG, "migration_transport": "tcp", **params}
    env = OcfEnv(action="migrate_to", instance="web1", migrate_target="n2", params=params, timeout=120.0)
    return run_action(VirtualDomain, env, host)


def test_a_backup_is_ended_and_the_log_says_so(host, libvirt, guest, log):
    guest.job = "backup"
    assert (move(host), libvirt.guests) == (codes.SUCCESS, [])
    assert "web1: backup aborted for the migration to n2" in log


def test_a_backup_is_left_alone_where_that_is_wanted(host, libvirt, guest, capfd):
    guest.job = "backup"
    assert move(host, backup_on_move="refuse") == codes.ERR_GENERIC
    assert reason(capfd) == "web1: cannot migrate to n2: a backup is under way (backup_on_move=refuse)"
    assert (guest.job, libvirt.orders) == ("backup", [])


@pytest.mark.parametrize("trouble", ["", REFUSES])
def test_a_backup_that_does_not_end_keeps_the_guest(host, libvirt, guest, trouble, capfd):
    guest.job = "backup"
    libvirt.abort_works = False
    libvirt.trouble["abort_job"] = trouble
    begun = host.clock
    assert move(host) == codes.ERR_GENERIC
    assert reason(capfd) == "web1: cannot migrate to n2: a backup is under way"
    assert (libvirt.orders, host.clock - begun < 20) == ([], True)


def test_a_backup_that_ended_by_itself_meanwhile_is_none(host, libvirt, guest):
    guest.job = "backup"
    abort = libvirt.abort_job
    libvirt.abort_job = lambda identity: (setattr(guest, "job", ""), abort(identity))
    assert (move(host), libvirt.guests) == (codes.SUCCESS, [])


@pytest.mark.parametrize("job", ["dump", "snapshot"])
def test_what_ends_by_itself_is_waited_for(host, libvirt, guest, job, log):
    guest.job = job
    host.after(25.0, lambda: setattr(guest, "job", ""))
    assert (move(host), "abort_job" in libvirt.calls) == (codes.SUCCESS, False)
    assert [line for line in log if "waiting" in line] == [
        f"web1: waiting for a {job} to end before the migration to n2"
    ]


def test_a_commit_of_a_disk_is_waited_for_and_not_for_ever(host, libvirt, guest, capfd):
    guest.block_jobs = {"vda": "commit"}
    begun = host.clock
    assert move(host) == codes.ERR_GENERIC
    assert reason(capfd) == "web1: cannot migrate to n2: a block job of vda is under way"
    assert 30 < host.clock - begun < 60
    host.after(5.0, guest.block_jobs.clear)
    assert move(host) == codes.SUCCESS


@pytest.mark.parametrize(
    ("job", "block_jobs", "message"), [("save", {}, "a save"), ("", {"vda": "copy"}, "a block job of vda")]
)
def test_what_does_not_end_by_itself_is_said_at_once(host, libvirt, guest, job, block_jobs, message, capfd):
    guest.job = job
    guest.block_jobs = block_jobs
    begun = host.clock
    assert move(host) == codes.ERR_GENERIC
    assert reason(capfd) == f"web1: cannot migrate to n2: {message} is under way"
    assert host.clock - begun < 5


def test_a_guest_that_stands_still_for_its_backup_goes_on_without_it(host, libvirt, guest, capfd):
    guest.job = "backup"
    libvirt.put_state(guest, "paused", "ioerror", operation="backup")
    assert call(host, "monitor", interval=10.0) == codes.DEGRADED
    assert reason(capfd).endswith("was paused by an I/O error, and was resumed without its backup")
    assert (guest.job, guest.state) == ("", "running")
    assert call(host, "monitor", interval=10.0) == codes.SUCCESS


def test_a_probe_ends_no_backup_and_another_error_is_judged_as_ever(host, libvirt, guest):
    guest.job = "backup"
    libvirt.put_state(guest, "paused", "ioerror", operation="backup")
    assert (call(host, "monitor"), guest.job) == (codes.DEGRADED, "backup")
    guest.job = ""
    libvirt.put_state(guest, "paused", "ioerror")
    assert call(host, "monitor", interval=10.0, on_ioerror="failed") == codes.ERR_GENERIC
    assert guest.state == "paused"
