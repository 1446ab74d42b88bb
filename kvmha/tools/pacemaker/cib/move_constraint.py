"""The constraints by which a resource is moved or restarted, and the failures of a move in the cluster's history.

Each has one rule: Pacemaker 3.0 takes no more in an rsc_location.
"""

from __future__ import annotations

from kvmha import dates
from kvmha.record import Record
from kvmha.tools.pacemaker.cib import editor
from kvmha.tools.pacemaker.cib.editor import add_operation, find_element, find_or_add_section, set_value, unused_id

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

PREFIX = "kvmha-move-"
"""What the ids of these constraints begin with."""

STAY_PREFIX = "kvmha-stay-"
"""The same for those of stay_constraint."""


class FailedOperation(Record):
    """A failed operation of a move, as the cluster recorded it."""

    operation: str
    node: str
    call: int
    """The executor's number of the call, which grows on each node."""
    reason: str


class MigrationSettings(Record):
    """What a move changes of a resource for as long as it lasts; empty for what is not set."""

    allow_migrate: str = ""
    on_fail: str = ""
    """on-fail of the operation migrate_to."""


def add(root: Element, resource: str, node: str, *, until: int, settings: MigrationSettings, source: str = "") -> None:
    """Have a resource go to a node, with these settings for as long as that lasts.

    ``source`` is a node that holds it by a stickiness of INFINITY: more than to prefer another is needed then.
    The constraint holds until a moment, in seconds since 1970, and then is nothing, for the case that nobody is left to
    remove it. What the settings were stands in the id of its rule, so that ``withdraw`` finds it, in a later run too.
    """
    remove(root, resource)
    end_stay(root, resource)
    to = _add_rule(root, resource, "INFINITY", _saved_settings(root, resource))
    add_node_expression(to, "eq", node)
    add_end_date(to, until)
    if source:
        away = _add_rule(root, resource, "-INFINITY", "-leaves")
        add_node_expression(away, "eq", source)
        add_end_date(away, until)
    _apply_settings(root, resource, settings)


def end_stay(root: Element, resource: str) -> None:
    """Remove the constraint that keeps a resource on its node after a failed migration; none is fine."""
    for location in root.findall("configuration/constraints/rsc_location"):
        if location.get("id", "").startswith(STAY_PREFIX) and location.get("rsc") == resource:
            editor.remove(location)


def lift_block(root: Element, resource: str, source: str, *, now: int) -> None:
    """Have the cluster answer a failed migration by a stop on both nodes, until ``remove``."""
    if has_restart(root, resource) or not _constraints_of(root, resource):
        add(root, resource, source, until=now + LIFT_S, settings=MigrationSettings())
        zero_scores(root, resource)
    _apply_settings(root, resource, MigrationSettings(allow_migrate="false", on_fail="restart"))


LIFT_S = 1800
"""As long as a node may take to shut down."""


def hide_pending_stops(root: Element, resource: str) -> None:
    """Have the stop that ends a live migration recorded only with its result, until ``remove``.

    If the source is lost while such a stop is recorded as pending, the scheduler takes the resource for active on both
    nodes, and restarts it on the target (Pacemaker 2.1.5 and 3.0.0). Pacemaker 3 warns that the option is deprecated,
    and has no other for it.
    """
    element = find_element(root, resource)
    block_id = f"{resource}{HIDDEN_STOP_MARK}{resource}"
    stop = element.find("operations/op[@name='stop']") if element is not None else None
    if stop is not None and stop.get("record-pending") is None and find_element(root, block_id) is None:
        block = root.makeelement("meta_attributes", {"id": block_id})
        pair = {"id": f"{block_id}.pending", "name": "record-pending", "value": "false"}
        block.append(root.makeelement("nvpair", pair))
        stop.append(block)


HIDDEN_STOP_MARK = "-stop-in-move-of-"


def hold(root: Element, resource: str, source: str, *, until: int) -> None:
    """Have a resource stopped until a moment, and from then on, until ``withdraw``, run on no other node than this.

    For a guest whose disks are copied: if nobody is left to end that, it runs again where its disks are whole.
    """
    remove(root, resource)
    elsewhere = _add_rule(root, resource, "-INFINITY", _saved_settings(root, resource))
    add_node_expression(elsewhere, NOT_EQUAL, source)
    anywhere = _add_rule(root, resource, "-INFINITY", "-held")
    add_node_expression(anywhere, "defined")
    add_end_date(anywhere, until)


def restart(root: Element, resource: str, node: str, *, until: int, banned_until: int = 0) -> None:
    """Have a resource run nowhere until one moment, if one is given, and prefer its node until another."""
    remove(root, resource)
    stay = _add_rule(root, resource, "INFINITY", RESTART_MARK)
    add_node_expression(stay, "eq", node)
    add_end_date(stay, until)
    if banned_until:
        anywhere = _add_rule(root, resource, "-INFINITY", RESTART_MARK)
        add_node_expression(anywhere, "defined")
        add_end_date(anywhere, banned_until)


RESTART_MARK = "-restarts"
"""How the ids of a restart's rules end."""


def has_restart(root: Element, resource: str) -> bool:
    """Tell whether a resource has the constraints of ``restart``, whether their time is over or not."""
    return any(rule.get("id", "").endswith(RESTART_MARK) for rule in _rules_of(root, resource))


def end_restart(root: Element, resource: str) -> None:
    """Remove the constraints of ``restart``; those of a move stay."""
    if has_restart(root, resource):
        remove(root, resource)


def moving_until(root: Element, resource: str) -> float:
    """Return until when the constraints of a move count, in seconds since 1970; 0 if there are none."""
    from kvmha.tools.pacemaker.crm_mon import parse_time

    rules = [] if has_restart(root, resource) else _rules_of(root, resource)
    ends = (date.get("end", "") for rule in rules if rule.get("score") != "0" for date in rule.iter("date_expression"))
    return max((parse_time(end) or 0.0 for end in ends), default=0.0)


def find_end(root: Element, resource: str) -> float:
    """Return the last end date in a resource's constraints, in seconds since 1970; 0 if there is none."""
    from kvmha.tools.pacemaker.crm_mon import parse_time

    ends = (date.get("end", "") for rule in _rules_of(root, resource) for date in rule.iter("date_expression"))
    return max((parse_time(end) or 0.0 for end in ends), default=0.0)


def _rules_of(root: Element, resource: str) -> list[Element]:
    return [rule for location in _constraints_of(root, resource) for rule in location.iterchildren("rule")]


def held_node(root: Element, resource: str) -> str:
    """Return the node on which a resource is held for a move with its disks; nothing where it is not."""
    expressions = (
        expression for location in _constraints_of(root, resource) for expression in location.iter("expression")
    )
    return next(
        (expression.get("value", "") for expression in expressions if expression.get("operation") == NOT_EQUAL), ""
    )


NOT_EQUAL = "ne"
"""The operation that only a constraint has which holds: it bars all nodes but one."""


def _constraints_of(root: Element, resource: str) -> list[Element]:
    """Return the constraints of a resource's move."""
    return [constraint for constraint in _all_constraints(root) if constraint.get("rsc") == resource]


def _all_constraints(root: Element) -> list[Element]:
    return [constraint for constraint in root.iter("rsc_location") if constraint.get("id", "").startswith(PREFIX)]


def _saved_settings(root: Element, resource: str) -> str:
    """Return what the settings are, for the id of the first rule."""
    settings = _current_settings(root, resource)
    return f"{SETTINGS_MARK}{settings.allow_migrate}{SETTINGS_SEPARATOR}{settings.on_fail}"


def _add_rule(root: Element, resource: str, score: str, end: str) -> Element:
    """Add a constraint with one rule, and return the rule, whose id has this end."""
    name = unused_id(root, f"{PREFIX}{resource}")
    location = root.makeelement("rsc_location", {"id": name, "rsc": resource})
    find_or_add_section(root, "constraints").append(location)
    rule = root.makeelement("rule", {"id": f"{name}{end}", "score": score, "boolean-op": "and"})
    location.append(rule)
    return rule


def add_node_expression(rule: Element, operation: str, node: str = "") -> None:
    """Add to a rule what it says of the node's name."""
    attributes = {"id": f"{editor.find_parent(rule).get('id')}-node", "attribute": "#uname", "operation": operation}
    rule.append(rule.makeelement("expression", {**attributes, **({"value": node, "type": "string"} if node else {})}))


def add_end_date(rule: Element, until: int) -> None:
    """Have a rule hold until a moment."""
    end = dates.format_utc(until, f"{dates.SECOND}Z")
    attributes = {"id": f"{editor.find_parent(rule).get('id')}-end", "operation": "lt", "end": end}
    rule.append(rule.makeelement("date_expression", attributes))


def zero_scores(root: Element, resource: str) -> None:
    """Take the weight from those constraints and leave the settings: for a failure that is yet to be forgotten.

    With the settings as they were before, the cluster would act on the failure.
    """
    for location in _constraints_of(root, resource):
        for rule in location.iterchildren("rule"):
            rule.set("score", "0")


def remove(root: Element, resource: str) -> None:
    """Remove those constraints, and put the settings back as they were; none is fine."""
    for block in root.findall("configuration/resources//op/meta_attributes"):
        if block.get("id", "").endswith(f"{HIDDEN_STOP_MARK}{resource}"):
            editor.remove(block)
    for location in _constraints_of(root, resource):
        editor.remove(location)
        for rule in location.iterchildren("rule"):
            memory = rule.get("id", "")[len(location.get("id", "")) :]
            if memory.startswith(SETTINGS_MARK):
                allow, _, on_fail = memory[len(SETTINGS_MARK) :].partition(SETTINGS_SEPARATOR)
                _apply_settings(root, resource, MigrationSettings(allow_migrate=allow, on_fail=on_fail))


SETTINGS_MARK = "-was-"
SETTINGS_SEPARATOR = "-and-"


def _current_settings(root: Element, resource: str) -> MigrationSettings:
    resource_element = find_element(root, resource)
    if resource_element is None:
        return MigrationSettings()
    pairs = [
        pair.get("value", "")
        for block in resource_element.iterchildren("meta_attributes")
        for pair in block.iterchildren("nvpair")
        if pair.get("name") == "allow-migrate"
    ]
    operation = _find_migrate_to(resource_element)
    return MigrationSettings(
        allow_migrate=pairs[0] if pairs else "", on_fail=operation.get("on-fail", "") if operation is not None else ""
    )


def _apply_settings(root: Element, resource: str, settings: MigrationSettings) -> None:
    resource_element = find_element(root, resource)
    if resource_element is None:
        return
    value = settings.allow_migrate or None
    set_value(root, resource_element, "meta_attributes", "allow-migrate", value, block=f"{resource}-meta_attributes")
    operation_id = f"{resource}{OPERATION_SUFFIX}"
    operation = _find_migrate_to(resource_element)
    if operation is None and settings.on_fail:
        add_operation(
            root, resource_element, operation_id, {"name": "migrate_to", "interval": "0s", "on-fail": settings.on_fail}
        )
    elif operation is not None and settings.on_fail:
        operation.set("on-fail", settings.on_fail)
    elif operation is not None and operation.get("id") == operation_id:
        editor.remove(operation)
    elif operation is not None:
        editor.set_attribute(operation, "on-fail", None)


OPERATION_SUFFIX = "-migrate_to-of-kvmha-move"
"""The end of the id of an operation that was made for a move, where the resource has none."""


def _find_migrate_to(resource: Element) -> Element | None:
    """Return the operation migrate_to of a resource; None where it has none of its own."""
    operations = [op for op in resource.iter("op") if op.get("name") == "migrate_to"]
    return operations[0] if operations else None


def constrained_resources(root: Element) -> tuple[str, ...]:
    """Return the resources that have such a constraint."""
    return tuple(sorted({constraint.get("rsc", "") for constraint in _all_constraints(root)}))


def find_running_node(root: Element, resource: str, nodes: tuple[str, ...]) -> str:
    """Return which of a resource's nodes runs it, or nothing: after a failed migration its target is listed too."""
    failed = failed_operations(root, resource)
    return (*(each.node for each in failed if each.operation == "migrate_to" and each.node in nodes), *nodes, "")[0]


def failed_operations(root: Element, resource: str) -> tuple[FailedOperation, ...]:
    """Return the failed operations of a resource that are recorded of any node, the migrations first."""
    by_call = {}
    for state in root.iter("node_state"):
        for entry in state.iter("lrm_resource"):
            if entry.get("id", "").partition(":")[0] != resource:
                continue
            for op in entry.iter("lrm_rsc_op"):
                is_failed = op.get("rc-code") not in ("0", "7", "8", "190", "191", "193") or op.get("op-status") == "2"
                if op.get("operation") in ("migrate_to", "migrate_from", "stop", "start") and is_failed:
                    failure = FailedOperation(
                        operation=op.get("operation", ""),
                        node=state.get("uname", ""),
                        call=int(op.get("call-id", "0")),
                        reason=op.get("exit-reason", ""),
                    )
                    key = (failure.node, failure.call)
                    # A failure stands there twice, and one of the two may lack the reason.
                    if key not in by_call or failure.reason:
                        by_call[key] = failure
    return tuple(sorted(by_call.values(), key=lambda each: ("migrate" not in each.operation, each.node, each.call)))
