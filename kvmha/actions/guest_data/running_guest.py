"""A guest on the node that runs it, through that node's libvirt: cut its power, and find out how it has ended."""

from __future__ import annotations

import contextlib

from kvmha.actions.admission import libvirt_access
from kvmha.cluster.state.guest_identity import effective_params, read_guest_identity
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.nodes.access import NodeAccess
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.resources.virtual_domain.definition import parse_domain
from kvmha.tools.libvirt import LibvirtError, domain_log
from kvmha.tools.pacemaker.cib import Cib
from kvmha.tools.qemu import qemu_process

SHUTDOWN = "shutdown"
POWER_CUT = "power-cut"
SAVED = "saved"
CRASHED = "crashed"
UNKNOWN = "unknown"

ENDINGS = {"shutdown": SHUTDOWN, "destroyed": POWER_CUT, "saved": SAVED, "crashed": CRASHED}
"""By the reason in libvirt's log."""

DESTROY_TIMEOUT_S = 60.0


def find_identity(host: Host, live: Cib, name: str) -> GuestIdentity:
    """Return by what libvirt knows a guest, as far as its parameters and this node's files tell."""
    uuid, domain = read_guest_identity(host, live, name)
    return GuestIdentity(name=domain, uuid=uuid) if uuid else parse_domain(domain)


class RunningGuest:
    """One run of a guest."""

    def __init__(self, host: Host, live: Cib, name: str, node: str) -> None:
        self._host = host
        self._node = node
        self._uri = libvirt_access.node_uri(host, effective_params(live, name), node)
        self._identity = find_identity(host, live, name)
        self._number = None
        with contextlib.suppress(CommandError):
            libvirt = libvirt_access.connect(host, self._uri)
            domain = libvirt.domain(self._identity)
            if domain is not None:
                self._identity = domain.identity
                self._number = libvirt.number(domain.identity)

    def cut_power(self) -> None:
        """End the guest at once; one that has ended, or was started again, is left alone. Raises CommandError."""
        libvirt = libvirt_access.connect(self._host, self._uri, timeout=DESTROY_TIMEOUT_S)
        number = libvirt.number(self._identity)
        if number is None or self._number not in (None, number):
            return
        try:
            libvirt.destroy(self._identity, DESTROY_TIMEOUT_S)
        except LibvirtError:
            # It may have ended by itself just now.
            if libvirt.number(self._identity) is not None:
                raise

    def is_shutting_down(self) -> bool:
        """Tell whether a command has asked it to shut down; not if libvirt does not answer."""
        try:
            xml = libvirt_access.connect(self._host, self._uri).live_definition(self._identity)
        except CommandError:
            return False
        return bool(qemu_process.parse_shutdown_mark(xml or ""))

    def abort_migration(self) -> None:
        """Have libvirt give up a migration from this node, if there is one. Raises CommandError."""
        libvirt = libvirt_access.connect(self._host, self._uri)
        if libvirt.job(self._identity) == "migration out":
            libvirt.abort_job(self._identity)

    def query_ending(self) -> str:
        """Return how the run has ended.

        It is UNKNOWN if libvirt did not answer before.
        """
        if self._number is None:
            return UNKNOWN
        path = domain_log.log_path(self._identity.name)
        limit = libvirt_access.LIBVIRT_TIMEOUT_S
        try:
            tail = libvirt_access.connect(self._host, self._uri).read_file_tail(
                path, domain_log.TAIL_BYTES, limit=limit
            )
        except CommandError:
            return UNKNOWN
        # The next run may have begun.
        if not domain_log.parse_end_reason(tail):
            tail = tail.rpartition(domain_log.START)[0]
        ending = ENDINGS.get(domain_log.parse_end_reason(tail), UNKNOWN)
        sender = domain_log.parse_signal_sender(tail)
        return self._judge_signal(*sender) if ending == SHUTDOWN and sender is not None else ending

    def _judge_signal(self, pid: int, program: str) -> str:
        """Return the ending of a QEMU that got a signal: only libvirt's follows a shutdown of the guest."""
        if program != domain_log.UNNAMED:
            return SHUTDOWN if program.rpartition("/")[2] in domain_log.DAEMONS else POWER_CUT
        argv = ("grep", "-hs", "", *domain_log.DAEMON_PID_FILES)
        try:
            access = NodeAccess(self._host, own_name(self._host))
            daemons = access.run(self._node, *argv, timeout=libvirt_access.LIBVIRT_TIMEOUT_S, ok=None).out.split()
        except (CommandError, OSError):
            return UNKNOWN
        if not daemons:
            return UNKNOWN
        return SHUTDOWN if str(pid) in daemons else POWER_CUT
