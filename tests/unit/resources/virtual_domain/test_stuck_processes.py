"""Processes whose arguments cannot be read: whose they are, and what monitor and stop make of them."""

from __future__ import annotations

import pytest

from kvmha.host import UNREADABLE, Process
from kvmha.ocf import state_file
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain, firmware_watch
from kvmha.tools.qemu import control_group
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import HANGS
from tests.unit.resources.virtual_domain.test_stop import CONFIG, UUID, Stop, reason

QEMU = "/usr/bin/qemu-system-x86_64"


@pytest.fixture(autouse=True)
def _definition(host, libvirt):
    host.files[CONFIG] = f"<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid></domain>".encode()


def stick(host, pid, program=QEMU):
    host.processes[pid] = UNREADABLE
    host.programs[pid] = program


def monitor(host):
    env = OcfEnv(action="monitor", params={"config": CONFIG}, instance="web1", timeout=30, interval=10)
    return run_action(VirtualDomain, env, host)


def test_the_monitor_of_a_stuck_qemu_gives_the_reason(host, libvirt, capfd):
    pid = libvirt.run_guest().pid
    stick(host, pid)
    assert monitor(host) == 190
    assert reason(capfd) == f"web1 is stuck: its QEMU waits in the kernel (process {pid})"


def test_the_stop_kills_the_process_that_libvirt_has_noted(host):
    stick(host, 77)
    host.files[f"{STATUS_FOLDER}/web1.xml"] = b"<domstatus state='running' reason='booted' pid='77'>"
    assert Stop(host).code == 0
    assert 77 not in host.processes


@pytest.mark.parametrize(("name", "is_killed"), [("web1", True), ("db1", False)])
def test_a_qemu_that_libvirt_has_forgotten_is_known_by_its_pid_file(host, name, is_killed):
    stick(host, 77, "/opt/emulator")
    host.links["/proc/77/fd/3"] = f"{STATUS_FOLDER}/{name}.pid (deleted)"
    assert Stop(host).code == 0
    assert bool(host.killed) == is_killed


def test_another_program_with_the_noted_id_is_left_alone(host):
    stick(host, 77, "/usr/bin/rsync")
    host.files[f"{STATUS_FOLDER}/web1.xml"] = b"<domstatus state='running' reason='booted' pid='77'>"
    assert (monitor(host), Stop(host).code, host.killed) == (7, 0, [])


def test_a_qemu_that_nothing_names_is_neither_killed_nor_taken_for_absent(host, capfd):
    stick(host, 77)
    assert (monitor(host), Stop(host).code, host.killed) == (1, 1, [])
    assert reason(capfd).startswith("web1: process 77 may be the guest's QEMU")


def test_such_a_qemu_does_not_fail_the_monitor_of_a_guest_that_runs(host, libvirt):
    libvirt.run_guest()
    stick(host, 77)
    assert monitor(host) == 0


def test_a_main_loop_that_waits_and_answers_is_well(host, libvirt):
    host.states[libvirt.run_guest().pid] = Process(state="D", threads=3)
    assert monitor(host) == 0


@pytest.mark.parametrize(
    ("group", "code"),
    [
        (r"0::/machine.slice/machine-qemu\x2d3\x2ddb1.scope/libvirt/emulator", 0),
        (r"0::/machine.slice/machine-qemu\x2d3\x2dweb10.scope", 0),
        (r"0::/machine.slice/machine-qemu\x2d3\x2dweb.scope", 0),
        ("0::/machine/qemu-3-db1.libvirt-qemu/emulator", 0),
        ("0::/system.slice/bacula-fd.service", 0),
        (r"0::/machine.slice/machine-qemu\x2d3\x2dweb1.scope/libvirt/emulator", 1),
        ("0::/machine/qemu-3-web-1.libvirt-qemu", 1),
        ("1:name=systemd:/system.slice/cron.service\n4:cpu:/machine/qemu-3-web1.libvirt-qemu/emulator", 1),
        ("0::/system.slice/virtqemud.service", 1),
        ("0::/user.slice/user-0.slice/session-4.scope", 1),
        ("0::/", 1),
    ],
)
def test_a_control_group_can_clear_a_qemu_but_gets_none_killed(host, group, code):
    stick(host, 77)
    host.files["/proc/77/cgroup"] = f"{group}\n".encode()
    assert (Stop(host).code, monitor(host), host.killed) == (code, 1 if code else 7, [])


def test_a_name_that_libvirt_has_cut_may_be_the_guests(host):
    name = "a_long.name-" * 8
    host.files["/proc/77/cgroup"] = f"0::/machine/qemu-3-{name.replace('_', '')[:57]}.libvirt-qemu\n".encode()
    assert [control_group.is_of_other_domain(host, 77, each) for each in (name, "", f"x{name}")] == [False, False, True]


def test_a_stop_does_not_wait_for_the_disk_of_the_firmware(host, libvirt, monkeypatch):
    libvirt.run_guest()
    host.files["/var/nvram"] = HANGS
    state_file.write(host, firmware_watch.STATE_FILE, "web1", {f"{firmware_watch.FILE}nvram": "/var/nvram"})
    monkeypatch.setattr(host, "changed_at", lambda path: host.size(path) if path == "/var/nvram" else 0.0)
    started_at = host.now()
    assert Stop(host).code == 0
    assert host.now() - started_at >= 1, "it has met the disk"


def test_a_monitor_does_not_wait_for_the_disk_of_the_firmware(host, libvirt, monkeypatch, capfd):
    libvirt.run_guest()
    monkeypatch.setattr("kvmha.tools.qemu.qemu_process.may_have_firmware", lambda _xml: True)
    monkeypatch.setattr(host, "changed_at", lambda path: host.size(path) if path == "/var/nvram" else 0.0)
    copies = []
    monkeypatch.setattr(host, "start", lambda program, **_options: copies.append(program))
    host.files["/var/nvram"] = HANGS
    state_file.write(host, firmware_watch.STATE_FILE, "web1", {f"{firmware_watch.FILE}nvram": "/var/nvram"})
    started_at = host.now()
    assert monitor(host) == 190
    assert "their disk does not answer" in capfd.readouterr().err
    assert host.now() - started_at == 2

    with monkeypatch.context() as patch:
        patch.setattr(host, "lock", lambda _path, timeout: None)
        assert monitor(host) == 190
    assert host.now() - started_at == 2, "no look begins while an earlier one hangs"

    host.files["/var/nvram"] = b"variables"
    assert (monitor(host), monitor(host)) == (0, 0)
    assert copies == [firmware_watch.PROGRAM]
