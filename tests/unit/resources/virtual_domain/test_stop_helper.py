"""Whatever becomes of the helper of a stop, the stop ends in time and with the same result."""

from __future__ import annotations

import subprocess
import sys

import pytest

from kvmha.host import CommandMissing, CommandTimeout
from kvmha.ocf import codes, state_file
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import firmware_watch
from kvmha.resources.virtual_domain.stopping import stop_helper
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.unit.resources.virtual_domain.calls import CONFIG, REMEMBERED, UUID, call

FIRMWARE = state_file.path(firmware_watch.STATE_FILE, "web1")
TASKS = (stop_helper.FOLLOW_DISKS, stop_helper.COPY_FIRMWARE, stop_helper.RELEASE_DISKS)
PARAMS = {"definition": "cluster", "domain": "web1", "drbd_resources": "r0"}


@pytest.fixture
def guest(host, libvirt):
    """Return a guest for which each task is due."""
    guest = libvirt.run_guest("web1", UUID)
    host.files[REMEMBERED] = f"source=web1\nname=web1\nuuid={UUID}\ndisks=vda file='/old'\n".encode()
    host.files[FIRMWARE] = b"trusted=1\n"
    for task in TASKS:
        host.commands[stop_helper.PROGRAM, task] = ""
    return guest


def list_tasks(host):
    return tuple(argv[1] for argv in host.ran if argv[0] == stop_helper.PROGRAM)


@pytest.mark.parametrize("task", TASKS)
@pytest.mark.parametrize("fault", [CommandMissing, CommandTimeout, (1, "", "defect in kvmha"), (-9, "", "")])
def test_a_helper_that_fails_or_hangs_is_only_logged(host, guest, log, task, fault):
    host.commands[stop_helper.PROGRAM, task] = fault
    assert call(host, "stop", PARAMS) == codes.SUCCESS
    assert not host.processes
    assert any(line.startswith(f"{task}: ") for line in log)
    assert not {REMEMBERED, FIRMWARE} & host.files.keys()


def test_the_disks_are_followed_while_the_guest_runs_and_released_when_it_has_gone(host, guest):
    runs = {}
    for task in TASKS:
        host.commands[stop_helper.PROGRAM, task] = lambda task=task: runs.update(
            {task: f"{STATUS_FOLDER}/web1.xml" in host.files}
        )
    assert call(host, "stop", PARAMS) == codes.SUCCESS
    assert list(runs.items()) == list(zip(TASKS, (True, False, False)))


def test_a_plain_stop_starts_no_helper(host, libvirt, config):
    libvirt.run_guest("web1", UUID)
    assert call(host, "stop") == codes.SUCCESS
    assert list_tasks(host) == ()


def test_the_helper_acts_for_the_same_resource():
    env = OcfEnv(action="stop", instance="web1:0", params={"config": CONFIG}, node="n1", timeout=1.5, meta={"a": "b c"})
    assert OcfEnv.from_environ(["stop"], env.to_environ()).replace(meta=env.meta) == env


def test_the_real_helper_starts_without_libraries():
    env = OcfEnv(action="stop", instance="no-such-guest", timeout=60.0, meta={"caller": "stop", "resources": ""})
    argv = (sys.executable, "-IS", stop_helper.BESIDE_LIBRARY, stop_helper.RELEASE_DISKS)
    done = subprocess.run(argv, env=env.to_environ(), capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_helper_copies_the_firmware_that_has_changed_since_the_last_monitor(host, libvirt, config, mocker):
    libvirt.run_guest("web1", UUID)
    host.files["/vars.fd"] = b"changed"
    state_file.write(host, firmware_watch.STATE_FILE, "web1", {"file:nvram": "/vars.fd", "trusted": "1"})
    firmware = mocker.patch("kvmha.firmware.state.GuestFirmware")
    assert call(host, "stop") == codes.SUCCESS
    assert firmware.call_args.args[1:] == ("web1", UUID, {"nvram": "/vars.fd"})
    firmware.return_value.copy_own.assert_called_once_with(is_trusted=True)
