"""kvmha cluster diff and apply: compare a cluster.yaml with the running cluster, and change that to match."""

from __future__ import annotations

import argparse
import functools
import json
import shlex
import sys
from collections.abc import Iterator, Sequence

from kvmha.cli.output import ChangeReport, start_report
from kvmha.features.apply import apply_plan, apply_steps, difference_commands, host_files, new_cluster
from kvmha.features.apply.apply_description import Applied, apply_file, plan_description
from kvmha.features.apply.apply_plan import ApplyPlan, WantedCluster
from kvmha.features.apply.apply_steps import ApplyOptions
from kvmha.features.apply.host_files import HostFiles
from kvmha.host import Host
from kvmha.policy.cluster.secret_names import HIDDEN, hide_addresses
from kvmha.record import plain
from kvmha.remedy import advise, with_remedy
from kvmha.tools.pacemaker import cib, crmsh, pcs
from kvmha.tools.pacemaker.cib import definition_changes
from kvmha.tools.pacemaker.cib import difference as differences
from kvmha.tools.pacemaker.cib.configuration_items import CONSTRAINT, FENCE_DEVICE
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
    return DIFFERENT if plan.to_do() else 0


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


def apply_description(args: argparse.Namespace, host: Host) -> int:
    """Check the plan, and carry it out. Raises UserError if it is refused."""
    report = start_report(args)

    def show_plan(wanted: WantedCluster, plan: ApplyPlan, files: HostFiles) -> None:
        if not args.json:
            _print_plan(args, host, wanted, plan, files)
        elif args.dry_run:
            report.finish(**_plan_as_json(host, wanted, plan, args.flavour), **_files_as_json(args, files))

    try:
        result = apply_file(host, args.description, chosen_options(args, report), show_plan)
    except apply_steps.ApplyError as error:
        print(f"kvmha: {error}", file=sys.stderr)
        return FAILED
    if result.applied is not None:
        files = result.files
        more = _files_as_json(args, files)
        return print_applied(result.plan, result.applied, report, _install_command(args, files), **more)
    if result.refusal:
        report.step("would be refused: " + result.refusal)
    elif not args.json:
        report.finish()
    return DIFFERENT if result.plan.to_do() else 0


def print_applied(
    plan: ApplyPlan, applied: Applied, report: ChangeReport, install_command: str = "", **more: object
) -> int:
    """Print what is left, and return the exit code; ``more`` are further keys of the JSON."""
    done = [difference.item.id for difference in plan.to_do()]
    kept = [difference.item.id for difference in plan.comparison.by_hand()]
    if not report.is_json:
        for line in applied.manual_steps:
            print(f"left to do: {line}")
        if install_command:
            print(f"left to do: install the host files that differ: {install_command}")
        is_whole = not applied.manual_steps and not kept and not install_command
        print("the cluster matches its description" if is_whole else "all else matches the description")
    report.finish(applied=done, kept=kept, left=applied.manual_steps, down=applied.stopped, **more)
    for resource in applied.stopped:
        print(f"kvmha: {resource.name}: not running: {resource.said}", file=sys.stderr)
    return FAILED if applied.stopped else 0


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
    for difference in plan.to_do():
        print(format_headline(difference))
        if difference.act == differences.CHANGE:
            for change in difference.fields:
                print(f"    {_format_change(change)}")
    guests, by_hand = _without_added_guests(plan.comparison.by_hand())
    if guests:
        print(f"guests that are not in the description, kept: {', '.join(guests)}")
    for line in _double_fencing_lines(plan):
        print(line)
    for difference in by_hand:
        print(_manual_headline(difference))
        for change in difference.kept:
            print(
                f"    {hide_addresses(change.field)}: {_format_value(change, change.live)} (in the description: "
                f"{_format_value(change, change.wanted)})"
            )
    if plan.comparison.by_hand() and plan.is_there and not plan.comparison.was_applied:
        print("nothing was applied here before: every difference counts as made by hand (--overwrite all replaces it)")
    for place in plan.comparison.unread:
        print(f"not compared: {place}")
    for line in _file_lines(args, files):
        print(line)
    for action in plan.disturbed:
        print(f"this causes: {action.action} {action.subject} ({action.reason})")
    # Not for apply itself, which runs other commands.
    if lines and args.dry_run:
        print("as commands:")
        for line in lines:
            print("    " + line)
    if not plan.to_do() and not plan.comparison.by_hand() and not files.differing:
        print("no differences")


def _file_lines(args: argparse.Namespace, files: HostFiles) -> Iterator[str]:
    """Yield each host file that differs with its nodes, the command that installs them, and what is not known."""
    for path in sorted({path for paths in files.differing.values() for path in paths}):
        nodes = ", ".join(node for node, paths in files.differing.items() if path in paths)
        yield f"host file differs on {nodes}: {path}"
    if files.differing:
        yield f"apply installs no host files; this command does: {_install_command(args, files)}"
    for node, reason in files.unknown.items():
        yield with_remedy(
            f"not compared: host files of {node}: {reason}",
            "run "
            + advise("kvmha cluster diff cluster.yaml", node=node, place="there", blanks=["cluster.yaml"])
            + ", as root",
        )


def _install_command(args: argparse.Namespace, files: HostFiles) -> str:
    """Return the command that installs the host files; nothing if none differs."""
    return shlex.join(("kvmha", "cluster", "setup", args.description)) if files.differing else ""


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


def format_headline(difference: Difference) -> str:
    """Return the line for something that would be applied."""
    labels = {differences.MAKE: "new", differences.CHANGE: "changed", differences.REMOVE: "no longer described"}
    return f"{labels[difference.act]}: {difference.item.title}"


def _without_added_guests(by_hand: Sequence[Difference]) -> tuple[list[str], list[Difference]]:
    """Return the guests of kvmha guest add, and the differences that are not about them or their constraints."""
    added = [each for each in by_hand if each.act == differences.REMOVE]
    guests = [each.item.id for each in added if each.item.fields.get("params.definition") == "cluster"]
    prefixes = tuple(f"{guest}-" for guest in guests)
    suffixes = tuple(f"-{order}-{guest}" for guest in guests for order in ("then", "stops-after"))
    constraints = (each.item.id for each in added if each.item.kind == CONSTRAINT)
    own = {*guests, *(name for name in constraints if name.startswith(prefixes) or name.endswith(suffixes))}
    return guests, [each for each in by_hand if each.item.id not in own]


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


def _manual_headline(difference: Difference) -> str:
    labels = {
        differences.MAKE: "removed by hand, not created again",
        differences.REMOVE: "made by hand, kept",
        differences.CHANGE: "changed by hand, kept",
    }
    return f"{labels[difference.act]}: {difference.item.title}"


def _format_change(change: FieldChange) -> str:
    field = hide_addresses(change.field)
    if change.live is None:
        return f"{field}: {_format_value(change, change.wanted)}"
    if change.wanted is None:
        return f"{field}: {_format_value(change, change.live)} goes"
    suffix = " (applies from the guest's next start on)" if change.field == definition_changes.FIELD else ""
    return f"{field}: {_format_value(change, change.live)} -> {_format_value(change, change.wanted)}{suffix}"


def _format_value(change: FieldChange, value: str | None) -> str:
    if value is None:
        return "absent"
    return HIDDEN if change.is_secret else hide_addresses(value)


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
    }


def _field_as_json(change: FieldChange) -> dict[str, str | None]:
    live, wanted = (None if value is None else _format_value(change, value) for value in (change.live, change.wanted))
    return {"field": hide_addresses(change.field), "live": live, "wanted": wanted}
