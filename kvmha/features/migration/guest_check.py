"""Check a guest after its migration: it runs on the target only, its agent answers, and it is as fast as before."""

from __future__ import annotations

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.features.migration.context import MigrationContext
from kvmha.features.migration.pacemaker_move import PacemakerMove
from kvmha.host import CommandError
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.policy.guests.service_check import is_address, select_probes
from kvmha.policy.migration import guest_performance
from kvmha.problem import BAD, WELL, Problem
from kvmha.tools.domain import has_connected_agent
from kvmha.tools.libvirt import LibvirtError
from kvmha.tools.network import service_probe
from kvmha.tools.qemu import qemu_process

SCRIPT_TIMEOUT_S = 30.0

SAMPLE_S = 2.0
"""Seconds for which a guest's performance is measured, before its migration and after it."""


def sample_performance(
    context: MigrationContext, guest: GuestResource, node: str
) -> guest_performance.PerformanceSample | None:
    """Measure the performance of a guest for SAMPLE_S; None if libvirt does not know it."""
    libvirt = guest.reusable_libvirt(node)
    try:
        first = libvirt.counters(guest.identity)
        if first is None:
            return None
        context.host.sleep(SAMPLE_S)
        return guest_performance.measure_performance(first, libvirt.counters(guest.identity))
    except LibvirtError:
        return None


def compare_performance(
    context: MigrationContext, move: PacemakerMove, before: guest_performance.PerformanceSample | None
) -> tuple[Problem, ...]:
    """Return the performance of a guest compared to that before; empty if it is not known."""
    if before is None:
        return ()
    comparison = guest_performance.compare_performance(before, sample_performance(context, move.guest, move.target))
    if comparison is None:
        return ()
    return (Problem(code="performance", level=BAD if comparison.is_worse else WELL, said=comparison.said),)


def check_guest(context: MigrationContext, move: PacemakerMove) -> tuple[Problem, ...]:
    """Return the results of all checks that are possible from this node."""
    guest = move.guest
    libvirt = move.guest.libvirt(move.target)
    results = []
    try:
        domain = libvirt.domain(guest.identity)
        state = " ".join((domain.seen.state, domain.seen.reason)) if domain is not None else "no such domain"
        is_running = domain is not None and domain.seen.state == "running"
        xml = libvirt.live_definition(guest.identity) or ""
        # The watch of that node resumes it; until then it answers nothing.
        waits_for_room = state == "paused user" and bool(qemu_process.parse_no_room_mark(xml))
        message = f"libvirt on {move.target}: {state}"
        results.append(Problem(code="runs", level=WELL if is_running or waits_for_room else BAD, said=message))
        left_over = guest.libvirt(move.source).domain(guest.identity)
        if left_over is not None and left_over.is_active:
            message = f"libvirt on {move.source}: still has an active copy"
            results.append(Problem(code="left-over", level=BAD, said=message))
        if waits_for_room:
            return tuple(results)
        if has_connected_agent(xml):
            silence = libvirt.agent_error(guest.identity)
            message = silence or "guest agent: answers"
            results.append(Problem(code="agent", level=BAD if silence else WELL, said=message))
    except LibvirtError as error:
        results.append(Problem(code="libvirt", level=BAD, said=f"not checked: {error}"))
    # What the cluster's own deep monitor asks.
    probes = select_probes(guest.param("service_probe"), guest.param("monitor_scripts"))
    return (*results, *((_probe_address if is_address(probe) else _run_script)(context, probe) for probe in probes))


def _probe_address(context: MigrationContext, address: str) -> Problem:
    error = service_probe.find_error(context.host, address, SCRIPT_TIMEOUT_S)
    return Problem(code="service", level=BAD if error else WELL, said=f"{hide_addresses(address)}: {error or 'ok'}")


def _run_script(context: MigrationContext, script: str) -> Problem:
    try:
        completed = context.host.run(script, timeout=SCRIPT_TIMEOUT_S, ok=None)
    except CommandError as error:
        return Problem(code="service", level=BAD, said=str(error))
    last_line = next((line for line in reversed((completed.out + completed.err).splitlines()) if line.strip()), "")
    message = f"{script}: {'ok' if completed.rc == 0 else last_line or f'exit code {completed.rc}'}"
    return Problem(code="service", level=WELL if completed.rc == 0 else BAD, said=message)
