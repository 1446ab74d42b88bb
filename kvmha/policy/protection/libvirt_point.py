"""What the nodes' libvirt daemons say, put into the status: which are silent, and where the cluster is mistaken."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.policy import placement
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.guests import run_state
from kvmha.policy.guests.run_state import LibvirtAnswers
from kvmha.policy.placement.host_fit import BANNED, UNAVAILABLE
from kvmha.policy.protection import GuestProtection, ProtectionStatus, list_cluster_guests
from kvmha.problem import BAD, REDUCED, WELL, WORK, Level, Problem
from kvmha.remedy import advise

POINT = "libvirt"


def with_answers(status: ProtectionStatus, snapshot: ClusterSnapshot, answers: LibvirtAnswers) -> ProtectionStatus:
    """Return a status in which no guest has a time that the scheduler may send to a node whose libvirt is silent."""
    points = list(_find_mistakes(status, snapshot, answers))
    if answers.silent:
        cluster = placement.cluster_from_snapshot(snapshot)
        guests = []
        level: Level = REDUCED
        for guest in status.guests:
            others = [node.name for node in snapshot.members if guest.nodes and node.name not in guest.nodes]
            spares = [node for node in others if _may_be_chosen(cluster, guest.name, node)]
            silent = [node for node in spares if node in answers.silent]
            level = BAD if silent and silent == spares else level
            guests.append(_without_time(guest, silent))
        status = status.replace(guests=tuple(guests))
        message = "; ".join(f"{node}: {error}" for node, error in answers.silent.items())
        remedy = advise("systemctl status libvirtd", node=next(iter(answers.silent)))
        remedy += "; if it runs, check the network and the certificates of migrations"
        point = Problem(code=POINT, level=level, said=message, remedy=remedy)
        is_certain = answers.silent.keys().isdisjoint(answers.unreached)
        points.append(point.replace(part="libvirt" if is_certain else "", subjects=tuple(answers.silent)))
    if not points and answers.answered:
        unasked = f"; cannot be asked from here on {', '.join(answers.unasked)}" if answers.unasked else ""
        points = [Problem(code=POINT, level=WELL, said=f"answers on {', '.join(answers.answered)}{unasked}")]
    return status.with_more(*(point if point.is_well else point.replace(blocks=(WORK,)) for point in points))


def _may_be_chosen(cluster: placement.PlacementCluster, guest: str, node: str) -> bool:
    """Tell whether Pacemaker may send a guest to a node; it does so whatever kvmha knows of sizes and files."""
    return not any(reason.code in (UNAVAILABLE, BANNED) for reason in placement.reasons_against(cluster, guest, node))


def _find_mistakes(status: ProtectionStatus, snapshot: ClusterSnapshot, answers: LibvirtAnswers) -> Iterator[Problem]:
    """Yield the guests that run where the cluster does not have them, by any name, and those that are gone."""
    strays = [
        (guest.name, node)
        for guest in list_cluster_guests(snapshot)
        if guest.name not in status.double_runs
        for node in run_state.find_strays(guest, answers)
    ]
    for name, node in strays[:1]:
        message = "; ".join(f"{name} runs on {node}, where the cluster has not started it" for name, node in strays)
        remedy = f"shut {name} down; " + advise("virsh list", "shows its domain", node=node)
        yield Problem(code=POINT, level=BAD, said=message, remedy=remedy, guests=tuple(dict(strays)))
    for name in sorted(answers.disk_writers.keys() - set(status.double_runs)):
        writer = answers.disk_writers[name][0]
        remedy = advise(("virsh", "shutdown", writer.domain), node=writer.node, condition=f"before {name} starts,")
        yield Problem(code=POINT, level=BAD, said=f"{name}: {writer.said}", remedy=remedy, guests=(name,))
    gone = [guest for guest in status.guests if guest.run_state == run_state.GONE]
    for guest in gone[:1]:
        remedy = advise(f"kvmha guest stop {guest.name}", condition="unless its monitor finds that:")
        remedy += ", " + advise(f"kvmha guest start {guest.name}", condition="then")
        message = "; ".join(f"{each.name}: {each.remark}" for each in gone)
        yield Problem(code=POINT, level=BAD, said=message, remedy=remedy, guests=tuple(each.name for each in gone))


def _without_time(guest: GuestProtection, silent: list[str]) -> GuestProtection:
    if not silent or guest.usual_s is None:
        return guest
    message = f"not known whether it would come back: libvirt does not answer on {', '.join(silent)}"
    return guest.replace(usual_s=None, is_within=None, said=message, wait="")
