"""multipathd: its maps, and how long they keep I/O when all paths are lost (multipathd(8), multipath.conf(5))."""

from __future__ import annotations

import re
from typing import Any

from kvmha.host import Host
from kvmha.record import Record

MAPS_ARGV = ("multipathd", "show", "maps", "json")
CONFIG_ARGV = ("multipathd", "show", "config")

POLLING_INTERVAL_S = 5
"""The default of polling_interval (multipath.conf(5))."""

WORKING = ("ready", "ghost")
"""What the checker says of a path that can be used; a ghost is the passive side of an array."""


class MultipathMap(Record):
    """A map with its paths."""

    name: str
    wwid: str
    device: str
    """The kernel's name, such as dm-4."""
    wait_s: float | None
    """How long I/O is queued when all paths are lost; None for ever."""
    setting: str
    """What makes it queue that long, in the words of multipath.conf."""
    polling_interval_s: int
    live_paths: int
    cards: tuple[str, ...]
    """The adapters of the live paths: PCI addresses, or the host's own addresses for iSCSI."""


def query_maps(host: Host, *, timeout: float) -> tuple[MultipathMap, ...]:
    """Return the maps of this host. Raises CommandError, ValueError."""
    maps = host.run(*MAPS_ARGV, timeout=timeout).out
    return parse_maps(maps, parse_polling_interval(host.run(*CONFIG_ARGV, timeout=timeout).out))


def parse_polling_interval(text: str) -> int:
    """Return the seconds between two checks of a path, by the whole configuration."""
    found = re.search(r'^\s*polling_interval\s+"?(\d{1,9})"?\s*$', text, re.MULTILINE | re.ASCII)
    return int(found[1]) if found else POLLING_INTERVAL_S


def parse_maps(text: str, polling_interval: int) -> tuple[MultipathMap, ...]:
    """Return the maps of ``show maps json``. Raises ValueError if it is something else."""
    import json

    try:
        return tuple(_parse_map(values, polling_interval) for values in json.loads(text)["maps"])
    except (AttributeError, KeyError, TypeError):
        raise ValueError("not the maps of multipathd") from None


def _parse_map(values: dict[str, Any], polling_interval: int) -> MultipathMap:
    paths = [path for group in values["path_groups"] for path in group["paths"]]
    live = [path for path in paths if path["dm_st"] == "active" and path["chk_st"] in WORKING]
    wait_s, setting = _parse_queueing(values["queueing"], values["features"], polling_interval)
    return MultipathMap(
        name=values["name"],
        wwid=values["uuid"],
        device=values["sysfs"],
        wait_s=wait_s,
        setting=setting,
        polling_interval_s=polling_interval,
        live_paths=len(live),
        cards=tuple(sorted({path["host_adapter"] for path in live if path["host_adapter"] != "[undef]"})),
    )


def _parse_queueing(text: str, features: str, polling_interval: int) -> tuple[float | None, str]:
    """Return for how long a map queues, None for ever, and the setting (snprint_queueing, enter_recovery_mode)."""
    number, _, unit = text.partition(" ")
    if unit == "chk" and number.isdigit():
        seconds = int(number) * polling_interval
        return seconds, f"no_path_retry {number} x polling_interval {polling_interval} s"
    if unit == "sec" and number.isdigit():
        # All paths are lost at this very moment.
        return int(number), f"no_path_retry, which ends in {number} s"
    if text == "on":
        return None, "no_path_retry queue"
    if text == "-" and "queue_if_no_path" in features.split():
        return None, 'features "1 queue_if_no_path"'
    return 0.0, "no_path_retry fail"
