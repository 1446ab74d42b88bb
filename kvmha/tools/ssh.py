"""ssh: a command on another node, where the administrator has set that up."""

from __future__ import annotations

import shlex

from kvmha.host import CommandError, Host

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Final, Literal

    Unreached = Literal["silent", "unknown name", "refuses"]

CONNECT_LIMIT = 5
"""Seconds to reach the other node."""

BUSY_LIMIT = 30
"""Seconds for the greeting of a node that has taken the connection, and so is there."""

IDLE_LIMIT = 30
"""Seconds after which a shared connection that nobody uses ends by itself."""

UNREACHED = 255
"""ssh's exit code where it could not connect or log in (ssh(1))."""

NOT_FOUND = 127
"""The exit code of a shell that does not find the command."""


def argv(node: str, *command: str) -> tuple[str, ...]:
    """Run a command on a node as root; a password, or a key that is not known yet, is never asked for."""
    return (
        "ssh",
        "-o",
        "BatchMode=yes",
        "-o",
        f"ConnectTimeout={CONNECT_LIMIT}",
        "-o",
        "ServerAliveInterval=5",
        "-l",
        "root",
        node,
        shlex.join(command),
    )


def parse_argv(command: tuple[str, ...]) -> tuple[str, tuple[str, ...]]:
    """Return the node and the command in a command line of ``argv``; of any other, no node and that line itself."""
    start = _find_command(command)
    if not start:
        return "", command
    try:
        return command[start - 1], (*shlex.split(command[start]), *command[start + 1 :])
    except ValueError:
        return "", command


def with_launcher(command: tuple[str, ...], *launcher: str) -> tuple[str, ...]:
    """Return a command line of ``argv`` with words before its command."""
    start = _find_command(command)
    return (*command[:start], f"{shlex.join(launcher)} {command[start]}", *command[start + 1 :])


def _find_command(command: tuple[str, ...]) -> int:
    """Return the position of the command in a command line of ``argv``; 0 for any other."""
    is_ours = command[0] == "ssh" and "BatchMode=yes" in command and "-l" in command[:-3]
    return command.index("-l") + 3 if is_ours else 0


def with_master(command: tuple[str, ...], prefix: str) -> tuple[str, ...]:
    """Return a command line of ``argv`` that uses the connection of an earlier one with this prefix, or leaves its own.

    The master of a connection has a session of its own and none of our descriptors; its socket is the prefix and a hash
    of the destination. If it is gone, is full, or gives up a silent node (in 20 s at most), ssh connects anew
    (muxclient in OpenSSH's mux.c). The socket's folder has to exist.
    """
    options = ("-o", "ControlMaster=auto", "-o", f"ControlPath={prefix}%C", "-o", f"ControlPersist={IDLE_LIMIT}")
    return ("ssh", *options, *command[1:])


def with_address(command: tuple[str, ...], address: str, known_as: str) -> tuple[str, ...]:
    """Return a command line of ``argv`` that connects to another address, and expects the key of the usual one."""
    return ("ssh", "-o", f"HostName={address}", "-o", f"HostKeyAlias={known_as}", *command[1:])


def end_master_argv(socket: str) -> tuple[str, ...]:
    """Return the command that ends a master, without a word to its node."""
    return ("ssh", "-O", "exit", "-S", socket, "master")


def with_terminal(command: tuple[str, ...]) -> tuple[str, ...]:
    """Return a command line of ``argv`` whose command gets a terminal, and every key; one without ssh stays."""
    return command if command[0] != "ssh" else ("ssh", "-t", "-e", "none", *command[1:])


def format_address(name: str, port: str) -> str:
    """Return a host, which need not be a node, with its port as ``argv`` takes it."""
    return f"ssh://{f'[{name}]' if ':' in name else name}{f':{port}' if port else ''}"


def with_socket(command: tuple[str, ...], here: str, there: str) -> tuple[str, ...]:
    """Return a command line of ``argv`` that forwards a socket to the command's own.

    The command gets a terminal, as only then does it end with the connection.
    """
    return ("ssh", "-tt", "-o", "ControlPath=none", "-L", f"{here}:{there}", *command[1:])


def with_connect_timeout(command: tuple[str, ...], seconds: int) -> tuple[str, ...]:
    """Return a command line of ``argv`` that waits this long for its node; one without ssh stays as it is."""
    if command[0] != "ssh":
        return command
    return tuple(f"ConnectTimeout={seconds}" if word == f"ConnectTimeout={CONNECT_LIMIT}" else word for word in command)


SILENT: Final = "silent"
UNKNOWN_NAME: Final = "unknown name"
REFUSES: Final = "refuses"


def judge_unreached(errors: str) -> Unreached:
    """Return what the words of an ssh that ended with UNREACHED show of the host: only SILENT fits one that is off.

    Behind a ProxyJump the host's address is UNKNOWN to ssh, and the reason is in a line before (OpenSSH 9.2).
    """
    if "Could not resolve hostname" in errors or "Name or service not known" in errors:
        return UNKNOWN_NAME
    silences = ("Connection timed out", "No route to host", "Network is unreachable", "Host is down")
    lines = (line for line in errors.splitlines() if "connect to host" in line or "connect failed" in line)
    is_silent = any(line.strip().endswith(silences) for line in lines) or "UNKNOWN port 65535 timed out" in errors
    return SILENT if is_silent else REFUSES


def is_busy(errors: str) -> bool:
    """Tell whether the host took the connection, and its sshd did not greet in time. No command has begun then.

    ConnectTimeout counts for both (kex_exchange_identification in OpenSSH's kex.c).
    """
    return "timed out during banner exchange" in errors and judge_unreached(errors) != SILENT


def resolve_address(host: Host, name: str) -> str:
    """Return the host name or address that ssh connects to for a name; empty where it takes a way round.

    The name may be an alias that only ssh knows (ssh_config(5): Host, HostName). ``ssh -G`` connects to nobody.
    """
    try:
        output = host.run("ssh", "-G", name, timeout=CONNECT_LIMIT).out
    except CommandError:
        return name
    settings = dict(line.partition(" ")[::2] for line in output.splitlines())
    if any(settings.get(way, "none") != "none" for way in ("proxycommand", "proxyjump")):
        return ""
    return settings.get("hostname", name)
