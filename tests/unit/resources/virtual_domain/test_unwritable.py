"""No file can be written or removed."""

from __future__ import annotations

import pytest

from kvmha.ocf import codes
from tests.unit.resources.virtual_domain.calls import CONFIG, call, definition
from tests.unit.resources.virtual_domain.test_migration_control import move, target  # noqa: F401 (a fixture)


@pytest.fixture(autouse=True)
def _definition(host):
    host.files[CONFIG] = definition().encode()


def test_a_guest_is_monitored_and_stopped(host, libvirt):
    assert call(host, "start") == codes.SUCCESS
    host.refuse_changes()
    assert call(host, "start") == codes.SUCCESS
    assert call(host, "monitor", interval=10, on_ioerror="resume") == codes.SUCCESS
    assert call(host, "monitor", interval=10, level=10, on_agent_silent="failed") == codes.SUCCESS
    assert call(host, "stop") == codes.SUCCESS
    assert call(host, "monitor") == codes.NOT_RUNNING


@pytest.mark.usefixtures("target")
def test_a_guest_leaves(host, libvirt):
    libvirt.run_guest()
    host.refuse_changes()
    assert move(host) == codes.SUCCESS


def test_a_guest_that_has_arrived_is_taken_over(host, libvirt):
    libvirt.run_guest()
    host.refuse_changes()
    assert call(host, "migrate_from") == codes.SUCCESS


def test_libvirt_is_not_asked_for_a_start_that_a_stop_would_not_know_of(host, libvirt):
    host.refuse_changes()
    assert call(host, "start") == codes.ERR_GENERIC
    assert not libvirt.guests
    assert call(host, "stop") == codes.SUCCESS
