"""Faults that a node injects on itself: a module for each family, and ``node_fault`` to inject and revert them."""

from __future__ import annotations

from kvmha.features.drill.faults.corosync_links import find_interfaces, read_links
from kvmha.features.drill.faults.host import ANSWER_DELAY_S
from kvmha.features.drill.faults.node_fault import (
    GRACE_S,
    OUTLIVE_BOOT,
    PLANS,
    UNIT,
    InjectedFault,
    find_fault,
    inject_fault,
    plan_fault,
    revert_fault,
)
from kvmha.features.drill.faults.plan import NFT_TABLE, Fault, FaultPlan

__all__ = [
    "ANSWER_DELAY_S",
    "GRACE_S",
    "OUTLIVE_BOOT",
    "PLANS",
    "NFT_TABLE",
    "UNIT",
    "Fault",
    "InjectedFault",
    "FaultPlan",
    "find_fault",
    "find_interfaces",
    "read_links",
    "plan_fault",
    "inject_fault",
    "revert_fault",
]
