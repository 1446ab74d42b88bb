"""A guest that has ended without the cluster, and may be shut down from inside."""

from __future__ import annotations

import pytest

from kvmha.ocf import codes
from kvmha.policy.guests.guest_state import CLEAN_SHUTDOWN
from kvmha.resources.virtual_domain.monitoring import guest_end
from kvmha.tools.libvirt import domain_log
from tests.fakes import HANGS
from tests.unit.resources.virtual_domain.calls import CONFIG, UUID, call, reason

SIGNAL = "qemu-system-x86_64: terminating on signal 15 from pid {}\n"
BY_LIBVIRT = SIGNAL.format("61 (/usr/sbin/libvirtd)")


@pytest.fixture
def orders(host, libvirt, monkeypatch):
    """Have the guest started and ended; return the orders to stop it that the cluster gets."""
    host.files[CONFIG] = f"<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid></domain>".encode()
    assert call(host, "start") == codes.SUCCESS
    libvirt.end(libvirt.guests[0])
    host.files["/run/libvirtd.pid"] = b"61"
    given = []
    monkeypatch.setattr(guest_end, "_request_stop", lambda _agent: given.append("stop") or "")
    return given


def monitor(host, words, ending="shutdown", interval=10.0, on_shutdown="stop"):
    log = f"{domain_log.START}9.0.0\n{words}2026-01-01{domain_log.END}{ending}\n"
    host.files[domain_log.log_path("web1")] = log.encode()
    return call(host, "monitor", interval=interval, on_shutdown=on_shutdown)


@pytest.mark.parametrize("words", ["", BY_LIBVIRT, SIGNAL.format("61 (<unknown process>)")])
def test_the_cluster_is_told_once_and_a_stop_that_does_not_come_is_not_hidden(host, orders, words):
    assert [monitor(host, words), monitor(host, words)] == [codes.SUCCESS] * 2
    host.sleep(guest_end.STOP_WITHIN_S)
    assert (monitor(host, words), orders) == (codes.NOT_RUNNING, ["stop"])


def test_a_probe_only_tells(host, orders):
    assert (monitor(host, BY_LIBVIRT, interval=0.0), orders) == (codes.NOT_RUNNING, [])


@pytest.mark.parametrize(
    ("words", "ending", "more", "message"),
    [
        (SIGNAL.format("77 (-bash)"), "shutdown", "", "its QEMU got a signal from process 77 (-bash)"),
        ("", "crashed", "", "has crashed"),
        (BY_LIBVIRT, "shutdown", "<on_reboot>destroy</on_reboot>", "not kept stopped: it has on_reboot=destroy"),
        (BY_LIBVIRT, "shutdown", "<devices><watchdog model='itco' action='poweroff'/></devices>", "a watchdog"),
    ],
)
def test_a_guest_is_recovered_unless_it_has_certainly_shut_itself_down(
    host, orders, capfd, words, ending, more, message
):
    host.files[CONFIG] = host.files[CONFIG].replace(b"</domain>", f"{more}</domain>".encode())
    capfd.readouterr()
    assert (monitor(host, words, ending), orders) == (codes.NOT_RUNNING, [])
    assert message in reason(capfd)


@pytest.mark.parametrize("more", ["", "<devices><watchdog model='itco' action='poweroff'/></devices>"])
def test_what_may_be_the_work_of_a_watchdog_is_no_clean_shutdown(host, orders, capfd, more):
    host.files[CONFIG] = host.files[CONFIG].replace(b"</domain>", f"{more}</domain>".encode())
    capfd.readouterr()
    assert monitor(host, BY_LIBVIRT, on_shutdown="restart") == codes.NOT_RUNNING
    assert (CLEAN_SHUTDOWN in reason(capfd)) == (not more)


def test_a_log_that_hangs_holds_up_no_recovery(host, orders):
    host.files[domain_log.log_path("web1")] = HANGS
    assert (call(host, "monitor", interval=10.0, on_shutdown="stop"), orders) == (codes.NOT_RUNNING, [])
