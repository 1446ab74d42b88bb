"""What a QEMU process was promised of the node's memory, and what of that it has taken."""

from __future__ import annotations

from kvmha.host import Host, read_or_empty
from kvmha.policy.guests import start_checks

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable


TICKS = 100
"""Ticks a second, in which proc(5) gives times; the kernel shows this number to programs on every architecture."""

LARGEST_KIB = 64 * 1024 * 1024
"""Of a guest whose mapping is looked at page by page."""

YOUNG_S = 600.0
"""Seconds after its start in which a guest is expected to take the rest of its memory. One that has not touched it
by then may never do so, and that overcommitment is the operator's choice."""

_UNITS = {"k": 1, "m": 1024, "g": 1024 * 1024, "t": 1024 * 1024 * 1024}


def parse_guest_kib(arguments: tuple[str, ...]) -> int:
    """Return the guest's memory in KiB, from ``-m 256`` or ``-m size=262144k,slots=16``; 0 where it is not told."""
    size_kib = 0
    for option, value in zip(arguments, arguments[1:]):
        if option == "-m":
            size = value.partition(",")[0].removeprefix("size=").lower()
            number, unit = (size[:-1], size[-1]) if size[-1:] in _UNITS else (size, "m")
            if number.isdigit():
                size_kib = int(number) * _UNITS[unit]
    return size_kib


def resident_kib(host: Host, pid: int) -> int:
    """Return what a process holds of the node's memory, huge pages included; 0 for one that has ended."""
    rows = (line.partition(":") for line in read_or_empty(host, f"/proc/{pid}/status").splitlines())
    sizes = {name: rest.split()[0] for name, _, rest in rows if name in ("VmRSS", "HugetlbPages") and rest.split()}
    return sum(int(size) for size in sizes.values() if size.isdigit())


def guest_rss_kib(host: Host, pid: int) -> int | None:
    """Return what a process holds of the mapping that is its guest's memory: what the guest ever used, in KiB.

    None where no mapping, or more than one, has just that size, and for a guest so large that the kernel would be long
    about it.
    """
    size = parse_guest_kib(host.cmdline(pid))
    if not 0 < size <= LARGEST_KIB:
        return None
    return parse_mapping_rss(read_or_empty(host, f"/proc/{pid}/smaps"), size)


def parse_mapping_rss(text: str, size_kib: int) -> int | None:
    """Return Rss of the one mapping of a size (proc_pid_smaps(5)), both in KiB."""
    sizes = []
    is_it = False
    for line in text.splitlines():
        name, _, rest = line.partition(":")
        words = rest.split()
        if name == "Size" and words:
            is_it = words[0] == str(size_kib)
        elif name == "Rss" and words and is_it:
            sizes.append(int(words[0]))
    return sizes[0] if len(sizes) == 1 else None


def process_age_s(host: Host, pid: int) -> float:
    """Return for how many seconds a process has been running, by the clock that counts from boot; 0 if it is over."""
    try:
        uptime = float(host.read("/proc/uptime").split()[0])
        # The name of the program may hold blanks and parentheses; the fields behind it do not (proc(5), starttime).
        fields = host.read(f"/proc/{pid}/stat").rpartition(")")[2].split()
        return max(uptime - int(fields[19]) / TICKS, 0.0)
    except (OSError, ValueError, IndexError):
        return 0.0


def untouched_kib(host: Host, pids: Iterable[int]) -> int:
    """Return the memory that those of these guests which started recently have not touched yet, in KiB."""
    return sum(
        start_checks.untouched_kib(parse_guest_kib(host.cmdline(pid)), resident_kib(host, pid))
        for pid in pids
        if process_age_s(host, pid) < YOUNG_S
    )
