"""The steps of the watch that repair nothing: they note what this node sees, for itself or for the others."""

from __future__ import annotations

from functools import partial

from kvmha.alert import transient_standby
from kvmha.cluster.facts import Facts, written_disks
from kvmha.cluster.state import start_times, steady_clock
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.missing_files import publish_missing_files
from kvmha.features.reconcile import triggers as on
from kvmha.host import Host
from kvmha.policy.disks import disk_places
from kvmha.policy.disks.disk_places import DiskRecord
from kvmha.resources.virtual_domain.starting import start_time
from kvmha.storage import definition_copies
from kvmha.tools.pacemaker import consent, node_clocks
from kvmha.tools.pacemaker.cib import Element, disk_records


@on.change_of(on.clocks)
def compare_clocks(live: LiveCluster) -> bool:
    """Note this node's clock, and its distance from the others'."""
    steady_clock.note(live.host)
    node_clocks.compare(live.host, live.here)
    return True


@on.change_of(on.configuration)
def renew_definitions(live: LiveCluster) -> bool:
    """Renew this node's copies of the guests' definitions."""
    return definition_copies.renew(live.host, live.here, live.text)


@on.change_of(on.status, on.members)
def note_standby(live: LiveCluster) -> bool:
    """Note the standbys that Pacemaker forgets when their node leaves."""
    transient_standby.update_notes(live.host, live.root)
    return True


@on.change_of(*on.CLUSTER, on.shares, on.devices, on.images)
def publish_files(live: LiveCluster, facts: Facts) -> bool:
    """Tell the cluster what this node lacks for its guests."""
    if not LiveCluster(live.host).is_quiet():
        return False
    publish_missing_files(live.host, live.here, live.text, facts)
    return True


@on.change_of(on.agent_notes)
def publish_starts(host: Host) -> bool:
    """Tell the cluster how long starts have taken here."""
    start_times.publish(host, start_time.read_all(host))
    return True


@on.change_of(*on.CLUSTER, on.domains, on.shares)
def record_disks(live: LiveCluster, facts: Facts) -> bool:
    """Record the disks of the guests that run here. A recorded place stays: the share may have been unmounted since."""
    return live.edit_when_quiet(partial(_record_disks, live, facts))


def _record_disks(live: LiveCluster, facts: Facts, root: Element) -> None:
    # What was read of the guests may not fit another configuration; the change of that starts the next run.
    if not live.has_same_epoch(root):
        return
    for guest in facts.guests:
        seen = live.status.resource(guest.id)
        own = facts.definitions_of(guest.resource).get(live.here)
        if own is None or own.missing or seen is None or seen.nodes != (live.here,) or seen.pending:
            continue
        if not consent.may_act(live.document, live.status, guest.id):
            continue
        key = written_disks.find_key(facts, guest.resource)
        record = written_disks.find_record(facts, guest.resource)
        recorded = record.places if record is not None else {}
        places = facts.mounts.leave_out(guest.id, own.places)
        places = {path: recorded.get(path, place) for path, place in places.items() if place or path in recorded}
        is_handed_over = record is not None and disk_places.OWN in places.values() and record.nodes != (live.here,)
        if not places:
            disk_records.remove(root, key)
        elif places != recorded or is_handed_over:
            disk_records.write(root, key, DiskRecord(nodes=(live.here,), places=places))
