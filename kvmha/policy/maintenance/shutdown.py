"""The shutdown of the whole cluster: its waves, its time, and what a battery leaves of that."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence

from kvmha.policy.guests.start_order import start_waves
from kvmha.record import Record

NODES_S = 60.0
"""Seconds for all that follows the guests: DRBD, Pacemaker, and the hosts' own shutdown."""

NOTICE_S = 25.0
"""Seconds from a UPS's warning to the first stop: upsmon polls every 5 s and waits 15 s for its primary (HOSTSYNC)."""

UPS_NAME = re.compile(r"[A-Za-z0-9][\w.-]*@(?:\[([0-9A-Fa-f:]+)\]|([\w.-]+))(?::([0-9]{1,5}))?", re.ASCII)

UPS_PORT = "3493"


class Wave(Record):
    """Guests that shut down at the same time, and the longest timeout of their stops."""

    guests: tuple[str, ...]
    seconds: float


class UpsState(Record):
    """What a UPS says of itself."""

    is_on_battery: bool
    is_forced: bool = False
    """Its primary upsmon has announced that the output will be switched off (FSD)."""
    runtime_s: float | None = None
    warning_s: float | None = None
    """The runtime at which it calls its battery low."""

    @property
    def keeps_power(self) -> bool:
        """Tell whether it has mains, and nobody is about to switch it off."""
        return not self.is_on_battery and not self.is_forced


def split_ups(text: str) -> tuple[str, str]:
    """Return the host and port of a UPS's server. Raises ValueError, also for one that other hosts cannot reach."""
    match = UPS_NAME.fullmatch(text)
    if match is None or re.fullmatch(r"localhost|127\.[\d.]+|::1", match[1] or match[2]):
        raise ValueError(text)
    return match[1] or match[2], match[3] or UPS_PORT


def stop_waves(after: Mapping[str, Sequence[str]], timeouts_s: Mapping[str, float]) -> tuple[Wave, ...]:
    """Return the guests of ``timeouts_s`` in the waves in which they stop: the reverse of their start."""
    started = start_waves({**dict.fromkeys(timeouts_s, ()), **after})
    waves = (tuple(name for name in wave if name in timeouts_s) for wave in reversed(started))
    return tuple(Wave(guests=wave, seconds=max(timeouts_s[name] for name in wave)) for wave in waves if wave)


def predict_seconds(waves: Sequence[Wave]) -> float:
    """Return how long a shutdown takes if every guest uses all of its time."""
    return sum(wave.seconds for wave in waves) + NODES_S


def format_waves(waves: Sequence[Wave]) -> str:
    """Return waves as ``web1, web2 (90 s), then db1 (150 s)``."""
    return ", then ".join(f"{', '.join(wave.guests)} ({wave.seconds:g} s)" for wave in waves) or "no guests"


def reserve_s(battery_s: float) -> float:
    """Return how much of a battery is kept for the nodes."""
    return min(NODES_S, max(battery_s, 0.0) / 2)


def cut_times(waves: Sequence[Wave], battery_s: float) -> tuple[float, ...]:
    """Return for each wave the seconds after which its power is cut, so that the later ones keep their share."""
    available = max(battery_s, 0.0) - reserve_s(battery_s)
    share = min(1.0, available / (sum(wave.seconds for wave in waves) or 1.0))
    return tuple(available - share * sum(later.seconds for later in waves[n + 1 :]) for n in range(len(waves)))


def can_drain(
    node: str,
    ups_by_node: Mapping[str, str],
    states: Mapping[str, UpsState | None],
    voting: Collection[str],
) -> bool:
    """Tell whether a node's UPS fails alone: nodes on other ones keep their power, and quorum without it.

    ``voting`` are the members, also those in standby or maintenance. A UPS that does not answer counts as failing.
    """
    others = {name: states.get(ups) for name, ups in ups_by_node.items() if ups != ups_by_node.get(node, ups)}
    powered = [name for name, state in others.items() if name in voting and state is not None and state.keeps_power]
    return bool(powered) and 2 * len(powered) >= len(ups_by_node)
