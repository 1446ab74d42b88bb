"""Whether fence devices can be reached: known within two seconds, while their agents take twenty to give up.

Silence is a hint and no proof, as a firewall may let only a device's own protocol pass.
"""

from __future__ import annotations

import functools
import site
import sys

from kvmha.host import CommandTimeout
from kvmha.tools.network import service_probe

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from kvmha.facts import Facts
    from kvmha.facts.records import FenceDevice
    from kvmha.host import Host

PORT = 443
"""Any port shows that a device is there. Not its agent's: some power strips have one session only."""

ANSWER_S = 1.5
"""TCP repeats its first packet after one second."""


def gather_facts(host: Host) -> Facts:
    """Return the cluster's configuration, and load lxml only for that. Raises CommandError, UserError, ImportError."""
    if sys.flags.no_site:
        site.main()
    from kvmha.gather import fence_trials

    return fence_trials.gather_facts(host)


def list_devices(facts: Facts, node: str) -> list[FenceDevice]:
    """Return the fence devices of a node, of all levels."""
    return [device for level in facts.fencing_of(node) for device in level]


def get_address(device: FenceDevice) -> str:
    """Return a device's address or name; empty if it has none, as sbd."""
    return device.params.get("ip") or device.params.get("ipaddr", "")


def are_silent(host: Host, devices: Iterable[FenceDevice]) -> bool:
    """Tell whether all these devices need the network, and none accepts or refuses a connection."""
    addresses = sorted(set(map(get_address, devices)))
    if not addresses or "" in addresses:
        return False
    calls = [functools.partial(_is_silent, host, address) for address in addresses]
    return all(answer is True for answer in host.call_in_parallel(calls, what="fence devices", timeout=4 * ANSWER_S))


def _is_silent(host: Host, address: str) -> bool:
    try:
        service_probe.query(host, service_probe.Service(scheme="tcp", host=address, port=PORT), ANSWER_S)
    except (OSError, CommandTimeout) as error:
        return not isinstance(error, ConnectionRefusedError)
    return False
