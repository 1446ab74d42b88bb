"""Apply differences to the XML of a configuration, field by field; everything else stays as it is."""

from __future__ import annotations

import copy
from collections.abc import Iterable

from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import Element, editor, merge_alert, stale_history
from kvmha.tools.pacemaker.cib import configuration_items as kinds
from kvmha.tools.pacemaker.cib.configuration_items import Item
from kvmha.tools.pacemaker.cib.difference import CHANGE, MAKE, REMOVE, Difference, FieldChange
from kvmha.tools.pacemaker.cib.properties import RENAMED

BLOCKS = {"params": "instance_attributes", "meta": "meta_attributes", "utilization": "utilization"}
NODE_BLOCKS = {"attributes": "instance_attributes", "utilization": "utilization"}

SETTINGS = {
    kinds.PROPERTIES: ("crm_config", "cluster_property_set", "cib-bootstrap-options"),
    kinds.RESOURCE_DEFAULTS: ("rsc_defaults", "meta_attributes", "rsc_defaults-meta_attributes"),
    kinds.OPERATION_DEFAULTS: ("op_defaults", "meta_attributes", "op_defaults-meta_attributes"),
}
"""Section, element and id of the blocks that belong to no resource."""

PARENTS = {kinds.CONSTRAINT: "constraints", kinds.LEVEL: "fencing-topology", kinds.ALERT: "alerts", kinds.TAG: "tags"}


def merge_differences(root: Element, wanted: Element, differences: Iterable[Difference]) -> None:
    """Apply the differences to the configuration ``root`` in place; ``wanted`` is the whole wanted document, and loses
    its comments.
    """
    for comment in [node for node in wanted.iter() if not isinstance(node.tag, str)]:
        editor.remove(comment)
    every = tuple(differences)
    for difference in every:
        if difference.act == REMOVE:
            _remove(root, difference)
    for difference in every:
        if difference.act in (MAKE, CHANGE):
            _make_or_change(root, wanted, difference)


def _remove(root: Element, difference: Difference) -> None:
    if difference.item.kind == kinds.NODE:
        # corosync decides which nodes are members.
        return
    element = _find_element(root, difference.item, difference.live_id)
    if element is None:
        return
    parent = editor.find_parent(element)
    editor.remove(element)
    # A clone, bundle or group without members is not valid.
    if parent.tag in ("group", "clone", "master", "bundle") and not parent.findall("primitive") + parent.findall(
        "group"
    ):
        editor.remove(parent)


def _make_or_change(root: Element, wanted: Element, difference: Difference) -> None:
    item = difference.item
    if item.kind in SETTINGS:
        _change_settings(root, item, difference.fields)
        return
    if item.kind == kinds.NODE:
        _change_node(root, wanted, item, difference.fields)
        return
    wanted_element = _find_element(wanted, item, item.id)
    live_element = _find_element(root, item, difference.live_id) if difference.live_id else None
    if wanted_element is None:
        return
    if item.kind == kinds.ALERT and live_element is not None:
        merge_alert.change_alert(root, live_element, wanted_element, difference.fields)
        return
    if item.kind in PARENTS or live_element is None:
        _replace_element(root, item, wanted_element, live_element)
        return
    _change_resource(root, live_element, wanted_element, difference.fields)


def _find_element(root: Element, item: Item, name: str) -> Element | None:
    """Return the element of an item by its id; a fencing level by target and index, because its id has no meaning."""
    if item.kind != kinds.LEVEL:
        return editor.find_element(root, name)
    for level in root.iterfind("configuration/fencing-topology/fencing-level"):
        if (level.get("target"), level.get("index")) == (item.fields["target"], item.fields["index"]):
            return level
    return None


def _replace_element(root: Element, item: Item, new: Element, old: Element | None) -> None:
    """Replace an element as a whole, or add it where it belongs."""
    copied = copy.deepcopy(new)
    if old is not None:
        copied.set("id", old.get("id", ""))
        editor.find_parent(old).replace(old, copied)
        return
    if (start_order := _find_start_order(root, copied)) is not None:
        start_order.addprevious(copied)
        return
    if item.kind in PARENTS:
        editor.find_or_add_section(root, PARENTS[item.kind]).append(copied)
        return
    parent = editor.find_element(root, item.parent) if item.parent else editor.find_or_add_section(root, "resources")
    # A member has been added together with its parent.
    if parent is not None and editor.find_element(root, item.id) is None:
        parent.append(copied)


def _find_start_order(root: Element, new: Element) -> Element | None:
    """Return the order whose reverse would hide a new order of two stops: Pacemaker heeds only the first of them."""
    if new.tag != "rsc_order" or (new.get("first-action"), new.get("then-action")) != ("stop", "stop"):
        return None
    orders = root.iterfind("configuration/constraints/rsc_order[@first]")
    return next(
        (old for old in orders if (old.get("then"), old.get("first")) == (new.get("first"), new.get("then"))), None
    )


def _change_settings(root: Element, item: Item, fields: tuple[FieldChange, ...]) -> None:
    section, tag, name = SETTINGS[item.kind]
    owner = editor.find_or_add_section(root, section)
    for change in fields:
        newer = next((new_name for new_name, older in RENAMED.items() if older == change.field), "")
        if newer and item.kind == kinds.PROPERTIES:
            # If both are set, the newer name counts.
            editor.set_value(root, owner, tag, newer, None)
        editor.set_value(root, owner, tag, change.field, change.wanted, block=name)


def _change_node(root: Element, wanted: Element, item: Item, fields: tuple[FieldChange, ...]) -> None:
    name = item.id.partition(" ")[2]
    node = _find_node(root, name)
    if node is None:
        # It has not joined yet. Node ids are those of corosync.conf, so it will have this one.
        described = _find_node(wanted, name)
        assert described is not None, "the item is made of it"
        editor.find_or_add_section(root, "nodes").append(copy.deepcopy(described))
        return
    for change in fields:
        prefix, _, field = change.field.partition(".")
        block = f"nodes-{node.get('id')}-{prefix}"
        editor.set_value(root, node, NODE_BLOCKS[prefix], field, change.wanted, block=block)


def _find_node(root: Element, name: str) -> Element | None:
    return next((node for node in root.iterfind("configuration/nodes/node") if node.get("uname") == name), None)


def _change_resource(root: Element, old: Element, new: Element, fields: tuple[FieldChange, ...]) -> None:
    operations: dict[str, dict[str, str | None]] = {}
    if any(change.field.startswith("params.") for change in fields):
        stale_history.remove_probe_copy(root, old.get("id", ""))
    for change in fields:
        prefix, _, field = change.field.partition(".")
        if prefix in BLOCKS and field:
            editor.set_value(root, old, BLOCKS[prefix], field, change.wanted)
        elif prefix.startswith("op "):
            operations.setdefault(prefix[len("op ") :], {})[field] = change.wanted
        elif change.field == "agent" and change.wanted:
            editor.set_agent(old, change.wanted)
        elif change.field == "members":
            _change_members(root, old, new)
        elif change.field in ("template", "description"):
            editor.set_attribute(old, change.field, change.wanted)
        elif kinds.WITH_RULE in change.field and change.wanted is None:
            block = editor.find_element(root, change.field.partition(kinds.WITH_RULE)[2])
            if block is not None:
                editor.remove(block)
    for key, values in operations.items():
        _change_operation(root, old, new, key, values)


def _change_members(root: Element, old: Element, new: Element) -> None:
    """Give a group or clone the wanted members in their order; members that were added by hand follow."""
    for number, member in enumerate(child for child in new if child.tag in ("primitive", "group")):
        existing = editor.find_element(root, member.get("id", ""))
        moved = copy.deepcopy(member) if existing is None else existing
        if existing is not None:
            editor.remove(existing)
        first = next((place for place, child in enumerate(old) if child.tag in ("primitive", "group")), len(old))
        old.insert(first + number, moved)


def _change_operation(root: Element, old: Element, new: Element, key: str, values: dict[str, str | None]) -> None:
    """Create, change or remove the operation with this key; ``values`` are the fields that differ."""
    wanted = _operations_by_key(new).get(key)
    live = _operations_by_key(old).get(key)
    if live is None and wanted is not None:
        parent = old.find("operations")
        if parent is None:
            parent = root.makeelement("operations", {})
            old.append(parent)
        copied = copy.deepcopy(wanted)
        copied.set("id", editor.unused_id(root, copied.get("id", "")))
        parent.append(copied)
    elif live is not None and wanted is None:
        editor.remove(live)
    elif live is not None:
        for name, value in values.items():
            if name in editor.OPERATION_ATTRIBUTES:
                editor.set_attribute(live, name, value)
            else:
                editor.set_value(root, live, "instance_attributes", name, value)


def _operations_by_key(element: Element) -> dict[str, Element]:
    """Return the elements of a primitive's operations by the keys that their items have."""
    resource = cib.parse_resource(element)
    by_id = {operation.get("id"): operation for operation in element.iterfind("operations/op")}
    return {key: by_id[op.id] for key, op in kinds.operations_by_key(resource).items() if op.id in by_id}
