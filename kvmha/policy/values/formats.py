"""Counts, lists, spans of time and sizes in messages. ``units`` has the way back, and ``host.dates`` has dates."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable


def format_count(number: int, noun: str) -> str:
    """Return "1 guest", and "0 guests" or "2 guests"."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def format_list(names: Iterable[str], conjunction: str = "and") -> str:
    """Return "a", "a and b", or "a, b and c"; nothing for no name."""
    words = list(names)
    return f"{', '.join(words[:-1])} {conjunction} {words[-1]}" if len(words) > 1 else "".join(words)


def format_first(names: Iterable[str], most: int) -> str:
    """Return "a, b", and for more than so many names "a, b and 3 more"."""
    words = list(names)
    return format_list((*words[:most], f"{len(words) - most} more")) if len(words) > most else ", ".join(words)


def format_duration(seconds: float) -> str:
    """Return a time in words, by its two largest units."""
    left = max(int(seconds), 0)
    parts: list[str] = []
    for name, size in (("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1)):
        count, left = divmod(left, size)
        if count or (name == "s" and not parts):
            parts.append(f"{count} {name}")
    return " ".join(parts[:2])


def format_age(seconds: float) -> str:
    """Return an age in words."""
    hours = seconds / 3600
    if hours >= 48:
        return f"{hours / 24:.0f} days ago"
    if hours >= 2:
        return f"{round(hours)} hours ago"
    return f"{format_count(int(seconds // 60), 'minute')} ago" if seconds >= 60 else "just now"


def format_mib(mib: float, digits: int = 0) -> str:
    """Return an amount in MiB with so many digits, or in GiB or TiB with one."""
    if abs(mib) < 1 << 10:
        return f"{mib:.{digits}f} MiB"
    return f"{mib / (1 << 10):.1f} GiB" if abs(mib) < 1 << 20 else f"{mib / (1 << 20):.1f} TiB"


def format_bytes(size: int, digits: int = 0) -> str:
    """Return an amount of data as format_mib does, and a smaller one in KiB: it is never rounded to nothing."""
    return format_mib(size / (1 << 20), digits) if size >= 1 << 20 else f"{-(-size // 1024)} KiB"


def format_kib(kib: float) -> str:
    """Return an amount that DRBD counts; its MiB have a digit, as replicas often differ by few."""
    return format_bytes(round(kib) << 10, digits=1)


def format_size(size: int) -> str:
    """Return a size as the commands take it, without rounding."""
    letter, shift = next((each for each in zip("TGM", (40, 30, 20)) if size % (1 << each[1]) == 0), ("K", 10))
    return f"{-(-size >> shift)}{letter}"


def format_seconds(seconds: float | None) -> str:
    """Return a measured or predicted time with one digit, and a dash for none."""
    return "-" if seconds is None else f"{seconds:.1f} s"


def format_exact_seconds(seconds: float) -> str:
    """Return a configured time as it was written, without superfluous digits."""
    return f"{seconds:g} s"
