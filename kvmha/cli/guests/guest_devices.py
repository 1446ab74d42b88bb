"""kvmha guest cdrom, nic and bridges: a guest's media and network interfaces."""

from __future__ import annotations

import argparse
import json

from kvmha.actions.guest_config import guest_ports
from kvmha.cli.change_options import make_options
from kvmha.cli.output import print_progress, print_table, start_report
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.features.guests import cdrom, details, nic, overview
from kvmha.features.guests.details import ShownInterface
from kvmha.host import Host
from kvmha.record import plain
from kvmha.remedy import about


def change_medium(args: argparse.Namespace, host: Host) -> int:
    """Insert an image, or eject the medium."""
    if bool(args.image) == args.eject:
        raise UserError(about(args.guest, "give either an image, or --eject"))
    if args.eject and args.boot_once:
        raise UserError(about(args.guest, "--boot-once cannot be used with --eject (name the image to boot from)"))
    report = start_report(args)
    change = cdrom.change_medium(
        host,
        args.guest,
        args.image or "",
        make_options(args, host, "guest cdrom", report),
        drive=args.drive or "",
        boots_once=args.boot_once,
        is_forced=args.force,
    )
    report.finish(**plain(change))
    return 0


def change_interface(args: argparse.Namespace, host: Host) -> int:
    """Add, move or remove an interface."""
    report = start_report(args)
    options = make_options(args, host, "guest nic", report)
    if args.action == "add":
        change = nic.add_interface(host, args.guest, args.bridge, args.fields, options)
    elif args.action == "set":
        change = nic.set_interface(host, args.guest, args.mac, args.bridge, args.fields, options)
    else:
        change = nic.remove_interface(host, args.guest, args.mac, options, timeout_s=args.timeout)
    report.finish(**plain(change))
    return 0


def list_interfaces(args: argparse.Namespace, host: Host) -> int:
    """Print a guest's interfaces."""
    live = LiveCluster(host).require()
    guest = overview.query_guest(live, args.guest)
    xml = overview.read_definition(host, live.document, guest)
    shown = details.query_details(host, live.document, guest, xml).interfaces
    waiting = overview.list_waiting_interfaces(guest)
    if args.json:
        print(json.dumps({"guest": guest.name, "interfaces": plain(shown), "waiting": waiting}))
        return 0
    if shown:
        print_table(("MAC address", "bridge", "VLAN", "model", "IP addresses"), map(_format_interface, shown))
    else:
        print(f"{guest.name}: no network interface (kvmha guest nic {guest.name} add BRIDGE adds one)")
    for line in waiting:
        print(f"{guest.name}: {line}")
    return 0


def _format_interface(own: ShownInterface) -> tuple[str, ...]:
    tags = " ".join(map(str, own.trunk or [own.vlan or "-"]))
    return own.mac, own.bridge or own.kind, tags, own.model, " ".join(own.addresses) or "-"


def list_bridges(args: argparse.Namespace, host: Host) -> int:
    """Print this node's bridges, and which other nodes lack each."""
    bridges, silent = guest_ports.list_bridges(LiveCluster(host).require())
    if args.json:
        common = [bridge.name for bridge in bridges if not bridge.missing_on]
        print(json.dumps({"bridges": plain(bridges), "common": common, "silent": silent}))
        return 0
    rows = [
        (each.name, "Open vSwitch" if each.is_open_vswitch else "Linux", ", ".join(each.missing_on) or "-")
        for each in bridges
    ]
    if rows:
        print_table(("bridge", "kind", "missing on"), rows)
    else:
        print("no bridges on this node (make one with the network configuration of each node)")
    for node, reason in silent.items():
        print_progress(f"{node}: not checked: {reason}")
    return 0
