"""Which devices and settings of a guest allow a live migration, forbid it, or depend on the target.

Invariant: a device that is not known to move counts as one that does not. Each entry says what the device is, in words
that follow its name, and what can be done about it. Where the device holds state of the host that stops with it, not
even a cold move is possible, and the verdict is REFUSED.

Sources: libvirt's formatdomain and its checks before a migration (qemuMigrationSrcIsAllowed, libvirt 9.0), QEMU's
migration blockers (migrate_add_blocker, 7.2).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal

from kvmha import problem
from kvmha.problem import Level, Problem
from kvmha.record import Record

MigrationVerdict = Literal["live", "cold", "refused"]

LIVE: Final = "live"
COLD: Final = "cold"
REFUSED: Final = "refused"
VERDICTS: tuple[MigrationVerdict, ...] = (LIVE, COLD, REFUSED)
"""COLD: only with downtime, by a shutdown, a move and a start."""

ALLOWS: Final = problem.WELL
DEPENDS: Final = problem.UNKNOWN
FORBIDS: Final = problem.REDUCED
RULES_OUT: Final = problem.BAD
"""What the levels mean for a move; FORBIDS is of a live one."""


class GuestDevice(Record):
    """A device or setting of a definition that matters for a move."""

    kind: str
    """A key of KINDS."""
    name: str = ""
    """Which one: a path, an address, a name of a network."""


UNKNOWN: tuple[Level, str] = (FORBIDS, "is not known to move")

# The kind of a device, its effect, and a sentence about it.
DEVICE_EFFECTS: dict[str, tuple[Level, str]] ={
    "disk-shared": (ALLOWS, "is reached over the network by both nodes"),
    "disk-file": (DEPENDS, "must be the same file on the target: a file system that both nodes mount"),
    "disk-block": (DEPENDS, "must be the same device on the target: SAN, iSCSI, or DRBD that is UpToDate there"),
    "disk-volume": (DEPENDS, "must be in a pool of that name on the target, and the same volume"),
    "disk-nvme": (RULES_OUT, "is an NVMe device of its host, and only that host has the data"),
    "disk-vhost": (FORBIDS, "is served by a vhost-user process of its host"),
    "disk-socket": (DEPENDS, "is served at a socket of its host, and must be at the same one on the target"),
    "disk-unknown": (FORBIDS, "is of a kind that is not known to move"),
    "disk-format": (FORBIDS, "has an image format that QEMU does not migrate (qemu-img convert makes qcow2 of it)"),
    "disk-transient": (FORBIDS, "is transient, and libvirt does not migrate that"),
    "cdrom-local": (DEPENDS, "must lie at the same path on the target; eject it otherwise"),
    "floppy-local": (DEPENDS, "must lie at the same path on the target"),
    "host-pci": (FORBIDS, "is a PCI device of its host; a start there needs one at the same address"),
    "host-pci-failover": (DEPENDS, "is a PCI device with a virtio interface beside it (teaming): it is unplugged for "
                          "the move, and the target needs one as well"),
    "host-mdev": (FORBIDS, "is a mediated device of its host; since 8.1 QEMU moves some vGPUs, depending on the "
    "driver"),
    "host-usb": (FORBIDS, "is a USB device of its host; a start there needs one like it"),
    "host-scsi": (FORBIDS, "is a SCSI device or adapter of its host; a start there needs the same"),
    "redirected-usb": (ALLOWS, "is a USB redirection to a viewer, which reconnects"),
    "interface-bridge": (DEPENDS, "must be a bridge on the target, in the same network"),
    "interface-network": (DEPENDS, "must be a network of libvirt's on the target, and active"),
    "interface-direct": (DEPENDS, "is a macvtap on an interface that the target must have by the same name"),
    "interface-user": (DEPENDS, "is QEMU's own user network, whose connections end with a move"),
    "interface-hostdev": (FORBIDS, "is a virtual function of a network interface of its host; a start there needs one"),
    "interface-vhostuser": (DEPENDS, "is served by a switch in user space, at the same socket on the target"),
    "interface-vdpa": (FORBIDS, "is a vDPA device of its host"),
    "interface-other": (DEPENDS, "must be possible on the target in the same way"),
    "shmem": (FORBIDS, "is memory shared with processes of its host"),
    "shmem-own": (DEPENDS, "moves with the guest, and the processes of its host that share it stay behind"),
    "filesystem-9p": (FORBIDS, "is a folder of its host, passed through (9p)"),
    "filesystem-virtiofs": (FORBIDS, "is a folder of its host, passed through (virtiofs)"),
    "tpm-passthrough": (RULES_OUT, "is the TPM of its host"),
    "tpm-emulated": (DEPENDS, "moves with the guest; on shared storage only with a swtpm that allows that"),
    "nvram": (DEPENDS, "moves with the guest, and needs the same firmware on the target"),
    "nvdimm": (DEPENDS, "must be the same file or device on the target"),
    "nvdimm-pmem": (FORBIDS, "is persistent memory of its host"),
    "sev": (FORBIDS, "encrypts the guest's memory with a key of its host"),
    "cpu-passthrough": (DEPENDS, "needs the same processor, microcode and kernel on the target; a named model moves "
                        "between more hosts"),
    "cpu-host-model": (DEPENDS, "needs the features of this host's processor on the target"),
    "cpu-maximum": (DEPENDS, "needs the same version of QEMU, and the same processor, on the target"),
    "cpu-invtsc": (FORBIDS, "ties the guest's clock to its host's processor (invtsc without a fixed frequency)"),
    "hyperv-passthrough": (FORBIDS, "passes on all Hyper-V features of its host, and QEMU does not migrate that (name "
                           "each feature instead)"),
    "qemu-arguments": (DEPENDS, "passes options to QEMU that libvirt does not know: they must work on the target, and "
                       "allow a migration"),
    "huge-pages": (DEPENDS, "must be free on the target"),
    "serial-host": (FORBIDS, "is a device or file of its host"),
    "chardev-host": (DEPENDS, "must exist at the same path on the target"),
    "machine-alias": (DEPENDS, "is an alias that each version of QEMU resolves differently; libvirt fixes it at "
                      "the start"),
    "graphics-address": (DEPENDS, "listens on an address that the target must have"),
    "input-host": (FORBIDS, "is an input device of its host"),
    "smartcard-host": (FORBIDS, "is a card or certificate of its host"),
    "usb-stuck": (FORBIDS, "is a USB device that QEMU does not move; another model does"),
    "video-3d": (FORBIDS, "draws with the graphics card of its host (accel3d)"),
    "device-unknown": UNKNOWN,
    "no-uuid": (DEPENDS, "the definition has no UUID: each start creates a new one, and a second copy is not "
                "recognised"),
}  # fmt: skip


def make_reason(code: str, effect: Level, message: str, **numbers: float) -> Problem:
    """Return a finding of a preflight."""
    return Problem(code=code, level=effect, said=message, numbers=numbers)


def make_refusal(code: str, message: str, **numbers: float) -> Problem:
    """Return a finding that rules a move out."""
    return make_reason(code, RULES_OUT, message, **numbers)


def sort_reasons(reasons: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return reasons with the gravest first."""
    return tuple(sorted(reasons, key=lambda reason: ([*problem.EFFECTS].index(reason.level), reason.code, reason.said)))


def judge_devices(devices: tuple[GuestDevice, ...]) -> tuple[Problem, ...]:
    """Return what each device and setting means for a move, the gravest first."""
    reasons = []
    for device in devices:
        effect, sentence = DEVICE_EFFECTS.get(device.kind, UNKNOWN)
        name = f"{device.name} " if device.name else ""
        reasons.append(Problem(code=device.kind, level=effect, said=f"{name}{sentence}"))
    return sort_reasons(reasons)


def combine_reasons(reasons: tuple[Problem, ...]) -> MigrationVerdict:
    """Return the verdict that some reasons come to."""
    effects = {reason.level for reason in reasons}
    if RULES_OUT in effects:
        return REFUSED
    return COLD if FORBIDS in effects else LIVE
