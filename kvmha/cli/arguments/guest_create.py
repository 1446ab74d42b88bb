"""The arguments of the verbs of kvmha guest that make a new guest."""

from __future__ import annotations

from kvmha.actions.guest_config import machine_fields
from kvmha.cli.arguments import NO_ROOM, add_change_options, add_override, minutes

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from kvmha.host import Host


def add_verbs(verbs: Any) -> None:
    """Add these verbs to those of kvmha guest."""
    fields = "; ".join(f"{name}: {expected}" for name, expected in machine_fields.EXPECTED.items())
    parser: argparse.ArgumentParser = verbs.add_parser(
        "create",
        help="make a new guest from a disk image or an installer's ISO",
        description="Make a new guest on this node, and add it to the cluster. disk=40G makes its disk in a pool; "
        "after an interruption the same command continues, on any node. With a login, addresses or user-data it "
        "boots once outside the cluster first, for cloud-init. With iso it is installed in the cluster, through kvmha "
        "guest console; the command waits for its first restart or power-off, and ejects the installer. Exit code 0: "
        "it runs; 1: it was not finished, or did not start; 2: refused, and nothing was changed. "
        f"Fields: {fields}. Others are those of guests[] in cluster.yaml.",
    )
    parser.add_argument("guest", metavar="NAME")
    parser.add_argument("fields", metavar="field=value", nargs="+")
    parser.add_argument("--overwrite", "--erase", action="store_true", help="delete what is on the disk")
    parser.add_argument("--confirm", metavar="NAME", help="the guest's name again; not needed, but checked")
    parser.add_argument(
        "--no-wait", action="store_true", help="with iso, end once the installer runs, and leave it in the drive"
    )
    _add_options(parser, "create", timeout_min=60)
    parser = verbs.add_parser(
        "clone",
        help="make a new guest as a copy of another",
        description="Copy a guest, running or stopped, to new disks in pools, and add the copy to the cluster. It has "
        "its own UUID, MAC addresses and TPM; its Linux gets its own machine-id, ssh host keys and host name. On DRBD "
        "and Ceph nothing is copied, and a running guest is paused for a moment. A copy that may have its origin's "
        "addresses stays stopped, unless network says where its network interfaces belong. After an interruption the "
        f"same command continues. Exit codes as for create. Fields: {', '.join(machine_fields.OF_CLONE)}, as for "
        "create; network also takes pairs such as br0:br20; others are those of guests[] in cluster.yaml.",
    )
    parser.add_argument("origin", metavar="GUEST")
    parser.add_argument("guest", metavar="NAME")
    parser.add_argument("fields", metavar="field=value", nargs="*")
    parser.add_argument(
        "--keep-identity",
        action="store_true",
        help="let the copy run with its origin's keys and machine-id; change nothing on its disks",
    )
    _add_options(parser, "clone", timeout_min=15)
    _add_import(verbs)


def _add_import(verbs: Any) -> None:
    parser = verbs.add_parser(
        "import",
        help="copy a guest of Proxmox or VMware into the cluster",
        description="Copy a guest that is off to new disks in a pool, and add it to the cluster, stopped. The source "
        "is only read. After an interruption the same command continues. Exit code 0: it was added; 1: it was not "
        "finished, or has not passed --try; 2: refused, and nothing was changed. Fields: network: a bridge, none, or "
        "pairs such as vmbr0:br0,vmbr0.20:br20; boot: a disk such as scsi0:1, network or none; firmware: bios or "
        "uefi; interfaces: their order, such as ethernet1,ethernet0; pool, cpu and machine, as for create; others are "
        "those of guests[] in cluster.yaml, such as name.",
    )
    parser.add_argument(
        "source",
        metavar="SOURCE",
        help="ssh://root@HOST/NUMBER on Proxmox, ssh://root@HOST/PATH.vmx on ESXi, an OVA, OVF or VMX, or a folder",
    )
    parser.add_argument("fields", metavar="field=value", nargs="*")
    parser.add_argument("--as-is", action="store_true", help="do not convert a guest of VMware by virt-v2v")
    parser.add_argument(
        "--try", dest="is_tried", action="store_true", help="boot a copy without an uplink, and ask its service"
    )
    parser.add_argument(
        "--timeout", type=minutes, default=5, metavar="MINUTES", help="how long --try waits for an answer (default: 5)"
    )
    add_override(parser, "continue despite objections, such as snapshots on Proxmox, no KVM, or too little capacity")
    add_change_options(parser)
    parser.set_defaults(handler=_run_guest_import)


def _add_options(parser: argparse.ArgumentParser, verb: str, *, timeout_min: int) -> None:
    parser.add_argument("--stopped", action="store_true", help="do not start it, as for a template")
    add_override(parser, NO_ROOM)
    parser.add_argument(
        "--timeout",
        type=minutes,
        default=timeout_min,
        metavar="MINUTES",
        help=f"give up a first boot that takes longer (default: {timeout_min})",
    )
    add_change_options(parser)
    parser.set_defaults(verb=verb, handler=_run_verb)


def _run_guest_import(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_import import run

    return run(args, host)


def _run_verb(args: argparse.Namespace, host: Host) -> int:
    from kvmha.cli.guests.guest_create import run_verb

    return run_verb(args, host)
