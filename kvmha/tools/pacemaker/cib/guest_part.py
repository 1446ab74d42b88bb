"""What the configuration has about one guest, to be kept apart from the cluster."""

from __future__ import annotations

import copy

from kvmha.tools.pacemaker.cib import Element, editor, format_tree

REFERENCES = ("rsc", "with-rsc", "first", "then")


def format_part(root: Element, name: str) -> str:
    """Return a resource, the template that it is made from, and the constraints that name it, as a <configuration>."""
    part = root.makeelement("configuration")
    resources, constraints = (root.makeelement(section) for section in ("resources", "constraints"))
    part.extend((resources, constraints))
    resource = editor.find_element(root, name)
    if resource is not None:
        template = editor.find_element(root, resource.get("template") or "")
        resources.extend(copy.deepcopy(element) for element in (template, resource) if element is not None)
    for element in root.findall("configuration/constraints/*"):
        if name in _named_resources(element):
            constraints.append(copy.deepcopy(element))
    return format_tree(part)


def _named_resources(constraint: Element) -> set[str]:
    names = {constraint.get(attribute, "") for attribute in REFERENCES}
    return names | {reference.get("id", "") for reference in constraint.iter("resource_ref")}
