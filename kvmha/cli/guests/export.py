"""kvmha export: write a guest's manifests for KubeVirt."""

from __future__ import annotations

import argparse

from kvmha.cli.output import start_report
from kvmha.cluster.description import output_folder
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.guests import export
from kvmha.host import Host
from kvmha.tools.kubevirt import manifests


def export_guest(args: argparse.Namespace, host: Host) -> int:
    """Write the files, and print what they lack and what to do with them."""
    made = export.export_guest(host, LiveCluster(host).require().document, args.guest)
    output_folder.write(host, args.kubevirt, made.files, export.file_mode, option="--kubevirt", is_dry_run=args.dry_run)
    folder = args.kubevirt.rstrip("/")
    if not args.json:
        for file in sorted(made.files):
            print(f"{'would write' if args.dry_run else 'wrote'} {folder}/{file}")
        for note in made.notes:
            print(f"{args.guest}: {note}")
    if not args.json and not args.dry_run:
        upload = f"sh {folder}/{manifests.UPLOAD}" if manifests.UPLOAD in made.files else "upload its disks"
        print(f"next: stop {args.guest} in the cluster; {upload}; kubectl apply -f {folder}")
    report = start_report(args)
    report.finish(guest=args.guest, name=made.name, folder=folder, files=sorted(made.files), notes=made.notes)
    return 0
