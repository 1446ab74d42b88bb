"""kvmha cluster: set up, check and change a cluster from its cluster.yaml."""

from __future__ import annotations

import argparse

from kvmha.cli.output import start_report
from kvmha.cluster.description import cluster_yaml, description_text, output_folder, render, stored_description
from kvmha.cluster.facts import facts_from_files, first_description
from kvmha.cluster.state.cluster_source import read_text_file
from kvmha.cluster.state.live import LiveCluster
from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.remedy import advise
from kvmha.tools.corosync import corosync_conf


def show_description(args: argparse.Namespace, host: Host) -> int:
    """Print the description that was applied last, as commands have changed it. Raises UserError if there is none."""
    live = LiveCluster(host).require()
    if args.draft:
        facts = facts_from_files(conf=read_text_file(host, corosync_conf.PATH), cib=live.text)
        assert facts.ring is not None
        print(first_description.draft(facts, facts.ring), end="")
        return 0
    text = stored_description.read_current(live.records)
    if text is None:
        raise UserError(
            "no description in the cluster",
            advise("kvmha cluster apply cluster.yaml", "stores it", blanks=["cluster.yaml"]),
            advise("kvmha cluster describe", "writes a first one"),
        )
    text = description_text.hide_for_readers(text)
    print(text, end="" if text.endswith("\n") else "\n")
    return 0


def render_files(args: argparse.Namespace, host: Host) -> int:
    """Write all files, or none."""
    wanted = cluster_yaml.read_complete(host, args.description)
    files = render.render(wanted, args.flavour)
    output_folder.write(host, args.out, files, render.file_mode, is_dry_run=args.dry_run)
    first = wanted.nodes[0].name
    out = args.out.rstrip("/")
    script = render.FLAVOURS[args.flavour][0]
    if not args.json:
        for name in sorted(files):
            print(f"{'would write' if args.dry_run else 'wrote'} {out}/{name}")
    if args.json or args.dry_run:
        report = start_report(args)
        report.finish(cluster=wanted.cluster, run_on=first, run=script, folder=args.out, files=sorted(files))
        return 0
    password = "HACLUSTER_PASSWORD=... " if args.flavour == "pcs" else ""
    print(f"all steps: {out}/README.md")
    # Scripts bring no definitions of guests, and leave no record from which a later apply knows changes by hand.
    is_enough = args.flavour != "pcs" and all(guest.config for guest in wanted.guests)
    command = advise(("sh", script) if is_enough else ("kvmha", "cluster", "apply", args.description))
    if "libvirt/certificates.sh" in files:
        step = advise(("sh", f"{out}/libvirt/certificates.sh", "FOLDER"), "makes certificates")
        print("for migrations: " + step + "; copy them to the nodes")
    print(
        "next: copy the folder to every node, and run there as root: sh node.sh, then sh libvirt/setup.sh; "
        f"then on {first}: {password}" + command
    )
    return 0
