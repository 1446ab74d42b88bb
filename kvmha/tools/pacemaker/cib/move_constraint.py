"""The holds by which a resource is moved or restarted, its settings meanwhile, and the failures of a move."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvmha.policy.cluster.holds import DISK_COPY, MOVE, MOVES, RESTART, STAYS
from kvmha.record import Record
from kvmha.tools.pacemaker.cib import editor, holds
from kvmha.tools.pacemaker.cib.editor import add_operation, find_element, set_value
from kvmha.tools.pacemaker.cib.holds import CibHold

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element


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

    ``source`` is a node that keeps it by a stickiness of INFINITY: more than to prefer another is needed then.
    The hold ends by itself, for the case that nobody is left to remove it. Its note has what the settings were.
    """
    remove(root, resource)
    holds.remove(root, [holds.find(root, resource, *STAYS)])
    note = _format_settings(root, resource)
    avoided = (source,) if source else ()
    holds.add(root, CibHold(kind=MOVE, resource=resource, node=node, until=until, avoided=avoided, note=note))
    _apply_settings(root, resource, settings)


def lift_block(root: Element, resource: str, source: str, *, now: int) -> None:
    """Have the cluster answer a failed migration by a stop on both nodes, until ``remove``."""
    if holds.find(root, resource, MOVE, DISK_COPY) is None:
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


def tie_to_disks(root: Element, resource: str, source: str, *, until: int) -> None:
    """Have a resource stopped until a moment, and from then on, until ``remove``, run on no other node than this.

    For a guest whose disks are copied: if nobody is left to end that, it runs again where its disks are whole.
    """
    remove(root, resource)
    note = _format_settings(root, resource)
    holds.add(root, CibHold(kind=DISK_COPY, resource=resource, node=source, stopped_until=until, note=note))


def restart(root: Element, resource: str, node: str, *, until: int, banned_until: int = 0) -> None:
    """Have a resource run nowhere until one moment, if one is given, and prefer its node until another."""
    remove(root, resource)
    holds.add(root, CibHold(kind=RESTART, resource=resource, node=node, until=until, stopped_until=banned_until))


def end_restart(root: Element, resource: str) -> None:
    """Remove the hold of ``restart``; that of a move stays."""
    if holds.find(root, resource, RESTART):
        remove(root, resource)


def moving_until(root: Element, resource: str) -> float:
    """Return until when the hold of a move counts, in seconds since 1970; 0 if there is none."""
    hold = holds.find(root, resource, MOVE, DISK_COPY)
    return max(hold.until or 0.0, hold.stopped_until) if hold else 0.0


def zero_scores(root: Element, resource: str) -> None:
    """Take the weight from a move's hold and leave the settings: for a failure that is yet to be forgotten.

    With the settings as they were before, the cluster would act on the failure.
    """
    holds.zero_scores(root, holds.find(root, resource, *MOVES))


def remove(root: Element, resource: str) -> None:
    """Remove the hold of a move or a restart, and put the settings back as they were; none is fine."""
    for block in root.findall("configuration/resources//op/meta_attributes"):
        if block.get("id", "").endswith(f"{HIDDEN_STOP_MARK}{resource}"):
            editor.remove(block)
    hold = holds.find(root, resource, *MOVES)
    holds.remove(root, [hold])
    if hold and hold.note.startswith(SETTINGS_MARK):
        allow, _, on_fail = hold.note.removeprefix(SETTINGS_MARK).partition(SETTINGS_SEPARATOR)
        _apply_settings(root, resource, MigrationSettings(allow_migrate=allow, on_fail=on_fail))


SETTINGS_MARK = "-was-"
SETTINGS_SEPARATOR = "-and-"


def _format_settings(root: Element, resource: str) -> str:
    settings = _current_settings(root, resource)
    return f"{SETTINGS_MARK}{settings.allow_migrate}{SETTINGS_SEPARATOR}{settings.on_fail}"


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
    return resource.find(".//op[@name='migrate_to']")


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
