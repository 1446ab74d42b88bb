"""What this host says of itself for `kvmha host check`. Nothing is changed on it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from kvmha.cluster.facts import Facts
from kvmha.cluster.state.cluster import params_by_definition
from kvmha.cluster.state.host_labels import gather_mislabelled
from kvmha.cluster.state.host_memory import gather_guest_memory, gather_huge_pages
from kvmha.cluster.state.host_network import gather_bonds, gather_guest_bridges, gather_paths
from kvmha.cluster.state.host_storage import gather_guest_disks, mark_refused_disks, read_definitions
from kvmha.cluster.state.node_facts import name_other_manager, query_kept_definitions, read_drbd_conf, try_query
from kvmha.cluster.state.replica_disks import gather_replica_disks
from kvmha.cluster.state.write_latency import measure_write_latency
from kvmha.host import Host
from kvmha.policy.hosts.host_facts import HostFacts, HugePagePool, Stall
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.remedy import problem_of
from kvmha.tools.block import block_device
from kvmha.tools.linux import capacity, pressure, process_memory, processor
from kvmha.tools.network import network_path
from kvmha.tools.packages import unattended_upgrades
from kvmha.tools.qemu import qemu_process

PROCESSES_LIMIT = 20.0
"""Seconds for a look at all processes."""

DISKS_LIMIT = 15.0
"""Seconds for a look at what is below the guests' disks; multipathd alone may take 10."""

COCKPIT_MACHINES = "/usr/share/cockpit/machines/manifest.json"


def gather_host(host: Host, node: str, configuration: Facts, *, measures: bool = False) -> NodeFacts:
    """Return what this host, which the cluster calls ``node``, can tell; ``configuration`` is that of the cluster.

    ``measures`` has the speed of the storage measured as well, which takes half a minute for each file system.
    """
    why_unknown: dict[str, str] = {}

    def query(field: str, call: Callable[[], Any]) -> Any:
        return try_query(why_unknown, field, call)

    paths = tuple(params_by_definition(configuration))
    texts, reasons = read_definitions(host, paths, query_kept_definitions(host, paths))
    # A local file system may be on lost storage too.
    disks = query(
        "disks",
        lambda: host.call_with_timeout(
            lambda: gather_guest_disks(host, texts, reasons), what="the guests' storage", timeout=DISKS_LIMIT
        ),
    )
    pids = query("running", lambda: _bounded(host, lambda: _running_guests(host))) or {}
    numa_nodes = query("numa_nodes", lambda: process_memory.read_numa_nodes(host))
    model, microcode = query("processor", lambda: processor.read_processor(host)) or (None, None)
    latency = query("write_latency", lambda: measure_write_latency(host, disks or ())) if measures else None
    if latency is None:
        reason = problem_of(why_unknown.get("write_latency", "")) or "add --measure"
        why_unknown["write_latency"] = f"write latency not measured: {reason}"
    drbd = query("drbd", lambda: read_drbd_conf(host))
    return NodeFacts(
        node=node,
        uname=host.name(),
        drbd=drbd,
        package_manager=name_other_manager(host),
        host=HostFacts(
            disks=disks and mark_refused_disks(host, disks),
            running=None if "running" in why_unknown else tuple(sorted(pids)),
            guest_memory=query(
                "guest_memory", lambda: _bounded(host, lambda: gather_guest_memory(host, pids, len(numa_nodes or ())))
            ),
            huge_pages=query("huge_pages", lambda: _huge_pages(host, texts, reasons)),
            transparent_huge_pages=query(
                "transparent_huge_pages", lambda: process_memory.read_transparent_huge_pages(host)
            ),
            numa_nodes=numa_nodes,
            paths=query("paths", lambda: gather_paths(host, _peer_addresses(configuration, node))),
            bonds=query("bonds", lambda: gather_bonds(host)),
            bridges=query("bridges", lambda: gather_guest_bridges(host, texts.values())),
            tcp_buffers=query("tcp_buffers", lambda: network_path.tcp_buffers_kib(host)),
            kernel=query("kernel", lambda: processor.read_kernel(host)),
            processor=model,
            microcode=microcode,
            clock_source=query("clock_source", lambda: processor.read_clock_source(host)),
            steal_percent=query("steal_percent", capacity.steal_percent_since_boot),
            stalls=query("stalls", lambda: _stalls(host)),
            zoned_disks=query("zoned_disks", lambda: block_device.zoned_disks(host)),
            write_latency=latency,
            unattended_upgrades=query(
                "unattended_upgrades", lambda: unattended_upgrades.find_active(host, timeout=PROCESSES_LIMIT)
            ),
            has_cockpit_machines=query("has_cockpit_machines", lambda: host.exists(COCKPIT_MACHINES)),
            mislabelled=query("mislabelled", lambda: gather_mislabelled(host)),
            replica_disks=None if drbd is None else query("replica_disks", lambda: gather_replica_disks(host, drbd)),
            why_unknown=why_unknown,
        ),
    )


def _bounded(host: Host, call: Callable[[], Any]) -> Any:
    """Return what a look at processes gives: the kernel holds it up where one of them waits for lost storage."""
    return host.call_with_timeout(call, what="the list of processes", timeout=PROCESSES_LIMIT)


def _running_guests(host: Host) -> dict[str, int]:
    """Return the QEMU processes of the guests that run here, by name."""
    guests = {pid: qemu_process.guest_of_process(host, pid) for pid in qemu_process.find_all_processes(host)}
    return {guest.name: pid for pid, guest in guests.items() if guest is not None}


def _huge_pages(host: Host, texts: Mapping[str, str], reasons: Mapping[str, str]) -> tuple[HugePagePool, ...]:
    pools = gather_huge_pages(host, texts.values())
    if pools and reasons:
        raise ValueError(
            f"cannot tell how many huge pages the guests need: {next(iter(reasons))}: {next(iter(reasons.values()))}"
        )
    return pools


def _peer_addresses(configuration: Facts, own: str) -> tuple[tuple[str, str], ...]:
    """Return the addresses of the other nodes, each with its name."""
    nodes = configuration.ring.nodes if configuration.ring is not None else ()
    return tuple((node.name, address) for node in nodes if node.name != own for _, address in node.addresses)


def _stalls(host: Host) -> tuple[Stall, ...]:
    """Return for how long processes waited in the last five minutes. Raises OSError where the kernel does not count."""
    return tuple(
        Stall(resource=resource, kind=each.kind, percent=each.percent)
        for resource in pressure.RESOURCES
        for each in pressure.parse(resource, host.read(f"{pressure.FOLDER}/{resource}"), "avg300")
    )
