"""A move whose target is lost: it ends soon, and the guest runs on only where its memory is still the last word."""

from __future__ import annotations

import pytest

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.tools.pacemaker import crm_mon
from tests.fakes import HANGS, UNREACHABLE
from tests.unit.resources.virtual_domain.calls import reason
from tests.unit.resources.virtual_domain.test_migration_control import endless, move, target

__all__ = ["target"]

LONG = 1800.0
"""Seconds of the operation, of which a lost target is to cost few."""


class History:
    """The cluster's memory of fencings, as crm_mon prints it."""

    def __init__(self, host) -> None:
        self.events = [("n2", "reboot", "success", "2026-12-18 08:00:00Z"), ("n1", "reboot", "success", "yesterday")]
        host.commands[crm_mon.ARGV] = lambda: self.text

    @property
    def text(self) -> str:
        words = ("target", "action", "status", "completed")
        events = "".join(
            f"<fence_event {' '.join(f'{name}={value!r}' for name, value in zip(words, event))}/>"
            for event in self.events
        )
        return (
            '<pacemaker-result><summary><current_dc with_quorum="true"/></summary><nodes/><resources/>'
            f"<fence_history>{events}</fence_history></pacemaker-result>"
        )

    def fence(self, name: str = "n2") -> None:
        self.events.append((name, "reboot", "success", "2026-12-20 12:00:07Z"))


@pytest.fixture
def history(host) -> History:
    return History(host)


@pytest.fixture
def lost(host, libvirt, target, history):
    """Have the target die some seconds after the move has begun, and be fenced a moment later."""
    libvirt.migration = None
    libvirt.waits_for_target = True

    def lose(at):
        host.after(at, lambda: target.trouble.update({"": UNREACHABLE}))
        host.after(at + 3.0, history.fence)

    return lose


@pytest.fixture
def handed_over(host, libvirt):
    """Return a guest that stands still for the hand-over three seconds after its move has begun."""
    guest = libvirt.run_guest()
    libvirt.abort_works = False
    libvirt.course = lambda seconds: endless(min(seconds, 4.0)).replace(is_handed_over=seconds > 3)
    host.after(3.0, lambda: libvirt.put_state(guest, "paused", "migration"))
    return guest


def test_a_target_that_dies_before_any_memory_has_flowed_is_not_waited_for(host, libvirt, lost, capfd):
    guest = libvirt.run_guest()
    lost(2.0)
    begun = host.clock
    assert move(host, timeout=LONG) == codes.ERR_GENERIC
    assert reason(capfd) == "migration of web1 to n2 was aborted, and the guest runs on here: n2 was fenced"
    assert (guest.state, host.clock - begun < 30) == ("running", True)


def test_nor_is_one_that_dies_while_memory_flows(host, libvirt, lost, capfd):
    guest = libvirt.run_guest()
    libvirt.course = lambda seconds: endless(min(seconds, 9.0))
    lost(9.0)
    begun = host.clock
    assert move(host, timeout=LONG) == codes.ERR_GENERIC
    assert "the guest runs on here: n2 was fenced" in reason(capfd)
    assert (guest.state, host.clock - begun < 40) == ("running", True)


def test_a_guest_that_may_have_run_on_the_lost_target_never_runs_on_from_its_old_memory(
    host, libvirt, lost, handed_over, capfd
):
    lost(4.0)
    begun = host.clock
    assert move(host, timeout=LONG) == codes.ERR_GENERIC
    assert "stays paused here until it is started again, as n2 may have run it until it was fenced" in reason(capfd)
    assert (handed_over.state, "resume" in libvirt.calls, host.clock - begun < 40) == ("paused", False, True)


def test_nor_when_that_target_is_back_and_knows_nothing_of_it(host, libvirt, target, lost, handed_over, capfd):
    """Whoever asks it then hears that it has no copy."""
    lost(4.0)
    host.after(7.5, target.trouble.clear)
    assert move(host, timeout=LONG) == codes.ERR_GENERIC
    assert "may have run it until it was fenced" in reason(capfd)
    assert (handed_over.state, "resume" in libvirt.calls) == ("paused", False)


def test_nor_while_the_cluster_does_not_say_whether_that_target_was_fenced(
    host, libvirt, target, lost, handed_over, capfd
):
    lost(4.0)
    host.after(4.0, lambda: host.commands.update({crm_mon.ARGV: CommandTimeout}))
    host.after(8.0, target.trouble.clear)
    assert move(host, timeout=60.0) == codes.ERR_GENERIC
    assert "has an unknown result; the guest is paused here" in reason(capfd)
    assert (handed_over.state, "resume" in libvirt.calls) == ("paused", False)


def test_a_guest_in_post_copy_is_given_up_with_its_target(host, libvirt, lost, capfd):
    guest = libvirt.run_guest()
    libvirt.abort_works = False
    libvirt.course = lambda seconds: endless(min(seconds, 4.0)).replace(is_post_copy=True)
    host.after(3.0, lambda: libvirt.put_state(guest, "paused", "post-copy"))
    lost(4.0)
    begun = host.clock
    assert move(host, timeout=LONG, migration_mode="hybrid") == codes.ERR_GENERIC
    assert "the guest is paused here (post-copy): n2 was fenced" in reason(capfd)
    assert host.clock - begun < 40


def test_fencings_of_old_and_of_other_nodes_say_nothing(host, libvirt, target, history):
    libvirt.run_guest()
    libvirt.migration = 60.0
    host.after(3.0, lambda: history.fence("n3"))
    assert move(host, timeout=LONG) == codes.SUCCESS


def test_a_path_that_is_cut_before_any_memory_has_flowed_is_given_up(host, libvirt, target, capfd):
    libvirt.run_guest()
    libvirt.migration = None
    libvirt.waits_for_target = True
    host.after(2.0, lambda: target.trouble.update({"": HANGS}))
    begun = host.clock
    assert move(host, timeout=LONG) == codes.ERR_GENERIC
    assert "the guest runs on here; n2 does not answer: the target did not answer for 12" in reason(capfd)
    assert host.clock - begun < 180


def test_a_target_that_takes_minutes_to_make_room_is_waited_for(host, libvirt, target):
    libvirt.run_guest()
    libvirt.migration = 600.0
    assert move(host, timeout=LONG) == codes.SUCCESS


def test_the_last_word_of_a_target_is_not_waited_for_until_the_deadline(host, libvirt, target, capfd):
    """The move was aborted for its silence, and the order to drop the copy is on a path that is cut."""
    libvirt.run_guest()
    libvirt.migration = None
    libvirt.waits_for_target = True
    libvirt.course = lambda seconds: endless(min(seconds, 5.0))
    host.after(5.0, lambda: target.trouble.update({"": HANGS}))
    begun = host.clock
    assert move(host, timeout=LONG) == codes.ERR_GENERIC
    assert "the guest runs on here; n2 does not answer: nothing was sent for 120 s" in reason(capfd)
    assert host.clock - begun < 180


def test_a_move_that_libvirt_leads_is_waited_for_as_it_would_go_on_alone(host, libvirt, target, capfd):
    libvirt.run_guest()
    libvirt.migration = None
    libvirt.waits_for_target = True
    libvirt.course = lambda seconds: endless(min(seconds, 5.0))
    host.after(5.0, lambda: target.trouble.update({"": HANGS}))
    begun = host.clock
    assert move(host, timeout=600.0, migrate_options="--p2p") == codes.ERR_GENERIC
    assert host.clock - begun > 500


def test_a_target_that_is_fenced_after_the_move_was_aborted_is_not_waited_for_either(host, libvirt, target, history):
    guest = libvirt.run_guest()
    libvirt.migration = None
    libvirt.waits_for_target = True
    libvirt.abort_works = False
    libvirt.course = lambda seconds: endless(min(seconds, 5.0))
    host.after(121.0, lambda: target.trouble.update({"": HANGS}))
    host.after(126.5, lambda: libvirt.put_state(guest, "paused", "migration"))
    host.after(150.0, history.fence)
    begun = host.clock
    assert move(host, timeout=LONG) == codes.ERR_GENERIC
    assert host.clock - begun < 200
