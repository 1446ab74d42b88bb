"""Reach a guest's serial console or its screen from any node. No port is opened for that, on any address."""

from __future__ import annotations

import contextlib
import os
import socket
import threading
from collections.abc import Callable

from kvmha.actions.admission import libvirt_access
from kvmha.actions.admission.author import find_author
from kvmha.actions.guest_config import failures
from kvmha.actions.guest_config.change import find_guest
from kvmha.actions.guest_data.running_guest import find_identity
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests import console_holder
from kvmha.host import CommandError, CommandFailed, Host
from kvmha.host.interruption import Interruptible
from kvmha.nodes.access import UNREACHED, NodeAccess
from kvmha.nodes.calls import Call, CallError, Nothing, refuse_old_nodes
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.record import Record
from kvmha.remedy import about, advise
from kvmha.resources.virtual_domain import started_domains
from kvmha.store.files import SCREENS
from kvmha.tools.domain import parse_tree
from kvmha.tools.libvirt.consoles import Screens, console_argv
from kvmha.tools.pacemaker.cib import Document
from kvmha.tools.qemu import qemu_process

# What the guest's node is to do: attach the terminal, pass on the bytes of VNC, or only see that it could.
SERIAL = "serial"
SCREEN = "screen"
CHECK = "check"

CHUNK_BYTES = 1 << 16

CHECK_TIMEOUT_S = 60.0


class ConsoleRequest(Record):
    """The arguments of ``open_here``."""

    guest: str
    kind: str
    takes_over: bool = False


OPEN_CONSOLE = Call("guest-console", ConsoleRequest, Nothing)


def open_console(host: Host, name: str, kind: str, *, stdio: int | None = None, takes_over: bool = False) -> int:
    """Connect standard input and output, or that descriptor, with a guest until one side ends; return the exit code.

    Raises UserError, CommandError.
    """
    access, node = _find_node(host, name)
    if kind == SERIAL and not os.isatty(0):
        raise UserError(about(name, "its console needs a terminal (over ssh, use ssh -t)"))
    if kind == SCREEN and stdio is None and os.isatty(1):
        raise UserError(
            "--stdio: only for programs", "to see the screen, run " + advise(f"kvmha guest console {name} --vnc")
        )
    if node == access.here and stdio is None:
        return open_here(host, name, kind, takes_over=takes_over)
    refuse_old_nodes(access, [node])
    command = OPEN_CONSOLE.format_command(ConsoleRequest(guest=name, kind=kind, takes_over=takes_over))
    if kind == SERIAL:
        variables = [f"SUDO_USER={find_author(host).name}"]
        if os.environ.get(console_holder.REPORT_TAKEN):
            variables.append(f"{console_holder.REPORT_TAKEN}=1")
        code = access.run_in_terminal(node, "env", *variables, *command)
    else:
        code = host.run_interactive(*access.argv(node, *command), stdio=stdio)
    if code == UNREACHED:
        raise _unreached_error(node)
    return code


def _unreached_error(node: str) -> CommandError:
    return CommandError((f"{node}:",), "cannot log in as root, or the connection broke (run the command there)")


def _find_node(host: Host, name: str) -> tuple[NodeAccess, str]:
    """Return the way to the nodes, and the one that runs a guest. Raises UserError."""
    if _find_copy(host, name) is not None:
        return NodeAccess(host, host.name()), host.name()
    live = LiveCluster(host).require()
    if _find_first_boot(host, live.document, name) is not None:
        return NodeAccess(host, host.name()), host.name()
    find_guest(live.records, name)
    seen = live.status.resource(name)
    if seen is None or not seen.nodes:
        raise UserError(about(name, "does not run"), advise(f"kvmha guest start {name}", "starts it"))
    return live.access, failures.find_node(live.root, seen)


def _find_copy(host: Host, name: str) -> GuestIdentity | None:
    """Return the copy of that name that ``kvmha guest try`` runs on this node; no cluster knows it."""
    guest = qemu_process.complete_identity(host, GuestIdentity(name=name)) if name.endswith("-try") else None
    return guest if guest is not None and guest.is_proof else None


def _find_first_boot(host: Host, live: Document, name: str) -> GuestIdentity | None:
    """Return a guest that runs on this node before the cluster has it, as while its system is installed."""
    if live.records.resource(name) is not None:
        return None
    guest = qemu_process.complete_identity(host, GuestIdentity(name=name))
    return guest if guest.uuid else None


def open_here(host: Host, name: str, kind: str, *, takes_over: bool = False) -> int:
    """Do as ``open_console`` with a guest of this node."""
    started = started_domains.read(host, name)
    guest = started.guest if started is not None else _find_copy(host, name)
    if guest is None:
        live = LiveCluster(host).require().document
        guest = _find_first_boot(host, live, name) or find_identity(host, live.records, name)
    libvirt = libvirt_access.connect(host)
    domain = libvirt.domain(guest)
    xml = libvirt.live_definition(guest) if domain is not None and domain.is_active else None
    if domain is None or not xml:
        raise UserError(about(name, f"does not run on {host.name()} at the moment"), "see " + advise("kvmha status"))
    if kind == SERIAL:
        _refuse_no_console(name, xml)
        uuid = domain.identity.uuid
        with console_holder.holding(host, name, uuid, takes_over=takes_over):
            return host.run_interactive(*console_argv(libvirt_access.LIBVIRT_URI, uuid, takes_over=takes_over))
    index = find_screen(name, xml)
    if kind == SCREEN:
        screens = Screens(host, libvirt_access.LIBVIRT_URI, lambda: libvirt_access.LIBVIRT_TIMEOUT_S)
        with socket.socket(fileno=screens.open_screen(domain.identity, index)) as screen:
            relay(screen, 0, 1)
    return 0


def list_consoles(xml: str) -> tuple[str, ...]:
    """Return which of SCREEN and SERIAL a definition has; both where it is not known."""
    try:
        root = parse_tree(xml)
    except ValueError:
        return SCREEN, SERIAL
    paths = {SCREEN: ("graphics[@type='vnc']",), SERIAL: ("console[@type='pty']", "serial[@type='pty']")}
    return tuple(kind for kind in paths if any(root.find(f"devices/{path}") is not None for path in paths[kind]))


def _refuse_no_console(name: str, xml: str) -> None:
    """Raise UserError unless libvirt can attach a terminal; it shows a running guest's first serial port as console."""
    console = parse_tree(xml).find("devices/console")
    if console is None:
        remedy = "use --vnc, or add a port with " + advise(f"kvmha guest set {name} -- --add-device --serial pty")
        raise UserError(about(name, "has no serial port"), remedy)
    if console.get("type") != "pty":
        raise UserError(about(name, f"its serial port is of the type {console.get('type')} (expected pty)"))


def find_screen(name: str, xml: str) -> int:
    """Return the place of a guest's VNC among its displays. Raises UserError."""
    kinds = [graphics.get("type", "") for graphics in parse_tree(xml).findall("devices/graphics")]
    if "vnc" not in kinds:
        problem = f"has no screen of the type VNC, only {', '.join(kinds)}" if kinds else "has no screen"
        raise UserError(
            about(name, problem),
            advise(f"kvmha guest set {name} -- --add-device --graphics vnc,listen=none", "adds one"),
        )
    return kinds.index("vnc")


def relay(screen: socket.socket, source: int, sink: int) -> None:
    """Pass bytes both ways between a socket and two descriptors, until the socket's other end closes it."""

    def send() -> None:
        with contextlib.suppress(OSError):
            while data := os.read(source, CHUNK_BYTES):
                screen.sendall(data)
        with contextlib.suppress(OSError):
            screen.shutdown(socket.SHUT_WR)

    screen.setblocking(True)
    threading.Thread(target=send, daemon=True).start()
    with contextlib.suppress(ConnectionError):
        while data := screen.recv(CHUNK_BYTES):
            while data:
                data = data[os.write(sink, data) :]


def serve_screen(host: Host, name: str, announce: Callable[[str], None], warn: Callable[[str], None]) -> None:
    """Offer a guest's screen at a socket that only root can open, until a signal comes; ``announce`` gets its path.

    Each viewer is led to the node that runs the guest at that moment. Raises UserError, CommandError.
    """
    access, node = _find_node(host, name)
    try:
        OPEN_CONSOLE.call(access, node, ConsoleRequest(guest=name, kind=CHECK), timeout=CHECK_TIMEOUT_S)
    except CallError as error:
        raise UserError(str(error)) from None
    except CommandFailed as error:
        raise (_unreached_error(node) if error.done.rc == UNREACHED else error) from None
    # The path of a socket has 107 bytes at most.
    path = f"{SCREENS.path}/{name if len(name) < 80 else os.getpid()}"
    os.makedirs(SCREENS.path, mode=0o700, exist_ok=True)
    lock = host.lock(f"{SCREENS.path}/.{name}.lock", timeout=0.0)
    if lock is None:
        raise UserError(
            about(name, f"another command offers its screen on this node (connect to {path}, or end that command)")
        )
    try:
        host.remove(path)
        with Interruptible(), contextlib.suppress(KeyboardInterrupt), socket.socket(socket.AF_UNIX) as listener:
            listener.bind(path)
            listener.listen()
            announce(path)
            while True:
                threading.Thread(
                    target=_serve_viewer, args=(host, name, listener.accept()[0], warn), daemon=True
                ).start()
    finally:
        host.remove(path)
        host.unlock(lock)


def _serve_viewer(host: Host, name: str, viewer: socket.socket, warn: Callable[[str], None]) -> None:
    with viewer:
        try:
            open_console(host, name, SCREEN, stdio=viewer.fileno())
        except (UserError, CommandError) as error:
            warn(f"kvmha: {error}")
