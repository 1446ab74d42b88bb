"""Load: this node's processors, memory, disk or network are kept busy, by programs in a service of their own.

The kernel ends the memory's first when it has to end somebody, and systemd ends each when its time is over.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha.errors import UserError
from kvmha.features.drill.faults import corosync_links as of_links
from kvmha.features.drill.faults.plan import (
    DEFAULT_SIZE_MIB,
    Fault,
    FaultPlan,
    background_argv,
    kvmha_path,
    stop_background_argv,
)
from kvmha.features.drill.faults.storage import SHARED_SPACE, find_local_folder
from kvmha.host import Host
from kvmha.nodes import own_name
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.values.units import KIB, MIB
from kvmha.record import Record
from kvmha.remedy import about
from kvmha.tools.linux import capacity, meminfo

SPIN = 'for n in $(seq "$1"); do (while :; do :; done) & done; wait'

PER_PROCESSOR = 2
"""Programs that want each processor: so everybody else waits for it as often as not."""

WRITE = """\
file=$(mktemp "$1.XXXXXX") && exec 3<>"$file" && rm -f "$file" || exit
while :; do dd if=/dev/zero of=/proc/self/fd/3 bs=1M count="$2" conv=fsync status=none || sleep 1; done
"""
"""The file has no name, and goes with the program, or with the power."""

WRITTEN_NAME = ".kvmha-drill-io"

SPARED_MIB = 1024
"""What is left free of memory if nobody says how much is taken, or a tenth of it, if that is more."""

DISCARD_PORT = 9
"""Where nobody listens, and nobody should mind (RFC 863)."""

PACKET = b"\0" * 1400
BURST = 200
RETRY_S = 0.001
"""How long to wait where the kernel takes no more packets for a moment."""


class Load(Record):
    """What a program takes from this node until it is ended."""

    mebibytes: int = 0
    addresses: tuple[str, ...] = ()


ALLOCATE_MEMORY = Call("drill-allocate-memory", Load, Nothing)
SEND_PACKETS = Call("drill-send-packets", Load, Nothing)


def _cpu(host: Host, fault: Fault) -> FaultPlan:
    count = PER_PROCESSOR * capacity.count_processors()
    return FaultPlan(
        act=background_argv(fault, "sh", "-c", SPIN, "spin", str(count)),
        undo=(stop_background_argv(),),
        message=f"{count} programs keep the processors busy",
    )


def _memory(host: Host, fault: Fault) -> FaultPlan:
    sizes_kib = meminfo.parse_meminfo(host.read(meminfo.MEMINFO))
    total, free = (sizes_kib[name] * KIB // MIB for name in ("MemTotal", "MemAvailable"))
    size = fault.size_mib or free - max(SPARED_MIB, total // 10)
    if not 0 < size < free:
        raise UserError(about(own_name(host), f"only {free} MiB of memory free (choose an amount with --size MiB)"))
    argv = ALLOCATE_MEMORY.format_command(Load(mebibytes=size), kvmha_path(host))
    return FaultPlan(
        act=background_argv(fault, *argv, properties=("--property=OOMScoreAdjust=1000",)),
        undo=(stop_background_argv(),),
        message=f"{size} of {free} MiB of free memory are allocated",
    )


def _io(host: Host, fault: Fault) -> FaultPlan:
    # /tmp may not take so big a file. An overlay is fine here: what is written is small, and taken away.
    folder, mount = find_local_folder(
        host, fault.path or "/var/tmp", is_shared=lambda kind: kind in SHARED_SPACE and kind != "overlay"
    )
    file = f"{folder.rstrip('/')}/{WRITTEN_NAME}"
    size = fault.size_mib or DEFAULT_SIZE_MIB
    return FaultPlan(
        act=background_argv(fault, "sh", "-c", WRITE, "write", file, str(size)),
        undo=(stop_background_argv(),),
        message=f"{size} MiB are written to {mount} repeatedly",
    )


def _network(host: Host, fault: Fault) -> FaultPlan:
    peers = of_links.find_peers(host, fault.links)
    if not peers:
        raise UserError(about(own_name(host), "corosync.conf has no other node to send to"))
    argv = SEND_PACKETS.format_command(Load(addresses=tuple(peers)), kvmha_path(host))
    return FaultPlan(
        act=background_argv(fault, *argv),
        undo=(stop_background_argv(),),
        message=f"packets are sent to {', '.join(peers)} at full speed",
    )


@ALLOCATE_MEMORY.answered_by
def allocate_memory(host: Host, load: Load) -> Nothing:
    """Allocate some MiB of memory, write to every page, and hold it."""
    held = [bytearray(b"\1") * MIB for _ in range(load.mebibytes)]
    while held:
        host.sleep(1.0)
    return Nothing()


@SEND_PACKETS.answered_by
def send_packets(host: Host, load: Load) -> Nothing:
    """Send packets to all of these addresses at full speed."""
    import socket

    sockets = []
    for address in load.addresses:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        sockets.append((socket.socket(family, socket.SOCK_DGRAM), (address, DISCARD_PORT)))
    while sockets:
        for line, peer in sockets:
            try:
                for _ in range(BURST):
                    line.sendto(PACKET, peer)
            except OSError:
                # The queue is full, or nobody answers for the address.
                host.sleep(RETRY_S)
    return Nothing()


PLANS: dict[str, Callable[[Host, Fault], FaultPlan]] = {
    "cpu-load": _cpu,
    "memory-load": _memory,
    "io-load": _io,
    "network-load": _network,
}
