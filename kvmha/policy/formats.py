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
