"""Tell people of a guest that runs twice. Nothing is stopped: which copy has the wanted data is for a person to say.

Of two copies, one is on a node where the cluster does not have the guest. So libvirt is asked only by a node that has
such a domain, and every few minutes by one node for those that are offline, where no watch runs.
"""

from __future__ import annotations

from collections.abc import Callable

from kvmha import alert
from kvmha.actions.status.cluster_status import gather_status
from kvmha.cluster.facts import Facts
from kvmha.cluster.state.live import LiveCluster
from kvmha.cluster.state.node_domains import NodeDomains
from kvmha.features.reconcile import triggers as on
from kvmha.ocf import state_file
from kvmha.policy.guests.run_state import LibvirtAnswers
from kvmha.problem import Problem
from kvmha.tools.qemu import qemu_process

STATE_FOLDER = "double-runs"
"""Below /run/kvmha: a file for each guest that people were told of."""

OFFLINE_FILE = ("watch", "offline-nodes")

OFFLINE_INTERVAL_S = 240.0
"""Seconds between two questions to nodes that are offline; ``triggers.offline_time`` starts a run for it."""


@on.change_of(on.domains, on.offline_time)
def report_double_runs(live: LiveCluster, facts: Facts, say: Callable[[str], None]) -> bool:
    """Send one alert for each double run; tell whether no guest has a copy that the cluster has not started.

    Raises CommandError, UserError, OSError.
    """
    host = live.host
    told = set(host.list_names(f"{state_file.FOLDER}/{STATE_FOLDER}"))
    if not (_is_time_for_offline_nodes(live) or told or _has_other_domain(live, facts)):
        return True
    definitions = [definition for node in facts.nodes for definition in node.definitions or ()]
    answers = NodeDomains().query(host, live.records, live.status, definitions=definitions)
    copied = _find_copied(live, answers)
    for name in told - copied:
        state_file.remove(host, STATE_FOLDER, name)
    if any(live.status.nodes_of(name) or len(answers.copies.get(name, ())) > 1 for name in copied - told):
        _send_alert(live, told, say)
    return not copied


def _has_other_domain(live: LiveCluster, facts: Facts) -> bool:
    """Tell whether this node has an active domain beside those that the cluster has only here, or works on."""
    expected = set()
    for guest in facts.guests:
        seen = live.status.resource(guest.id)
        if seen is not None and (seen.pending or seen.nodes == (live.here,)):
            definition = facts.definitions_of(guest.resource).get(live.here)
            expected.add(definition.name if definition is not None else guest.resource.params.get("domain", ""))
    files = live.host.list_names(qemu_process.STATUS_FOLDER)
    return any(name.endswith(".xml") and name.removesuffix(".xml") not in expected for name in files)


def _is_time_for_offline_nodes(live: LiveCluster) -> bool:
    """Tell whether this node asks them now. The first question waits too, so that it holds up no failover."""
    host = live.host
    members = [node for node in live.status.nodes if not node.is_guest and node.kind != "remote"]
    online = sorted(node.name for node in members if node.is_online)
    if len(online) == len(members) or online[:1] != [live.here]:
        state_file.discard(host, *OFFLINE_FILE)
        return False
    since = state_file.read(host, *OFFLINE_FILE).get("since")
    if since and host.now() - float(since) < OFFLINE_INTERVAL_S:
        return False
    state_file.write(host, *OFFLINE_FILE, {"since": f"{host.now():.0f}"})
    return bool(since)


def _find_copied(live: LiveCluster, answers: LibvirtAnswers) -> set[str]:
    """Return the guests with a domain that the cluster has not started, or with more than one."""
    return set(answers.disk_writers) | {
        name
        for name, copies in answers.copies.items()
        if len(copies) > 1 or not copies.keys() <= set(live.status.nodes_of(name))
    }


def _send_alert(live: LiveCluster, told: set[str], say: Callable[[str], None]) -> None:
    """Send what kvmha status says, which tells a second copy from a migration, and knows which one to end."""
    host = live.host
    status = gather_status(host)[1]
    names = [name for name in status.double_runs if name not in told]
    if not names:
        return
    point = next(point for point in status.points if point.code == "actions")
    message = f"{point.said}. Two copies that write to one disk destroy its data"
    problem = Problem(code="double-run", subjects=tuple(names), said=message, remedy=point.remedy)
    say(str(problem))
    alert.tell(host, problem)
    for name in names:
        state_file.write(host, STATE_FOLDER, name, {"told": "yes"})
