"""acpid: a daemon that runs commands at events such as a press of the power button (acpid(8))."""

from __future__ import annotations

import re

from kvmha.host import Host

SOCKET = "/run/acpid.socket"
"""It is there while acpid runs."""

RULES = "/etc/acpi/events"
POWER_BUTTON_EVENTS = ("button/power PBTN 00000080 00000000", "button/power LNXPWRBN:00 00000080 00000000")
"""What acpid hears of a press of the power button."""


def power_button_rule(host: Host) -> str:
    """Return the path of the rule by which acpid acts on the power button; empty where it has none, or does not run."""
    if not host.exists(SOCKET):
        return ""
    for name in host.list_names(RULES):
        # acpid passes over names with other letters than these.
        if re.fullmatch(r"[A-Za-z0-9_-]+", name) and _is_power_button_rule(host.read(f"{RULES}/{name}")):
            return f"{RULES}/{name}"
    return ""


def _is_power_button_rule(text: str) -> bool:
    """Tell whether a rule is for the power button by name, and not for every event, as one that only logs is."""
    pairs = (line.partition("=") for line in text.splitlines() if not line.lstrip().startswith("#"))
    values = {name.strip(): value.strip() for name, _, value in pairs}
    event = values.get("event", "")
    try:
        return (
            "button" in event
            and bool(values.get("action"))
            and any(re.search(event, button_event) for button_event in POWER_BUTTON_EVENTS)
        )
    except re.error:
        return False
