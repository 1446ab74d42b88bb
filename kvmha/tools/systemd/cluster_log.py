"""The journal of a node: what kvmha, Pacemaker, corosync and libvirt write to it, and the events of a lost node in it.

The sentences are those of Pacemaker 2.1 (Debian 12) and 3.0 (Debian 13), and of corosync 3.1; the recorded ones lie
with the contract tests.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

from kvmha.host import system_log
from kvmha.record import Record

ARGV = (
    "journalctl",
    "--follow",
    "--lines=0",
    "--output=json",
    "--no-pager",
    "--identifier=corosync",
    "--identifier=pacemaker-controld",
    "--identifier=pacemaker-fenced",
)


def since_argv(at: float, guests: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the command that prints what was written from a time on, in seconds since the epoch (journalctl(1)).

    Beside the cluster's daemons, it prints what our agents logged about these guests.
    """
    agent_options = (f"--identifier=VirtualDomain({name})" for name in guests)
    options = (option for option in ARGV[1:] if option not in ("--follow", "--lines=0"))
    return ("journalctl", f"--since=@{at:.3f}", *options, "--identifier=pacemaker-schedulerd", *agent_options)


def since_brief_argv(at: float, guests: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the same with the fields alone that are read here: for the journal of days."""
    return (*since_argv(at, guests), "--output-fields=MESSAGE,SYSLOG_IDENTIFIER")


def kernel_argv(at: float) -> tuple[str, ...]:
    """Return the command that prints what the kernel wrote from a time on, in all boots."""
    return ("journalctl", f"--since=@{at:.3f}", "--output=cat", "--no-pager", "_TRANSPORT=kernel")


def count_resynced_kib(kernel_log: str) -> int:
    """Return how much DRBD has begun to copy to this node (drbd_start_resync in DRBD 8.4 and 9)."""
    return sum(map(int, re.findall(r"Began resync as (?:Paused)?SyncT\w* \(will sync (\d+) KB", kernel_log)))


def find_migrated(lines: Iterable[LogLine]) -> set[str]:
    """Return the resources whose migration a node's controller has begun."""
    return {name for line in lines for name in re.findall(r"\bmigrate_to operation for (\S+)", line.text)}


DAEMONS = (
    "corosync",
    "corosync-qdevice",
    "pacemakerd",
    "pacemaker-attrd",
    "pacemaker-based",
    "pacemaker-controld",
    "pacemaker-execd",
    "pacemaker-fenced",
    "pacemaker-schedulerd",
    "pacemaker-remoted",
    "sbd",
    "libvirtd",
    "virtqemud",
    "virtlogd",
    "virtlockd",
    "virtnetworkd",
    "virtproxyd",
    "virtstoraged",
    "kvmha",
)
"""By which names the daemons of a cluster node write to the journal, and the commands of kvmha."""

UNITS = ("corosync", "pacemaker", "sbd", "libvirtd", "virtqemud", "kvmha-exporter", "kvmha-collector")
"""Services of which systemd's own words count: that one has started, or was killed."""

MAX_LINES = 20_000
"""Lines that are read of one node, the newest ones."""


def all_argv(at: float) -> tuple[str, ...]:
    """Return the command that prints what kvmha, the cluster's daemons and libvirt wrote since a time.

    Agents write under a name of their own for each resource. They have the field KVMHA_AGENT, and those of earlier
    versions are children of Pacemaker.
    """
    fields = ("MESSAGE", "SYSLOG_IDENTIFIER", "PRIORITY", *(f"{system_log.PREFIX}{name}" for name in system_log.FIELDS))
    alternatives = (
        [f"SYSLOG_IDENTIFIER={name}" for name in DAEMONS],
        [f"UNIT={name}.service" for name in UNITS],
        [f"{system_log.PREFIX}AGENT={name}" for name in system_log.AGENTS],
        ["_SYSTEMD_UNIT=pacemaker.service"],
    )
    matches = [word for matches in alternatives for word in ("+", *matches)][1:]
    return (
        # Without --all a message of more than 4096 bytes is null.
        "journalctl",
        f"--since=@{at:.3f}",
        f"--lines={MAX_LINES}",
        "--output=json",
        "--all",
        "--no-pager",
        f"--output-fields={','.join(fields)}",
        *matches,
    )


LOST = "lost"
DECIDED = "decided"
FENCING_ASKED = "fencing asked"
FENCING_CONFIRMED = "fencing confirmed"
START_ASKED = "start asked"
STARTED = "started"
AGENT_STARTED = "agent done"
FENCING_FAILED = "fencing failed"
OPERATION_FAILED = "operation failed"
RESULT = "result"
RETURNED = "returned"
QUORUM_LOST = "quorum lost"
QUORUM_BACK = "quorum back"
STOP_ASKED = "stop asked"
ANSWERED = "answered"
NOT_ASKED = "not asked"


class LogLine(Record):
    """One line of a journal."""

    at: float
    """Seconds since the epoch, as the journal received it."""
    by: str
    """Who wrote it: the identifier of syslog."""
    text: str
    node: str = ""
    priority: int | None = None
    """0 (emergency) to 7 (debug), as in syslog(3)."""
    fields: Mapping[str, str | tuple[str, ...]] = {}
    """The fields that kvmha has logged, by their names without the prefix (system_log.FIELDS)."""

    def is_about(self, names: Iterable[str]) -> bool:
        """Tell whether the line is about something that has one of these names: by its fields, or as a word in it.

        The name of an operation begins with that of its resource: web1_start_0.
        """
        values = [self.fields.get(name, "") for name in ("GUEST", "RESOURCE", "ALERT_SUBJECT")]
        lists = ((value,) if isinstance(value, str) else value for value in values)
        named = {item for items in lists for item in items}
        pattern = "|".join(re.escape(name) for name in names)
        word = rf"(?<![\w.-])(?:{pattern})(?:_[a-z]+(?:_(?:to|from))?_\d+)?(?![\w-]|\.\w)"
        return bool(named & set(names) or re.search(word, f"{self.by} {self.text}"))


class ClusterEvent(Record):
    """One event of the cluster."""

    at: float
    """Seconds since the epoch, as the journal received it."""
    kind: str
    subject: str
    """The node that was lost or fenced, or the resource that starts; empty where the sentence names none."""
    node: str = ""
    """Where it starts, or has failed; of quorum, who says so."""
    text: str = ""
    operation: str = ""
    """What has failed: monitor, migrate_to."""
    interval_ms: int = 0
    """Of a recurring monitor."""
    reason: str = ""
    awaited: str = ""
    """Of a guest's start and of its first answer: ``service`` or ``guest agent``; empty if it has neither."""
    boot_s: float = 0.0
    """From the start to that answer."""


_SENTENCES = (
    # corosync notices first, and cannot say yet who it is.
    (LOST, re.compile(r"token timed out|A processor failed, forming new configuration")),
    (LOST, re.compile(r"Node (?P<subject>\S+) state is now lost")),
    (DECIDED, re.compile(r"Cluster node (?P<subject>\S+) will be fenced\b")),
    (FENCING_ASKED,
     re.compile(r"Requesting (?:peer )?fencing \((?:reboot|off)\) (?:of|targeting) (?:node )?(?P<subject>\S+)")),
    (FENCING_CONFIRMED, re.compile(r"Operation '(?:reboot|off)' targeting (?P<subject>\S+) by .*: (?:OK|complete)\b")),
    # Until 3.0.0 the coordinator, and since 3.0.1 it for another node alone; the node itself says it in all of them.
    (START_ASKED, re.compile(r"Initiating start operation (?P<subject>\S+)_start_0 (?:locally )?on (?P<node>\S+)")),
    (START_ASKED, re.compile(r"Asking \S+ to execute (?P<subject>\S+)_start_0 on (?P<node>\S+)")),
    (START_ASKED,
     re.compile(r"Requesting local execution of start operation for (?P<subject>\S+) on (?P<node>\S+)")),
    (STARTED, re.compile(r"Result of start operation for (?P<subject>\S+) on (?P<node>\S+): (?:ok|OK)\b")),
)  # fmt: skip

_TROUBLE = (
    (FENCING_FAILED,
     re.compile(r"Operation '(?:reboot|off)' targeting (?P<subject>\S+) by [^:]+: "
                r"(?!(?:OK|complete|Result arrived)\b)(?P<reason>.+)")),
    # The coordinator says so of every node. A probe that finds the resource running has not failed.
    (OPERATION_FAILED,
     re.compile(r"action \d+ \((?!\S+_monitor_0 on \S+: expected '[^']*' but got '(?i:ok|promoted|degraded))"
                r"(?P<subject>\S+?)_(?P<operation>migrate_to|migrate_from|[a-z]+)_(?P<interval_ms>\d+) on "
                r"(?P<node>\S+)\): expected '[^']*' but got '(?P<reason>[^']*)'")),
    # The node itself, and it has the agent's exit reason.
    (RESULT,
     re.compile(r"Result of (?P<operation>\w+) operation for (?P<subject>\S+) on (?P<node>\S+): "
                r"(?!(?:ok|OK)\b)(?P<reason>.+)")),
    (STOP_ASKED, re.compile(r"Requesting local execution of stop operation for (?P<subject>\S+) on (?P<node>\S+)")),
    (RETURNED, re.compile(r"Node (?P<subject>\S+) state is now member")),
    (QUORUM_LOST, re.compile(r"\bQuorum lost\b")),
    (QUORUM_BACK, re.compile(r"\bQuorum acquired\b")),
)  # fmt: skip
"""What a drill does not need: failures, stops, the return of a node, and quorum."""

_AGENT = re.compile(r"VirtualDomain\((?P<subject>.+)\)")
"""The name by which our agent of a guest writes to the journal."""

_AGENT_SENTENCES = (
    (AGENT_STARTED, re.compile(r"started .*?(?:; waiting for its (?P<awaited>service|guest agent))?")),
    (ANSWERED, re.compile(r"its (?P<awaited>service|guest agent) answers (?P<boot_s>\d+\.\d) s after the start")),
    (NOT_ASKED, re.compile(r"its (?P<awaited>service|guest agent) is no longer awaited: .*")),
)


def parse_line(line: str) -> LogLine | None:
    """Return one line of the journal's JSON; None if it cannot be parsed."""
    try:
        fields = json.loads(line)
        message = fields["MESSAGE"]
        at = int(fields["__REALTIME_TIMESTAMP"]) / 1e6
    except (ValueError, KeyError, TypeError):
        return None
    # A message that is not clean UTF-8 comes as a list of bytes (systemd.journal-fields(7)).
    if isinstance(message, list):
        message = bytes(message).decode("utf-8", "replace")
    if not isinstance(message, str):
        return None
    priority = str(fields.get("PRIORITY", ""))
    return LogLine(
        at=at,
        by=str(fields.get("SYSLOG_IDENTIFIER", "")),
        text=message,
        priority=int(priority) if priority.isdecimal() else None,
        fields={
            name.removeprefix(system_log.PREFIX): tuple(value) if isinstance(value, list) else str(value)
            for name, value in fields.items()
            if name.startswith(system_log.PREFIX)
        },
    )


def parse_event(line: str) -> ClusterEvent | None:
    """Return the event in one line of the journal's JSON, or None for a line that tells none of those above."""
    log_line = parse_line(line)
    return event_of(log_line) if log_line is not None else None


def _agent_event_of(line: LogLine, guest: str) -> ClusterEvent | None:
    for kind, sentence in _AGENT_SENTENCES:
        if match := sentence.fullmatch(line.text):
            boot_s = float(match.groupdict().get("boot_s", 0.0))
            awaited = match["awaited"] or ""
            return ClusterEvent(at=line.at, kind=kind, subject=guest, text=line.text, awaited=awaited, boot_s=boot_s)
    return None


def event_of(line: LogLine) -> ClusterEvent | None:
    """Return the event that a line tells, or None."""
    agent = _AGENT.fullmatch(line.by)
    if agent is not None:
        return _agent_event_of(line, agent["subject"])
    for kind, sentence in (*_SENTENCES, *_TROUBLE):
        match = sentence.search(line.text)
        # The fencer says so of a node whose fencer has ended, too; the controller, of a node that is gone.
        if match and not (kind in (LOST, RETURNED) and line.by == "pacemaker-fenced"):
            parts: dict[str, Any] = {name: value or "" for name, value in match.groupdict().items()}
            interval_ms = int(parts.pop("interval_ms", 0))
            if kind in (QUORUM_LOST, QUORUM_BACK):
                parts["node"] = line.node
            return ClusterEvent(
                **{"subject": "", **parts}, at=line.at, kind=kind, text=line.text, interval_ms=interval_ms
            )
    return None
