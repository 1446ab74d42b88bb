"""What the commands of pcs that kvmha advises do to a CIB. tests/contract/test_played_pcs.py compares it with pcs.

As pcs does, each changes only the first block of its kind. Nothing is checked against an agent's metadata.
"""

from __future__ import annotations

import itertools
from functools import partial

from lxml import etree


class PcsError(Exception):
    """pcs refuses a command."""


def find_edit(words):
    """Return the function of a CIB's root for the words after ``pcs``; None if that command is not played here."""
    words = tuple(word for word in words if word != "--force")
    for start, edit in EDITS.items():
        if words[: len(start)] == start:
            return lambda root: edit(root, *words[len(start) :])
    return None


def _find(root, section, name):
    found = root.xpath(f"configuration/{section}//*[@id=$name or @uname=$name]", name=name)
    if not found:
        raise PcsError(f"Error: unable to find {name}")
    return found[0]


def _add(parent, tag, name, /, **attributes):
    """Add an element, with a number after its id if that is taken."""
    taken = set(parent.xpath("/cib/configuration//@id"))
    names = itertools.chain([name], (f"{name}-{number}" for number in itertools.count(1)))
    return etree.SubElement(parent, tag, id=next(each for each in names if each not in taken), **attributes)


def _parse_pairs(words):
    return dict(word.split("=", 1) for word in words)


def _set_values(owner, tag, words):
    """Set ``name=value`` in the first block; an empty value removes it."""
    for name, value in _parse_pairs(words).items():
        block = owner.find(tag)
        if block is None and value:
            block = _add(owner, tag, f"{owner.get('id', owner.tag)}-{tag}")
        pair = None if block is None else block.find(f"nvpair[@name='{name}']")
        if value:
            pair = _add(block, "nvpair", f"{block.get('id')}-{name}", name=name) if pair is None else pair
            pair.set("value", value)
        elif pair is not None:
            block.remove(pair)


def _ensure_section(root, tag):
    section = root.find(f"configuration/{tag}")
    return etree.SubElement(root.find("configuration"), tag) if section is None else section


def _set_properties(root, *words):
    _set_values(root.find("configuration/crm_config"), "cluster_property_set", words)


def _set_defaults(root, *words):
    section = _ensure_section(root, "rsc_defaults")
    if len(section) > 1:
        raise PcsError("Error: Several options sets exist, please specify an option set ID")
    _set_values(section, "meta_attributes", words)


def _set_meta(root, name, *words):
    _set_values(_find(root, "resources", name), "meta_attributes", words)


def _enable(root, *names):
    for name in names:
        _set_meta(root, name, "target-role=")


def _clear_node(attribute, root, name):
    _set_values(_find(root, "nodes", name), "instance_attributes", [f"{attribute}="])


def _update(root, name, *words):
    if words[0] != "op":
        _set_values(_find(root, "resources", name), "instance_attributes", words)
        return
    role = _parse_pairs(words[2:]).get("role")
    same = _find(root, "resources", name).iterfind(f"operations/op[@name='{words[1]}']")
    old = next((each for each in same if each.get("role") == role), None)
    new = _add_operation(root, name, *words[1:])
    if old is not None:
        old.getparent().replace(old, new)


def _add_operation(root, name, task, *words):
    resource = _find(root, "resources", name)
    operations = resource.find("operations")
    operations = etree.SubElement(resource, "operations") if operations is None else operations
    values = {"interval": "60s" if task == "monitor" else "0s", **_parse_pairs(words)}
    operation = _add(operations, "op", f"{name}-{task}-interval-{values['interval']}")
    operation.attrib.update({"name": task, **values})
    return operation


def _delete(section, root, name):
    element = _find(root, section, name)
    element.getparent().remove(element)


def _add_order(root, first_action, first, _then, then_action, then):
    order = _add(root.find("configuration/constraints"), "rsc_order", f"order-{first}-{then}-mandatory")
    order.attrib.update({"first": first, "first-action": first_action, "then": then, "then-action": then_action})


def _add_colocation(root, name, _with, *words):
    *role, other = words
    tie = _add(root.find("configuration/constraints"), "rsc_colocation", f"colocation-{name}-{other}-INFINITY")
    tie.attrib.update({"rsc": name, "with-rsc": other, "score": "INFINITY"})
    if role:
        tie.attrib.update({"rsc-role": "Started", "with-rsc-role": role[0]})


def _add_level(root, number, node, *devices):
    level = _add(_ensure_section(root, "fencing-topology"), "fencing-level", f"fl-{node}-{number}")
    level.attrib.update({"index": number, "target": node, "devices": ",".join(devices)})


def _remove_level(root, number, _target, node):
    levels = root.xpath("configuration/fencing-topology/*[@index=$number][@target=$node]", number=number, node=node)
    if not levels:
        raise PcsError(f"Error: Fencing level for '{node}' at level '{number}' does not exist")
    for level in levels:
        level.getparent().remove(level)


EDITS = {
    ("property", "set"): _set_properties,
    ("resource", "defaults", "update"): _set_defaults,
    ("resource", "meta"): _set_meta,
    **{(kind, "update"): _update for kind in ("resource", "stonith")},
    **{(kind, "op", "add"): _add_operation for kind in ("resource", "stonith")},
    **{(kind, "op", "delete"): partial(_delete, "resources") for kind in ("resource", "stonith")},
    ("stonith", "enable"): _enable,
    ("stonith", "level", "add"): _add_level,
    ("stonith", "level", "remove"): _remove_level,
    ("node", "unmaintenance"): partial(_clear_node, "maintenance"),
    ("node", "unstandby"): partial(_clear_node, "standby"),
    ("constraint", "delete"): partial(_delete, "constraints"),
    ("constraint", "order"): _add_order,
    ("constraint", "colocation", "add"): _add_colocation,
}
