"""No monitor of a guest fails while DRBD waits for a fencing, or just afterwards. No request is in flight then."""

from __future__ import annotations

import pytest

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.resources.drbd import fencing_wait
from kvmha.tools import drbd
from tests.unit.resources.virtual_domain.test_deep_monitor import (  # noqa: F401 (fixtures)
    DISK,
    SILENT,
    Monitor,
    _definition,
    dd,
    guest,
)
from tests.unit.resources.virtual_domain.test_service_check import PROBE, alerts, service  # noqa: F401 (fixtures)


def show(host, suspended, role="Primary"):
    host.files[drbd.LOADED] = b"version: 8.4.11\n"
    host.commands[drbd.events_argv()] = f"exists resource name:r0 role:{role} suspended:{suspended}\nexists -\n"


@pytest.fixture(params=["service", "guest agent", "watchdog", "ioerror"])
def watch(request, host, libvirt, service):  # noqa: F811
    """Give the guest a symptom; return what monitors it for so many seconds, and returns the exit codes."""
    params = {}
    if request.param == "service":
        params["service_probe"] = PROBE
    elif request.param == "guest agent":
        libvirt.agent = SILENT
        params["on_agent_silent"] = "failed"
    else:
        libvirt.put_state(service.guest, "paused", request.param)
        libvirt.failed_disks = ("vda",)
        libvirt.storage_works = False
        host.commands[dd(DISK)] = ""
    return lambda seconds: {Monitor(host, 20, **params).code for _ in host.poll(seconds, 10.0)}


def test_a_symptom_counts_only_when_the_guest_has_had_time_to_catch_up(host, watch):
    show(host, "fencing")
    assert watch(900) == {codes.DEGRADED}
    show(host, "no")
    assert watch(45) == {codes.DEGRADED}
    assert codes.ERR_GENERIC in watch(90)


@pytest.mark.parametrize("is_silent", [False, True])
def test_a_wait_that_only_the_monitor_of_drbd_has_seen_counts_too(host, watch, is_silent):
    show(host, "no")
    if is_silent:
        host.commands[drbd.events_argv()] = CommandTimeout
    fencing_wait.note(host)
    assert watch(40) == {codes.DEGRADED}


def test_a_replica_that_is_not_promoted_holds_no_io(host, watch):
    show(host, "fencing", role="Secondary")
    assert codes.ERR_GENERIC in watch(60)
