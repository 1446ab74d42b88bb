"""Rules about file servers below guests' disks: the locks of a lost node, and who may open the files."""

from __future__ import annotations

from collections.abc import Iterator

from kvmha.cluster.check.hosts.host_rule import disks_of_guests, known_hosts, list_layers
from kvmha.cluster.check.operations import find_short_timeout
from kvmha.cluster.check.remedies import advise_lock_time, set_timeout
from kvmha.cluster.check.rule import CIB, ERROR, NODES, NOTE, Rule, in_area
from kvmha.cluster.facts import Facts
from kvmha.policy.hosts.host_facts import NFS
from kvmha.problem import Problem
from kvmha.remedy import advise_step

SHORT_LEASE_S = 30


def _check_locks_outlast(facts: Facts) -> Iterator[Problem]:
    for _, guest, layer in list_layers(facts):
        limits = find_short_timeout("start", guest.replace(lock_s=layer.lock_s), facts) if layer.lock_s else None
        if layer.has_endless_locks:
            yield Problem(
                subject=guest.id,
                said="NFS 3 keeps the locks of a lost node: the guest stays down until that node has booted",
                chain=f"{layer.name}: vers=3",
                by_hand=(f"/etc/fstab: vers=4.2 for {layer.name}; then drain each node, and mount the export again",),
            )
        elif limits:
            yield Problem(
                subject=guest.id,
                said="after the loss of the guest's node, the start fails before the server has unlocked the disk",
                chain=f"{layer.name} keeps locks for {layer.lock_s} s: start needs {limits[1]:g} s > {limits[0]:g} s",
                yaml=advise_lock_time(str(layer.lock_s)),
                commands=set_timeout(facts, guest.resource, "start", limits[2]),
            )


def _check_long_lease(facts: Facts) -> Iterator[Problem]:
    for _, guest, layer in list_layers(facts):
        if layer.lock_s > SHORT_LEASE_S and not layer.has_endless_locks:
            on_linux = f"lease-time={SHORT_LEASE_S} in [nfsd] of /etc/nfs.conf   # on a Linux server; then restart nfsd"
            yield Problem(
                subject=guest.id,
                said=f"after the loss of its node the guest is down for {layer.lock_s} s or more, however fast the "
                "fencing is",
                chain=f"{layer.name} keeps the locks of a lost node for {layer.lock_s} s",
                by_hand=(
                    on_linux if layer.kind == NFS else "shorten the time after which the server drops a silent client",
                ),
            )


def _check_root_squash(facts: Facts) -> Iterator[Problem]:
    for _, host in known_hosts(facts, "disks"):
        for guest, disk in disks_of_guests(facts, host):
            if disk.is_refused_to_root:
                yield Problem(
                    subject=guest.id,
                    said="the NFS server refuses root, so libvirt cannot hand a file on the export over to QEMU; "
                    "kvmha accesses the export as QEMU's user",
                    chain=f"{disk.source}: root_squash",
                    by_hand=(
                        "on the server, make QEMU's user (libvirt-qemu or qemu) the owner of each file that you add",
                    ),
                )


def _check_selinux_boolean(facts: Facts) -> Iterator[Problem]:
    for node, guest, layer in list_layers(facts):
        if layer.missing_boolean:
            yield Problem(
                subject=guest.id,
                said=f"SELinux on {node} does not let QEMU open the guest's disk",
                chain=f"{layer.name}: {layer.missing_boolean} is off",
                by_hand=(advise_step(f"setsebool -P {layer.missing_boolean} on", node=node),),
            )


RULES = in_area(
    "storage",
    Rule(
        id="locks-outlast-start",
        severity=ERROR,
        needs=(CIB, NODES),
        find=_check_locks_outlast,
        looks_at="How long a file server keeps the locks of a lost node, against the start of each guest.",
        why="A guest whose starts have failed stays down.",
    ),
    Rule(
        id="selinux-boolean",
        severity=ERROR,
        needs=(CIB, NODES),
        find=_check_selinux_boolean,
        looks_at="virt_use_nfs, virt_use_samba and virt_use_fusefs, where SELinux is enforcing.",
        why="The guest does not start on a node where the boolean is off.",
    ),
    Rule(
        id="long-lease",
        severity=NOTE,
        needs=(CIB, NODES),
        find=_check_long_lease,
        looks_at="The lease of NFS, and its equivalent in CephFS and GlusterFS, against half a minute.",
        why="Every failover waits until the lease expires.",
    ),
    Rule(
        id="root-squash",
        severity=NOTE,
        needs=(CIB, NODES),
        find=_check_root_squash,
        looks_at="Whether an NFS server refuses guests' disks to root.",
        why="A file that root creates on such an export belongs to the user nobody, and QEMU cannot write to it.",
    ),
)
