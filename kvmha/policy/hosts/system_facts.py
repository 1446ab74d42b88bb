"""A node's units and addresses: the facts that the agents read too."""

from __future__ import annotations

from kvmha.record import Record


class SystemdUnit(Record):
    """A unit of systemd; one that is not installed has no fields that say yes."""

    name: str
    is_installed: bool = False
    is_active: bool = False
    is_enabled: bool = False
    after: tuple[str, ...] = ()
    start_timeout_s: float | None = None
    """None for no limit."""
    stop_timeout_s: float | None = None


class LinkAddress(Record):
    """An address of the node that corosync.conf names, and the interface that has it."""

    address: str
    interface: str
    mtu: int
    prefix: int
