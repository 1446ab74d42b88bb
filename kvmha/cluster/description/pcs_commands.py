"""The commands that change the configuration with pcs. Checked with pcs 0.11.5 and 0.12.0 (pcs(8)).

Each function returns commands as argument lists, or None if pcs has none.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvmha.cluster.description.creation_commands import format_expressions, format_pairs
from kvmha.tools.pacemaker.cib.records import (
    Alert,
    Colocation,
    FencingLevel,
    Location,
    Order,
    Resource,
    ResourceSet,
    Ticket,
)
from kvmha.tools.pacemaker.pcs import PROGRAM, Argv, totem_argv
from kvmha.tools.pacemaker.times import parse_interval_ms


def corosync(values: Mapping[str, str | None]) -> list[Argv] | None:
    """Return the commands that change corosync.conf, None where a field of it takes more than a command."""
    if any(not name.startswith("totem.") for name in values):
        return None
    return [totem_argv({name.partition(".")[2]: value for name, value in values.items()})]


def properties(values: Mapping[str, str | None]) -> list[Argv]:
    """Return the commands that set cluster properties, and take those away that are None."""
    # pcs takes no milliseconds for a time, which Pacemaker does, unless it is forced to.
    in_milliseconds = {name: value for name, value in values.items() if value is not None and value.endswith("ms")}
    others = {name: value for name, value in values.items() if name not in in_milliseconds}
    argvs: list[Argv] = [(PROGRAM, "property", "set", *_settings(others))] if others else []
    return [*argvs, (PROGRAM, "property", "set", "--force", *_settings(in_milliseconds))] if in_milliseconds else argvs


def resource_defaults(values: Mapping[str, str | None]) -> list[Argv]:
    """Return the commands that set defaults of resources."""
    return [(PROGRAM, "resource", "defaults", "update", *_settings(values))] if values else []


def operation_defaults(values: Mapping[str, str | None]) -> list[Argv]:
    """Return the commands that set defaults of operations."""
    return [(PROGRAM, "resource", "op", "defaults", "update", *_settings(values))] if values else []


def node(name: str, attributes: Mapping[str, str | None], utilization: Mapping[str, str | None]) -> list[Argv]:
    """Return the commands that set what the configuration says of a node."""
    argvs: list[Argv] = []
    if attributes:
        argvs.append((PROGRAM, "node", "attribute", name, *_settings(attributes)))
    if utilization:
        argvs.append((PROGRAM, "node", "utilization", name, *_settings(utilization)))
    return argvs


def create(resource: Resource, parent: Resource | None = None) -> list[Argv]:
    """Return the commands that create a primitive, in a group or as a clone if ``parent`` is one."""
    kind, _, name = resource.agent.rpartition(":")
    is_device = kind == "stonith"
    argv = [PROGRAM, "stonith" if is_device else "resource", "create", resource.id]
    argv += [name if is_device else resource.agent, *format_pairs(resource.params)]
    for op in resource.operations:
        interval = op.interval if parse_interval_ms(op.interval) else ""
        own = {"interval": interval, "timeout": op.timeout, "role": op.role, "on-fail": op.on_fail}
        options = _given({**own, "enabled": op.enabled, **op.options})
        argv += ["op", op.name, *format_pairs(options)]
    if resource.meta:
        argv += ["meta", *format_pairs(resource.meta)]
    if parent is not None and parent.kind == "clone":
        argv += ["clone", parent.id, *format_pairs(parent.meta)]
    elif parent is not None:
        argv += ["--group", parent.id]
    # pcs would add the operations that the agent advertises and nobody asked for.
    argv += [] if is_device else ["--no-default-ops"]
    argvs = [tuple(argv)]
    if resource.utilization:
        argvs.append((PROGRAM, "resource", "utilization", resource.id, *format_pairs(resource.utilization)))
    return argvs


def update(
    resource: str,
    params: Mapping[str, str | None],
    meta: Mapping[str, str | None],
    utilization: Mapping[str, str | None],
    *,
    is_fence_device: bool,
) -> list[Argv] | None:
    """Return the commands that change a resource; None for the utilization of a fence device (refused by pcs 0.12)."""
    argvs: list[Argv] = []
    kind = _kind(is_fence_device)
    if params:
        argvs.append((PROGRAM, kind, "update", resource, *_settings(params)))
    if meta:
        argvs.append((PROGRAM, kind, "meta", resource, *_settings(meta)))
    if utilization and is_fence_device:
        return None
    if utilization:
        argvs.append((PROGRAM, "resource", "utilization", resource, *_settings(utilization)))
    return argvs


def operation(
    resource: str, name: str, values: Mapping[str, str | None], *, alike: int, is_fence_device: bool
) -> list[Argv]:
    """Return the commands that change an operation, or make it, whatever ``alike`` is."""
    return [(PROGRAM, _kind(is_fence_device), "update", resource, "op", name, *_settings(values))]


def remove_operation(operation_id: str, *, is_fence_device: bool) -> list[Argv]:
    """Return the commands that take an operation away: by its id, for by name pcs wants every attribute of it."""
    return [(PROGRAM, _kind(is_fence_device), "op", "delete", operation_id)]


def _kind(is_fence_device: bool) -> str:
    """Return pcs's word for a resource; pcs 0.12 takes fence devices by their own alone, and 0.11.5 by both."""
    return "stonith" if is_fence_device else "resource"


def delete(resource: str, *, is_fence_device: bool) -> list[Argv]:
    """Return the commands that remove a resource."""
    return [(PROGRAM, _kind(is_fence_device), "delete", resource)]


def location(constraint: Location) -> list[Argv] | None:
    """Return the commands that make this constraint, None where pcs has none."""
    subject = constraint.resource or (f"regexp%{constraint.pattern}" if constraint.pattern else "")
    if not subject:
        return None
    if constraint.node and not constraint.role:
        discovery = [f"resource-discovery={constraint.discovery}"] if constraint.discovery else []
        return [
            (
                PROGRAM,
                "constraint",
                "location",
                "add",
                constraint.id,
                subject,
                constraint.node,
                *_score(constraint.score),
                *discovery,
            )
        ]
    argvs = []
    for rule in constraint.rules:
        if rule.join != "and" and len(rule.expressions) > 1:
            return None
        arguments = [f"id={rule.id}", f"constraint-id={constraint.id}"]
        arguments += [f"role={rule.role}"] if rule.role else []
        arguments += [f"score={rule.score}"] if rule.score else [f"score-attribute={rule.score_attribute}"]
        if (condition := format_expressions(rule)) is None:
            return None
        argvs.append((PROGRAM, "constraint", "location", subject, "rule", *arguments, *condition))
    return argvs or None


def colocation(constraint: Colocation) -> list[Argv] | None:
    """Return the commands that make this constraint, None where pcs has none."""
    if constraint.sets:
        return None
    role, with_role = ([each] if each else [] for each in (constraint.role, constraint.with_role))
    arguments = [*role, constraint.resource, "with", *with_role, constraint.with_resource]
    options = [f"id={constraint.id}"] + ([f"influence={constraint.influence}"] if constraint.influence else [])
    options += [f"node-attribute={constraint.node_attribute}"] if constraint.node_attribute else []
    return [(PROGRAM, "constraint", "colocation", "add", *arguments, *_score(constraint.score or "0"), *options)]


def _score(score: str) -> Sequence[str]:
    """Return a score as words: one with a minus would be taken for an option."""
    return ("--", score) if score.startswith("-") else (score,)


def order(constraint: Order) -> list[Argv] | None:
    """Return the commands that make this constraint, None where pcs has none."""
    if constraint.score:
        return None
    if constraint.sets:
        sets = [argument for group in constraint.sets for argument in _set(group)]
        options = {"kind": constraint.kind, "symmetrical": constraint.symmetrical, "id": constraint.id}
        return [(PROGRAM, "constraint", "order", *sets, "setoptions", *format_pairs(_given(options)))]
    arguments = [
        constraint.first_action or "start",
        constraint.first,
        "then",
        constraint.then_action or constraint.first_action or "start",
    ]
    options = {
        "id": constraint.id,
        "kind": constraint.kind,
        "symmetrical": constraint.symmetrical,
        "require-all": constraint.require_all,
    }
    return [(PROGRAM, "constraint", "order", *arguments, constraint.then, *format_pairs(_given(options)))]


def _set(group: ResourceSet) -> Sequence[str]:
    options = {
        "action": group.action,
        "role": group.role,
        "sequential": group.sequential,
        "require-all": group.require_all,
    }
    return ("set", *group.resources, *format_pairs(_given(options)))


def _given(options: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in options.items() if value}


def ticket(constraint: Ticket) -> list[Argv] | None:
    """Return the commands that make this constraint, None where pcs has none."""
    if constraint.sets:
        return None
    options = {"loss-policy": constraint.loss_policy, "id": constraint.id}
    role = [constraint.role] if constraint.role else []
    return [
        (
            PROGRAM,
            "constraint",
            "ticket",
            "add",
            constraint.ticket,
            *role,
            constraint.resource,
            *format_pairs(_given(options)),
        )
    ]


def delete_constraint(name: str) -> list[Argv]:
    """Return the commands that remove a constraint."""
    return [(PROGRAM, "constraint", "delete", name)]


def level(each: FencingLevel) -> list[Argv]:
    """Return the commands that make a fencing level."""
    target = each.target.replace("pattern:", "regexp%").replace("attribute:", "attrib%")
    # pcs does not know the watchdog, which is a device without a resource.
    force = ("--force",) if "watchdog" in each.devices else ()
    return [(PROGRAM, "stonith", "level", "add", each.index, target, *each.devices, *force)]


def delete_level(target: str, index: str) -> list[Argv]:
    """Return the commands that remove a fencing level."""
    return [(PROGRAM, "stonith", "level", "delete", index, "target", target)]


def alert(each: Alert) -> list[Argv] | None:
    """Return the commands that make an alert; None where it selects events, which pcs cannot say."""
    if each.events:
        return None
    argv = [PROGRAM, "alert", "create", f"path={each.path}", f"id={each.id}"]
    argv += ["options", *format_pairs(each.params)] if each.params else []
    argv += ["meta", *format_pairs(each.meta)] if each.meta else []
    argvs = [tuple(argv)]
    for recipient in each.recipients:
        line = [PROGRAM, "alert", "recipient", "add", each.id, f"value={recipient.value}", f"id={recipient.id}"]
        line += ["options", *format_pairs(recipient.params)] if recipient.params else []
        argvs.append((*line, *(("meta", *format_pairs(recipient.meta)) if recipient.meta else ())))
    return argvs


def delete_alert(name: str) -> list[Argv]:
    """Return the commands that remove an alert."""
    return [(PROGRAM, "alert", "delete", name)]


def _settings(values: Mapping[str, str | None]) -> Sequence[str]:
    """Name and value of each; pcs takes a name away that has no value."""
    return [f"{name}={value or ''}" for name, value in values.items()]
