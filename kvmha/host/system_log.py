"""Write to the systemd journal: a line for people, and the same facts in fields for programs.

Nothing here raises, and nothing waits for a log that hangs. Without a journal the line goes to syslog.
"""

from __future__ import annotations

import posix

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

FIELDS = {
    "EVENT": "the action of an agent (`start`, `stop`, `migrate_to`), or `after-migration`, `decision`, `override`, "
    "`request-fencing`, `alert`, `backup`, `snapshot`, `site`, `drill`",
    "NODE": "the node that wrote the line",
    "AGENT": "the agent that wrote it: `VirtualDomain`, `FloatingIP`, `DRBD`, or a handler of DRBD",
    "RESOURCE": "the resource, by its name in the cluster",
    "GUEST": "the guest; twice where the cluster and libvirt have different names for it",
    "TARGET": "the other node: of a migration, or the one that is fenced",
    "DECISION": "the decision's id, for `kvmha decisions` and `kvmha replay`",
    "DRILL": "a drill's id, where it begins and where it ends",
    "DURATION_MS": "milliseconds since the action began",
    "ALERT_KIND": "of an alert: its kind",
    "ALERT_SUBJECT": "of an alert: the resource, guest or node that it is about",
    "ALERT_TEXT": "of an alert: the whole message",
    "ALERT_REMEDIES": "of an alert that advises commands: its `remedies`, as JSON",
}
"""The fields, without their prefix, with what each holds."""

AGENTS = (
    "VirtualDomain",
    "FloatingIP",
    "DRBD",
    "drbd-fence-peer",
    "drbd-before-resync",
    "drbd-before-stop",
    "drbd-split-brain",
)
"""Who writes as AGENT."""

PREFIX = "KVMHA_"

JOURNAL_SOCKET = "/run/systemd/journal/socket"

SYSLOG_SOCKET = "/dev/log"

# Priorities, as in syslog(3).
WARNING = 4
INFO = 6

DAEMON = 3
"""The facility, as in syslog(3)."""

MAX_VALUE_BYTES = 32_000
"""What is longer is cut: a datagram has its limit."""

TIMEOUT_S = 1.0


def write(
    identifier: str, text: str, *, priority: int = INFO, fields: Mapping[str, str | Sequence[str]] | None = None
) -> None:
    """Write a line with fields, by their names in FIELDS; an empty one is left out."""
    entry = format_entry(identifier, text, priority=priority, fields=fields or {})
    if not _send(entry):
        _send_to_syslog(f"<{DAEMON * 8 + priority}>{identifier}[{posix.getpid()}]: {text}")


def format_entry(identifier: str, text: str, *, priority: int, fields: Mapping[str, str | Sequence[str]]) -> bytes:
    """Return an entry in the journal's own format, in which a value may have any letter
    (systemd.io/JOURNAL_NATIVE_PROTOCOL).
    """
    values: dict[str, str | Sequence[str]] = {
        "MESSAGE": text,
        "PRIORITY": str(priority),
        "SYSLOG_FACILITY": str(DAEMON),
        "SYSLOG_IDENTIFIER": identifier,
        "SYSLOG_PID": str(posix.getpid()),
        f"{PREFIX}NODE": node_name(),
        **{f"{PREFIX}{name}": value for name, value in fields.items()},
    }
    parts = []
    for name, value in values.items():
        for item in (value,) if isinstance(value, str) else value:
            if item:
                content = item.encode("utf-8", "replace")[:MAX_VALUE_BYTES]
                parts.append(b"%s\n%s%s\n" % (name.encode(), len(content).to_bytes(8, "little"), content))
    return b"".join(parts)


def node_name() -> str:
    """Return this machine's name, which is that of the node."""
    return posix.uname().nodename


def _send(entry: bytes) -> bool:
    """Send an entry to the journal; return False if it is one for syslog."""
    # The C module alone: an agent that logs has no use for the rest of socket, which takes longer than the logging.
    import _socket

    sender = _socket.socket(_socket.AF_UNIX, _socket.SOCK_DGRAM | _socket.SOCK_CLOEXEC)
    try:
        sender.settimeout(TIMEOUT_S)
        sender.sendto(entry, JOURNAL_SOCKET)
    except _socket.timeout:
        # Its daemon hangs, as on a dead disk. It reads syslog's socket as well, so that is not tried.
        return True
    except OSError:
        return False
    finally:
        sender.close()
    return True


def _send_to_syslog(line: str) -> None:
    """Send a line as syslog(3) does, which would wait for ever for a daemon that hangs. The daemon adds the time."""
    import _socket

    content = line.encode("utf-8", "replace")[:MAX_VALUE_BYTES]
    for kind, end in ((_socket.SOCK_DGRAM, b""), (_socket.SOCK_STREAM, b"\0")):
        sender = _socket.socket(_socket.AF_UNIX, kind | _socket.SOCK_CLOEXEC)
        try:
            sender.settimeout(TIMEOUT_S)
            sender.connect(SYSLOG_SOCKET)
            sender.sendall(content + end)
            return
        except OSError:
            continue
        finally:
            sender.close()
