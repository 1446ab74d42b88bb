"""Where a migrating guest is, by status files of the real libvirt."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from kvmha.host import SIGCONT, SIGKILL, SIGSTOP
from kvmha.policy.drbd.replica import Replica, Volume
from kvmha.resources.drbd import migrating_guest
from kvmha.resources.drbd.held_role import HeldRole
from tests.fakes import qemu_cmdline

RECORDED = Path(__file__).parents[3] / "contract/recorded/libvirt-9.0"
REPLICA = Replica(resource="r0", role="Primary", volumes=(Volume(number=0, minor=0, disk="UpToDate"),))


def put_guest(host, name, old="", new=""):
    text = re.sub(r"pid='\d+'", "pid='42'", (RECORDED / f"{name}.xml").read_text())
    assert old in text
    host.write("/run/libvirt/qemu/web1.xml", text.replace(old, new))
    host.processes[42] = qemu_cmdline("web1", "d76134df-67b1-5ca1-aec9-f989f7585180")
    host.links["/proc/42/fd/9"] = "/dev/drbd0"
    host.devices["/proc/42/fd/9"] = (147, 0)


@pytest.mark.parametrize(
    ("status", "place"),
    [
        (["running"], "here"),
        (["paused-user"], "here"),
        (["paused-migration-out", "perform3_done", "perform3"], "here"),
        (["paused-migration-out"], "sent"),
        (["paused-migration-abandoned"], "sent"),
        (["paused-migration-out", "reason='migration'", "reason='post-copy'"], "in transit"),
        (["paused-migration-in"], "absent"),
        (["paused-migration-in", "'prepare'", "'finish3'"], "in transit"),
        (["paused-migration-in", "pid='42'", "pid='41'"], "unknown"),
        (["paused-migration-in", "</domstatus>", ""], "unknown"),
    ],
)
def test_only_a_qemu_that_was_never_told_to_run_is_ended(host, status, place):
    put_guest(host, *status)
    assert migrating_guest.locate(host, REPLICA) == place
    migrating_guest.end_qemus(HeldRole(host, "r0"), REPLICA, "absent")
    assert host.killed == ([(42, SIGSTOP), (42, SIGKILL)] if place == "absent" else [])


def test_one_that_is_told_so_at_the_last_moment_goes_on(host, monkeypatch):
    kill = host.kill

    def finish_and_kill(*arguments, **options):
        put_guest(host, "paused-migration-in", "'prepare'", "'finish3'")
        return kill(*arguments, **options)

    put_guest(host, "paused-migration-in")
    monkeypatch.setattr(host, "kill", finish_and_kill)
    migrating_guest.end_qemus(HeldRole(host, "r0"), REPLICA, "absent")
    assert host.killed == [(42, SIGSTOP), (42, SIGCONT)]
