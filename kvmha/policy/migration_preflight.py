"""Whether a guest may migrate to a node now, and how: live, only with downtime, or not at all.

Invariant: what is known to fail is never tried. What is not known of the cluster or of a copy of the guest counts
against the move; what is not known of a disk or a device on the target is told and does not, because QEMU opens it
there before any memory flows, and a move that fails then leaves the guest running where it is.
"""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.policy.cluster import manual_bans
from kvmha.policy.cluster.absent_nodes import NODE_REMEDIES
from kvmha.policy.cluster.stopped_resources import AFTER_DELAY
from kvmha.policy.guests.guest_state import PAUSED_BY_IO_ERROR
from kvmha.policy.hosts.processors import format_features
from kvmha.policy.migration import migration_path
from kvmha.policy.migration.migration_devices import (
    ALLOWS,
    DEPENDS,
    FORBIDS,
    RULES_OUT,
    combine_reasons,
    judge_devices,
    make_reason,
    make_refusal,
    sort_reasons,
)
from kvmha.policy.migration.preflight_context import (
    BACKUP,
    LESS,
    MORE,
    SAME,
    TOUCHES,
    ClusterNode,
    DrbdDisk,
    LibvirtNode,
    MigratingGuest,
    Preflight,
    PreflightContext,
    SchedulerPlacement,
)
from kvmha.policy.networks.vlan_bridges import find_needed
from kvmha.policy.values.formats import format_mib
from kvmha.problem import Problem
from kvmha.remedy import about, advise, with_condition, with_remedy

__all__ = [
    "BACKUP",
    "LESS",
    "LOGIN_REFUSALS",
    "MORE",
    "RETURNS",
    "SAME",
    "STEAL_LIMIT",
    "TOUCHES",
    "ClusterNode",
    "DrbdDisk",
    "LibvirtNode",
    "MigratingGuest",
    "Preflight",
    "PreflightContext",
    "SchedulerPlacement",
    "judge_migration",
]

STEAL_LIMIT = 10.0
"""Percent of its processors' time that a host, which is a guest itself, may lose to others before that is told."""

LOGIN_REFUSALS = ("authentication", "Permission denied", "Host key verification", "certificate", "TLS")
"""Words of libvirt's by which a node that refuses is told from one that is not there (libvirt 9.0, OpenSSH 9.2)."""

RETURNS = "returns"
"""The code of what makes a move by itself pointless; it is none where its node is drained."""

# The first QEMU that reports the feature ht by a guest's topology, and the first libvirt that overlooks it in a guest
# from an older one (libvirt's NEWS). Before that, such a migration ends with "extra features: ht".
QEMU_HT = 10_000_000
LIBVIRT_HT = 11_010_000

PAUSED_FOR_ROOM = "paused by a full pool"
"""The state of a guest that was paused before any write has failed. libvirt migrates it, and it arrives paused."""


def judge_migration(view: PreflightContext) -> Preflight:
    """Return the verdict; the gravest reasons come first."""
    reasons = [
        *_cluster_reasons(view),
        *_target_reasons(view),
        *_capacity_reasons(view),
        *_device_reasons(view),
        *_disk_reasons(view),
        *_network_reasons(view),
        *_spanning_tree_reasons(view),
        *_path_reasons(view),
    ]
    # What rules a move out has the scheduler plan none, and says why.
    if not any(reason.level == RULES_OUT for reason in reasons):
        reasons += _placement_reasons(view)
    ordered = sort_reasons(reasons)
    verdict = combine_reasons(ordered)
    source = view.guest.nodes[0] if len(view.guest.nodes) == 1 else ""
    return Preflight(guest=view.guest.name, source=source, target=view.target, verdict=verdict, reasons=ordered)


def _refuse_absent(view: PreflightContext, code: str, node: ClusterNode, state: str, message: str) -> Problem:
    """The remedy is in the sentence, as a preflight's JSON has no key for it."""
    remedy = NODE_REMEDIES["being updated" if node.is_updated and not node.is_unclean else state]
    if state == "in standby" and (not view.is_quorate or any(each.is_unclean for each in view.places)):
        remedy = with_condition(AFTER_DELAY, remedy)
    return make_refusal(code, with_remedy(f"{node.name} {message}", remedy.format(node=node.name)))


def _cluster_reasons(view: PreflightContext) -> Iterator[Problem]:
    guest = view.guest
    target = view.target
    place = next((node for node in view.places if node.name == target), None)
    if not view.is_quorate:
        yield make_refusal("no-quorum", "the cluster has no quorum: nothing migrates")
    if len(guest.nodes) != 1:
        where = "nowhere" if not guest.nodes else f"on {', '.join(guest.nodes)}"
        yield make_refusal("not-running", about(guest.name, f"active {where} (expected one node)"))
    elif guest.nodes == (target,):
        yield make_refusal("already-there", f"{guest.name} already runs on {target}")
    if place is None or (place.is_unclean and not place.is_online):
        yield make_refusal("target-offline", f"{target} is not online in the cluster")
    elif not place.is_online:
        yield _refuse_absent(view, "target-offline", place, "offline", "is not online in the cluster")
    elif place.is_standby:
        yield _refuse_absent(view, "target-standby", place, "in standby", "is in standby")
    elif place.is_maintenance:
        yield _refuse_absent(view, "target-maintenance", place, "in maintenance", "is in maintenance")
    elif place.is_banned:
        remedy = manual_bans.advise_clearing(guest.name, target) if place.has_manual_ban else ""
        problem = f"a constraint bans {guest.name} from {target}"
        yield make_refusal("target-banned", with_remedy(problem, remedy))
    for node in view.places:
        if node.is_unclean:
            message = "is to be fenced: until then it is not known what runs there"
            yield _refuse_absent(view, "fencing-pending", node, "unclean", message)
    if not guest.is_managed:
        message = about(guest.name, "not managed, so the cluster does not move it (maintenance, or is-managed=false)")
        yield make_refusal("not-managed", message)
    if guest.state == PAUSED_BY_IO_ERROR:
        message = with_remedy(
            f"{guest.name} is {guest.state} of its disk: libvirt does not migrate it, and it cannot shut down",
            "free some space or repair the storage first",
            advise(f"kvmha guest stop {guest.name} --force", "cuts its power"),
        )
        yield make_refusal("io-error", message)
    elif guest.state not in ("running", "blocked", PAUSED_FOR_ROOM):
        yield make_reason("not-well", FORBIDS, f"{guest.name} is {guest.state} (only a running guest migrates live)")
    if guest.remark:
        yield make_reason("remark", DEPENDS, f"its monitor reports: {guest.remark}")
    if guest.is_moving:
        yield make_refusal("moving", f"{guest.name} is already migrating to another node")
    yield from _job_reasons(guest)
    if not guest.is_movable:
        yield make_reason(
            "not-allowed",
            FORBIDS,
            "allow-migrate is off: the cluster stops the guest and starts it on the target",
        )
    if guest.mode == "cold":
        yield make_reason("mode-cold", FORBIDS, "migration_mode=cold: no live migration")
    if guest.is_movable and guest.mode != "cold" and not guest.keeps_running:
        message = "an aborted migration ends in a restart: migrate_to lacks on-fail=block"
        yield make_reason("abort-restarts", DEPENDS, message)


def _job_reasons(guest: MigratingGuest) -> Iterator[Problem]:
    """Return what libvirt does with the guest, or keeps of it, that stands against a move."""
    if guest.snapshots:
        message = (
            f"{guest.name} has {guest.snapshots} snapshots, and libvirt migrates no guest that has any "
            "(virsh snapshot-delete --metadata removes the entry and keeps the data)"
        )
        yield make_reason("snapshots", FORBIDS, message, snapshots=guest.snapshots)
    if guest.job == BACKUP and guest.keeps_backup:
        message = f"{guest.name} is being backed up, and stays until the backup has ended (backup_on_move=refuse)"
        yield make_reason(BACKUP, FORBIDS, message)
    elif guest.job == BACKUP:
        message = f"{guest.name} is being backed up, and a migration aborts the backup (backup_on_move=abort)"
        yield make_reason(BACKUP, DEPENDS, message)
    elif guest.job:
        message = about(guest.name, f"a {guest.job} is under way, and a migration waits for its end")
        yield make_reason("job", DEPENDS, message)
    for disk in guest.busy_disks:
        message = f"{disk} is being backed up, copied or committed, and libvirt does not migrate {guest.name} meanwhile"
        yield make_reason("disk-busy", FORBIDS, message)


def _placement_reasons(view: PreflightContext) -> Iterator[Problem]:
    guest = view.guest.name
    target = view.target
    placing = view.placing
    if placing.asked is not None and placing.asked != (target,):
        where = f"leave it on {', '.join(placing.asked)}" if placing.asked else "stop it"
        why = (
            with_remedy(
                f"the constraint {placing.held_by} holds it there, left by an earlier manual move",
                advise(f"pcs resource clear {guest}"),
            )
            if placing.held_by
            else advise(f"kvmha whatif migrate {guest} {target}", "shows more")
        )
        message = about(guest, f"if asked to move it to {target}, the cluster would {where}: " + why)
        yield make_refusal("not-followed", message)
        return
    if placing.how not in ("", "migrate") and view.guest.is_movable and view.guest.mode != "cold":
        message = about(
            guest,
            f"the cluster would stop it and start it on {target} instead of migrating it "
            "live, because a resource that it is ordered after would be moved or restarted",
        )
        yield make_reason("not-live", FORBIDS, message)
    if placing.also:
        message = f"the cluster would also {', '.join(placing.also)}"
        yield make_reason(TOUCHES, DEPENDS, message)
    if placing.later and placing.later != (target,):
        message = about(
            guest,
            f"from {target} the cluster moves it on to {', '.join(placing.later)}: a "
            "constraint prefers that by more than its resource-stickiness",
        )
        yield make_reason(RETURNS, DEPENDS, message)


def _target_reasons(view: PreflightContext) -> Iterator[Problem]:
    there = view.there
    here = view.here
    target = view.target
    if there.silence:
        if any(place.name == target and not place.is_online for place in view.places):
            # That is said already.
            return
        if any(refusal in there.silence for refusal in LOGIN_REFUSALS):
            yield make_refusal("login-refused", f"{target}: libvirt refuses the login of this node: {there.silence}")
        else:
            yield make_refusal("libvirt-silent", f"{target}: libvirt does not answer: {there.silence}")
        return
    if there.has_copy:
        yield make_refusal("copy-there", f"{target}: already has a copy of {view.guest.name}")
    elif there.has_copy is None:
        yield make_refusal("copy-unknown", f"{target}: not known whether it already has a copy of {view.guest.name}")
    if view.definition_error:
        yield make_refusal("definition", f"{target} {view.definition_error}")
    yield from (make_refusal("start-needs", f"{target} {obstacle}") for obstacle in view.obstacles)
    yield from _processor_reasons(view)
    if there.machine_missing:
        message = f"{target}: QEMU does not have the machine type {there.machine_missing}"
        yield make_refusal("machine-missing", message)
    for code, name, ours, theirs in (
        ("qemu-older", "QEMU", here.qemu_version, there.qemu_version),
        ("libvirt-older", "libvirt", here.version, there.version),
    ):
        if ours and theirs and theirs < ours:
            message = f"{target}: {name} is older: {_format_version(theirs)}, and here {_format_version(ours)}"
            yield make_reason(code, DEPENDS, message, ours=ours, theirs=theirs)


def _processor_reasons(view: PreflightContext) -> Iterator[Problem]:
    there = view.there
    target = view.target
    changes = view.there.cpu_changes
    remedy = (
        advise(f"kvmha guest set {view.guest.name} cpu=cluster", "gives it what all nodes have")
        + ", from its next start on"
    )
    if there.cpu == LESS:
        names = f": {format_features(changes.lacks)}" if changes.lacks else ""
        message = with_remedy(f"{target}: its processor lacks features that the guest has{names}", remedy)
        yield make_reason("cpu-incompatible", FORBIDS, message)
    elif changes.is_updated:
        message = (
            f"{target}: a newer microcode, kernel or QEMU adds {format_features(changes.adds)} to the guest's "
            "processor, so it migrates back only once this node has them too"
        )
        yield make_reason("cpu-updated", DEPENDS, message)
    elif changes.adds:
        message = with_remedy(
            f"{target}: its processor has more features, {format_features(changes.adds)}, and a guest with its "
            "host's own processor migrates safely only between equal ones",
            remedy,
        )
        yield make_reason("cpu-differs", FORBIDS, message)
    elif changes.other_vendor:
        message = f"{target}: its processor is of another vendor, {changes.other_vendor}: not every guest survives that"
        yield make_reason("cpu-vendor", DEPENDS, message)
    elif there.cpu is None:
        yield make_reason("cpu-unknown", DEPENDS, f"{target}: its processor could not be compared")
    ours = view.here.qemu_version
    theirs = there.qemu_version
    libvirt = there.version
    if view.guest.has_unlisted_ht and ours and theirs and libvirt and ours < QEMU_HT <= theirs and libvirt < LIBVIRT_HT:
        message = (
            f"{target}: libvirt {_format_version(libvirt)} takes no guest with several cores from QEMU "
            f"{_format_version(ours)}, because its QEMU adds the feature ht (after one start there, it migrates "
            "among upgraded nodes)"
        )
        yield make_reason("cpu-ht", FORBIDS, message)


def _capacity_reasons(view: PreflightContext) -> Iterator[Problem]:
    guest = view.guest
    there = view.there
    target = view.target
    if there.silence:
        return
    huge = sum(guest.huge_pages_mib.values())
    if guest.memory_mib and there.free_mib is not None:
        short = guest.memory_mib - huge - there.free_mib
        if short > 0:
            message = f"{target}: short of {format_mib(short)} for {guest.name} ({format_mib(there.free_mib)} free)"
            yield make_refusal("memory-short", message, need=guest.memory_mib - huge, free=there.free_mib)
    elif guest.memory_mib:
        yield make_reason("memory-unknown", DEPENDS, f"{target}: its free memory is not known")
    for size, need in sorted(guest.huge_pages_mib.items()):
        free = there.free_pages_mib.get(size)
        if free is not None and free < need:
            message = f"{target}: short of {format_mib(need - free)} in huge pages of {size} KiB for {guest.name}"
            yield make_refusal("huge-pages-short", message, need=need, free=free)
    if there.moves:
        message = f"{target}: {there.moves} other migrations are under way, and share the path"
        yield make_reason("moves-under-way", DEPENDS, message, moves=there.moves)
    for name, libvirt in (("the source", view.here), (target, there)):
        if libvirt.steal_percent is not None and libvirt.steal_percent > STEAL_LIMIT:
            message = about(name, f"loses {libvirt.steal_percent:.0f} % of its processor time to its own host")
            yield make_reason("steal", DEPENDS, message, percent=libvirt.steal_percent)


def _device_reasons(view: PreflightContext) -> Iterator[Problem]:
    there = view.there
    target = view.target
    known_bridges = there.bridges
    known_networks = there.networks
    for reason, device in ((judge_devices((device,))[0], device) for device in view.guest.devices):
        if device.kind == "interface-bridge" and known_bridges is not None:
            if find_needed(device.name, known_bridges) not in known_bridges:
                yield make_refusal("bridge-missing", f"{target}: no bridge {device.name}")
            continue
        if device.kind == "interface-network" and known_networks is not None:
            if device.name not in known_networks:
                yield make_refusal("network-missing", f"{target}: no active network {device.name}")
            continue
        if device.kind.startswith("cpu-") and reason.level == DEPENDS and there.cpu in (SAME, MORE):
            continue
        if device.kind == "huge-pages" and there.free_pages_mib:
            continue
        if device.kind == "disk-block" and any(disk.name in device.name for disk in view.drbd):
            continue
        yield reason


def _disk_reasons(view: PreflightContext) -> Iterator[Problem]:
    for path, kind in sorted(view.local_files.items()):
        if path not in view.own_disks:
            message = (
                f"{path} is on {kind}, which one node at a time can mount: {view.target} has another file "
                "there, or none (it moves with downtime along with that file system, or with --copy-disks)"
            )
            yield make_reason("disk-local", FORBIDS, message)
    for path in view.own_disks:
        message = f"{path}: {view.target} has another disk there, or none (--copy-disks takes a file along)"
        yield make_refusal("disk-local", message)
    for path in view.absent_files:
        remedy = f"put it there, or remove it from {view.guest.name}; if it is a CD, eject it"
        remedy = (
            "its replica is missing or down there: see " + advise("kvmha status")
            if path.startswith("/dev/drbd")
            else remedy
        )
        yield make_refusal("disk-absent", with_remedy(f"{view.target}: no {path}", remedy))
    if view.missing_hook:
        message = with_remedy(
            f"{view.target}: no {view.missing_hook}, which promotes the disks in a live migration",
            advise(
                "kvmha cluster facts --publish",
                node=view.target,
                place="there",
                condition="install kvmha there again, then run",
            ),
        )
        yield make_reason("drbd-hook", FORBIDS, message)
    yield from (make_refusal("drbd-differs", doubt) for doubt in view.doubts)
    for disk in view.drbd:
        if not disk.is_connected:
            message = f"{disk.name}: not connected to {view.target}, so the two replicas would diverge"
            yield make_refusal("drbd-disconnected", message)
        elif disk.disk_there != "UpToDate":
            message = f"{disk.name}: {disk.disk_there} on {view.target} (expected UpToDate)"
            yield make_refusal("drbd-not-current", message)
        else:
            yield make_reason("drbd-ready", ALLOWS, f"{disk.name}: connected, and UpToDate on {view.target}")


def _network_reasons(view: PreflightContext) -> Iterator[Problem]:
    if view.target not in view.cut_nodes:
        return
    usable = (node.name for node in view.places if node.is_online and not (node.is_standby or node.is_banned))
    has_other = bool({*usable, *view.guest.nodes} - view.cut_nodes.keys())
    message = f"{view.target}: {view.guest.name} could not be reached there: {view.cut_nodes[view.target]}"
    yield make_reason("network-cut", RULES_OUT if has_other else DEPENDS, message)


def _spanning_tree_reasons(view: PreflightContext) -> Iterator[Problem]:
    for bridge, delay_s in view.stp_delays_s.items():
        message = f"{view.target}: {bridge} runs spanning tree, which cuts {view.guest.name} off for up to {delay_s} s"
        yield make_reason("spanning-tree", DEPENDS, message, seconds=delay_s)


def _path_reasons(view: PreflightContext) -> Iterator[Problem]:
    guest = view.guest
    yield from migration_path.judge_path(
        view.path,
        guest=guest.name,
        source=guest.nodes[0] if len(guest.nodes) == 1 else "",
        target=view.target,
        memory_mib=guest.memory_mib,
        limit_s=guest.limit_s,
    )
    if view.guest.transport == "tcp":
        message = "migration_transport=tcp is neither encrypted nor authenticated (use tls, or ssh as a dedicated user)"
        yield make_reason("path-clear", DEPENDS, message)


def _format_version(number: int) -> str:
    return f"{number // 1000000}.{number // 1000 % 1000}.{number % 1000}"
