"""The run of failures of a guest's service, on a node without a cluster; and storage that is full."""

from __future__ import annotations

import errno
import os
import socket

import pytest

from kvmha import alert
from kvmha.host import CommandError, CommandTimeout
from kvmha.ocf import codes
from kvmha.policy.guests import service_check
from kvmha.resources.virtual_domain import storage_watch
from kvmha.storage import disk_probe
from kvmha.tools.block import dmsetup
from kvmha.tools.domain.disks import Image
from kvmha.tools.linux import mountinfo
from kvmha.tools.network import service_probe
from kvmha.tools.pacemaker import attrd_updater, cib, crm_attribute
from kvmha.tools.qemu import qemu_process
from tests.fakes import UNREACHABLE
from tests.unit.resources.virtual_domain.test_deep_monitor import (  # noqa: F401 (fixtures)
    OTHER_DISK,
    STATUS,
    Monitor,
    _definition,
    dd,
    guest,
    reason,
)

PROBE = "tcp://10.0.0.9:80"
FAILED = codes.ERR_GENERIC
DEGRADED = codes.DEGRADED


@pytest.fixture
def alerts(monkeypatch):
    sent = []
    monkeypatch.setattr(alert, "send", lambda _host, message, seconds: sent.append(message))
    return sent


class Service:
    """It has answered once, and refuses until a test says otherwise. Its timeout is 20 s."""

    def __init__(self, host, libvirt, running):
        self.host = host
        self.libvirt = libvirt
        self.guest = running
        self.error = errno.ECONNREFUSED

    def ask(self, _service, _address, _timeout):
        if self.error:
            raise OSError(self.error, os.strerror(self.error))

    def monitor(self, count=1, interval=60.0, probe=PROBE, **params):
        """Return the codes of so many monitors."""
        found = []
        for _ in range(count):
            found.append(Monitor(self.host, 20, interval=interval, service_probe=probe, **params).code)
            self.host.sleep(interval)
        return found

    def restart(self):
        self.libvirt.end(self.guest)
        xml = self.guest.xml
        self.guest = self.libvirt.run_guest(pid=self.guest.pid + 1)
        self.guest.xml = xml


@pytest.fixture
def service(host, libvirt, guest, alerts, monkeypatch):  # noqa: F811
    played = Service(host, libvirt, guest)
    monkeypatch.setattr(service_probe, "_probe", played.ask)
    monkeypatch.setattr(attrd_updater, "write", lambda *_arguments, **_options: None)
    host.commands[cib.query_argv()] = (102, "", "")
    host.which = lambda _program: None
    host.wall_clock = host.now
    played.error = 0
    assert played.monitor(interval=1.0) == [0]
    played.error = errno.ECONNREFUSED
    return played


def test_a_probe_that_has_never_answered_restarts_nothing(service, reason):  # noqa: F811
    mistyped = "tcp://10.0.0.6:80"
    for _ in range(10):
        assert service.monitor(probe=mistyped) == [DEGRADED]
        assert "service fails, and has never answered" in reason()
    service.error = 0
    assert service.monitor(probe=mistyped) == [0]
    service.error = errno.ECONNREFUSED
    assert service.monitor(2, probe=mistyped) == [DEGRADED, FAILED]


def test_a_cluster_that_does_not_say_whether_a_probe_has_answered_decides_nothing(service, host):
    host.which = lambda program: program
    host.commands[crm_attribute.read_property_argv("kvmha-answered-web1")] = CommandTimeout
    assert service.monitor(3, probe="tcp://10.0.0.6:80") == [DEGRADED] * 3


@pytest.mark.parametrize(("interval", "tolerated"), [(5.0, 4), (20.0, 1), (600.0, 1)])
def test_a_service_fails_for_its_whole_timeout_before_its_guest_does(service, interval, tolerated):
    assert service.monitor(tolerated + 1, interval) == [DEGRADED] * tolerated + [FAILED]


def test_an_answer_ends_the_run_and_a_healthy_monitor_writes_nothing(service, host):
    assert service.monitor() == [DEGRADED]
    service.error = 0
    assert service.monitor() == [0]
    files = dict(host.files)
    assert (service.monitor(), host.files) == ([0], files)
    service.error = errno.ECONNREFUSED
    assert service.monitor() == [DEGRADED]


def test_a_guest_that_boots_holds_up_the_cluster_for_seconds_only(service, host, mocker):
    mocker.patch("kvmha.tools.qemu.qemu_memory.process_age_s", return_value=1.0)
    query = mocker.spy(service_probe, "query")
    assert service.monitor() == [0]
    assert query.call_args.args[2] == pytest.approx(5.0)


def test_two_short_outages_are_no_run_of_failures(service, host):
    assert service.monitor() == [DEGRADED]
    host.after(15.0, lambda: setattr(service, "error", 0))
    assert service.monitor() == [0]


@pytest.mark.parametrize("error", [errno.ENETUNREACH, errno.EPERM, socket.EAI_AGAIN])
def test_a_service_that_this_node_cannot_ask_never_fails(service, error):
    service.error = error
    assert service.monitor(3) == [DEGRADED] * 3


def test_a_name_that_this_node_cannot_look_up_never_fails(service, monkeypatch, reason):  # noqa: F811
    def fail(*_arguments, **_options):
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    for _ in range(3):
        assert service.monitor(probe="http://shop.example/") == [DEGRADED]
        assert reason().endswith("this node finds no address of shop.example")


def test_a_cluster_that_does_not_answer_decides_nothing(service, host):
    pytest.importorskip("libvirt", reason="python3-libvirt is not installed")
    host.commands[cib.query_argv()] = CommandTimeout
    assert service.monitor(3) == [DEGRADED] * 3


def test_each_reboot_begins_the_time_to_boot_again_but_not_for_ever(service, host):
    for _ in range(5):
        host.written[STATUS] = host.clock
        assert service.monitor(4) == [DEGRADED] * 4
    host.written[STATUS] = host.clock
    assert service.monitor(3) == [DEGRADED, DEGRADED, FAILED]


def test_a_clock_that_was_set_back_makes_no_endless_boot(service, host):
    host.written[STATUS] = host.clock + 86_400
    assert service.monitor(7)[-2:] == [DEGRADED, FAILED]


def test_nothing_is_restarted_while_the_storage_stands_still(service, libvirt, monkeypatch):
    monkeypatch.setattr(qemu_process, "parse_disks", lambda _xml: "vda")
    monkeypatch.setattr(storage_watch, "find_stall", lambda *_arguments: "the storage of vda stands still")
    assert service.monitor(3) == [DEGRADED] * 3
    libvirt.put_state(service.guest, "paused", "watchdog")
    assert service.monitor() == [DEGRADED]
    monkeypatch.setattr(storage_watch, "find_stall", lambda *_arguments: "")
    assert service.monitor() == [FAILED]


def test_restarts_end_with_one_alert_and_begin_again_after_the_service_has_been_well(service, host, alerts):
    for _ in range(2):
        # Where the cluster restarts nothing, further failures are no restarts.
        assert service.monitor(4) == [DEGRADED, FAILED, FAILED, FAILED]
        service.restart()
    assert set(service.monitor(60)) == {DEGRADED}
    assert [each.kind for each in alerts] == ["service-down"]
    service.error = 0
    assert service.monitor() == [0]
    service.error = errno.ECONNREFUSED
    host.sleep(3600)
    assert service.monitor(2) == [DEGRADED, FAILED]


@pytest.mark.parametrize(
    ("notes", "count"),
    [([], 0), (["1 2 99"], 0), (["1 2 100"], 2), (["1 2 100", "1 1 200", ""], 1), (["2 5 200", "1 x 200", "1 1"], 0)],
)
def test_the_newest_note_of_restarts_counts(notes, count):
    assert service_check.count_restarts(notes, since=100.0) == count


# ---------------------------------------------------------------- a full device

POOL = "vg-pool-tpool: 0 2097152 thin-pool 3 {}/1024 16384/16384 - {} discard_passdown queue_if_no_space - 256\n"


@pytest.fixture
def paused(host, libvirt, guest, alerts):  # noqa: F811
    """An error of its thin volume has paused the guest."""
    libvirt.put_state(guest, "paused", "ioerror")
    libvirt.failed_disks = ("vdb",)
    host.files[mountinfo.PATH] = b"20 1 0:5 / /dev rw - devtmpfs udev rw\n"
    host.devices[OTHER_DISK] = (253, 4)
    host.links["/sys/dev/block/253:4"] = "../../block/dm-4"
    names = {"dm-4/dm/name": b"vg-data\n", "dm-4/slaves/dm-2": b"", "dm-2/dm/name": b"vg-pool-tpool\n"}
    host.files.update({f"/sys/class/block/{path}": text for path, text in names.items()})
    host.commands[dmsetup.THIN_POOLS_ARGV] = POOL.format(20, "rw")
    return guest


@pytest.mark.parametrize("status", [POOL.format(20, "out_of_data_space"), POOL.format(1000, "ro")])
@pytest.mark.parametrize("mode", ["failed", "resume", "degraded"])
def test_a_guest_waits_for_room_in_its_thin_pool(host, libvirt, paused, alerts, reason, status, mode):  # noqa: F811
    host.commands[dmsetup.THIN_POOLS_ARGV] = status
    for trouble in ({}, {}, {"": UNREACHABLE}):
        libvirt.trouble.update(trouble)
        assert Monitor(host, on_ioerror=mode).code == DEGRADED
        assert reason() == "web1 is paused: its storage thin pool vg-pool is full"
    assert ([each.kind for each in alerts], paused.state) == (["storage-full"], "paused")
    libvirt.trouble.clear()
    host.commands[dmsetup.THIN_POOLS_ARGV] = POOL.format(20, "rw")
    assert (Monitor(host, on_ioerror=mode).code, paused.state) == (DEGRADED, "running")


@pytest.mark.parametrize("answer", [CommandTimeout, (255, "", "ssh: connect to host n2 port 22: No route to host")])
def test_a_failure_of_ssh_is_no_lost_storage(host, answer):
    host.commands.update({dd(OTHER_DISK): answer, ("true",): answer})
    with pytest.raises(CommandError):
        disk_probe.try_read_there(host, Image(path=OTHER_DISK), 6.0)


def test_where_only_qemu_knows_of_the_room_it_repeats_its_write(host, libvirt, paused, reason):  # noqa: F811
    libvirt.has_no_space = True
    libvirt.storage_works = False
    host.commands[dd(OTHER_DISK)] = ""
    for _ in range(3):
        assert Monitor(host).code == DEGRADED
        assert reason() == f"web1 is paused: its storage {OTHER_DISK} is full"
    libvirt.storage_works = True
    assert (Monitor(host).code, paused.state) == (DEGRADED, "running")
