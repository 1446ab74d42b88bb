"""Whether two spellings of a parameter mean the same to one of kvmha's agents: Pacemaker would restart for either."""

from __future__ import annotations

import re
from collections.abc import Callable

from kvmha.ocf.spec import Param, ParamError
from kvmha.policy.networks.network_links import normalize_address
from kvmha.resources.drbd.params import PARAMS as DRBD
from kvmha.resources.floating_ip.params import PARAMS as FLOATING_IP
from kvmha.resources.virtual_domain.params import PARAMS as VIRTUAL_DOMAIN

TABLES = {
    f"ocf:kvmha:{agent}": {param.name: param for param in params}
    for agent, params in (
        ("VirtualDomain", VIRTUAL_DOMAIN),
        ("FloatingIP", FLOATING_IP),
        ("DRBD", DRBD),
    )
}

YAML_WORDS = {"true": ("yes", "true", "on"), "false": ("no", "false", "off")}
"""Early versions wrote true or false for these words, also where they were a label or a name."""


def _read_number(text: str) -> object:
    return int(text) if text.isascii() and text.isdecimal() else text


def _read_path(text: str) -> str:
    """Return a path without superfluous slashes and dots; two dots stay, as a link may stand before them."""
    return re.sub(r"/(\.?/)+", "/", text).rstrip("/") or text


def _read_paths(text: str) -> list[str]:
    return [_read_path(word) for word in text.split()]


def _read_domain(text: str) -> str:
    return text.lower() if re.fullmatch(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}", text) else text


TEXTS: dict[str, Callable[[str], object]] = {
    **dict.fromkeys(("ip", "broadcast", "check_gateway"), normalize_address),
    **dict.fromkeys(("config", "backingfile", "snapshot", "drbdconf"), _read_path),
    **dict.fromkeys(("monitor_scripts", "copyindirs"), _read_paths),
    "domain": _read_domain,
    "drbd_resources": lambda text: set(text.split()),
    "preferred_lft": _read_number,
    "adjust_master_score": lambda text: [_read_number(word) for word in text.split()],
    "node_map": lambda text: dict(pair.partition(":")[::2] for pair in text.split()),
    "shutdown_mode": lambda text: text.replace(",", " ").split(),
}
"""How the parameters are read that are text in their tables, and have several spellings."""


def is_same_parameter(agent: str, name: str, wanted: str | None, live: str | None) -> bool | None:
    """Tell whether two values mean the same, None being one that is not set; None for a parameter of no table."""
    param = TABLES.get(agent, {}).get(name)
    if param is None:
        return None
    if param.identity and (wanted or "").lower() in YAML_WORDS.get(live or "", ()):
        return True
    return _read(param, wanted) == _read(param, live)


def _read(param: Param, text: str | None) -> object:
    """Return what an agent makes of a value; one that it refuses equals only itself."""
    text = text or param.default
    try:
        value = param.parse(text) if text else None
    except ParamError:
        return ("refused", text)
    return TEXTS[param.name](value) if isinstance(value, str) and param.name in TEXTS else value
