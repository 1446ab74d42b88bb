"""Whether a timer of kvmha has work: what its service asks before it starts the command (handlers/has-work).

In doubt there is work: the command decides, and this only spares its start. But what nobody has ordered runs only in a
cluster that kvmha has set up, or has a resource in. This module is as light as a monitor.
"""

from __future__ import annotations

import posix
import sys
import time

from kvmha import LACKS_DATA_MARK
from kvmha.features.reconcile.observer import POOL_SAMPLES, STATUS_FILES, Observer
from kvmha.host import Host, dates
from kvmha.policy.disks.thin_room import KEEP_LIMIT_PERCENT
from kvmha.tools.systemd import timer_rest

DESCRIPTION = "/etc/kvmha/cluster.yaml"
COROSYNC_CONF = "/etc/corosync/corosync.conf"

INVITATIONS = (
    *('provider="kvmha"', 'name="kvmha-description"', 'name="kvmha-applied"', 'path="/usr/lib/kvmha/power-on"'),
    # A cluster that is being set up, and a constraint that the watch has yet to remove.
    *('id="kvmha-no-fencing-yet', 'id="kvmha-network-'),
)

POOLS_RENEW_S = 290.0
"""As in policy/disks/pool_state.py, which is too slow to load here."""

SLOW_TIMEOUT_S = 60.0
"""For a program whose silence would count as no work."""


def main() -> None:
    """Exit with 1 if the timer that the argument names has nothing to do."""
    node = Observer(Host())
    try:
        is_due = has_work(node, sys.argv[1])
    except Exception:
        # A defect of ours must not silence a timer.
        sys.excepthook(*sys.exc_info())
        is_due = _is_invited(node)
    # A thread may still wait for a file system.
    posix._exit(0 if is_due else 1)


def has_work(node: Observer, timer: str) -> bool:
    """Tell whether a timer has work. One without a condition of its own runs wherever kvmha is invited."""
    return CONDITIONS.get(timer, _is_invited)(node)


def _is_invited(node: Observer) -> bool:
    # After a failed write Pacemaker saves no configuration any more.
    own = "//resources//*[@provider='kvmha']"
    return node.has_in_cib(*INVITATIONS) or node.succeeds("cibadmin", "--query", "--xpath", own)


def _runs_cluster(node: Observer) -> bool:
    return node.succeeds("systemctl", "--quiet", "is-active", "pacemaker.service", timeout=SLOW_TIMEOUT_S)


def _may_have_section(node: Observer, name: str) -> bool:
    """The description that was applied names the sections that it lacks; one of an earlier version does not."""
    keys = (key.rstrip(" \t'\"") for line in node.read_settings(DESCRIPTION) for key in line.split(":")[:-1])
    if any(key.endswith(name) and not key.removesuffix(name)[-1:].isidentifier() for key in keys):
        return True
    return node.has_in_cib('name="kvmha-description"') and not node.has_in_cib(f'name="kvmha-lacks-{name}"')


def _is_resting(node: Observer, timer: str, *more: object) -> bool:
    """libvirt writes a file for each guest that starts or arrives."""
    zone = time.localtime(node.now).tm_gmtoff
    seen = (node.cib_version, node.checksum(DESCRIPTION), node.list_changes(STATUS_FILES), zone, *more)
    return timer_rest.is_resting(node.host, timer, repr(seen), node.now) and bool(node.cib)


def _are_alerts_held_back(node: Observer) -> bool:
    text = node.read("/run/kvmha/alerts.json") + node.read("/var/lib/pacemaker/kvmha-alerts.json")
    counts = (pair.rpartition(", ")[2] for pair in text.split("]"))
    return any(count.isdigit() and int(count) for count in counts)


def _is_report_due(node: Observer) -> bool:
    due = node.read("/etc/kvmha/notify.json").partition('"report": "')[2][:5]
    today, now = dates.format_local(node.now, dates.MINUTE).split()
    if not due or now < due or not _runs_cluster(node):
        return False
    return today not in node.query("attrd_updater", "--query", "--name", "kvmha-report-sent")


def _is_backup_due(node: Observer) -> bool:
    return _may_have_section(node, "backup") and _runs_cluster(node) and not _is_resting(node, timer_rest.BACKUP)


def _are_pools_due(node: Observer) -> bool:
    if not node.find(POOL_SAMPLES):
        return node.has_in_cib('id="kvmha-disks"', 'name="kvmha-has-pools"')
    samples = node.read(POOL_SAMPLES)
    times = [rest.partition(",")[0].partition(".")[0] for rest in samples.split('"at": ')[1:]]
    are_new = all(at.isdigit() and 0 <= node.now - int(at) < POOLS_RENEW_S for at in times)
    return not times or not are_new or '"problems": [{' in samples


def _has_power_leftovers(node: Observer) -> bool:
    locations = (rest.partition(">")[0] for rest in node.cib.split("<rsc_location ")[1:])
    if node.find("/var/lib/pacemaker/kvmha-power-on/*") or node.has_in_cib('name="kvmha-drained-node"'):
        return True
    if any('id="kvmha-shutdown-' in tag for tag in locations):
        return True
    # Only the node itself ends the standby of its UPS.
    query = ("crm_attribute", "--name", "kvmha-ups-standby", "--query", "--node")
    return node.has_in_cib('name="kvmha-ups-standby"') and node.succeeds(*query, _query_own_name(node))


def _query_own_name(node: Observer) -> str:
    return node.query("crm_node", "--name").strip()


def _is_pull_due(node: Observer) -> bool:
    """A home pulls while it keeps a guest stopped for its standby."""
    is_home = node.has_in_cib('name="kvmha-has-site"', 'value="site:')
    return bool(node.find("/etc/kvmha/site.yaml")) or (is_home and _runs_cluster(node))


def _is_site_watched(node: Observer) -> bool:
    """Without a backup a standby has no replica."""
    may_have_standby = node.has_in_cib('id="kvmha-backups"') and _may_have_section(node, "site")
    return may_have_standby or bool(node.find("/var/lib/kvmha/site/watch.json"))


def _are_snapshots_due(node: Observer) -> bool:
    argv = ("lvs", "--noheadings", "--separator", ";", "--options", "lv_tags,lv_attr,data_percent,metadata_percent")
    lines = node.query(*argv, timeout=SLOW_TIMEOUT_S).splitlines() if node.find("/proc/drbd") else []
    volumes = [line.partition(";")[::2] for line in lines]
    snapshots = [tags for tags, _ in volumes if "kvmha-snapshot-" in tags]
    percents = (percent for _, rest in volumes if rest.startswith("t") for percent in rest.split(";")[1:] if percent)
    if snapshots and any(float(percent) >= KEEP_LIMIT_PERCENT for percent in percents):
        return True
    # Also for a restore that may have died, and the state before one in a guest's images.
    may_have_work = _may_have_section(node, "snapshots") or node.has_in_cib('="kvmha-undo')
    if not snapshots and not (may_have_work and _runs_cluster(node)):
        return False
    return not _is_resting(node, timer_rest.SNAPSHOT, snapshots)


def _is_survivor_due(node: Observer) -> bool:
    # Each node keeps its own mark for the quorum device.
    is_asked_for_data = any(LACKS_DATA_MARK in line for line in node.read_settings(COROSYNC_CONF))
    if not _runs_cluster(node) or (not is_asked_for_data and _is_another_coordinator(node)):
        return False
    # The version of the CIB rises with each change of its status too.
    version = node.query("cibadmin", "--query", "--no-children")
    marks = node.find(LACKS_DATA_MARK)
    return not version or not _is_resting(node, timer_rest.SURVIVOR, version, node.checksum(COROSYNC_CONF), marks)


def _is_another_coordinator(node: Observer) -> bool:
    # Without a coordinator, crmadmin 2.1.5 spins until it is killed.
    coordinator = node.query("crmadmin", "--dc_lookup").partition("Designated Controller is: ")[2].strip()
    return bool(coordinator) and _query_own_name(node) not in ("", coordinator)


def _is_watch_due(node: Observer) -> bool:
    from kvmha.features.reconcile import triggers

    return _is_invited(node) and triggers.has_changed(node) and _runs_cluster(node)


CONDITIONS = {
    "alerts": lambda node: _are_alerts_held_back(node) or _is_report_due(node),
    "backup": _is_backup_due,
    "drbd-verify": lambda node: bool(node.find("/proc/drbd")) and _is_invited(node) and _runs_cluster(node),
    "pools": _are_pools_due,
    "power": lambda node: _has_power_leftovers(node) and _runs_cluster(node),
    "site-pull": _is_pull_due,
    "site-watch": _is_site_watched,
    "snapshot": _are_snapshots_due,
    "survivor": _is_survivor_due,
    "watch": _is_watch_due,
}
