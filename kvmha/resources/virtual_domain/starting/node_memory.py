"""The node's memory: what a guest needs, and what is free for one more guest.

In a failover the cluster starts several guests at the same time, and each takes its memory only as it boots. So the
free memory is reduced by what recently started guests have not touched yet, and by what starts that are under way have
reserved. Each start reserves under a lock: of two starts that do not fit together, the first succeeds.
"""

from __future__ import annotations

import contextlib
import os

from kvmha.policy.guests import start_checks
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.guests.start_checks import MemoryNeed
from kvmha.store.files import MEMORY_LOCK, RESERVED_MEMORY
from kvmha.tools.linux import meminfo
from kvmha.tools.qemu import qemu_memory, qemu_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host
    from kvmha.resources.virtual_domain import VirtualDomain
    from kvmha.tools.domain.memory import GuestMemory

LOCK_LIMIT = 3.0
"""Seconds to wait for the lock, which is held for some milliseconds; the check continues without it."""


def reserve_memory(agent: VirtualDomain, guest: GuestIdentity, needs: GuestMemory) -> list[MemoryNeed]:
    """Reserve the memory that the guest needs; return each kind of it with what is free on this node."""
    host = agent.host
    needed = _needed_memory(host, needs)
    if not needs.ordinary_kib and not needs.huge_pages:
        return []
    lock = None
    try:
        with contextlib.suppress(OSError):
            lock = host.lock(MEMORY_LOCK.path, timeout=min(LOCK_LIMIT, agent.time_left() / 4))
            RESERVED_MEMORY.entry(agent.env.instance).write_text(host, _render_reserved(os.getpid(), guest, needed))
        reserved = _read_reserved(host, agent.env.instance)
        return [available for need in needed if (available := _with_available(host, need, reserved)) is not None]
    finally:
        host.unlock(lock)


def gather_memory(host: Host, needs: GuestMemory) -> list[MemoryNeed]:
    """Return each kind of memory that a guest needs with what is free on this node, and reserve nothing."""
    return [free for need in _needed_memory(host, needs) if (free := _with_available(host, need, {})) is not None]


def release_memory(agent: VirtualDomain) -> None:
    """Remove the reservation. One that is left behind ends with the process that made it."""
    RESERVED_MEMORY.entry(agent.env.instance).remove(agent.host)


def _needed_memory(host: Host, needs: GuestMemory) -> list[MemoryNeed]:
    total_kib = needs.ordinary_kib + sum(needs.huge_pages.values())
    ordinary = MemoryNeed(need_kib=needs.ordinary_kib + start_checks.qemu_overhead_kib(total_kib))
    return [
        ordinary,
        *(
            MemoryNeed(need_kib=kib, page_kib=size or meminfo.default_page_kib(host), numa_nodes=needs.numa_nodes)
            for size, kib in sorted(needs.huge_pages.items())
        ),
    ]


def _with_available(host: Host, need: MemoryNeed, reserved: dict[int, int]) -> MemoryNeed | None:
    """Return a kind of memory with what is free of it, or None if that is not known."""
    if need.page_kib:
        pool = meminfo.huge_pages(host, need.page_kib, need.numa_nodes)
        return need.replace(free_kib=pool.free_kib, promised_kib=reserved.get(need.page_kib, 0))
    available = meminfo.available_kib(host)
    if available is None:
        return None
    guests, proofs = qemu_process.find_guests_and_proofs(host)
    # A guest that was started only to prove its backup ends as soon as memory is reserved.
    free = available + sum(qemu_memory.resident_kib(host, pid) for pid in proofs)
    return need.replace(free_kib=free, promised_kib=qemu_memory.untouched_kib(host, guests) + reserved.get(0, 0))


def _render_reserved(pid: int, guest: GuestIdentity, needed: list[MemoryNeed]) -> str:
    rows = [f"pid={pid}", f"name={guest.name}", f"uuid={guest.uuid}"]
    return "\n".join([*rows, *(f"{need.page_kib}={need.need_kib}" for need in needed)]) + "\n"


def _read_reserved(host: Host, own: str) -> dict[int, int]:
    """Return what other starts that are under way have reserved, in KiB by page size."""
    reserved: dict[int, int] = {}
    for name in RESERVED_MEMORY.list_entries(host):
        if name == own:
            continue
        try:
            rows = dict(line.partition("=")[::2] for line in host.read(f"{RESERVED_MEMORY.path}/{name}").splitlines())
        except OSError:
            continue
        if not _is_under_way(host, rows):
            continue
        for page, need in rows.items():
            if page.isdigit() and need.isdigit():
                reserved[int(page)] = reserved.get(int(page), 0) + int(need)
    return reserved


def _is_under_way(host: Host, rows: dict[str, str]) -> bool:
    """Tell whether the agent of a reservation still runs, and its guest does not yet: a process counts by itself."""
    pid = rows.get("pid", "")
    if not pid.isdigit() or not any("VirtualDomain" in argument for argument in host.cmdline(int(pid))):
        return False
    return not qemu_process.find_processes(host, GuestIdentity(name=rows.get("name", ""), uuid=rows.get("uuid", "")))
