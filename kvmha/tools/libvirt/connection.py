"""One connection to libvirt, and the ways in which it fails: the only importer of the binding.

Every call is bounded by what the caller has left, because a stopped or stuck daemon answers nothing and the binding
waits for ever. A lost connection, an answer that does not come, and a missing binding are all LibvirtUnreachable: they
say nothing about any guest.
"""

from __future__ import annotations

from kvmha import module_finder
from kvmha.host import CommandError, CommandMissing, CommandTimeout
from kvmha.tools.libvirt.traced_binding import with_trace

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    from kvmha.host import Host
    from kvmha.policy.guests.guest import GuestIdentity

    T = TypeVar("T")

CALL_LIMIT = 10.0
"""Seconds that a call which only asks may take."""


WATCH_INTERVAL = 0.5
"""Seconds between two looks at what a long call does."""


class LibvirtError(CommandError):
    """Libvirt refused; the message is its own."""

    def __init__(self, message: str) -> None:
        super().__init__(("libvirt",), message)


class LibvirtUnreachable(LibvirtError):
    """Libvirt did not answer, so nothing is known from it."""


class LibvirtSilent(LibvirtUnreachable):
    """Libvirt took a call and did not answer in time: what it was asked to do, it may still do."""


class LibvirtLost(LibvirtUnreachable):
    """The connection broke in the middle of a call: what libvirt was asked to do may have been done, or not."""


class LibvirtMissing(LibvirtUnreachable, CommandMissing):
    """The binding is not installed."""


class DirectConnection:
    """One connection to a hypervisor, made at the first question, at the URI as it is."""

    is_read_only = False
    """Whether it uses the socket that everybody on this node may use."""

    def __init__(self, host: Host, uri: str, time_left: Callable[[], float]) -> None:
        """``time_left`` tells at any time how many seconds the caller still has."""
        self._host = host
        self._uri = uri
        self._left = time_left
        self._connection: Any = None

    def _choose_uri(self) -> str:
        return self._uri

    def _on_domain(
        self, guest: GuestIdentity, act: Callable[[Any, Any], T], limit: float | None = CALL_LIMIT
    ) -> T | None:
        """Do something with an active guest; a guest that is not there is left alone."""

        def call(libvirt: Any, connection: Any) -> T | None:
            domain = find_domain(libvirt, connection, guest)
            return call_unless_gone(libvirt, domain, lambda domain: act(libvirt, domain))

        return self._call(call, limit=limit)

    def _call(
        self,
        act: Callable[[Any, Any], T],
        limit: float | None = CALL_LIMIT,
        watch: Callable[[], object] | None = None,
    ) -> T:
        """Do something with the connection; ``watch`` is called meanwhile, and must have a connection of its own."""
        timeout = self._left() if limit is None else min(limit, self._left())

        def body() -> T:
            libvirt = with_trace(self._host, binding())
            try:
                if self._connection is None:
                    open_connection = libvirt.openReadOnly if self.is_read_only else libvirt.open
                    self._connection = open_connection(self._choose_uri())
                return act(libvirt, self._connection)
            except libvirt.libvirtError as error:
                raise _translate_error(libvirt, error, self._connection) from None

        try:
            if watch is not None:
                return self._host.call_watched(body, watch, interval=WATCH_INTERVAL, what="libvirt", timeout=timeout)
            return self._host.call_with_timeout(body, what="libvirt", timeout=timeout)
        except CommandTimeout:
            # The thread of the lost call keeps the old connection for itself.
            self._connection = None
            raise LibvirtSilent(f"at {self._uri} did not answer within {timeout:.0f} s") from None
        except LibvirtUnreachable:
            self._connection = None
            raise


class Connection(DirectConnection):
    """A connection that may lead to another node: it takes another link if the usual one is dead."""

    def _choose_uri(self) -> str:
        return with_detour(self._host, self._uri)


def with_detour(host: Host, uri: str) -> str:
    """Return a URI as it is, or with its node's address on another link if the usual one is dead.

    TLS then checks that address against the certificate; those that kvmha makes name all addresses of their node.
    """
    if not uri or ":///" in uri:
        return uri
    from kvmha.tools.corosync import detour
    from kvmha.tools.libvirt import migration_uri

    address = detour.find_address(host, migration_uri.host_of(uri))
    return migration_uri.with_host(uri, address) if address else uri


def import_binding() -> None:
    """Import the binding now. Raises LibvirtMissing. Threads that would import it at one time call this before."""
    binding()


def binding() -> Any:
    """Import the binding. Raises LibvirtMissing."""
    module_finder.add_libraries()
    try:
        import libvirt
    except ImportError as error:
        remedy = "install python3-libvirt, or pip install 'kvmha[libvirt]'"
        raise LibvirtMissing(f"cannot be used: {error} ({remedy})") from None

    # The binding prints every error on standard error by default, where Pacemaker would read it as ours.
    libvirt.registerErrorHandler(lambda _context, _error: None, None)
    if not hasattr(libvirt.virConnect, "closes_aside"):
        libvirt.virConnect.__del__ = _close_in_thread(libvirt.virConnect.__del__)
        libvirt.virConnect.closes_aside = True
    return libvirt


def _close_in_thread(close: Callable[[Any], None]) -> Callable[[Any], None]:
    """Have the binding close connections in threads of their own.

    libvirt tells the other end and waits for its answer (doRemoteClose), which over a dead link never comes. Whoever
    drops the last reference, be it to an error of that connection, would wait there for ever.
    """
    import sys
    from _thread import allocate_lock, start_new_thread

    def start_closing(connection: Any, has_begun: Any) -> None:
        has_begun.release()
        close(connection)

    def close_aside(connection: Any) -> None:
        # At the end of the process the kernel closes what it has open.
        if not sys.is_finalizing():
            has_begun = allocate_lock()
            has_begun.acquire()
            start_new_thread(start_closing, (connection, has_begun))
            # Seen with Python 3.11: a thread that begins only after the interpreter has ended dies of SIGSEGV.
            has_begun.acquire()

    return close_aside


def _translate_error(libvirt: Any, error: Any, connection: Any) -> LibvirtError:
    message = " ".join(str(error).split())
    if connection is None:
        # Whatever kept it from being opened: a daemon that has no QEMU driver answers, and knows of no guest.
        return LibvirtUnreachable(f"is not reachable: {message}")
    # isAlive asks the own end of the socket only. A daemon that is there may pass on that another one is not: the
    # target of a migration is told with the very code that stands for a lost connection.
    if connection.isAlive():
        cause = parse_qemu_cause(str(error))
        return LibvirtError(f"says: {cause} ({message})" if cause else f"says: {message}")
    # virterror.h: the connection broke in the middle.
    lost = (
        libvirt.VIR_ERR_NO_CONNECT,
        libvirt.VIR_ERR_INVALID_CONN,
        libvirt.VIR_ERR_SYSTEM_ERROR,
        libvirt.VIR_ERR_RPC,
        libvirt.VIR_ERR_AUTH_UNAVAILABLE,
        # "client socket is closed" and its kin.
        libvirt.VIR_ERR_INTERNAL_ERROR,
    )
    if error.get_error_code() in lost and error.get_error_domain() in (libvirt.VIR_FROM_RPC, libvirt.VIR_FROM_REMOTE):
        return LibvirtLost(f"is not reachable: {message}")
    return LibvirtError(f"says: {message}")


def parse_qemu_cause(message: str) -> str:
    """Return QEMU's last words in libvirt's message about its end, without the option that they follow.

    libvirt puts them behind its own, a time, and an option of hundreds of characters.
    """
    import re

    parts = re.split(r"(?:\S+Z )?(?:\S*/)?(?:qemu-system-\w+|qemu-kvm|kvm): ", message)[1:]
    errors = [part for part in parts if not part.startswith(("warning: ", "info: "))]
    if not errors:
        return ""
    return " ".join(re.sub(r"(?s)^-[\w-]+ (?:\{.*\}|\S+): ", "", errors[-1]).split())


def find_domain(libvirt: Any, connection: Any, guest: GuestIdentity) -> Any:
    """Return libvirt's domain object, or None; the name alone decides only where no UUID is known."""
    try:
        return connection.lookupByUUIDString(guest.uuid) if guest.uuid else connection.lookupByName(guest.name)
    except libvirt.libvirtError as error:
        if error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN:
            return None
        raise


def call_unless_gone(libvirt: Any, domain: Any, call: Callable[[Any], T]) -> T | None:
    """Return the answer about a domain, or None without one. A transient domain can go between any two calls."""
    try:
        return None if domain is None else call(domain)
    except libvirt.libvirtError as error:
        if error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN:
            return None
        raise
