"""Show differences as commands of pcs or crmsh, without passwords.

They are for reading, comparing, and changes by hand. ``kvmha cluster apply`` writes the same changes in one
transaction, because nobody has checked a configuration that is half changed.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping
from types import ModuleType
from typing import Any

from kvmha.cluster.description import crmsh_commands, pcs_commands
from kvmha.cluster.description.creation_commands import creation_argvs
from kvmha.policy.cluster.secret_names import HIDDEN, hide_addresses, is_secret
from kvmha.tools.pacemaker.cib import configuration_items as kinds
from kvmha.tools.pacemaker.cib import definition_changes, merge_alert
from kvmha.tools.pacemaker.cib.difference import CHANGE, MAKE, REMOVE, Difference, FieldChange
from kvmha.tools.pacemaker.cib.records import Alert, Cib, Operation, Resource

FLAVOURS = {"pcs": pcs_commands, "crmsh": crmsh_commands}

NO_COMMAND = "# no command of {flavour} for {title}: it is part of the file that kvmha cluster render writes"


def command_lines(differences: Iterable[Difference], wanted: Cib, live: Cib, flavour: str) -> list[str]:
    """Return the commands that apply the differences, a line of shell each."""
    tool = FLAVOURS[flavour]
    commands: list[str] = []
    done: set[str] = set()
    for difference in differences:
        item = difference.item
        if item.id in done or (item.kind == kinds.COROSYNC and difference.act == MAKE):
            # It was created together with its clone or group, or with the cluster itself.
            continue
        argvs = _difference_argvs(difference, wanted, live, tool, done)
        if argvs is None:
            commands.append(NO_COMMAND.format(flavour=flavour, title=item.title))
            continue
        commands += [_format_command(argv) for argv in argvs]
        if any(change.field == definition_changes.FIELD for change in difference.fields) and difference.act != REMOVE:
            commands.append(f"# no command of {flavour} for the definition of {item.id}: kvmha cluster apply brings it")
    return commands


def _format_command(argv: tuple[str, ...]) -> str:
    """Return a command as a line of shell, without the values of parameters that are secret."""
    masked_argv = []
    previous = ""
    for argument in argv:
        name, equals, value = argument.partition("=")
        # corosync has a token as well.
        if equals and value and is_secret(name) and "totem" not in argv:
            masked_argv.append(f"{name}={HIDDEN}")
        else:
            # crmsh takes the value as a separate argument: crm resource param fence-n1 set password VALUE.
            masked_argv.append(HIDDEN if "set" in argv and is_secret(previous) and not equals else argument)
        previous = argument
    return shlex.join(map(hide_addresses, masked_argv))


def _difference_argvs(
    difference: Difference, wanted: Cib, live: Cib, tool: ModuleType, done: set[str]
) -> list[tuple[str, ...]] | None:
    item = difference.item
    argvs: list[tuple[str, ...]] | None
    if item.kind in SETTING_FUNCTIONS:
        values_by_field = {change.field: change.wanted for change in difference.fields}
        argvs = getattr(tool, SETTING_FUNCTIONS[item.kind])(values_by_field)
    elif item.kind == kinds.NODE:
        values = _group_by_prefix(difference.fields)
        argvs = tool.node(item.id.partition(" ")[2], values.get("attributes", {}), values.get("utilization", {}))
    elif item.kind in (kinds.CONSTRAINT, kinds.LEVEL, kinds.ALERT, kinds.TAG):
        argvs = _replace_argvs(difference, wanted, live, tool)
    elif difference.act == REMOVE:
        argvs = tool.delete(difference.live_id, is_fence_device=item.kind == kinds.FENCE_DEVICE)
    elif difference.act == MAKE:
        argvs = _create_argvs(item.id, wanted, tool, done)
    else:
        argvs = _change_argvs(difference, wanted, live, tool)
    return argvs


SETTING_FUNCTIONS = {
    kinds.COROSYNC: "corosync",
    kinds.PROPERTIES: "properties",
    kinds.RESOURCE_DEFAULTS: "resource_defaults",
    kinds.OPERATION_DEFAULTS: "operation_defaults",
}


def _group_by_prefix(fields: Iterable[FieldChange]) -> dict[str, dict[str, str | None]]:
    """Group the changes of fields such as ``params.config`` by what stands before the dot."""
    by_prefix: dict[str, dict[str, str | None]] = {}
    for change in fields:
        prefix, _, name = change.field.partition(".")
        by_prefix.setdefault(prefix, {})[name] = change.wanted
    return by_prefix


def _create_argvs(name: str, wanted: Cib, tool: ModuleType, done: set[str]) -> list[tuple[str, ...]] | None:
    """Return the commands that create a resource, with its members if it has any."""
    resource = wanted.resource(name)
    if resource is None or resource.kind in ("bundle", "template"):
        return None
    parent = wanted.resource(resource.parent) if resource.parent else None
    if resource.kind == "primitive":
        return list(tool.create(resource, parent))
    done.update(child.id for child in resource.children)
    if any(child.kind != "primitive" for child in resource.children):
        return None
    return [argv for child in resource.children for argv in tool.create(child, resource)]


def _change_argvs(difference: Difference, wanted: Cib, live: Cib, tool: ModuleType) -> list[tuple[str, ...]] | None:
    item = difference.item
    values = _group_by_prefix(difference.fields)
    if values.keys() & {"agent", "members", "template", "description", "container"}:
        return None
    is_fence_device = item.kind == kinds.FENCE_DEVICE
    commands: list[tuple[str, ...]] | None = tool.update(
        difference.live_id,
        values.get("params", {}),
        values.get("meta", {}),
        values.get("utilization", {}),
        is_fence_device=is_fence_device,
    )
    if commands is None:
        return None
    wanted_operations, live_operations = (
        _operations(configuration, name) for configuration, name in ((wanted, item.id), (live, difference.live_id))
    )
    for prefix, changes in values.items():
        if not prefix.startswith("op "):
            continue
        key = prefix[len("op ") :]
        argvs: list[tuple[str, ...]] | None = []
        if key in wanted_operations:
            # The command finds an operation by interval and role.
            role = {"role": wanted_operations[key].role} if wanted_operations[key].role else {}
            name = wanted_operations[key].name
            values_now = {"interval": wanted_operations[key].interval, **role, **changes}
            alike = (
                sum(operation.name == name for operation in live_operations.values()) if key in live_operations else 0
            )
            argvs = tool.operation(item.id, name, values_now, alike=alike, is_fence_device=is_fence_device)
        elif key in live_operations:
            argvs = tool.remove_operation(live_operations[key].id, is_fence_device=is_fence_device)
        if argvs is None:
            return None
        commands += argvs
    return commands


def _operations(configuration: Cib, name: str) -> Mapping[str, Operation]:
    resource = configuration.resource(name)
    return kinds.operations_by_key(resource) if isinstance(resource, Resource) else {}


def _replace_argvs(difference: Difference, wanted: Cib, live: Cib, tool: ModuleType) -> list[tuple[str, ...]] | None:
    """Return the commands for what can only be created and removed as a whole."""
    item = difference.item
    argvs = []
    if difference.act in (REMOVE, CHANGE):
        deletions = _delete_argvs(difference, tool)
        if deletions is None:
            return None
        argvs += deletions
    if difference.act in (MAKE, CHANGE):
        if item.kind == kinds.ALERT and difference.act == CHANGE:
            # Recipients that were added by hand stay.
            before, after = (
                _find_alert(where, name) for where, name in ((live, difference.live_id), (wanted, item.id))
            )
            creations = tool.alert(merge_alert.changed_alert(before, after, difference.fields))
        else:
            creations = _make_argvs(item.id, item.kind, wanted, tool)
        if creations is None:
            return None
        argvs += creations
    return argvs


def _find_alert(configuration: Cib, name: str) -> Alert:
    return next(alert for alert in configuration.alerts if alert.id == name)


def _delete_argvs(difference: Difference, tool: ModuleType) -> list[tuple[str, ...]] | None:
    item = difference.item
    if item.kind == kinds.CONSTRAINT:
        return list(tool.delete_constraint(difference.live_id))
    if item.kind == kinds.ALERT:
        return list(tool.delete_alert(difference.live_id))
    if item.kind == kinds.LEVEL:
        argvs = tool.delete_level(item.fields["target"], item.fields["index"])
        return None if argvs is None else list(argvs)
    return None


def _make_argvs(name: str, kind: str, wanted: Cib, tool: ModuleType) -> list[tuple[str, ...]] | None:
    if kind == kinds.LEVEL:
        return creation_argvs(
            next(record for record in wanted.levels if f"level {record.target} {record.index}" == name), tool
        )
    records: tuple[Any, ...] = (*wanted.locations, *wanted.colocations, *wanted.orders, *wanted.tickets, *wanted.alerts)
    return next((creation_argvs(record, tool) for record in records if record.id == name), None)
