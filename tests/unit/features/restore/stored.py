"""Guests as backups have them."""

from __future__ import annotations

import json

from kvmha.actions.backup_store.stored_guest import parse_stored_guest
from kvmha.policy.backups.stored_backups import Backup

UUID = "6a1f5c1e-0000-4000-8000-000000000001"

BACKUP = Backup(
    id="5e1f0c2a", guest="web1", uuid=UUID, at=1000.0, is_frozen=True, checkpoint="", disks={"vda": 1 << 20}
)


def disk(target="vda", path="/old/a.img", inner="", device="disk"):
    return (
        f"<disk type='file' device='{device}'><driver name='qemu' type='raw' error_policy='stop'/>"
        f"<source file='{path}'/><target dev='{target}' bus='virtio'/>{inner}</disk>"
    )


def domain(devices="", settings="", os="", disks=None):
    return (
        f"<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'><name>web1</name>"
        f"<uuid>{UUID}</uuid><memory unit='MiB'>64</memory><os><type machine='pc-q35-7.2'>hvm</type>{os}</os>{settings}"
        f"<devices>{disk() if disks is None else disks}{devices}</devices></domain>"
    )


def stored_guest(xml=None, backup=BACKUP, files=(), **facts):
    texts = {"domain.xml": xml or domain(), "facts.json": json.dumps({"version": 2, **facts}), **dict(files)}
    return parse_stored_guest(backup, {name: text.encode() for name, text in texts.items()})
