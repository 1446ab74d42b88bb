"""The line "files" of the status: nodes that cannot write to /var or /run, or that save no configuration."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.cluster.state import unwritable_files
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.protection import ProtectionStatus
from kvmha.problem import REDUCED, WELL, WORK, Problem
from kvmha.remedy import advise, join, with_condition
from kvmha.tools.linux import unwritable_folders

_RESTART = (
    advise("kvmha drain {node}"),
    advise("systemctl restart pacemaker", node="{node}"),
    advise("kvmha undrain {node}"),
)

TEXTS = {
    unwritable_folders.FULL: ("{path} is full, so libvirt may start no guest there", "free space in {path} on {node}"),
    unwritable_folders.READ_ONLY: (
        "{path} cannot be written, so libvirt may start no guest there",
        advise("journalctl --dmesg", "says why", node="{node}"),
    ),
    unwritable_files.OUTDATED: (
        "its saved configuration is older than the live one, as Pacemaker saves none after a failed write",
        join(", then ", _RESTART),
    ),
}
"""By fault, the problem and its remedy."""


def _may_refuse_drain(status: ProtectionStatus) -> bool:
    return any(point.level != WELL for point in status.points if point.code not in ("backup", "site", "fencing"))


def gather_points(
    host: Host, nodes: Collection[str], snapshot: ClusterSnapshot, status: ProtectionStatus
) -> tuple[Problem, ...]:
    """Return one point with the faults of these nodes, and the remedy of the first; none if all is well."""
    published = unwritable_files.query(host) if nodes else []
    faults = [(node, fault, path) for node, fault, path in published if node in nodes and fault in TEXTS]
    if not faults:
        return ()
    problems = join("; ", (f"{node}: " + TEXTS[fault][0].format(path=path) for node, fault, path in faults))
    node, fault, path = faults[0]
    remedy = TEXTS[fault][1].format(node=node, path=path)
    if fault == unwritable_files.OUTDATED:
        if any(each.name == node and each.is_standby for each in snapshot.nodes):
            remedy = join(", then ", _RESTART[1:]).format(node=node)
        elif any(other != fault for _node, other, _path in faults) or _may_refuse_drain(status):
            remedy = with_condition("when all else is well:", remedy)
    point = Problem(code="files", level=REDUCED, said=problems, remedy=remedy, blocks=(WORK,), part="file system")
    return (point.replace(subjects=tuple(dict.fromkeys(node for node, _fault, _path in faults))),)
