"""Shared file systems that a node has not mounted, or that fail their guests.

Invariant: no storage is asked, as that may hang. The nodes' reports and the guests' monitors have done so.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator

from kvmha.policy import placement
from kvmha.policy.cluster.cluster_snapshot import REDUCED as DEGRADED
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, FailedOperation
from kvmha.policy.disks.disk_places import OTHER_DISK
from kvmha.policy.guests import start_files
from kvmha.policy.guests.guest_state import IS_FULL, LOST_EVERYWHERE, OVER_QUOTA, STALLS
from kvmha.policy.placement.host_fit import BANNED
from kvmha.policy.protection.records import GuestProtection, ProtectionStatus
from kvmha.policy.values.formats import format_list
from kvmha.problem import BAD, Problem
from kvmha.remedy import advise

POINT = "shares"

FAULTY_PATH = re.compile(rf"(?:its storage|{STALLS}:)[^/]* (/[^\s:]*)")
"""In a monitor's reason, a disk or its mount point."""

GOES_ON = "its guests then go on by themselves"


def with_shares(
    status: ProtectionStatus, snapshot: ClusterSnapshot, paths: Collection[str], mounts: Collection[str]
) -> ProtectionStatus:
    """Return a status with a point for each such fault. A guest whose share fails has no predicted time.

    ``paths`` are the disks that were last written on shared storage, and ``mounts`` this node's mount points of such.
    """
    failing = list(_find_failing(snapshot, paths, mounts))
    shares = {name: point.subject for point in failing for name in point.guests}
    guests = tuple(_without_time(guest, shares.get(guest.name, "")) for guest in status.guests)
    return status.replace(guests=guests).with_more(*failing, *_find_unmounted(snapshot, paths, mounts))


def is_below(path: str, folder: str) -> bool:
    """Tell whether a path is a folder, or lies in it."""
    return f"{path}/".startswith(f"{folder}/")


def _find_share(path: str, mounts: Collection[str]) -> str:
    return max((mount for mount in mounts if is_below(path, mount)), key=len, default="")


def _find_unmounted(snapshot: ClusterSnapshot, paths: Collection[str], mounts: Collection[str]) -> Iterator[Problem]:
    """A node that is drained may have left its shares on purpose."""
    attributes = {node.name: node.attributes for node in snapshot.members if node.is_usable}
    for node, report in sorted(start_files.parse_node_reports(attributes, now=snapshot.at or 0.0).items()):
        lacking = {guest: [path for path in paths if OTHER_DISK + path in names] for guest, names in report.items()}
        if not any(lacking.values()):
            continue
        cluster = placement.cluster_from_snapshot(snapshot)
        guests = [
            guest.name
            for guest in snapshot.guests
            if lacking.get(guest.name)
            and not any(reason.code == BANNED for reason in placement.reasons_against(cluster, guest.name, node))
        ]
        if not guests:
            continue
        # The node itself knows no mount point any more.
        folders = {_find_share(path, mounts) or posixpath.dirname(path) for name in guests for path in lacking[name]}
        common = posixpath.commonpath(sorted(folders))
        yield Problem(
            code=POINT,
            level=BAD,
            said=f"{node}: the share {common if common != '/' else format_list(sorted(folders), 'or')} is not mounted",
            remedy=f"mount it on {node}; " + advise("journalctl -b -p err", "may show why it is not", node=node),
            subject=common.rstrip("/"),
            node=node,
            guests=tuple(guests),
            part="share",
            subjects=(node,),
        )


def _find_failing(snapshot: ClusterSnapshot, paths: Collection[str], mounts: Collection[str]) -> Iterator[Problem]:
    places = {guest.name: guest.nodes for guest in snapshot.guests}
    by_share: dict[str, list[FailedOperation]] = {}
    for failure in snapshot.failures:
        is_current = failure.rc in DEGRADED and failure.node in places.get(failure.resource, ())
        found = FAULTY_PATH.search(failure.reason) if is_current else None
        if found and any(is_below(path, found[1]) for path in paths) and (share := _find_share(found[1], mounts)):
            by_share.setdefault(share, []).append(failure)
    for share, failures in sorted(by_share.items()):
        fault, remedy = _describe_fault(failures)
        yield Problem(
            code=POINT,
            level=BAD,
            said=f"the share {share} {fault}",
            remedy=f"{remedy}; {GOES_ON}",
            subject=share,
            at=min(failure.at for failure in failures),
            guests=tuple(sorted({failure.resource for failure in failures})),
            part="share",
            subjects=(share,),
        )


def _describe_fault(failures: Collection[FailedOperation]) -> tuple[str, str]:
    """Return what is wrong with a share, and the remedy."""
    reasons = " ".join(failure.reason for failure in failures)
    nodes = format_list(sorted({failure.node for failure in failures}))
    repair = "repair its server, or the network to it"
    if IS_FULL in reasons:
        return IS_FULL, "free space on its server"
    if OVER_QUOTA in reasons:
        return OVER_QUOTA, "raise the quota on its server, or free space"
    if LOST_EVERYWHERE in reasons:
        return "cannot be read on any node", repair
    return f"does not answer {nodes}" if STALLS in reasons else f"cannot be read on {nodes}", repair


def _without_time(guest: GuestProtection, share: str) -> GuestProtection:
    if not share or guest.usual_s is None:
        return guest
    message = f"not known whether it would come back: the share {share} fails"
    return guest.replace(usual_s=None, is_within=None, said=message, wait="")
