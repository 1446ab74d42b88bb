"""The reports of incidents on this node: what one holds, and its files, as JSON for us and as a page for people.

The coordinator writes a report and gives it to all nodes that are online, so that it outlives its writer.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Literal

from kvmha.cluster.downtime.drill_records import Recovery
from kvmha.errors import UserError, cannot_read
from kvmha.problem import Level, Problem
from kvmha.record import MESSAGE_AS_SAID, Record
from kvmha.remedy import advise
from kvmha.store.file_row import File
from kvmha.store.files import INCIDENTS, SPARE_INCIDENTS

if TYPE_CHECKING:
    from kvmha.host import Host

FOLDERS = (INCIDENTS, SPARE_INCIDENTS)
"""The second one is in memory: it is used where nothing can be written to the first, as on a full disk."""

PAGE = ".html"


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
    points: tuple[Problem, ...] = ()
    """What was not safe then."""
    notes: tuple[str, ...] = ()
    """What could not be read."""
    holders: tuple[str, ...] = ()
    """The nodes that have the report."""


def write_incident(host: Host, incident: Incident, page: str) -> str:
    """Write a report, and remove the oldest ones; return the path of its page. Raises OSError if no folder takes it."""
    for folder in FOLDERS:
        path = f"{folder.path}/{incident.id}{PAGE}"
        try:
            host.write(path, page, mode=0o600)
            folder.entry(incident.id).write(host, incident)
        except OSError:
            if folder == FOLDERS[-1]:
                raise
            continue
        folder.prune(host, PAGE)
        break
    return path


def _list_files(host: Host) -> dict[str, File]:
    files = {name: folder.entry(name) for folder in reversed(FOLDERS) for name in folder.list_entries(host)}
    return dict(sorted(files.items()))


def read_incidents(host: Host) -> Iterator[Incident]:
    """Yield all reports that can be read, the newest first."""
    return filter(None, (file.read(host, Incident) for file in reversed(_list_files(host).values())))


def read_incident(host: Host, name: str) -> Incident:
    """Return a report by its id, or by as much of its beginning as tells it from others. Raises UserError."""
    files = _list_files(host)
    matching = [name] if name in files else [known for known in files if known.startswith(name)]
    if len(matching) != 1:
        problem = f"{len(matching)} incidents begin with {name}" if matching else f"no such incident: {name}"
        raise UserError(problem, advise("kvmha incidents", "lists them"))
    file = files[matching[0]]
    try:
        return file.parse(host.read(file.path), Incident)
    except OSError as error:
        raise cannot_read(file.path, error) from None
