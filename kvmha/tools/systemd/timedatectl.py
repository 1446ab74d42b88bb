"""timedatectl: whether the clock is synchronised, by whatever program (the kernel itself knows, adjtimex(2))."""

from __future__ import annotations

from kvmha.host import Host

ARGV = ("timedatectl", "show", "--property=NTPSynchronized", "--value")


def parse_synchronised(text: str) -> bool:
    """Tell whether the clock is synchronised. Raises ValueError for anything but yes and no."""
    answer = text.strip()
    if answer not in ("yes", "no"):
        raise ValueError(f"not yes or no: {answer[:60]}")
    return answer == "yes"


def is_synchronised(host: Host, *, timeout: float) -> bool:
    """Tell whether the clock is synchronised. Raises CommandError, ValueError."""
    return parse_synchronised(host.run(*ARGV, timeout=timeout).out)
