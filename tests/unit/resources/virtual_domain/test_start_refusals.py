"""A guest does not start from disks or firmware that may not be its own."""

from __future__ import annotations

import pytest

from kvmha.firmware.state import FirmwareError, GuestFirmware
from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.policy.disks.disk_places import OWN
from kvmha.resources.virtual_domain import firmware
from kvmha.resources.virtual_domain.disks import disk_record
from tests.unit.resources.virtual_domain.calls import CONFIG, call, reason

pytestmark = pytest.mark.usefixtures("libvirt", "config")


def test_a_disk_of_this_node_alone_needs_the_answer_of_the_cluster(host, mocker, capfd):
    mocker.patch.object(disk_record, "_find_places", return_value={"/srv/web1.img": OWN})
    host.commands["cibadmin", "--query", "--scope", "configuration"] = CommandTimeout
    assert call(host, "start", {"config": CONFIG}) == codes.ERR_GENERIC
    assert "cannot tell whether its disks are here" in reason(capfd)
    assert not host.processes


def test_a_guest_does_not_start_without_its_uefi_variables(host, mocker, capfd):
    mocker.patch.object(firmware.paths, "find_local_paths", return_value={firmware.paths.NVRAM: "/var/web1_VARS.fd"})
    mocker.patch.object(GuestFirmware, "read_current", side_effect=FirmwareError("web1", "no copy on this node"))
    assert call(host, "start", {"config": CONFIG}) == codes.ERR_GENERIC
    assert "no copy on this node" in reason(capfd)
    assert not host.processes
