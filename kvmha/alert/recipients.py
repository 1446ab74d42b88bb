"""Whether the alerts of this node go anywhere but to the journal."""

from __future__ import annotations

from kvmha import alert
from kvmha.host import Host
from kvmha.store.files import ALERT_CONF
from kvmha.tools import alert_conf


def has_recipients(host: Host) -> bool:
    """Tell whether a program, an address or a webhook gets them."""
    return bool(alert.find_programs(host)) or not alert_conf.read_channels(host).is_empty


def has_own_recipients(host: Host) -> bool:
    """Tell whether there may be some that cluster.yaml does not name. Any user can tell that."""
    return ALERT_CONF.exists(host) or bool(alert.find_programs(host))
