"""The reports of incidents on this node: what one holds, and its files, as JSON for us and as a page for people.

The coordinator writes a report and gives it to all nodes that are online, so that it outlives its writer.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Literal

from kvmha.cluster.downtime.drill_records import Recovery
from kvmha.errors import UserError
from kvmha.policy.protection import ProtectionPoint
from kvmha.policy.protection.records import Level
from kvmha.record import MESSAGE_AS_SAID, Record, plain
from kvmha.remedy import about, advise
from kvmha.store.decoding import WrongJson, from_plain

if TYPE_CHECKING:
    from kvmha.host import Host

FOLDERS = ("/var/lib/kvmha/incidents", "/run/kvmha/incidents")
"""The second one is in memory: it is used where nothing can be written to the first, as on a full disk."""

RECORD = ".json"
PAGE = ".html"

MAX_REPORTS = 200


class IncidentMoment(Record):
    """Something that happened."""

    _json_keys = MESSAGE_AS_SAID

    at: float
    """Seconds since the epoch, on the writer's clock."""
    message: str


class Incident(Record):
    """The report of an incident. It has nothing that ``kvmha status`` and ``crm_mon`` do not show."""

    id: str
    at: float
    """When it began, in seconds since the epoch, on the clock of the node that wrote the report."""
    until: float
    """Until when the journals were read: what came later is another incident."""
    node: str
    """Who wrote it."""
    cluster: str
    title: str
    subjects: tuple[str, ...]
    """The nodes that were fenced, and the resources that failed."""
    drill: str = ""
    """The drill that was running."""
    moments: tuple[IncidentMoment, ...] = ()
    recoveries: tuple[Recovery, ...] = ()
    """Guests and addresses that were away; one that is not back has no time."""
    phases: Mapping[str, float] = {}
    """Seconds of each part of a failover, by its name."""
    savings: tuple[str, ...] = ()
    """What would have made it shorter."""
    level: Level | Literal[""] = ""
    """Of the cluster's protection, when the report was written."""
    points: tuple[ProtectionPoint, ...] = ()
    """What was not safe then."""
    notes: tuple[str, ...] = ()
    """What could not be read."""
    holders: tuple[str, ...] = ()
    """The nodes that have the report."""


def parse_incident(text: str) -> Incident:
    """Return a report from its JSON; fields of a later version are ignored. Raises ValueError."""
    try:
        return from_plain(Incident, json.loads(text))
    except WrongJson as error:
        raise ValueError(f"not a report of an incident: {error}") from None


def write_incident(host: Host, incident: Incident, page: str) -> str:
    """Write a report, and remove the oldest ones; return the path of its page. Raises OSError if no folder takes it."""
    for folder in FOLDERS:
        path = f"{folder}/{incident.id}"
        try:
            host.write(f"{path}{PAGE}", page, mode=0o600)
            host.write(f"{path}{RECORD}", json.dumps(plain(incident)), mode=0o600)
        except OSError:
            if folder == FOLDERS[-1]:
                raise
            continue
        _remove_oldest(host, folder)
        break
    return f"{path}{PAGE}"


def _remove_oldest(host: Host, folder: str) -> None:
    names = [name for name in host.list_names(folder) if name.endswith(RECORD)]
    for name in names[:-MAX_REPORTS]:
        for suffix in (RECORD, PAGE):
            host.remove(f"{folder}/{name[: -len(RECORD)]}{suffix}")


def list_paths(host: Host) -> dict[str, str]:
    """Return the path of each report's JSON by the report's id, the oldest first."""
    paths = {
        name[: -len(RECORD)]: f"{folder}/{name}"
        for folder in reversed(FOLDERS)
        for name in host.list_names(folder)
        if name.endswith(RECORD)
    }
    return dict(sorted(paths.items()))


def read_incidents(host: Host) -> Iterator[Incident]:
    """Yield all reports that can be read, the newest first."""
    for path in reversed(list_paths(host).values()):
        try:
            yield parse_incident(host.read(path))
        except (OSError, ValueError):
            continue


def read_incident(host: Host, name: str) -> Incident:
    """Return a report by its id, or by as much of its beginning as tells it from others. Raises UserError."""
    paths = list_paths(host)
    matching = [name] if name in paths else [known for known in paths if known.startswith(name)]
    if len(matching) != 1:
        problem = f"{len(matching)} incidents begin with {name}" if matching else f"no such incident: {name}"
        raise UserError(problem, advise("kvmha incidents", "lists them"))
    path = paths[matching[0]]
    try:
        return parse_incident(host.read(path))
    except (OSError, ValueError) as error:
        raise UserError(about(path, f"cannot read: {error}")) from None
