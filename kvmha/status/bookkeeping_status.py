"""The line "files" of the status: nodes that cannot write to /var or /run, or that save no configuration."""

from __future__ import annotations

from kvmha.gather import unwritable_files
from kvmha.policy.protection import REDUCED, ProtectionPoint
from kvmha.remedy import advise, join

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection

    from kvmha.host import Host

_RESTART = (
    advise("kvmha drain {node}"),
    advise("systemctl restart pacemaker", node="{node}"),
    advise("kvmha undrain {node}"),
)

TEXTS = {
    unwritable_files.FULL: ("{path} is full, so libvirt may start no guest there", "free space in {path} on {node}"),
    unwritable_files.READ_ONLY: (
        "{path} cannot be written, so libvirt may start no guest there",
        advise("journalctl --dmesg", "says why", node="{node}"),
    ),
    unwritable_files.OUTDATED: (
        "its saved configuration is older than the live one, as Pacemaker saves none after a failed write",
        join(", then ", _RESTART),
    ),
}
"""By fault, the problem and its remedy."""


def gather_points(host: Host, nodes: Collection[str]) -> tuple[ProtectionPoint, ...]:
    """Return one point with the faults of these nodes, and the remedy of the first; none if all is well."""
    published = unwritable_files.query(host) if nodes else []
    faults = [(node, fault, path) for node, fault, path in published if node in nodes and fault in TEXTS]
    if not faults:
        return ()
    problems = "; ".join(f"{node}: {TEXTS[fault][0].format(path=path)}" for node, fault, path in faults)
    node, fault, path = faults[0]
    remedy = TEXTS[fault][1].format(node=node, path=path)
    return (ProtectionPoint(name="files", level=REDUCED, said=problems, remedy=remedy),)
