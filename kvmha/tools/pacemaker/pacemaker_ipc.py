"""How large a message Pacemaker's daemons can send each other: the whole configuration goes in one."""

from __future__ import annotations

import re

from kvmha.host import Host

SETTING = "PCMK_ipc_buffer"

FILES = ("/etc/default/pacemaker", "/etc/sysconfig/pacemaker")
"""Where Pacemaker's settings are, in Debian and in other distributions."""

DEFAULT_BYTES = 128 * 1024
"""The limit without that setting (MAX_MSG_SIZE in Pacemaker's lib/common/ipc_common.c)."""

UNLIMITED_SINCE = (3, 0, 1)
"""The first release that sends a large message in parts (its ChangeLog)."""

USED_SHARE = 0.8
"""How much of the limit a configuration may take: its status part grows without anybody's doing."""


def limit_error(host: Host, configuration: str, version: tuple[int, ...]) -> str:
    """Return why a configuration is too large for Pacemaker of that version, with the setting to change, or nothing."""
    import bz2

    if version >= UNLIMITED_SINCE:
        return ""
    limit = _read_limit(host)
    if len(configuration) <= limit * USED_SHARE:
        return ""
    # What exceeds the limit is packed by bzip2, and not sent if that is not enough.
    size = len(bz2.compress(configuration.encode()))
    if size <= limit * USED_SHARE:
        return ""
    wanted = limit
    while size > wanted * USED_SHARE / 2:
        wanted *= 2
    problem = f"the configuration takes {size >> 10} KiB packed, and Pacemaker's daemons send at most {limit >> 10}"
    remedy = f"set {SETTING}={wanted} in {FILES[0]} on every node, and restart Pacemaker there, one after the other"
    return f"{problem} ({remedy})"


def _read_limit(host: Host) -> int:
    for path in FILES:
        try:
            text = host.read(path)
        except OSError:
            continue
        values = re.findall(rf"^\s*(?:export\s+)?{SETTING}=[\"']?([0-9]+)", text, re.MULTILINE)
        if values:
            return max(int(values[-1]), DEFAULT_BYTES)
    return DEFAULT_BYTES
