"""Try a changed fence device under another name before it replaces the old one."""

from __future__ import annotations

import copy
from collections.abc import Sequence

from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, editor, node_status
from kvmha.tools.pacemaker.cib.configuration_items import TRIAL
from kvmha.tools.pacemaker.crm_mon import ClusterStatus

SUFFIX = "-kvmha-trial"


def trial_id(name: str) -> str:
    """Return the id under which a device is tried."""
    return f"{name}{SUFFIX}"


def start_trials(host: Host, wanted: str, names: Sequence[str]) -> None:
    """Add copies of these devices, as described, to the live configuration."""

    def edit(root: Element) -> None:
        _remove_trials(root)
        source = cib.parse_tree(wanted, "the rendered CIB")
        for name in names:
            device = editor.require_element(source, name)
            editor.find_or_add_section(root, "resources").append(_copy_with_suffix(root, device))
            editor.add_block(
                root,
                editor.require_element(root, trial_id(name)),
                "meta_attributes",
                f"{trial_id(name)}-mark",
                "INFINITY",
                {TRIAL: "true"},
            )
            for limit in source.iterfind("configuration/constraints/rsc_location"):
                if limit.get("rsc") == name:
                    new_constraint = _copy_with_suffix(root, limit)
                    new_constraint.set("rsc", trial_id(name))
                    editor.find_or_add_section(root, "constraints").append(new_constraint)

    LiveCluster(host).edit(edit)


def remove_trials(host: Host) -> bool:
    """Remove all trials from the live configuration, and return whether there were any."""
    return LiveCluster(host).edit(_remove_trials)


def device_failures(host: Host, status: ClusterStatus | None, devices: tuple[str, ...]) -> list[tuple[str, str]]:
    """Return the devices that run nowhere, with the last reason."""
    reasons = []
    resources = status.resources if status else ()
    running = {resource.name for resource in resources if resource.nodes and not resource.is_failed}
    bad = [name for name in devices if name not in running]
    results = node_status.operation_results(LiveCluster(host).root) if bad else ()
    for name in bad:
        failures = [
            result for result in results if result.resource == name and result.rc not in (0, 7, node_status.PENDING)
        ]
        why = (
            failures[-1].reason or f"{failures[-1].operation} on {failures[-1].node} gave {failures[-1].rc}"
            if failures
            else "not started"
        )
        reasons.append((name, why))
    return reasons


def _copy_with_suffix(root: Element, element: Element) -> Element:
    """Return a copy in which every id has the suffix."""
    copied = copy.deepcopy(element)
    for node in (copied, *copied.iterdescendants("*")):
        if node.get("id"):
            node.set("id", editor.unused_id(root, trial_id(node.get("id", ""))))
    return copied


def _remove_trials(root: Element) -> bool:
    trials = [
        primitive
        for primitive in root.iterfind("configuration/resources/primitive")
        if any(pair.get("name") == TRIAL for pair in primitive.iterfind("meta_attributes/nvpair"))
    ]
    names = {element.get("id") for element in trials}
    limits = [
        constraint
        for constraint in root.iterfind("configuration/constraints/rsc_location")
        if constraint.get("rsc") in names
    ]
    for element in (*limits, *trials):
        editor.remove(element)
    return bool(trials)
