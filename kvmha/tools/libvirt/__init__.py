"""The client of libvirt's API: a hypervisor, its domains, and the node that it runs on."""

from __future__ import annotations

from kvmha.policy.guests.guest import GuestIdentity, GuestState
from kvmha.policy.migration.guest_performance import PerformanceCounters
from kvmha.record import Record
from kvmha.tools.libvirt.connection import (
    CALL_LIMIT,
    LibvirtError,
    LibvirtLost,
    LibvirtMissing,
    LibvirtSilent,
    LibvirtUnreachable,
    call_unless_gone,
    find_domain,
    import_binding,
)
from kvmha.tools.libvirt.migration import (
    GuestMigration,
    Migration,
    MigrationBlockers,
    MigrationRefused,
    Progress,
    remove_mark,
)
from kvmha.tools.libvirt.node import NodeQueries
from kvmha.tools.libvirt.node_files import CopyCancelled, CopyResult, Folder, NodeFiles
from kvmha.tools.libvirt.processors import ProcessorQueries
from kvmha.tools.libvirt.start_objects import StartObjects
from kvmha.tools.libvirt.states import BACKUP, REASONS, SHUTDOWN_MODES, STATES, guest_state, is_waiting_for_memory

__all__ = [
    "BACKUP",
    "CALL_LIMIT",
    "REASONS",
    "SHUTDOWN_MODES",
    "STATES",
    "CopyResult",
    "PersistentDomain",
    "Domain",
    "MigrationBlockers",
    "Libvirt",
    "LibvirtError",
    "LibvirtLost",
    "LibvirtMissing",
    "LibvirtSilent",
    "LibvirtUnreachable",
    "LocalLibvirt",
    "Migration",
    "MigrationRefused",
    "Progress",
    "Folder",
    "Size",
    "CopyCancelled",
    "is_waiting_for_memory",
    "import_binding",
]
from kvmha.tools.libvirt.traced_binding import qemu_binding

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

AGENT_PING_TIMEOUT = 5
"""Seconds in which a guest agent answers a ping, once it is in step with libvirt."""

AGENT_COMMAND_TIMEOUT = 112
"""libvirt's error, since 11.2, for an agent that was in step and gives no answer; older bindings lack the name."""

AGENT_LIMIT = 11.0
"""Seconds that a ping may take in all: libvirt gives the agent 5 s to get in step, where it is not."""

QEMU_LIMIT = 5.0
"""Seconds in which a QEMU that is given time to run answers its monitor."""


class Domain(Record):
    """A domain as libvirt knows it."""

    identity: GuestIdentity
    seen: GuestState
    is_active: bool
    is_persistent: bool


class PersistentDomain(Record):
    """A persistent domain, as libvirt would start it."""

    identity: GuestIdentity
    xml: str
    starts_with_host: bool
    """Its autostart is on."""
    is_saved: bool
    """Libvirt keeps a managed save of its memory, from which its next start goes on."""


class Size(Record):
    """What a running guest has of its host."""

    cpus: int
    memory_mib: int
    """The most that it may take, as virsh dominfo has it under "Max memory"."""


class LocalLibvirt(GuestMigration, StartObjects):
    """What an agent needs of its own node's hypervisor. It has no way round a dead link."""

    def domain(self, guest: GuestIdentity, limit: float = CALL_LIMIT) -> Domain | None:
        """Return what libvirt knows of a guest, active or not; None if it says that there is no such domain."""

        def query(libvirt: Any, connection: Any) -> Domain | None:
            domain = find_domain(libvirt, connection, guest)
            return call_unless_gone(libvirt, domain, _describe)

        return self._call(query, limit=limit)

    def list_active(self) -> dict[GuestIdentity, GuestState]:
        """Return the domains that have a process. No QEMU is asked, and the call takes as long as the caller has."""

        def query(libvirt: Any, connection: Any) -> dict[GuestIdentity, GuestState]:
            states = {}
            for domain in connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE):
                identity = GuestIdentity(name=domain.name(), uuid=domain.UUIDString().lower())
                seen = call_unless_gone(libvirt, domain, lambda domain: guest_state(*domain.state()))
                if seen is not None and seen.state != "shutoff":
                    states[identity] = seen
            return states

        return self._call(query, limit=None)

    def number(self, guest: GuestIdentity) -> int | None:
        """Return the id of a running domain, None if it does not run: every start and every migration gives a new one.

        It outlives the daemon, which keeps it with the guest's status (virDomainGetID).
        """

        def query(libvirt: Any, connection: Any) -> int | None:
            domain = find_domain(libvirt, connection, guest)
            number = -1 if domain is None else domain.ID()
            return None if number < 0 else int(number)

        return self._call(query)

    def create(self, xml: str, *, ends_with_connection: bool = False, is_paused: bool = False) -> Domain | None:
        """Start a guest from its definition; persistent only if a domain of that name and UUID is defined already.

        With ``ends_with_connection`` libvirt destroys it once this object or its process is gone.
        Returns None for a guest that has ended again already.
        """

        def start(libvirt: Any, connection: Any) -> Domain | None:
            flags = libvirt.VIR_DOMAIN_START_AUTODESTROY if ends_with_connection else 0
            flags |= libvirt.VIR_DOMAIN_START_PAUSED if is_paused else 0
            return call_unless_gone(libvirt, connection.createXML(xml, flags), _describe)

        return self._call(start, limit=None)

    def start(self, guest: GuestIdentity, *, is_paused: bool = False) -> Domain:
        """Start a persistent domain; one that has gone meanwhile is a LibvirtError."""

        def start(libvirt: Any, connection: Any) -> Domain:
            domain = find_domain(libvirt, connection, guest)
            if domain is None:
                raise LibvirtError(f"says: {guest.label} is no longer defined")
            if is_paused:
                domain.createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED)
            else:
                domain.create()
            return _describe(domain)

        return self._call(start, limit=None)

    def persistent_domain(self, guest: GuestIdentity) -> PersistentDomain | None:
        """Return what libvirt keeps of a persistent domain; None if it has none of that name or UUID."""

        def query(libvirt: Any, connection: Any) -> PersistentDomain | None:
            domain = find_domain(libvirt, connection, guest)
            if domain is None or not domain.isPersistent():
                return None
            return PersistentDomain(
                identity=GuestIdentity(name=domain.name(), uuid=domain.UUIDString().lower()),
                xml=domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE),
                starts_with_host=bool(domain.autostart()),
                is_saved=bool(domain.hasManagedSaveImage(0)),
            )

        return self._call(query)

    def restart_definition(self, guest: GuestIdentity) -> str | None:
        """Return what a running guest would be restarted from, passwords included; None if it is not there."""

        def query(libvirt: Any, domain: Any) -> str:
            return remove_mark(str(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE | libvirt.VIR_DOMAIN_XML_SECURE)))

        return self._on_domain(guest, query)

    def live_definition(self, guest: GuestIdentity) -> str | None:
        """Return the definition of a running guest with what is true of it at the moment; None if it is not there."""
        return self._on_domain(guest, lambda _libvirt, domain: str(domain.XMLDesc(0)))

    def migratable_definition(self, guest: GuestIdentity) -> str | None:
        """Return it with the processor that its start has asked for, without the features that QEMU has added."""
        return self._on_domain(guest, lambda libvirt, domain: str(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_MIGRATABLE)))

    def running_definitions(self) -> dict[str, str]:
        """Return the definitions of all running guests as they are at the moment, by name."""

        def query(libvirt: Any, connection: Any) -> dict[str, str]:
            definitions = {}
            for domain in connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE):
                xml = call_unless_gone(libvirt, domain, lambda domain: str(domain.XMLDesc(0)))
                if xml is not None:
                    definitions[domain.name()] = xml
            return definitions

        return self._call(query)

    def agent_error(self, guest: GuestIdentity) -> str:
        """Ping a guest agent that is connected; return what libvirt says of its silence, or nothing.

        This marks the domain as tainted by custom-ga-command. Questions of libvirt's own, such as for the time, do not,
        but they wait for ever for an agent that was stopped, and hold the lock that a shutdown by the agent needs (seen
        with libvirt 9.0).
        """

        def query(libvirt: Any, domain: Any) -> str:
            libvirt_qemu = qemu_binding(domain)
            try:
                libvirt_qemu.qemuAgentCommand(domain, '{"execute":"guest-ping"}', AGENT_PING_TIMEOUT, 0)
            except libvirt.libvirtError as error:
                if error.get_error_code() in (libvirt.VIR_ERR_AGENT_UNRESPONSIVE, AGENT_COMMAND_TIMEOUT):
                    return " ".join(str(error).split())
                # Whatever else comes from the driver and not from the lock on the domain is the agent's own refusal.
                is_own = error.get_error_domain() == libvirt.VIR_FROM_QEMU
                if is_own and error.get_error_code() != libvirt.VIR_ERR_OPERATION_TIMEOUT:
                    return ""
                raise
            return ""

        return self._on_domain(guest, query, limit=AGENT_LIMIT) or ""

    def guest_time(self, guest: GuestIdentity) -> float | None:
        """Return the time of the guest's system by its agent, in seconds since 1970; None if it does not answer.

        As ``agent_error`` this does not wait for ever, and marks the domain as tainted.
        """

        def query(libvirt: Any, domain: Any) -> float | None:
            import json

            libvirt_qemu = qemu_binding(domain)
            try:
                answer = libvirt_qemu.qemuAgentCommand(domain, '{"execute":"guest-get-time"}', AGENT_PING_TIMEOUT, 0)
                return int(json.loads(answer)["return"]) / 1e9
            except (libvirt.libvirtError, ValueError, KeyError, TypeError):
                return None

        return self._on_domain(guest, query, limit=AGENT_LIMIT)

    def is_qemu_silent(self, guest: GuestIdentity) -> bool:
        """Tell whether libvirt has been waiting for an answer of a guest's QEMU for long. QEMU is not asked."""
        return bool(self._on_domain(guest, _count_unanswered_s))

    def qemu_error(self, guest: GuestIdentity) -> str:
        """Ask QEMU something through libvirt, which has just answered; return words about its silence, or nothing."""

        def query(libvirt: Any, domain: Any) -> str:
            if seconds := _count_unanswered_s(libvirt, domain):
                # One more question would only take one more of the daemon's threads.
                return f"QEMU has not answered libvirt for {seconds} s"
            # What costs QEMU least among all that libvirt passes on to it.
            domain.connect().domainListGetStats([domain], libvirt.VIR_DOMAIN_STATS_IOTHREAD, 0)
            return ""

        try:
            return self._on_domain(guest, query, limit=QEMU_LIMIT) or ""
        except LibvirtSilent:
            return "QEMU does not answer libvirt"

    def disk_errors(self, guest: GuestIdentity) -> dict[str, bool]:
        """Return the targets of the disks on which this QEMU has met an error, and for each whether its first one was
        ENOSPC; a resume clears none. A quota's EDQUOT is an error like any other to QEMU (blk_iostatus_set_err).
        """

        def query(libvirt: Any, domain: Any) -> dict[str, bool]:
            no_space = libvirt.VIR_DOMAIN_DISK_ERROR_NO_SPACE
            return {target: error == no_space for target, error in domain.diskErrors().items()}

        return self._on_domain(guest, query) or {}

    def resume_after_io_error(self, guest: GuestIdentity) -> bool:
        """Have a guest go on if an I/O error is what it stands still for; tell whether that was so."""

        def act(_libvirt: Any, domain: Any) -> bool:
            current = _describe(domain).seen
            if (current.state, current.reason) != ("paused", "ioerror"):
                return False
            domain.resume()
            return True

        return self._on_domain(guest, act) or False

    def size(self, guest: GuestIdentity) -> Size | None:
        """Return how many processors and how much memory a guest has; None if it is not there."""

        def query(_libvirt: Any, domain: Any) -> Size:
            _state, most_kib, _now_kib, cpus, _time = domain.info()
            return Size(cpus=cpus, memory_mib=-(-most_kib // 1024))

        return self._on_domain(guest, query)

    def save(self, guest: GuestIdentity, path: str, timeout: float) -> None:
        """End a guest and leave its memory in a file; a save that fails leaves the guest running."""
        self._on_domain(guest, lambda _libvirt, domain: domain.saveFlags(path, None, 0), limit=timeout)

    def saved_definition(self, path: str) -> str:
        """Return the definition in a file that ``save`` has made; LibvirtError for one that is not whole."""
        return self._call(lambda _libvirt, connection: str(connection.saveImageGetXMLDesc(path, 0)))

    def restore(self, path: str) -> None:
        """Have a guest go on from a file that ``save`` has made."""
        self._call(lambda _libvirt, connection: connection.restoreFlags(path, None, 0), limit=None)

    def shutdown(self, guest: GuestIdentity, mode: str = "acpi", limit: float = CALL_LIMIT) -> None:
        """Ask the guest to shut down, by one of SHUTDOWN_MODES.

        Pressing the power button returns at once. Asking the guest agent waits for the guest's end, and for a minute
        if it does not come (VIR_DOMAIN_QEMU_AGENT_COMMAND_SHUTDOWN); the refusal of an agent that is silent takes 5 s.
        """

        def query(libvirt: Any, domain: Any) -> None:
            domain.shutdownFlags(getattr(libvirt, f"VIR_DOMAIN_SHUTDOWN_{SHUTDOWN_MODES[mode]}"))

        self._on_domain(guest, query, limit=limit)

    def disable_restart(self, guest: GuestIdentity) -> None:
        """Have libvirt not restart a running guest after a shutdown, reboot or crash.

        Without this it does so where the definition says so. The definition of a persistent domain stays as it is.
        """

        def change(libvirt: Any, domain: Any) -> None:
            for event in ("POWEROFF", "REBOOT", "CRASH"):
                domain.setLifecycleAction(
                    getattr(libvirt, f"VIR_DOMAIN_LIFECYCLE_{event}"),
                    libvirt.VIR_DOMAIN_LIFECYCLE_ACTION_DESTROY,
                    libvirt.VIR_DOMAIN_AFFECT_LIVE,
                )

        self._on_domain(guest, change)

    def wake(self, guest: GuestIdentity) -> None:
        """Wake a guest that sleeps (S3)."""
        self._on_domain(guest, lambda _libvirt, domain: domain.pMWakeup(0))

    def destroy(self, guest: GuestIdentity, timeout: float) -> None:
        """Cut the guest's power. Libvirt sends QEMU SIGTERM, after 10 s SIGKILL, and waits up to 40 s for its end.

        With VIR_DOMAIN_DESTROY_GRACEFUL it would leave out the second: the first ten seconds are the same.
        """
        self._on_domain(guest, lambda _libvirt, domain: domain.destroy(), limit=timeout)

    def suspend(self, guest: GuestIdentity) -> None:
        """Have a guest's processors stand still."""
        self._on_domain(guest, lambda _libvirt, domain: domain.suspend())

    def resume(self, guest: GuestIdentity) -> None:
        """Have a guest's processors go on."""
        self._on_domain(guest, lambda _libvirt, domain: domain.resume())

    def has_run(self, guest: GuestIdentity, limit: float = CALL_LIMIT) -> bool:
        """Tell whether a guest was ever resumed since its paused start. This marks it as tainted by custom-monitor."""

        def query(_libvirt: Any, domain: Any) -> bool:
            libvirt_qemu = qemu_binding(domain)
            return '"prelaunch"' not in libvirt_qemu.qemuMonitorCommand(domain, '{"execute":"query-status"}', 0)

        return self._on_domain(guest, query, limit=limit) is not False

    def counters(self, guest: GuestIdentity) -> PerformanceCounters | None:
        """Return what is counted of a guest that runs; None for one that does not."""
        import time

        def query(libvirt: Any, connection: Any) -> PerformanceCounters | None:
            domain = find_domain(libvirt, connection, guest)
            if domain is None or not domain.isActive():
                return None
            wanted = libvirt.VIR_DOMAIN_STATS_CPU_TOTAL | libvirt.VIR_DOMAIN_STATS_VCPU | libvirt.VIR_DOMAIN_STATS_BLOCK
            stats = connection.domainListGetStats([domain], wanted, 0)
            return parse_counters(stats[0][1], time.monotonic()) if stats else None

        return self._call(query)


class Libvirt(LocalLibvirt, NodeQueries, ProcessorQueries, NodeFiles):
    """The hypervisor of any node, with the questions about that node."""


def _count_unanswered_s(libvirt: Any, domain: Any) -> int:
    """Return for how long QEMU has owed libvirt an answer, as virsh domcontrol does; 0 below QEMU_LIMIT."""
    state, _details, for_ms = domain.controlInfo()
    return int(for_ms // 1000) if state == libvirt.VIR_DOMAIN_CONTROL_OCCUPIED and for_ms >= QEMU_LIMIT * 1000 else 0


def _describe(domain: Any) -> Domain:
    return Domain(
        identity=GuestIdentity(name=domain.name(), uuid=domain.UUIDString().lower()),
        seen=guest_state(*domain.state()),
        is_active=bool(domain.isActive()),
        is_persistent=bool(domain.isPersistent()),
    )


NS = 1e9


def parse_counters(stats: dict[str, Any], at_s: float) -> PerformanceCounters | None:
    """Read the answer; None for one that does not count processors."""
    if "cpu.time" not in stats:
        return None
    cpus = [number for number in range(stats.get("vcpu.maximum", 0)) if f"vcpu.{number}.state" in stats]
    delays = [stats[f"vcpu.{number}.delay"] for number in cpus if f"vcpu.{number}.delay" in stats]
    disks = range(stats.get("block.count", 0))
    kinds = ("rd", "wr", "fl")
    return PerformanceCounters(
        at_s=at_s,
        cpus=len(cpus),
        cpu_s=stats["cpu.time"] / NS,
        delay_s=sum(delays) / NS if cpus and len(delays) == len(cpus) else None,
        requests=sum(stats.get(f"block.{disk}.{kind}.reqs", 0) for disk in disks for kind in kinds),
        request_s=sum(stats.get(f"block.{disk}.{kind}.times", 0) for disk in disks for kind in kinds) / NS,
    )
