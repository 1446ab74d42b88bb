"""Take a definition apart: what KubeVirt gets is taken out of it, and what is left at the end is named."""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator
from xml.etree.ElementTree import Element


def to_label(name: str) -> str:
    """Return a name as Kubernetes accepts it: lower-case letters, digits and dashes, 63 at most (RFC 1123)."""
    return re.sub(r"[^a-z0-9]+", "-", name.lower()).strip("-")[:63].rstrip("-") or "guest"


def take(parent: Element, tag: str) -> Element:
    """Take a child out, and return it; an empty one if there is none."""
    child = parent.find(tag)
    if child is None:
        return parent.makeelement(tag, {})
    parent.remove(child)
    return child


def pop(parent: Element, tag: str, attribute: str, accepted: Container[str] | None = None) -> str:
    """Return an attribute of a child, and take it out; empty if it is not there, or none of the accepted values."""
    child = parent.find(tag)
    if (
        child is None
        or attribute not in child.attrib
        or (accepted is not None and child.get(attribute) not in accepted)
    ):
        return ""
    value = child.attrib.pop(attribute)
    if not child.attrib and not len(child) and not (child.text or "").strip():
        parent.remove(child)
    return value


def pop_flag(parent: Element, tag: str) -> bool:
    """Tell whether an element without content is there, and take it out."""
    child = parent.find(tag)
    if child is None or child.attrib or len(child):
        return False
    parent.remove(child)
    return True


def pop_all(parent: Element, tags: Iterable[str]) -> None:
    """Take out all children of these names; a name may end with a condition, as in ``input[@bus='ps2']``."""
    for tag in tags:
        for child in parent.findall(tag):
            parent.remove(child)


def describe_rest(element: Element, label: str) -> Iterator[str]:
    """Yield a sentence on each thing that is left of an element: its attributes, and each child."""
    if element.attrib:
        yield f"{label} {_format_attributes(element)}: left out"
    for child in element:
        inner = ", ".join(dict.fromkeys(_name(part) for part in child))
        parts = (
            label,
            _name(child),
            (child.text or "").strip(),
            _format_attributes(child),
            f"({inner})" if inner else "",
        )
        yield f"{' '.join(part for part in parts if part)}: left out"


def _name(element: Element) -> str:
    """Return the element's name without its name space."""
    return str(element.tag).rpartition("}")[2]


def _format_attributes(element: Element) -> str:
    return " ".join(f"{name}={value}" for name, value in element.attrib.items())
