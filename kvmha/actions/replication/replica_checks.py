"""What kvmha drbd verify finds out beside DRBD's own comparison: checksum and speed of the disk on each node."""

from __future__ import annotations

import functools

from kvmha.actions.replication.storage_report import StorageCheck, measure_latency
from kvmha.host import CommandError, Host
from kvmha.nodes.access import NodeAccess
from kvmha.policy.drbd.replica import PRIMARY, Volume
from kvmha.policy.values.units import KIB
from kvmha.resources.drbd import openers
from kvmha.resources.drbd.local_replica import LocalReplica
from kvmha.tools.block import fio
from kvmha.tools.drbd import commands

TIMEOUT_S = 30.0
READ_TIMEOUT_S = 7 * 86_400.0

# Past the cache: DRBD writes below it.
SHA256 = 'dd if="$0" bs=4M count="$1" iflag=direct,count_bytes status=none | sha256sum'


def gather_checksums(local: LocalReplica) -> tuple[list[StorageCheck], bool]:
    """Return the SHA-256 of each volume on each node, and whether any differ. What is in use has none."""
    checks = []
    differs = False
    nodes = _nodes(local)
    is_remote = any(peer.role == PRIMARY for peer in local.replica.peers)
    for volume in local.replica.volumes:
        subject = _subject(local, volume)
        if is_remote or openers.find_openers(local.host, volume.minor):
            remedy = "run it where the resource is primary" if is_remote else "stop its guest first"
            checks.append(StorageCheck(subject=subject, check="SHA-256", result=f"none, as it is in use ({remedy})"))
            continue
        calls = [functools.partial(_read_sha256, node, local.resource, volume) for node in nodes.values()]
        answers = local.host.call_in_parallel(calls, what="sha256sum", timeout=READ_TIMEOUT_S)
        differs |= len({answer for answer in answers if isinstance(answer, str)}) > 1
        for name, answer in zip(nodes, answers):
            result = answer if isinstance(answer, str) else f"not read: {answer}"
            checks.append(StorageCheck(subject=subject, check=f"SHA-256 on {name}", result=result))
    return checks, differs


def measure_disks(local: LocalReplica) -> list[StorageCheck]:
    """Return how long a read takes from the disk of each volume on each node. Nothing is written."""

    def measure(node: Host, volume: Volume) -> float:
        return fio.measure_read_ms(node, _find_disk(node, local.resource, volume))

    return [
        measure_latency(_subject(local, volume), f"read on {name}", functools.partial(measure, node, volume))
        for volume in local.replica.volumes
        for name, node in _nodes(local).items()
    ]


def _nodes(local: LocalReplica) -> dict[str, Host]:
    access = NodeAccess(local.host, local.node)
    names = (local.node, *(peer.name for peer in local.replica.peers if not peer.is_client))
    return {name: access.host_of(name) for name in names}


def _subject(local: LocalReplica, volume: Volume) -> str:
    return f"{local.resource}/{volume.number}" if len(local.replica.volumes) > 1 else local.resource


def _find_disk(node: Host, resource: str, volume: Volume) -> str:
    argv = commands.lower_device_argv(resource, volume.number)
    path = node.run(*argv, timeout=TIMEOUT_S).out.strip()
    if not path.startswith("/") or not volume.size_kib:
        raise CommandError(argv, "names no disk")
    return path


def _read_sha256(node: Host, resource: str, volume: Volume) -> str:
    path = _find_disk(node, resource, volume)
    size = str((volume.size_kib or 0) * KIB)
    return node.run("bash", "-o", "pipefail", "-c", SHA256, path, size, timeout=READ_TIMEOUT_S).out.split()[0]
