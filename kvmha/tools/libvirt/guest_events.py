"""Whether a guest has restarted or powered itself off, from the events that ``virsh event`` prints of a node."""

from __future__ import annotations

READY = "listening"

RESTART = "restart"
POWER_OFF = "power-off"


def listen_argv(uri: str) -> tuple[str, ...]:
    """Return the command that prints READY, and then the events of all domains, also of those that begin later.

    It ends with its connection.
    """
    return ("virsh", "--connect", uri, f"echo {READY}; event --all --loop")


def parse_endings(text: str, domain: str) -> list[str]:
    """Return RESTART and POWER_OFF for each time that a domain's system has ended by itself (libvirt 9.0 and 11)."""
    endings = []
    has_asked = False
    for line in text.splitlines():
        # The quotes around the name came with libvirt 7.1.
        event, _, details = line.replace("'", "").partition(": ")
        if event == f"event reboot for domain {domain}":
            endings.append(RESTART)
            has_asked = False
        elif event == f"event lifecycle for domain {domain}" and details.startswith(("Shutdown", "Stopped", "Started")):
            if has_asked and details.startswith("Stopped"):
                endings.append(POWER_OFF)
            has_asked = details == "Shutdown Finished after guest request"
    return endings
