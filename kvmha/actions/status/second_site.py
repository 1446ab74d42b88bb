"""The second site in the status, from this site's records: the other is not asked, so its loss holds nothing up."""

from __future__ import annotations

from collections.abc import Iterable

from kvmha.actions.command_frame import unfinished
from kvmha.cluster.description import site_yaml
from kvmha.cluster.state import cluster_source, site_state
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import CommandError, Host
from kvmha.policy.protection import ProtectionStatus
from kvmha.policy.sites import site_status
from kvmha.policy.sites.site import SiteSettings
from kvmha.policy.sites.site_status import SiteStatus
from kvmha.policy.sites.site_switch import Watch
from kvmha.problem import UNKNOWN, Problem
from kvmha.store.blocks import ABSENCES
from kvmha.store.files import SITE_YAML
from kvmha.tools.pacemaker import absences, cib
from kvmha.tools.pacemaker.cib import kept_stopped, own_properties, site_records
from kvmha.tools.pacemaker.cib.target_role import LEAVING
from kvmha.tools.pacemaker.pacemaker_errors import no_answer_error

NOT_SET_UP = f"no second site is set up (add the section site to cluster.yaml, or write {SITE_YAML.path})"


def gather_site(host: Host) -> SiteStatus:
    """Return the status of this site, be it a single machine, a standby or the guests' home. Raises UserError."""
    if SITE_YAML.exists(host):
        return read_machine(host)
    try:
        document = LiveCluster(host).document
        described, problems = cluster_source.read_applied_description(document.records)
        described = described or cluster_source.read_node_description(host, document.root)[0]
        if described is None or described.site is None:
            raise UserError(problems[0] if described is None and problems else NOT_SET_UP)
        seen = LiveCluster(host).find_status() if described.site.standby else None
    except CommandError as error:
        raise no_answer_error(error, f"run it on a node; a single machine needs {SITE_YAML.path}") from None
    resources = seen.resources if seen else ()
    running = (resource.name for resource in resources if resource.nodes)
    return _judge_cluster(described.site, document, running, host.wall_clock(), site_state.read_watch(host))


def read_machine(host: Host) -> SiteStatus:
    """Return the status of a single machine that stands by. Raises UserError."""
    settings = site_yaml.read(host).site
    state = site_state.read_machine_state(host)
    return site_status.judge_standby(settings, state, now=host.wall_clock())


def with_site(
    status: ProtectionStatus, settings: SiteSettings, document: cib.Document, *, now: float, watch: Watch | None
) -> ProtectionStatus:
    """Return the status of a cluster with its site, and with the guests that are away shown so."""
    try:
        site = _judge_cluster(settings, document, (guest.name for guest in status.guests if guest.nodes), now, watch)
    except UserError as error:
        point = Problem(code=site_status.POINT, level=UNKNOWN, said=str(error))
        return status.replace(points=(*status.points, point))
    guests = tuple(
        guest.replace(state="away", run_state="away", said=f"away at {site.standby}")
        if guest.name in site.away
        else guest
        for guest in status.guests
    )
    return status.replace(points=(*status.points, site_status.make_point(site)), guests=guests, site=site)


def _judge_cluster(
    settings: SiteSettings, document: cib.Document, running: Iterable[str], now: float, watch: Watch | None
) -> SiteStatus:
    live = document.records
    if settings.standby:
        notes = {resource.id: resource.meta.get(LEAVING, "") for resource in live.primitives()}
        stopped = {name for name, note in notes.items() if note.startswith(kept_stopped.SITE)}
        records = absences.parse_all(own_properties.read(live, ABSENCES))
        running = set(running)
        # After a loss the agent refuses these at once. The cluster records that later, and only with quorum.
        if watch is not None and watch.standby == settings.standby:
            for taken in watch.taken:
                record = records.get(taken.uuid.lower()) or records.get(taken.guest)
                if taken.guest in notes.keys() - running and (record is None or record.turn < taken.turn):
                    stopped.add(taken.guest)
        by_guest = unfinished.read_absences(document)
        return site_status.judge_home(
            settings, stopped, running, now=now, absences=records.values(), watch=watch, by_guest=by_guest
        )
    try:
        guests = {resource.id for resource in live.primitives()}
        return site_status.judge_standby(settings, site_records.read(live), now=now, guests=guests)
    except ValueError as error:
        raise UserError(f"{error} (in the cluster's configuration)") from None
