"""Add a planned guest to the cluster, and wait until it runs."""

from __future__ import annotations

from typing import Literal

from kvmha.actions.command_frame.frame import Operation
from kvmha.actions.guest_config import libvirt_domains
from kvmha.actions.guest_config.change import GuestChange
from kvmha.actions.guest_config.guest_store import GuestStore
from kvmha.nodes import own_name
from kvmha.record import Record
from kvmha.remedy import advise
from kvmha.tools.libvirt.definitions import KeptDomain

AdditionResult = Literal["added", "changed", "unchanged"]


class Addition(Record):
    """A guest that was added; in a dry run, one that would be."""

    guest: str
    result: AdditionResult
    node: str = ""
    """Where it runs; empty if it does not, and in a dry run."""
    completed: tuple[str, ...] = ()
    """What was added to its definition."""
    error: str = ""
    """Why it does not run although it should."""


def add_planned(
    operation: Operation,
    store: GuestStore,
    planned: GuestChange,
    domain: KeptDomain | None = None,
    *,
    is_stopped: bool = False,
    is_admitted: bool = False,
) -> Addition:
    """Check a guest, add it, and wait until it runs. Raises UserError, CommandError.

    ``domain`` is what libvirt on this node is to give up. With ``is_stopped`` a new guest is not started.
    """
    planned = planned.replace(is_stopped=is_stopped or planned.is_stopped)
    host = store.host
    options = store.options
    name = planned.name
    forgotten = libvirt_domains.snapshots_error(domain, own_name(host)) if domain is not None else ""
    is_changed = store.check(planned, objections=filter(None, (forgotten,)), is_admitted=is_admitted)
    if is_changed:
        store.report_definition(planned)
    if planned.previous is None and name != planned.definition.name:
        options.report(
            f"{name}: this is the cluster's name for {planned.definition.name} (give name= to choose another)"
        )
    result: AdditionResult = "unchanged" if not is_changed else "added" if planned.previous is None else "changed"
    addition = Addition(guest=name, result=result, completed=planned.notes if result == "added" else ())
    if not operation.proceed(by_transaction=True):
        if domain is not None and domain.is_persistent:
            options.report(f"{name}: libvirt on {own_name(host)} would drop its own definition of the guest")
        return addition
    if is_changed:
        store.write(planned)
        options.report(f"{name}: {result}; waiting for the cluster")
    if domain is not None:
        # Before the first monitor, which reports a definition that the cluster does not use.
        kept = libvirt_domains.release_domain(host, domain)
        if kept:
            options.warn(f"{name}: libvirt on {own_name(host)} keeps its own definition: " + kept)
    operation.remedy = "the cluster has it; " + advise("kvmha status", f"shows whether {name} runs")
    node, reason = store.wait_for_start(name)
    operation.end(bool(reason))
    return addition.replace(node=node, error=reason)
