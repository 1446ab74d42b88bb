"""Translate the utilization that ocf:heartbeat:VirtualDomain writes into a guest to kvmha's names, and back.

That agent writes three attributes at every monitor unless told not to. kvmha's writes none unless told to, and
cluster.yaml renders two of them. Invariant: while placement counts utilization, a guest never needs what no node
offers, for Pacemaker would stop it for good.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvmha.policy.cluster.cluster_snapshot import UNCOUNTED
from kvmha.policy.placement import COUNTING_STRATEGIES
from kvmha.record import Record
from kvmha.tools.pacemaker import cib

MEMORY = "hv_memory"
HOST_MEMORY = "host_memory"
CPU = "cpu"

AUTOSET_PARAMETERS = {
    CPU: "autoset_utilization_cpu",
    HOST_MEMORY: "autoset_utilization_host_memory",
    MEMORY: "autoset_utilization_hv_memory",
}
"""By attribute that the agent writes, the parameter that turns that on."""

FALSE_VALUES = ("0", "no", "false", "off")


class GuestUtilization(Record):
    """The attributes of a guest after its adoption, and the parameters that go with them."""

    values: Mapping[str, str]
    """Those of ``AUTOSET_PARAMETERS`` that it has afterwards."""
    params: Mapping[str, str]
    notes: tuple[str, ...] = ()


def autoset_values(resource: cib.Resource) -> dict[str, str]:
    """Return a guest's attributes that the shell agent writes."""
    return {name: value for name, value in resource.utilization.items() if name in AUTOSET_PARAMETERS}


def to_kvmha(live: cib.Cib, resource: cib.Resource, params: Mapping[str, str]) -> GuestUtilization:
    """Return the utilization of a guest of the shell agent for kvmha's agent, with that agent's ``params``."""
    values = autoset_values(resource)
    new_params = dict(params)
    notes = []
    if not 0 < _largest_capacity(live, HOST_MEMORY) < UNCOUNTED:
        memory = values.pop(HOST_MEMORY, "")
        if memory and MEMORY not in values:
            values[MEMORY] = memory
        if memory:
            notes.append(f"the utilization host_memory={memory} becomes hv_memory={values[MEMORY]}")
        if new_params.get(AUTOSET_PARAMETERS[HOST_MEMORY], "").lower() not in ("", *FALSE_VALUES):
            new_params[AUTOSET_PARAMETERS[MEMORY]] = new_params.pop(AUTOSET_PARAMETERS[HOST_MEMORY])
            notes.append(f"{AUTOSET_PARAMETERS[HOST_MEMORY]} becomes {AUTOSET_PARAMETERS[MEMORY]}")
    for name in (
        name for name in AUTOSET_PARAMETERS if _is_placement_counting(live) and not _largest_capacity(live, name)
    ):
        if name in values:
            notes.append(f"the utilization {name}={values.pop(name)} is dropped: no node offers {name}")
        if new_params.get(AUTOSET_PARAMETERS[name], "").lower() not in ("", *FALSE_VALUES):
            notes.append(
                f"{AUTOSET_PARAMETERS[name]}={new_params.pop(AUTOSET_PARAMETERS[name])} is dropped: no node offers "
                f"{name}"
            )
    return GuestUtilization(values=values, params=new_params, notes=tuple(notes))


def to_shell(
    live: cib.Cib,
    resource: cib.Resource,
    params: Mapping[str, str],
    parameter_names: frozenset[str],
    before: Mapping[str, str] | None,
) -> GuestUtilization:
    """Return the utilization of a guest of kvmha's agent for the shell agent, with that agent's ``params``.

    ``before`` is what the guest had before its adoption, and gets back unless it was changed since; None if this node
    does not know it.
    """
    values = autoset_values(resource)
    new_params = dict(params)
    notes = []
    if before is not None and all(values.get(name, value) == value for name, value in before.items()):
        values = dict(before)
    for name, parameter in AUTOSET_PARAMETERS.items():
        if not _is_placement_counting(live) or _largest_capacity(live, name):
            continue
        values.pop(name, None)
        if parameter in parameter_names and new_params.get(parameter, "").lower() not in FALSE_VALUES:
            new_params[parameter] = "false"
            notes.append(f"{parameter}=false is set: no node offers {name}, and the guest would stop for good")
    return GuestUtilization(values=values, params=new_params, notes=tuple(notes))


def _is_placement_counting(live: cib.Cib) -> bool:
    return live.properties.get("placement-strategy", "default") in COUNTING_STRATEGIES


def _largest_capacity(live: cib.Cib, name: str) -> int:
    """Return the most that a node offers under this name, 0 for nothing."""
    values = (node.utilization.get(name, "").strip() for node in live.nodes)
    return max((int(value) for value in values if value.isascii() and value.isdecimal()), default=0)
