"""What is wrong with this node's alert.conf."""

from __future__ import annotations

from kvmha.host import Host
from kvmha.store.files import ALERT_CONF
from kvmha.tools.alert_conf import parse_channels, read_conf


def find_mistakes(host: Host) -> tuple[str, ...]:
    """Return what is wrong with this machine's configuration; nothing where it is only not for this user to read."""
    try:
        return parse_channels(host.read_user_text(ALERT_CONF.path)).mistakes
    except (FileNotFoundError, PermissionError):
        return ()
    except OSError:
        return read_conf(host).mistakes
