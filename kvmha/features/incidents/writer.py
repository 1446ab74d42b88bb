"""Write the reports of incidents on the node that coordinates the cluster, and give them to the other nodes.

Pacemaker waits for nothing here: a service of its own does it, two minutes after the trouble began. If the coordinator
dies meanwhile, the next one finds the same trouble in its own journal, beside the death of the first. A report
whose guests still boot is completed when they answer.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterable

from kvmha import alert
from kvmha.actions.status.cluster_status import gather_status
from kvmha.alert import Alert
from kvmha.cluster.state import cluster_source, fence_trials
from kvmha.cluster.state.cluster_source import ClusterFiles
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.incidents import analysis, boots, page, store
from kvmha.features.incidents.analysis import Evidence
from kvmha.features.incidents.store import Incident
from kvmha.host import CommandError, Host, dates
from kvmha.nodes import journals, own_name
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.calls import Call, Nothing
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.problem import WELL
from kvmha.remedy import advise, with_remedy
from kvmha.store.files import INCIDENTS_LOCK
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import crm_simulate
from kvmha.tools.pacemaker.crm_mon import ClusterStatus
from kvmha.tools.systemd import cluster_log
from kvmha.tools.systemd.cluster_log import ClusterEvent

DELAY_S = 120.0
"""From the trouble to its report: most guests are back by then."""

REPEAT_S = 600.0
"""From a report to the next one about the same resource, which may fail every minute."""

POLL_S = 30.0

MAX_AGE_S = 3600.0
"""Older trouble is not reported: it was there before kvmha was installed, or while the service was off."""

EARLIER_S = 900.0
"""How long before the trouble the journals are read: a lost node is fenced later, and a drill begins earlier."""

MAX_WAIT_S = 3600.0
"""How long a fencing that is under way is waited for, and the answer of a guest."""

SHARE_TIMEOUT_S = 30.0
SHARED_S = 7 * 86_400.0
"""How long a node that was away is given a report that it has missed."""
ALERT_TIMEOUT_S = 60.0

SAVED_INPUTS = "/var/lib/pacemaker/pengine"
"""Where Pacemaker's scheduler saves the cluster as it was at each decision."""

NOT_SAVED = (
    "no predictions: Pacemaker on this node has not saved how the cluster was before, so every guest that has started "
    "since counts as away"
)


def write_due_reports(host: Host) -> tuple[Incident, ...]:
    """Write the reports that are due, if this node coordinates the cluster, and return them.

    Waits until nothing is left to report. Raises CommandError, UserError if the cluster does not answer.
    """
    written: list[Incident] = []
    lock = host.lock(INCIDENTS_LOCK.path, timeout=0.0)
    deadline = host.now() + MAX_WAIT_S
    while lock is not None:
        status = LiveCluster(host).find_status()
        if status is None or not _is_coordinator(host, status):
            break
        now = host.wall_clock()
        is_booting = _complete_reports(host, status, now)
        last, trouble = _read_unreported(host, written, now)
        if trouble:
            remaining = _find_due_time(trouble, last) - now
            if remaining > 0:
                # In steps: another node may become the coordinator, or something worse happen.
                host.sleep(min(remaining, POLL_S))
                continue
            related = analysis.select_related(trouble, DELAY_S)
            until = now if related == trouble else trouble[len(related)].at - analysis.SAME_S
            written.append(_publish(host, status, make_incident(host, status, related, until=until)))
            # If that fails, kvmha fence prove does it within a day.
            with contextlib.suppress(CommandError, UserError):
                if status.last_fencings():
                    fence_trials.record_fencings(host, fence_trials.gather_facts(host), status)
        elif (is_booting or _is_fencing(status)) and host.now() < deadline:
            host.sleep(POLL_S)
        else:
            share_reports(host, status)
            break
    host.unlock(lock)
    return tuple(written)


def list_unreported(host: Host) -> tuple[str, ...]:
    """Return the nodes and resources on which ``write_due_reports`` would report; nothing is changed."""
    status = LiveCluster(host).find_status()
    if status is None or not _is_coordinator(host, status):
        return ()
    return tuple(dict.fromkeys(event.subject for event in _read_unreported(host, (), host.wall_clock())[1]))


def _read_unreported(
    host: Host, written: Iterable[Incident], now: float
) -> tuple[Incident | None, tuple[ClusterEvent, ...]]:
    """Return the last report, and the trouble since then."""
    last = max((*written, *store.read_incidents(host)), key=lambda incident: incident.until, default=None)
    return last, _read_trouble(host, max(last.until if last is not None else 0.0, now - MAX_AGE_S))


def _is_coordinator(host: Host, status: ClusterStatus) -> bool:
    return status.coordinator == own_name(host, (node.name for node in status.nodes))


def _is_fencing(status: ClusterStatus) -> bool:
    is_pending = any(fencing.takes_power and fencing.status == "pending" for fencing in status.fencings)
    return is_pending or (status.is_fencing_on and any(node.is_unclean for node in status.nodes))


def _read_trouble(host: Host, since: float) -> tuple[ClusterEvent, ...]:
    """Return the trouble in the coordinator's own journal, which has that of all nodes."""
    done = host.run(*cluster_log.since_brief_argv(since), timeout=journals.TIMEOUT_S, ok=None)
    return _select_trouble(filter(None, map(cluster_log.parse_event, done.out.splitlines())), since)


def _select_trouble(entries: Iterable[ClusterEvent], since: float) -> tuple[ClusterEvent, ...]:
    """Return the trouble since a time, each once: several nodes tell of a fencing."""
    trouble: list[ClusterEvent] = []
    for entry in sorted(entries, key=lambda entry: entry.at):
        is_known = any(
            (known.kind, known.subject, known.node, known.operation)
            == (entry.kind, entry.subject, entry.node, entry.operation)
            and entry.at - known.at < analysis.SAME_S
            for known in trouble
        )
        if entry.kind in analysis.TROUBLE and entry.at > since and not is_known:
            trouble.append(entry)
    return tuple(trouble)


def _find_due_time(trouble: tuple[ClusterEvent, ...], last: Incident | None) -> float:
    """Return when trouble is reported: at once two minutes after it, but the same failures only every ten minutes."""
    due = trouble[0].at + DELAY_S
    is_repeated = last is not None and all(
        event.kind != cluster_log.FENCING_CONFIRMED and event.subject in last.subjects for event in trouble
    )
    return max(due, last.until + REPEAT_S) if is_repeated and last is not None else due


def _complete_reports(host: Host, status: ClusterStatus, now: float) -> bool:
    """Add to the reports the answers of their guests; tell whether one is still awaited."""
    recent = itertools.takewhile(
        lambda incident: incident.at > now - MAX_AGE_S - MAX_WAIT_S, store.read_incidents(host)
    )
    waiting = [incident for incident in recent if boots.is_waiting(incident) and now < incident.until + MAX_WAIT_S]
    if not waiting:
        return False
    access = NodeAccess(host)
    log = journals.gather_log(access, _list_members(status), min(incident.at for incident in waiting) - EARLIER_S)
    entries = tuple(filter(None, map(cluster_log.event_of, log.lines)))
    is_booting = False
    for old in waiting:
        # An earlier coordinator may have written it, by its own clock.
        ahead_s = log.offsets.get(old.node, 0.0)
        new = boots.with_answers(old, [entry.replace(at=entry.at + ahead_s) for entry in entries], now + ahead_s)
        new = new.replace(holders=(access.here,))
        if boots.is_news(old, new):
            _publish(host, status, new)
        elif [each.is_awaited for each in new.recoveries] != [each.is_awaited for each in old.recoveries]:
            with contextlib.suppress(OSError):
                store.write_incident(host, new, page.render_html(new))
            share_reports(host, status)
        is_booting |= boots.is_waiting(new)
    return is_booting


def _publish(host: Host, status: ClusterStatus, incident: Incident) -> Incident:
    """Keep a report, send it, and give it to the other nodes."""
    try:
        path = store.write_incident(host, incident, page.render_html(incident))
    except OSError as error:
        path = ""
        incident = incident.replace(notes=(*incident.notes, f"the report cannot be kept: {error.strerror}"))
    drill = f"drill {incident.drill}: " if incident.drill else ""
    where = advise(f"kvmha incidents {incident.id}") if path else ""
    alert.send(
        host,
        Alert(
            kind="incident",
            subject=incident.subjects[0],
            sentence=with_remedy(drill + incident.title, where),
            facts={"report": path, "incident": incident.id},
            report=page.render_text(incident),
            page=page.render_html(incident),
            is_detail=not any(each.is_late for each in incident.recoveries),
        ),
        seconds=ALERT_TIMEOUT_S,
    )
    share_reports(host, status)
    return incident


def make_incident(host: Host, status: ClusterStatus, trouble: tuple[ClusterEvent, ...], *, until: float) -> Incident:
    """Return the report of the trouble until a time. Raises CommandError, UserError."""
    now, protection_status = gather_status(host)
    access = NodeAccess(host)
    log = journals.gather_log(access, _list_members(status), trouble[0].at - EARLIER_S)
    entries = tuple(filter(None, map(cluster_log.event_of, log.lines)))
    first = trouble[0]
    # If the first decision of this node follows the recovery, another node was the coordinator at the time.
    starts = (each.at for each in entries if each.kind == cluster_log.START_ASKED and each.at >= first.at)
    decided_by = min(starts, default=float("inf")) + analysis.SAME_S
    before, problem = read_cluster_before(host, analysis.find_beginning(first, entries), decided_by)
    if before is not None and analysis.is_after_fencing(before, first):
        before = None
        problem = NOT_SAVED
    evidence = analysis.without_next_incident(Evidence(events=trouble, entries=entries, before=before, now=now), until)
    faults = analysis.find_faults(evidence)
    recoveries = analysis.find_recoveries(evidence, faults)
    phases = analysis.find_phases(evidence, recoveries, faults)
    subjects = tuple(dict.fromkeys(event.subject for event in trouble))
    absences = analysis.find_absences(trouble, evidence.entries)
    at = min([first.at, *(fault.at for fault in faults), *(absence.lost_at for absence in absences)])
    incident = Incident(
        id=_make_id(at, subjects[0]),
        at=at,
        until=until,
        node=access.here,
        cluster=now.cluster,
        title=analysis.make_title(trouble, recoveries, absences),
        subjects=subjects,
        drill=analysis.find_drill(log.lines, at, first.at),
        moments=analysis.find_moments(evidence, faults),
        recoveries=recoveries,
        phases=phases,
        savings=analysis.find_savings(evidence, phases, recoveries),
        level=protection_status.level,
        points=tuple(point for point in protection_status.points if point.level != WELL),
        notes=(*(f"{node}: {text}" for node, text in log.problems.items()), *([problem] if problem else [])),
        holders=(access.here,),
    )
    return boots.with_boots(incident, entries, now, host.wall_clock())


def _list_members(status: ClusterStatus) -> tuple[str, ...]:
    """Return the nodes that are online and run corosync."""
    return tuple(node.name for node in status.nodes if node.is_online and node.kind != "remote" and not node.is_guest)


def _make_id(at: float, subject: str) -> str:
    """Return a name that sorts by time and can be that of a file."""
    plain_subject = "".join(letter if letter.isalnum() or letter in "._-" else "-" for letter in subject)
    return f"{dates.format_utc(at, dates.STAMP)}-{plain_subject}"


def read_cluster_before(host: Host, at: float, until: float = float("inf")) -> tuple[ClusterSnapshot | None, str]:
    """Return the cluster as Pacemaker's scheduler was given it first between two times, and why that is not known."""
    inputs = [f"{SAVED_INPUTS}/{name}" for name in host.list_names(SAVED_INPUTS) if name.endswith(".bz2")]
    times = sorted((host.changed_at(path), path) for path in inputs)
    path = next((path for changed_at, path in times if at <= changed_at <= until), "")
    if not path:
        return None, NOT_SAVED
    try:
        with crm_simulate.temporary_folder() as folder:
            files = ClusterFiles(cib=path, corosync_conf=corosync_conf.PATH)
            source = cluster_source.load(files, host, folder)
            return source.read(source.text, "").replace(at=at), ""
    except (UserError, CommandError) as error:
        return None, f"no predictions: {error}"


# ----------------------------------------------------------- on all nodes


KEEP_REPORT = Call("incidents-keep", Incident, Nothing)


def share_reports(host: Host, status: ClusterStatus) -> None:
    """Give each node that is online the reports that it does not have; the next time, if it cannot be reached."""
    access = NodeAccess(host)
    since = host.wall_clock() - SHARED_S
    incidents = {incident.id: incident for incident in store.read_incidents(host) if incident.until > since}
    for node in _list_members(status):
        for name, incident in incidents.items():
            if node in (access.here, *incident.holders):
                continue
            held = incident.replace(holders=(*incident.holders, node))
            try:
                KEEP_REPORT.call(access, node, held, timeout=SHARE_TIMEOUT_S)
                store.write_incident(host, held, page.render_html(held))
            except (CommandError, OSError):
                break
            incidents[name] = held


@KEEP_REPORT.answered_by
def keep_report(host: Host, incident: Incident) -> Nothing:
    """Write a report that another node has made. Raises UserError, OSError."""
    if incident.id != _make_id(incident.at, incident.id.partition("-")[2]):
        raise UserError(f"not the id of an incident: {incident.id}")
    store.write_incident(host, incident, page.render_html(incident))
    return Nothing()
