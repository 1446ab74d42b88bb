"""Whether fence devices can be reached: known within two seconds, while their agents take twenty to give up.

Silence is a hint and no proof, as a firewall may let only a device's own protocol pass.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kvmha import module_finder
from kvmha.host import CommandTimeout, Host
from kvmha.tools.network import service_probe

# They need lxml, which a handler finds only after add_libraries.
if TYPE_CHECKING:
    from kvmha.cluster.facts import Facts
    from kvmha.cluster.facts.records import FenceDevice

PORT = 443
"""Any port shows that a device is there. Not its agent's: some power strips have one session only."""

ANSWER_S = 1.5
"""TCP repeats its first packet after one second."""


def gather_facts(host: Host) -> Facts:
    """Return the cluster's configuration, and load lxml only for that. Raises CommandError, UserError, ImportError."""
    module_finder.add_libraries()
    from kvmha.cluster.state import fence_trials

    return fence_trials.gather_facts(host)


def list_devices(facts: Facts, node: str) -> tuple[FenceDevice, ...]:
    """Return the fence devices that do something to a node, of all levels."""
    from kvmha.cluster.facts import fence_levels

    return fence_levels.list_acting(facts, node)


def are_silent(host: Host, devices: Iterable[FenceDevice]) -> bool:
    """Tell whether all these devices need the network, and none accepts or refuses a connection."""
    addresses = {device.address for device in devices}
    return bool(addresses) and "" not in addresses and _find_silent(host, addresses) == addresses


def is_each_level_silent(host: Host, facts: Facts, node: str) -> bool:
    """Tell whether each level that could fence a node has a silent device."""
    from kvmha.cluster.facts import fence_levels
    from kvmha.policy.fencing.fencing_levels import NODE_LOST

    needed = [
        {device.address for device in fence_levels.get_configured(facts, level.acting)} - {""}
        for level in fence_levels.list_levels(facts, node)
        if level.find_failing(NODE_LOST) is None
    ]
    if not needed or not all(needed):
        return False
    silent = _find_silent(host, set[str]().union(*needed))
    return all(addresses & silent for addresses in needed)


def _find_silent(host: Host, addresses: Iterable[str]) -> set[str]:
    ordered = sorted(addresses)
    calls = [functools.partial(_is_silent, host, address) for address in ordered]
    answers = host.call_in_parallel(calls, what="fence devices", timeout=4 * ANSWER_S)
    return {address for address, answer in zip(ordered, answers) if answer is True}


def _is_silent(host: Host, address: str) -> bool:
    try:
        service_probe.query(host, service_probe.Service(scheme="tcp", host=address, port=PORT), ANSWER_S)
    except (OSError, CommandTimeout) as error:
        return not isinstance(error, ConnectionRefusedError)
    return False
