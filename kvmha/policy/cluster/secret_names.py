"""Parameters whose values are secret: one list for all that prints parameters of resources, devices and alerts."""

from __future__ import annotations

import re

SECRET_PARTS = (
    "pass",
    "secret",
    "token",
    "kg",
    "community",
    "snmp_auth",
    "snmp_priv",
    "apikey",
    "api_key",
    "access_key",
    "private_key",
    "session_key",
    "pwd",
)
"""What the names of such parameters contain; those of fence-agents 4.16 are all covered."""

HIDDEN = "..."
"""What is shown or stored in place of a secret value."""

# A password may have a slash in it; a number alone before one is a port.
_LOGIN = re.compile(r"(?<=://)[^\s/@:\[]*:(?!\d+/)\S*(?=@)")
_WEB_ADDRESS = re.compile(r"(?i)(https?://)(?:\S*@)?([^\s/?#@]+)([/?#]\S+)?")


def is_secret(name: str) -> bool:
    """Tell whether a parameter of this name holds what must not be shown."""
    name = name.lower().replace("-", "_")
    return name.endswith("_key") or any(part in name for part in SECRET_PARTS)


def hide_logins(text: str) -> str:
    """Return a text without the users and passwords of its URLs."""
    return _LOGIN.sub(HIDDEN, text)


def hide_addresses(text: str) -> str:
    """Return a text with only the hosts of its web addresses, and without logins: the path is a webhook's only key."""

    def hide(match: re.Match[str]) -> str:
        login = f"{HIDDEN}@" if match.end(1) < match.start(2) else ""
        return f"{match[1]}{login}{match[2]}{f'/{HIDDEN}' if match[3] else ''}"

    return _WEB_ADDRESS.sub(hide, hide_logins(text))


def has_secret_address(value: str) -> bool:
    """Tell whether the value of an option, or a recipient of alerts, has a URL that must not be shown whole."""
    return hide_addresses(value) != value


def is_hidden(value: str) -> bool:
    """Tell whether a value is what is shown in place of a secret, or of a URL with one."""
    return value == HIDDEN or f"://{HIDDEN}@" in value or ("://" in value and value.endswith(f"/{HIDDEN}"))
