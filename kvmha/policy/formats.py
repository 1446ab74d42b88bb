"""Numbers in messages."""

from __future__ import annotations


def format_count(number: int, noun: str) -> str:
    """Return "1 guest", and "0 guests" or "2 guests"."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def format_duration(seconds: float) -> str:
    """Return a time in words, by its two largest units."""
    left = max(int(seconds), 0)
    parts: list[str] = []
    for name, size in (("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1)):
        count, left = divmod(left, size)
        if count or (name == "s" and not parts):
            parts.append(f"{count} {name}")
    return " ".join(parts[:2])


def format_bytes(size: int) -> str:
    """Return an amount of data, never rounded to nothing."""
    if size >= 1 << 30:
        return f"{size / (1 << 30):.1f} GiB"
    return f"{round(size / (1 << 20))} MiB" if size >= 1 << 20 else f"{-(-size // 1024)} KiB"


def format_size(size: int) -> str:
    """Return a size as the commands take it, without rounding."""
    letter, shift = next((each for each in zip("TGM", (40, 30, 20)) if size % (1 << each[1]) == 0), ("K", 10))
    return f"{-(-size >> shift)}{letter}"


def format_mib(mib: float) -> str:
    """Return an amount of memory: MiB below one GiB, else GiB with one digit."""
    return f"{mib:.0f} MiB" if abs(mib) < 1024 else f"{mib / 1024:.1f} GiB"


def format_seconds(seconds: float | None) -> str:
    """Return a measured or predicted time with one digit, and a dash for none."""
    return "-" if seconds is None else f"{seconds:.1f} s"


def format_exact_seconds(seconds: float) -> str:
    """Return a configured time as it was written, without superfluous digits."""
    return f"{seconds:g} s"
