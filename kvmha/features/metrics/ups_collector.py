"""The values of kvmha_ups_*: the UPS that this node's upsmon watches."""

from __future__ import annotations

from kvmha.features.metrics.samples import Samples
from kvmha.host import Host
from kvmha.tools import nut

TIMEOUT_S = 2.0


def collect(host: Host, samples: Samples) -> None:
    """Add the UPS, if there is one. That it does not answer is a value as well."""
    ups = nut.read_monitored(host)[0]
    if not ups:
        return
    state = nut.query_state(host, ups, TIMEOUT_S)
    samples.add("kvmha_ups_up", state is not None, ups)
    if state is not None:
        samples.add("kvmha_ups_on_battery", state.is_on_battery, ups)
        samples.add("kvmha_ups_runtime_seconds", state.runtime_s, ups)
