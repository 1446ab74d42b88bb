"""Give a resource another id, in all of the configuration that refers to it."""

from __future__ import annotations

from kvmha.tools.pacemaker.cib import Element, editor
from kvmha.tools.pacemaker.cib.guest_order import order_id

# The attributes of a constraint whose resource stands at the start of its usual id, and at the end.
SUBJECTS = ("rsc", "first")
OBJECTS = ("with-rsc", "then")

REFERENCES = ("resource_ref", "obj_ref")


def rename(root: Element, old: str, new: str) -> None:
    """Rename a resource. Ids that are made of its name follow, so that they are free for another of that name."""
    ids = {old: new}
    resource = editor.require_element(root, old)
    _set_id(root, resource, new, ids)
    for constraint in root.findall("configuration/constraints/*"):
        name = constraint.get("id", "")
        is_subject, is_object = (old in map(constraint.get, attributes) for attributes in (SUBJECTS, OBJECTS))
        is_after = name == order_id(constraint.get("then", ""), constraint.get("first", ""))
        for attribute in (*SUBJECTS, *OBJECTS):
            if constraint.get(attribute) == old:
                constraint.set(attribute, new)
        if is_after and (is_subject or is_object):
            _set_id(root, constraint, order_id(constraint.get("then", ""), constraint.get("first", "")), ids)
        elif is_subject and name.startswith(f"{old}-"):
            _set_id(root, constraint, editor.unused_id(root, new + name[len(old) :]), ids)
        elif (is_object or is_subject) and name.endswith(f"-{old}"):
            _set_id(root, constraint, editor.unused_id(root, name[: -len(old)] + new), ids)
    for element in editor.find_configuration(root).iter("*"):
        for attribute in ("id-ref", "reference", *(("id",) if element.tag in REFERENCES else ())):
            if element.get(attribute) in ids:
                element.set(attribute, ids[element.get(attribute, "")])


def _set_id(root: Element, element: Element, new: str, ids: dict[str, str]) -> None:
    """Change the id of an element, and of those within it that begin with it; ``ids`` gets each change."""
    old = element.get("id", "")
    ids[old] = new
    element.set("id", new)
    for inner in element.iterdescendants("*"):
        name = inner.get("id", "")
        if name.startswith(f"{old}-") and inner.tag not in REFERENCES:
            ids[name] = editor.unused_id(root, new + name[len(old) :])
            inner.set("id", ids[name])
