"""kvmha's own agents, as Pacemaker names them."""

from __future__ import annotations

GUEST_AGENT = "ocf:kvmha:VirtualDomain"
DRBD_AGENT = "ocf:kvmha:DRBD"
ADDRESS_AGENT = "ocf:kvmha:FloatingIP"
