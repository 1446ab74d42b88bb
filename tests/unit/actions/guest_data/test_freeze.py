"""When a guest's file systems count as frozen."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.actions.guest_data.freeze import FrozenGuest
from kvmha.policy.guests.guest import GuestIdentity
from tests.fakes import FakeHost

WEB1 = GuestIdentity(name="web1", uuid="5a1c")


@pytest.mark.parametrize(("frozen", "thawed", "expected"), [(2, 2, True), (2, 0, False), (0, 0, False)])
def test_a_view_is_called_frozen_only_if_file_systems_were(frozen, thawed, expected):
    libvirt = SimpleNamespace(freeze=lambda _guest: frozen, thaw=lambda _guest: thawed)
    host = FakeHost()
    host.start = lambda *_argv, log: 7
    host.end = lambda _pid: None
    guest = FrozenGuest(host, libvirt, WEB1, "qemu:///system")
    with guest:
        pass
    assert guest.was_frozen == expected


@pytest.mark.parametrize(("frozen", "took_s", "expected"), [(2, 0.5, True), (2, 3.5, False), (0, 0.5, False)])
def test_file_systems_are_not_held_just_before_the_timer_thaws_them(frozen, took_s, expected):
    host = FakeHost()
    libvirt = SimpleNamespace(freeze=lambda _guest: host.sleep(took_s) or frozen, thaw=lambda _guest: frozen)
    host.start = lambda *_argv, log: 7
    host.end = lambda _pid: None
    guest = FrozenGuest(host, libvirt, WEB1, "qemu:///system")
    with guest:
        assert guest.is_held == expected
