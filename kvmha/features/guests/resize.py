"""Give a running guest the memory and the processors of its definition at once, where it has room for them.

Invariant: the definition is stored first, so the cluster counts them before the guest has them, and any later start has
them too. Nothing is taken from a running guest: its system would have to agree.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Mapping

from kvmha.actions.admission import libvirt_access
from kvmha.actions.guest_config.guest_store import ChangeOptions
from kvmha.host import CommandError, Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.domain.sizes import Room, parse_room
from kvmha.tools.libvirt import resize

BLOCK_MIB = 128
"""Linux takes memory in blocks of this size, and ignores a module that does not fill them."""


def grow_running(
    host: Host,
    name: str,
    params: Mapping[str, str],
    node: str,
    xml: str,
    fields: Collection[str],
    options: ChangeOptions,
) -> bool:
    """Bring these fields, memory or vcpu, of a guest on that node up to a definition; tell whether any has grown."""
    libvirt = resize.GuestResize(host, libvirt_access.node_uri(host, params, node), lambda: resize.PLUG_LIMIT)
    guest = GuestIdentity(name=params["domain"])
    wanted = parse_room(xml)
    try:
        running = libvirt.live_definition(guest)
    except CommandError as error:
        options.warn(f"{name}: cannot read its current size on {node}: {error} (repeat the command)")
        return False
    if not running:
        return False
    now = parse_room(running)
    has_grown = False

    def grow(what: str, before: int, find_obstacle: Callable[[], str], plug: Callable[[], bool]) -> bool:
        try:
            obstacle = find_obstacle() or ("" if options.is_dry_run or plug() else f"it has left {node}")
        except CommandError as error:
            obstacle = f"{error} (the same command tries again)"
        tense = "would take" if options.is_dry_run else "takes"
        options.report(
            f"{name}: {what} cannot take effect at once: {obstacle}"
            if obstacle
            else f"{name}: {what} {tense} effect at once, {before} before"
        )
        return not obstacle

    added = wanted.memory_mib - now.memory_mib
    if "memory" in fields and added > 0 and now.most_memory_mib > now.memory_mib:
        has_grown |= grow(
            f"{wanted.memory_mib} MiB",
            now.memory_mib,
            functools.partial(_memory_error, libvirt, node, now, added),
            functools.partial(libvirt.add_memory, guest, added, now.free_slot or 0),
        )
    if "vcpu" in fields and wanted.vcpus > now.vcpus and now.most_vcpus > now.vcpus:
        has_grown |= grow(
            f"vcpu {wanted.vcpus}",
            now.vcpus,
            lambda: f"it was started with a maximum of {now.most_vcpus}" if wanted.vcpus > now.most_vcpus else "",
            functools.partial(libvirt.set_vcpus, guest, wanted.vcpus),
        )
    return has_grown


def _memory_error(libvirt: resize.GuestResize, node: str, now: Room, added: int) -> str:
    if now.memory_mib + added > now.most_memory_mib:
        return f"it was started with a maximum of {now.most_memory_mib} MiB"
    if now.free_slot is None:
        return "all its slots for memory are taken"
    if added % BLOCK_MIB:
        return f"the increase of {added} MiB is not a multiple of {BLOCK_MIB}"
    free = libvirt.free_memory_mib()
    return f"{node} has {free:.0f} MiB of memory free" if free is not None and free < added else ""
