"""kvmha cluster diff and apply: compare a cluster.yaml with the running cluster, and change that to match."""

from __future__ import annotations

import functools
import json
import shlex
import sys

from kvmha import decision_journal
from kvmha.cli import cluster_admission, node_objections
from kvmha.cli.author import find_author
from kvmha.cluster import (
    apply,
    apply_plan,
    definition_changes,
    description,
    difference_commands,
    facts,
    lint,
    new_cluster,
)
from kvmha.cluster import difference as differences
from kvmha.cluster.configuration_items import CONSTRAINT, FENCE_DEVICE
from kvmha.errors import UserError
from kvmha.gather import stopped_resources
from kvmha.guests import conflicts, definition, limits, safety
from kvmha.guests.described import read_definitions
from kvmha.host import CommandError
from kvmha.nodes import own_name
from kvmha.policy.secret_names import HIDDEN, hide_addresses
from kvmha.record import plain
from kvmha.tools import cib, crmsh, drbd, pcs
from kvmha.tools.cib import guest_definitions as cib_definitions

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
    from typing import Any

    from kvmha.cluster.apply_plan import ApplyPlan, WantedCluster
    from kvmha.cluster.difference import Difference, FieldChange
    from kvmha.host import Host
    from kvmha.policy.stopped_resources import StoppedResource
    from kvmha.tools.guest_definitions import StoredDefinition

DIFFERENT, FAILED = 1, 1


def print_differences(args: argparse.Namespace, host: Host) -> int:
    """Print how the running cluster differs from its description."""
    wanted, plan = _make_plan(args, host)
    _print_plan(args, host, wanted, plan)
    return DIFFERENT if plan.to_do() else 0


def apply_description(args: argparse.Namespace, host: Host) -> int:
    """Check the plan, and carry it out. Raises UserError if it is refused."""
    wanted, plan = _make_plan(args, host)
    if args.dry_run or not args.json:
        _print_plan(args, host, wanted, plan)
    lint_errors = _lint_errors(wanted)
    if lint_errors and not args.force:
        findings = "\n".join(f"{finding.rule}: {finding.said}" for finding in lint_errors)
        raise UserError(f"{findings}\nnothing was changed (correct the description, or continue with --force)")
    reason = _missing_definitions(wanted, plan) or apply.why_refused(plan, allows_restart=args.allow_restart)
    reason = reason or ("" if args.force else _find_other_drbd(host, wanted))
    try:
        lacks = () if reason else tuple(_find_node_objections(host, wanted, plan))
    except UserError as error:
        if not args.dry_run:
            raise
        lacks, reason = (), str(error)
    if lacks and not args.override:
        reason = "\n".join((*lacks, "--override applies it anyway"))
    # Only a plan that is carried out counts as overridden.
    goes_on = args.override and not args.dry_run and not reason
    objections = cluster_admission.find_objections(host, plan, name=wanted.description.cluster, is_overridden=goes_on)
    if goes_on:
        _log_overridden("cluster apply --override", [*lacks, *objections])
    elif objections and not args.override:
        reason = "; ".join((*([reason] if reason else []), *objections, "--override applies it anyway"))
    if args.dry_run:
        _print_unless_json(args, f"would be refused: {reason}" if reason else "nothing was changed")
        return DIFFERENT if plan.to_do() else 0
    if reason:
        raise UserError(f"{reason}; nothing was changed")
    if wanted.definitions and plan.is_there:
        safety.refuse_too_large(host, cib.parse(plan.before), plan.result)
    _log_overridden("cluster apply --force", [f"{each.rule}: {each.said}" for each in lint_errors])
    say = functools.partial(print, file=sys.stderr if args.json else sys.stdout, flush=True)
    try:
        run = apply.ApplyRun(
            host, wanted, say, overwrite=args.overwrite, allows_restart=args.allow_restart, is_forced=args.force,
            predict_stranded=functools.partial(stopped_resources.predict_stopped, host),
        )  # fmt: skip
        remaining = run.run(plan)
        stopped = _wait_for_start(host, wanted, say)
    except apply.ApplyError as error:
        print(f"kvmha: {error}", file=sys.stderr)
        return FAILED
    return _report(args, plan, remaining, stopped)


def _find_other_drbd(host: Host, wanted: WantedCluster) -> str:
    """Return a message if this node's kernel has another DRBD than the description says."""
    said = wanted.description.replication.version
    module = drbd.module_version(host) if wanted.description.drbd else ""
    if not module or module.startswith(f"{said}."):
        return ""
    return f"replication.version: {said}, and the kernel has DRBD {module} (correct it, or install the other module)"


def _wait_for_start(host: Host, wanted: WantedCluster, say: Callable[[str], None]) -> tuple[StoppedResource, ...]:
    """Wait until the cluster is idle, and return what should run and does not. Raises ApplyError."""
    say("waiting for all resources to start")
    try:
        return stopped_resources.wait_for_stopped(
            host, timeout=apply.IDLE_TIMEOUT_S * wanted.description.timing.patience
        )
    except CommandError as error:
        problem = f"the configuration is applied, but the cluster does not become idle: {error}"
        raise apply.ApplyError(f"{problem} (see kvmha status)") from None


def _make_plan(args: argparse.Namespace, host: Host) -> tuple[WantedCluster, ApplyPlan]:
    text = description.read_text(host, args.description)
    described = description.parse_complete(host, text, args.description)
    definitions = read_definitions(host, described, args.description, find_author(host))
    wanted = apply_plan.render_wanted(described).replace(text=text, definitions=definitions)
    return wanted, apply_plan.make_plan(
        host, wanted, args.overwrite, functools.partial(stopped_resources.predict_stopped, host)
    )


def _missing_definitions(wanted: WantedCluster, plan: ApplyPlan) -> str | None:
    """Return why no guest may be made without a definition, or None."""
    stored = _definitions_after(wanted, plan)
    guests = definition_changes.find_newly_kept(plan.comparison.to_do())
    missing = [guest.id for guest in guests if definition_changes.kept_domain(guest) not in stored]
    remedy = "kvmha guest add FILE, or the field definition in cluster.yaml"
    return f"{', '.join(missing)}: the cluster has no definition to start from ({remedy})" if missing else None


def _definitions_after(wanted: WantedCluster, plan: ApplyPlan) -> Mapping[str, StoredDefinition]:
    return definition_changes.read(cib.parse(plan.result)) if plan.result else wanted.definitions


def _find_node_objections(host: Host, wanted: WantedCluster, plan: ApplyPlan) -> Iterator[str]:
    """Yield what speaks against the guests that get a definition from the cluster, as for ``kvmha guest add``.

    Raises UserError for what --override does not cover.
    """
    guests = definition_changes.find_changed(plan.comparison.to_do())
    warn = functools.partial(print, file=sys.stderr)
    if plan.comparison.to_do():
        yield from conflicts.find_objections(host, plan.before, plan.result or _first_cib(wanted), warn=warn)
    if not guests:
        return
    allowed = {guest.name: guest.nodes for guest in wanted.description.guests}
    if plan.is_there:
        status = safety.query_status(host)
        here, online = safety.own_node(host, status), safety.list_online(status)
    else:
        online = tuple(node.name for node in wanted.description.nodes)
        here = own_name(host, online)
    stored, unreachable = _definitions_after(wanted, plan), set[str]()
    for guest in guests:
        new = definition.parse(stored[definition_changes.kept_domain(guest)].xml, guest.id)
        params = {name.partition(".")[2]: value for name, value in guest.fields.items() if name.startswith("params.")}
        nodes = [node for node in online if node in (allowed.get(guest.id) or online)]
        yield from node_objections.find_objections(
            host, guest.id, new, params, here=here, nodes=nodes, unreachable=unreachable
        )
        for limit in limits.find_limits(host, new.xml):
            warn(f"{guest.id}: {limit}")


def _first_cib(wanted: WantedCluster) -> str:
    """Return the configuration of a cluster that is still to be set up, with its definitions."""
    root = cib.parse_tree(wanted.xml)
    cib_definitions.write(root, wanted.definitions)
    return cib.format_tree(root)


def _lint_errors(wanted: WantedCluster) -> tuple[Any, ...]:
    return tuple(lint.check(facts.facts_from_description(wanted.description)).errors)


def _log_overridden(option: str, objections: Iterable[str]) -> None:
    """Write each objection that was overridden into the system's log."""
    for objection in objections:
        decision_journal.log_warning(f"{option}, despite: {objection}")


def _print_unless_json(args: argparse.Namespace, message: str) -> None:
    if not args.json:
        print(message)


def _report(
    args: argparse.Namespace, plan: ApplyPlan, remaining: tuple[str, ...], stopped: tuple[StoppedResource, ...]
) -> int:
    done = [difference.item.id for difference in plan.to_do()]
    kept = [difference.item.id for difference in plan.comparison.by_hand()]
    if args.json:
        print(json.dumps({"applied": done, "kept": kept, "left": list(remaining), "down": plain(stopped)}))
    for line in () if args.json else remaining:
        print(f"left to do: {line}")
    is_whole = not remaining and not kept
    _print_unless_json(args, "the cluster matches its description" if is_whole else "all else matches the description")
    for resource in stopped:
        print(f"kvmha: {resource.name}: not running: {resource.said}", file=sys.stderr)
    return FAILED if stopped else 0


# ------------------------------------------------------------------- printing


def _print_plan(args: argparse.Namespace, host: Host, wanted: WantedCluster, plan: ApplyPlan) -> None:
    flavour = args.flavour or ("crmsh" if crmsh.is_installed(host) and not pcs.is_installed(host) else "pcs")
    live = cib.parse(apply_plan.read_live_cib(host) or apply_plan.EMPTY_CIB)
    lines = difference_commands.command_lines(plan.comparison.to_do(), wanted.cib(), live, flavour)
    if not plan.is_there:
        lines = _setup_commands(wanted, flavour) + lines
    files = apply_plan.differing_files(host, wanted)
    if args.json:
        print(json.dumps({**_plan_as_json(plan, lines), "files": files}))
        return
    if not plan.is_there and apply_plan.read_live_corosync(host) is None:
        print("no cluster on this node: it would be set up")
    elif not plan.is_there:
        print(
            "the cluster is stopped on this node: it would be started first, then compared; until then everything is "
            "new"
        )
    for difference in plan.to_do():
        print(_headline(difference))
        for change in difference.fields if difference.act == differences.CHANGE else ():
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
    if files:
        print(f"files that differ on this node: {', '.join(files)} (install them first: kvmha cluster render, node.sh)")
    for action in plan.disturbed:
        print(f"this causes: {action.action} {action.subject} ({action.reason})")
    # Not for apply itself, which runs other commands.
    if lines and args.dry_run:
        print("as commands:")
    for line in lines if args.dry_run else ():
        print(f"    {line}")
    if not plan.to_do() and not plan.comparison.by_hand():
        print("no differences")


def _setup_commands(wanted: WantedCluster, flavour: str) -> list[str]:
    """Return the commands that set up the cluster."""
    if flavour == "pcs":
        return [shlex.join(argv) for argv in new_cluster.setup_argvs(wanted)]
    return [f"# kvmha cluster render --flavour {flavour} writes the script that sets up the cluster by ssh"]


def _headline(difference: Difference) -> str:
    labels = {differences.MAKE: "new", differences.CHANGE: "changed", differences.REMOVE: "no longer described"}
    return f"{labels[difference.act]}: {difference.item.title}"


def _without_added_guests(by_hand: Sequence[Difference]) -> tuple[list[str], list[Difference]]:
    """Return the guests of kvmha guest add, and the differences that are not about them or their constraints."""
    added = [each for each in by_hand if each.act == differences.REMOVE]
    guests = [each.item.id for each in added if each.item.fields.get("params.definition") == "cluster"]
    prefixes = tuple(f"{guest}-" for guest in guests)
    own = {
        *guests,
        *(each.item.id for each in added if each.item.kind == CONSTRAINT and each.item.id.startswith(prefixes)),
    }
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
            yield f"{old} has the same address as the new {twins} (after kvmha fence prove: pcs stonith delete {old})"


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
    suffix = " (holds from the guest's next start on)" if change.field == definition_changes.FIELD else ""
    return f"{field}: {_format_value(change, change.live)} -> {_format_value(change, change.wanted)}{suffix}"


def _format_value(change: FieldChange, value: str | None) -> str:
    if value is None:
        return "absent"
    return HIDDEN if change.is_secret else hide_addresses(value)


def _plan_as_json(plan: ApplyPlan, lines: list[str]) -> dict[str, object]:
    return {
        "is_there": plan.is_there,
        "to_do": [_difference_as_json(difference) for difference in plan.to_do()],
        "by_hand": [_difference_as_json(difference) for difference in plan.comparison.by_hand()],
        "not_compared": list(plan.comparison.unread),
        "disturbed": plain(plan.disturbed),
        "refused": list(plan.refused),
        "stranded": dict(plan.stranded),
        "commands": lines,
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
