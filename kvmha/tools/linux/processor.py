"""What sysfs and /proc tell of a host's processor, kernel and clock (proc(5))."""

from __future__ import annotations

import re

from kvmha.host import Host

CPUINFO = "/proc/cpuinfo"
RELEASE = "/proc/sys/kernel/osrelease"
CLOCK_SOURCE = "/sys/devices/system/clocksource/clocksource0/current_clocksource"


def read_processor(host: Host) -> tuple[str, str]:
    """Return the model of the first processor and its microcode, which some do not have. Raises OSError."""
    fields = dict(re.findall(r"^([\w ]+?)\s*: (.*)$", host.read(CPUINFO).partition("\n\n")[0], re.MULTILINE))
    return fields.get("model name", ""), fields.get("microcode", "")


def read_kernel(host: Host) -> str:
    """Return the kernel's release, as ``uname -r`` prints it. Raises OSError."""
    return host.read(RELEASE).strip()


def read_clock_source(host: Host) -> str:
    """Return what the kernel reads the time from. Raises OSError."""
    return host.read(CLOCK_SOURCE).strip()
