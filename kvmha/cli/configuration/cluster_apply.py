"""kvmha cluster diff and apply: compare a cluster.yaml with the running cluster, and change that to match."""

from __future__ import annotations

import argparse
import functools
import json
import os
import shlex
import sys
from collections.abc import Iterator, Sequence

from kvmha.cli.output import ChangeReport, start_report
from kvmha.features.apply import apply_plan, apply_steps, difference_commands, difference_lines, host_files, new_cluster
from kvmha.features.apply.apply_description import Applied, apply_file, plan_description
from kvmha.features.apply.apply_plan import ApplyPlan, WantedCluster
from kvmha.features.apply.apply_steps import ApplyOptions
from kvmha.features.apply.host_files import HostFiles
from kvmha.features.apply.host_preparation import CertificateOptions
from kvmha.host import Host
from kvmha.policy.cluster.secret_names import hide_addresses
from kvmha.record import plain
from kvmha.remedy import advise, with_remedy
from kvmha.tools.pacemaker import cib, crmsh, pcs
from kvmha.tools.pacemaker.cib import difference as differences
from kvmha.tools.pacemaker.cib.configuration_items import FENCE_DEVICE
from kvmha.tools.pacemaker.cib.difference import Difference, FieldChange

DIFFERENT = 1
FAILED = 1


def print_differences(args: argparse.Namespace, host: Host) -> int:
    """Print how the running cluster differs from its description."""
    wanted, plan = plan_description(host, args.description, args.overwrite)
    files = host_files.compare_files(host, wanted.description)
    if args.json:
        print(json.dumps(_plan_as_json(host, wanted, plan, args.flavour) | _files_as_json(args, files)))
    else:
        _print_plan(args, host, wanted, plan, files)
    has_drift = args.strict and (plan.comparison.by_hand() or files.need_work)
    return DIFFERENT if plan.to_do() or has_drift else 0


def chosen_options(args: argparse.Namespace, report: ChangeReport) -> ApplyOptions:
    """Return what the options permit."""
    return ApplyOptions(
        progress=report.step,
        warn=functools.partial(print, file=sys.stderr),
        overwrite=tuple(args.overwrite),
        allows_restart=args.allow_restart,
        is_overridden=args.override,
        overrides_check=args.override_check,
        is_dry_run=args.dry_run,
    )


def chosen_certificates(args: argparse.Namespace) -> CertificateOptions:
    """Return where the certificates are."""
    folder = os.path.abspath(args.certificates or os.path.join(os.path.dirname(args.description), "certificates"))
    return CertificateOptions(folder=folder, replaces_all=args.replace_certificates)


def apply_description(args: argparse.Namespace, host: Host) -> int:
    """Check the plan, and carry it out. Raises UserError if it is refused."""
    report = start_report(args)

    def show_plan(wanted: WantedCluster, plan: ApplyPlan, files: HostFiles) -> None:
        if not args.json:
            _print_plan(args, host, wanted, plan, files)
        elif args.dry_run:
            report.finish(**_plan_as_json(host, wanted, plan, args.flavour), **_files_as_json(args, files))

    options = chosen_options(args, report).replace(keeps_host_files=args.keep_host_files)
    try:
        result = apply_file(host, args.description, options, chosen_certificates(args), show_plan)
    except apply_steps.ApplyError as error:
        print(f"kvmha: {error}", file=sys.stderr)
        return FAILED
    if result.applied is not None:
        return print_applied(result.plan, result.applied, report, **_files_as_json(args, result.files))
    if result.refusal:
        report.step("would be refused: " + result.refusal)
    elif not args.json:
        report.finish()
    return DIFFERENT if result.plan.to_do() else 0


def print_applied(plan: ApplyPlan, applied: Applied, report: ChangeReport, **more: object) -> int:
    """Print what is left, and return the exit code; ``more`` are further keys of the JSON."""
    done = [difference.item.id for difference in plan.to_do()]
    kept = [difference.item.id for difference in plan.comparison.by_hand()]
    if not report.is_json:
        for line in applied.manual_steps:
            print(f"left to do: {line}")
        is_whole = not applied.manual_steps and not kept
        print("the cluster matches its description" if is_whole else "all else matches the description")
    report.finish(applied=done, kept=kept, left=applied.manual_steps, down=applied.stopped, **more)
    for resource in applied.stopped:
        print(f"kvmha: {resource.name}: not running: {resource.said}", file=sys.stderr)
    return 0 if applied.is_complete else FAILED


def _list_commands(host: Host, wanted: WantedCluster, plan: ApplyPlan, flavour: str | None) -> list[str]:
    flavour = flavour or ("crmsh" if crmsh.is_installed(host) and not pcs.is_installed(host) else "pcs")
    live = cib.parse(plan.before or apply_plan.EMPTY_CIB)
    complete = wanted.beside_other_guests(live, plan.comparison).records
    lines = difference_commands.command_lines(plan.comparison.to_do(), complete, live, flavour)
    return lines if plan.is_there else _setup_commands(wanted, flavour) + lines


def _print_plan(args: argparse.Namespace, host: Host, wanted: WantedCluster, plan: ApplyPlan, files: HostFiles) -> None:
    lines = _list_commands(host, wanted, plan, args.flavour)
    if not plan.is_there and apply_plan.read_live_corosync(host) is None:
        print("no cluster on this node: it would be set up")
    elif not plan.is_there:
        print(
            "the cluster is stopped on this node: it would be started first, then compared; until then everything is "
            "new"
        )
    changes = difference_lines.list_changes(wanted.description, plan)
    for line in (*changes, *difference_lines.list_kept(plan), *_double_fencing_lines(plan)):
        print(line)
    if plan.comparison.by_hand() and plan.is_there and not plan.comparison.was_applied:
        print("nothing was applied here before: every difference counts as made by hand (--overwrite all replaces it)")
    for place in plan.comparison.unread:
        print(f"not compared: {place}")
    for line in _file_lines(files):
        print(line)
    for action in plan.disturbed:
        print(f"this causes: {difference_lines.format_effect(action)}")
    # Not for apply itself, which runs other commands.
    if lines and args.dry_run:
        print("as commands:")
        for line in lines:
            print("    " + line)
    if not plan.to_do() and not plan.comparison.by_hand() and not files.need_work:
        print("no differences")


def _file_lines(files: HostFiles) -> Iterator[str]:
    """Yield each host file that differs with its nodes, and what is not known."""
    for path in sorted({path for paths in files.differing.values() for path in paths}):
        nodes = ", ".join(node for node, paths in files.differing.items() if path in paths)
        yield f"host file differs on {nodes}: {path}"
    if files.begun:
        yield with_remedy("a change of the hosts is unfinished", "apply this cluster.yaml, or the one before")
    for node, reason in files.unknown.items():
        yield with_remedy(
            f"not compared: host files of {node}: {reason}",
            "run "
            + advise("kvmha cluster diff cluster.yaml", node=node, place="there", blanks=["cluster.yaml"])
            + ", as root",
        )


def _install_command(args: argparse.Namespace, files: HostFiles) -> str:
    """Return the command that installs the host files; nothing if none differs."""
    return shlex.join(("kvmha", "cluster", "apply", args.description)) if files.differing else ""


def _files_as_json(args: argparse.Namespace, files: HostFiles) -> dict[str, object]:
    return {
        "files": files.differing.get(files.here, ()),
        "host_files": {
            "differing": files.differing,
            "not_compared": files.unknown,
            "command": _install_command(args, files),
        },
    }


def _setup_commands(wanted: WantedCluster, flavour: str) -> list[str]:
    """Return the commands that set up the cluster."""
    if flavour == "pcs":
        return [shlex.join(argv) for argv in new_cluster.setup_argvs(wanted)]
    return [f"# kvmha cluster render --flavour {flavour} writes the script that sets up the cluster by ssh"]


def _double_fencing_lines(plan: ApplyPlan) -> Iterator[str]:
    """Yield the fence devices of people's own at whose address a new one is made."""

    def list_devices(found: Sequence[Difference], act: str) -> list[tuple[str, str]]:
        items = (each.item for each in found if each.act == act and each.item.kind == FENCE_DEVICE)
        return [(item.id, item.fields.get("params.ip") or item.fields.get("params.ipaddr", "")) for item in items]

    new = list_devices(plan.to_do(), differences.MAKE)
    for old, address in list_devices(plan.comparison.by_hand(), differences.REMOVE):
        twins = ", ".join(name for name, other in new if address and other == address)
        if twins:
            remedy = (
                "run "
                + advise("kvmha fence prove")
                + "; "
                + advise(f"pcs stonith delete {old}", condition="if it passes, run")
            )
            yield with_remedy(f"{old} has the same address as the new {twins}", remedy)


def _plan_as_json(host: Host, wanted: WantedCluster, plan: ApplyPlan, flavour: str | None) -> dict[str, object]:
    return {
        "is_there": plan.is_there,
        "to_do": [_difference_as_json(difference) for difference in plan.to_do()],
        "by_hand": [_difference_as_json(difference) for difference in plan.comparison.by_hand()],
        "not_compared": list(plan.comparison.unread),
        "disturbed": plain(plan.disturbed),
        "refused": list(plan.refused),
        "stranded": dict(plan.stranded),
        "commands": _list_commands(host, wanted, plan, flavour),
    }


def _difference_as_json(difference: Difference) -> dict[str, object]:
    return {
        "act": difference.act,
        "id": difference.item.id,
        "kind": difference.item.kind,
        "title": difference.item.title,
        "fields": [_field_as_json(change) for change in difference.fields],
        "kept": [_field_as_json(change) for change in difference.kept],
        "by_hand": difference.by_hand,
        "by_command": difference.by_command
        or (bool(difference.kept) and all(each.by_command for each in difference.kept)),
    }


def _field_as_json(change: FieldChange) -> dict[str, str | None]:
    live, wanted = (
        None if value is None else difference_lines.format_value(change, value)
        for value in (change.live, change.wanted)
    )
    return {"field": hide_addresses(change.field), "live": live, "wanted": wanted}
