"""Observe this node many times a second, and print which guests execute, which addresses it has, and which DRBD
resources are writable.

It runs on every node during a drill. Each observation is a line of JSON, with the time of this node's clock.
"""

from __future__ import annotations

import json

from kvmha.actions.command_frame import claims
from kvmha.alert import boot_loop
from kvmha.cluster.downtime import drill_store
from kvmha.host import CommandError, Host
from kvmha.nodes import lock
from kvmha.nodes.calls import Call, Nothing
from kvmha.nodes.readiness import READINESS, NodeReadiness
from kvmha.policy.cluster.claims import READ
from kvmha.policy.disks import disk_places
from kvmha.policy.drbd.replica import Replica, dual_primary_mark
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.networks.network_links import normalize_address
from kvmha.record import Record
from kvmha.resources.virtual_domain import started_domains
from kvmha.storage.disks import find_written_disks
from kvmha.storage.places import find_places
from kvmha.tools import drbd
from kvmha.tools.domain import DomainXmlError
from kvmha.tools.network import ip_address
from kvmha.tools.qemu import qemu_process

INTERVAL_S = 0.25
"""Seconds between two looks at processes."""

KERNEL_QUERY_EVERY = 4
"""Looks between two at addresses and at DRBD, which cost a process each."""

MIN_CPU_TIME_NS = 1_000_000
"""Nanoseconds of a guest's virtual processors between two looks that count as execution; the threads' errands in a
process that stands still take a tenth of that (measured in the lab)."""

TIMEOUT_S = 5.0


class NodeObserver:
    """Observes one node."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._cpu_times_ns: dict[int, int] = {}
        self._disks: dict[str, list[str]] = {}
        """The names of a guest's disks, by what its status file says of them."""
        self._observations = 0
        self._observed_at = host.wall_clock()

    def observe(self) -> dict[str, object]:
        """Return one observation; ``since`` is the start of the previous one, after which a guest executed."""
        since = self._observed_at
        self._observed_at = self._host.wall_clock()
        guests: dict[str, dict[str, object]] = {}
        used: dict[int, int] = {}
        started = [each.guest for each in started_domains.read_others(self._host, "")]
        for pid in qemu_process.find_all_processes(self._host):
            guest = qemu_process.guest_of_process(self._host, pid)
            if guest is None or guest.is_proof:
                continue
            used[pid] = self._cpu_time_ns(pid)
            executes = pid in self._cpu_times_ns and used[pid] - self._cpu_times_ns[pid] >= MIN_CPU_TIME_NS
            shown = guests.setdefault(guest.uuid, {"name": guest.name, "pid": pid, "executes": False})
            if executes or pid == shown["pid"]:
                cmdline = self._host.cmdline(pid)
                macs = qemu_process.mac_addresses(cmdline)
                shown.update({"pid": pid, "executes": bool(shown["executes"]) or executes, "macs": macs})
                shown.update(self._read_libvirt_status(guest, pid), migrated="-incoming" in cmdline)
                shown["disks"] = self._name_disks(guest)
                shown["in_cluster"] = any(qemu_process.is_same_guest(each, guest) for each in started)
        self._cpu_times_ns = used
        observation = {"at": round(self._host.wall_clock(), 3), "since": round(since, 3), "guests": guests}
        if self._observations % KERNEL_QUERY_EVERY == 0:
            observation["asked"] = self._query_kernel()
        self._observations += 1
        return observation

    def _read_libvirt_status(self, guest: GuestIdentity, pid: int) -> dict[str, object]:
        """Return what libvirt wrote down of a guest: whether it runs, and whether its guest agent has come up."""
        status = qemu_process.read_status(self._host, guest)
        is_running = status is not None and status.pid == pid and status.state == "running"
        return {"runs": is_running, "agent": qemu_process.read_agent_channel(self._host, guest.name) == "connected"}

    def _name_disks(self, guest: GuestIdentity) -> list[str]:
        """Return the disks that a guest writes to alone, in words that are equal on two nodes only for one disk."""
        xml = qemu_process.read_status_xml(self._host, guest)
        key = f"{guest.uuid} {qemu_process.parse_disks(xml)}"
        if key not in self._disks:
            try:
                places = find_places(self._host, xml)
            except DomainXmlError:
                return []
            self._disks[key] = []
            for disk in (each.disk for each in find_written_disks(self._host, xml)):
                place = disk_places.describe_place(places.get(disk.path, ""), self._host.name())
                label = disk.path or disk.image.label
                self._disks[key].append(f"{label} ({place})" if place else label)
        return self._disks[key]

    def _query_kernel(self) -> dict[str, object]:
        """Ask the kernel, by processes, for addresses and DRBD; what they show was at some moment meanwhile."""
        since = self._host.wall_clock()
        state = {"since": round(since, 3), "addresses": self._addresses(), **self._replicas()}
        return {**state, "at": round(self._host.wall_clock(), 3)}

    def _addresses(self) -> list[str]:
        try:
            return sorted(
                normalize_address(address.address, address.interface)
                for address in ip_address.query_addresses(self._host, timeout=TIMEOUT_S)
            )
        except (CommandError, ValueError):
            return []

    def _replicas(self) -> dict[str, object]:
        """Return the DRBD resources that may be written here, and whether two nodes are allowed to just now; and those
        of which not all copies are current, as this node knows them.
        """
        # drbdsetup would load the module.
        if not self._host.exists(drbd.LOADED):
            return {}
        try:
            replicas = drbd.parse_events(self._host.run(*drbd.events_argv(), timeout=TIMEOUT_S).out)
        except CommandError:
            return {}
        names = [replica.resource for replica in replicas if replica.is_promoted]
        return {
            "primaries": {name: self._host.exists(dual_primary_mark(name)) for name in names},
            "behind": [replica.resource for replica in replicas if not is_replica_current(replica)],
        }

    def _cpu_time_ns(self, pid: int) -> int:
        """Return the nanoseconds that a QEMU's virtual processors have run; their threads are called "CPU 0/KVM" and so
        on (debug-threads=on, which libvirt says always), and schedstat's first number is the time on a processor.
        """
        used = 0
        try:
            for thread in self._host.list_names(f"/proc/{pid}/task"):
                if self._host.read(f"/proc/{pid}/task/{thread}/comm").startswith("CPU "):
                    used += int(self._host.read(f"/proc/{pid}/task/{thread}/schedstat").split()[0])
        except (OSError, ValueError, IndexError):
            # It ends just now.
            return self._cpu_times_ns.get(pid, 0)
        return used


def is_replica_current(replica: Replica) -> bool:
    """Tell whether all copies of a DRBD resource are current, and connected, as one of them sees it."""
    return (replica.is_client or replica.is_up_to_date) and all(
        peer.is_up_to_date or (peer.is_client and peer.agrees) for peer in replica.peers
    )


def read_operations(host: Host) -> dict[str, str]:
    """Return libvirt's long operations on this node, such as ``migration out``, by guest."""
    jobs = {}
    for pid in qemu_process.find_all_processes(host):
        guest = qemu_process.guest_of_process(host, pid)
        operation = qemu_process.read_operation(host, guest) if guest is not None else None
        if guest is not None and operation is not None and operation[1]:
            jobs[guest.name] = operation[1]
    return jobs


@READINESS.answered_by
def describe_readiness(host: Host, _request: Nothing) -> NodeReadiness:
    """Return what this node's libvirt and commands are busy with, and the drill or update that is run from here."""
    operations = read_operations(host)
    # What only reads may be ended, and a timer's snapshot of a second is not to stop an update.
    held = (claim for claim in claims.read_own(host) if claim.kind != READ)
    operations |= {guest: claim.verb for claim in held for guest in claim.guests}
    running = (drill_store.find_runner(host)[1] or "a drill") if lock.is_held(host) else ""
    return NodeReadiness(operations=operations, drill=running)


class Observing(Record):
    """How a node is observed."""

    interval_s: float = INTERVAL_S
    is_drill: bool = False
    """Its fencings do not count as a boot loop meanwhile."""


OBSERVE = Call("drill-observe", Observing, Nothing)


@OBSERVE.answered_by
def print_observations(host: Host, request: Observing) -> Nothing:
    """Print observations until nobody reads them any more."""
    if request.is_drill:
        boot_loop.note_drill(host)
    observer = NodeObserver(host)
    while True:
        began = host.now()
        print(json.dumps(observer.observe(), separators=(",", ":")), flush=True)
        host.sleep(max(request.interval_s - (host.now() - began), 0.05))
