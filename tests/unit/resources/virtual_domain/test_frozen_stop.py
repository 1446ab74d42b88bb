"""The stop of a guest whose QEMU does not go."""

from __future__ import annotations

import pytest

from kvmha import DRBD_MAJOR
from kvmha.host import SIGKILL, SIGTERM, Process
from kvmha.ocf import codes
from kvmha.tools import drbd
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.qemu import qemu_process
from tests.unit.resources.virtual_domain.calls import CONFIG, call, definition

EVENTS = """exists resource name:r0 role:Primary suspended:{}
exists device name:r0 volume:0 minor:100 disk:UpToDate
exists -
"""


@pytest.mark.parametrize("is_forgotten", [False, True])
@pytest.mark.parametrize(
    ("paths", "suspended", "is_killed", "code"),
    [
        (["/dev/drbd100", "/dev/drbd101"], "fencing", True, codes.SUCCESS),
        (["/dev/drbd100"], "fencing", False, codes.ERR_GENERIC),
        (["/dev/drbd100"], "no", True, codes.ERR_GENERIC),
        (["/dev/drbd101"], "fencing", True, codes.ERR_GENERIC),
        (["/dev/drbd100", "/dev/sdb"], "fencing", True, codes.ERR_GENERIC),
    ],
)
def test_only_a_killed_one_that_waits_for_a_fencing_is_stopped(
    host, libvirt, mocker, paths, suspended, is_killed, code, is_forgotten
):
    def destroy(*_arguments, **_options):
        """libvirt 9.0 gives up after a while, and drops the domain. With I/O by threads a zombie is left."""
        if not is_forgotten:
            raise LibvirtError("says: Device or resource busy")
        libvirt.end(guest)
        host.processes[guest.pid] = ()
        read_status.return_value = ""

    host.files[CONFIG] = definition().encode()
    guest = libvirt.run_guest()
    host.deaf[guest.pid] = {SIGTERM, SIGKILL}
    host.states[guest.pid] = Process(state="D", threads=3, is_ending=is_killed)
    mocker.patch.object(type(libvirt), "destroy", side_effect=destroy)
    disks = "".join(f"<disk type='block'><source dev='{path}'/><target dev='vda'/></disk>" for path in paths)
    read_status = mocker.patch.object(qemu_process, "read_status_xml")
    read_status.return_value = definition(more=f"<devices>{disks}</devices>")
    host.devices.update({"/dev/drbd100": (DRBD_MAJOR, 100), "/dev/drbd101": (DRBD_MAJOR, 101), "/dev/sdb": (8, 16)})
    host.files[drbd.LOADED] = b"version: 8.4.11\n"
    host.commands[drbd.events_argv()] = EVENTS.format(suspended)
    assert call(host, "stop", force_stop="true") == code
