"""The manifests of a guest for KubeVirt, and the script that uploads its disks."""

from __future__ import annotations

import math
import shlex
from typing import Any

from kvmha.record import Record
from kvmha.tools.kubevirt.devices import UploadedDisk
from kvmha.tools.kubevirt.domain import ConvertedDomain

VIRTUAL_MACHINE = "virtual-machine.yaml"
MIGRATION_POLICY = "migration-policy.yaml"
UPLOAD = "upload.sh"

LABEL = "kubevirt.io/vm"
"""By this label the policy finds its guest."""

# qemu-img leaves out what is empty. Its locks do not show a guest that runs from a shared device on another node.
UPLOAD_SCRIPT = """\
#!/bin/sh
# Copies the disks of {guest} to KubeVirt. Stop {guest} in the cluster first. Run this where its disks are, in a folder
# with space for a copy of the largest. It needs qemu-img, python3, and virtctl with access to the Kubernetes cluster.
set -eu

if ! where=$(crm_resource --resource {guest} --locate --quiet 2>/dev/null); then
    echo "{guest}: no cluster here knows it; make sure that it runs nowhere" >&2
elif [ -n "$where" ]; then
    echo "{guest}: runs on $where (kvmha guest stop {guest})" >&2
    exit 1
fi
umask 077

# upload DISK FORMAT DATA-VOLUME [OPTION-OF-QEMU-IMG...]
upload() {{
    disk=$1 format=$2 volume=$3
    shift 3
    qemu-img convert -p "$@" -f "$format" -O qcow2 "$disk" "$volume.qcow2"
    size=$(qemu-img info -f qcow2 --output=json "$volume.qcow2" |
        python3 -c 'import json, sys; print(json.load(sys.stdin)["virtual-size"])')
    virtctl image-upload dv "$volume" --size="$size" --access-mode=ReadWriteMany --image-path="$volume.qcow2"
    rm "$volume.qcow2"
}}

{commands}
"""


class GuestLimits(Record):
    """What the cluster allows a guest's migration and shutdown."""

    may_migrate: bool
    may_throttle: bool
    may_postcopy: bool
    bandwidth_mib: int
    """MiB/s; 0 for no limit."""
    migration_timeout_s: int
    shutdown_timeout_s: int


def make_virtual_machine(name: str, converted: ConvertedDomain, limits: GuestLimits) -> dict[str, Any]:
    """Return the VirtualMachine: it is started again after a failure, and moves live when its node is drained."""
    spec = {
        "evictionStrategy": "LiveMigrate" if limits.may_migrate else "None",
        "terminationGracePeriodSeconds": limits.shutdown_timeout_s,
        **converted.spec,
    }
    return {
        "apiVersion": "kubevirt.io/v1",
        "kind": "VirtualMachine",
        "metadata": {"name": name},
        "spec": {"runStrategy": "Always", "template": {"metadata": {"labels": {LABEL: name}}, "spec": spec}},
    }


def make_migration_policy(name: str, memory_mib: int, limits: GuestLimits) -> dict[str, Any]:
    """Return the MigrationPolicy with the guest's limits; KubeVirt's timeout is by GiB of memory."""
    spec: dict[str, Any] = {
        "allowAutoConverge": limits.may_throttle,
        "allowPostCopy": limits.may_postcopy,
        "completionTimeoutPerGiB": max(limits.migration_timeout_s // math.ceil(memory_mib / 1024), 1),
        "selectors": {"virtualMachineInstanceSelector": {LABEL: name}},
    }
    if limits.bandwidth_mib:
        spec["bandwidthPerMigration"] = f"{limits.bandwidth_mib}Mi"
    return {
        "apiVersion": "migrations.kubevirt.io/v1alpha1",
        "kind": "MigrationPolicy",
        "metadata": {"name": name},
        "spec": spec,
    }


def format_upload(guest: str, disks: tuple[UploadedDisk, ...]) -> str:
    """Return the script that uploads the disks which qemu-img can read."""
    commands = [
        shlex.join(("upload", *each.source[:2], each.volume, *each.source[2:])) for each in disks if each.source
    ]
    return UPLOAD_SCRIPT.format(guest=guest, commands="\n".join(commands))
