#!/usr/bin/python3 -I
"""Pause a domain at the reset that follows its shutdown. Arguments: the folder of libvirt's binding, a URI, a UUID.

It runs alone, without the package: libvirt's event loop would take over all connections of a process. It writes
``ready``, and then ``paused`` or ``error REASON``.

For a reboot by ACPI libvirt waits for QEMU's SHUTDOWN, and then resets and continues the machine in one job
(qemuProcessFakeReboot). A pause that is asked for after RESET waits for that job, and so meets the firmware's first
instructions. A guest that crashes, or reboots by itself, has no SHUTDOWN.
"""

from __future__ import annotations

import os
import sys


def tell(line: str) -> None:
    """Write a line to whoever started this."""
    os.write(1, f"{line}\n".encode())


def pause_after_shutdown(uri: str, uuid: str) -> None:
    """Return once the domain is paused. Raises libvirt's error, and ConnectionError."""
    import libvirt
    import libvirt_qemu

    libvirt.registerErrorHandler(lambda _context, _error: None, None)
    libvirt.virEventRegisterDefaultImpl()
    connection = libvirt.open(uri)
    events = list[str]()
    domain = connection.lookupByUUIDString(uuid)
    libvirt_qemu.qemuMonitorEventRegister(connection, domain, None, lambda *event: events.append(event[2]), None, 0)
    tell("ready")
    while "SHUTDOWN" not in events or "RESET" not in events[events.index("SHUTDOWN") :]:
        libvirt.virEventRunDefaultImpl()
        if not connection.isAlive():
            raise ConnectionError("the connection to libvirt is lost")
    domain.suspend()
    tell("paused")


def main() -> None:
    """Do what the arguments say."""
    folder, uri, uuid = sys.argv[1:]
    sys.path.append(folder)
    try:
        pause_after_shutdown(uri, uuid)
    except Exception as error:  # whatever it is, the reader needs one line
        tell(f"error {' '.join(str(error).split())}")


if __name__ == "__main__":
    main()
