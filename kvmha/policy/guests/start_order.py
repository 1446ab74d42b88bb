"""The order in which guests start that name others in their field ``after``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence


def start_waves(after: Mapping[str, Sequence[str]]) -> tuple[tuple[str, ...], ...]:
    """Return the guests in waves, the first wave first, each sorted; a guest comes later than all that it names.

    Names that are not keys are ignored. The guests of a circle, and those that come after them, are one last wave.
    """
    waves = []
    left = set(after)
    while left:
        wave = {name for name in left if left.isdisjoint(after[name])} or set(left)
        waves.append(tuple(sorted(wave)))
        left -= wave
    return tuple(waves)


def find_circle(after: Mapping[str, Sequence[str]], name: str) -> tuple[str, ...]:
    """Return the shortest way by which a guest comes after itself, with it at both ends; empty if there is none."""
    paths = [[name]]
    seen = set()
    for path in paths:
        for other in after.get(path[-1], ()):
            if other == name:
                return (*path, name)
            if other not in seen:
                seen.add(other)
                paths.append([*path, other])
    return ()


def put_named_first(names: Iterable[str], after: Mapping[str, Sequence[str]]) -> list[str]:
    """Return guests in their given order, except that those which a guest names are moved before it."""
    given = list(names)
    left = set(given)
    ordered = []

    def add(name: str) -> None:
        if name in left:
            left.remove(name)
            for other in after.get(name, ()):
                add(other)
            ordered.append(name)

    for name in given:
        add(name)
    return ordered
