"""Edit a definition with lxml. Comments and indentation stay; quotes and the spaces within a tag become lxml's.

A definition that no edit has changed stays as it is written, byte for byte. lxml is loaded by the first edit, as
monitors import modules that also edit.

The elements are lxml's, and are declared as those of ElementTree, whose interface they have: so the readers of this
folder take both.
"""

from __future__ import annotations

import copy
import re
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from kvmha import module_finder
from kvmha.tools.domain import parse_tree

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable
    from typing import Any

DECLARATION = re.compile(r"\s*<\?xml[^>]*\?>\s*")


def without_declaration(xml: str) -> str:
    """Return a definition without its first line <?xml ...?>, which may name the encoding that a file had."""
    found = DECLARATION.match(xml)
    return xml[found.end() :] if found else xml


class DomainEditor:
    """A definition whose ``domain`` is changed in place; ``xml`` has the changes. Raises DomainXmlError."""

    def __init__(self, xml: str) -> None:
        self.domain: Element = _parse(xml)
        self._given = xml
        self._unchanged = _format(self.domain, xml)

    @property
    def xml(self) -> str:
        """The definition with all changes."""
        text = _format(self.domain, self._given)
        return self._given if text == self._unchanged else text

    def find(self, path: str) -> list[Element]:
        """Return the elements with this path below ``domain``, such as ``devices/interface``."""
        return self.domain.findall(path)

    def set_value(self, path: str, value: str, **attributes: str | None) -> None:
        """Set an element's text and attributes (None removes one); a missing element comes behind the name."""
        if not self.find(path):
            insert_after(self.find("name")[0], make(path))
        for element in self.find(path):
            element[:] = []
            element.text = value
            for name, text in attributes.items():
                if text is None:
                    element.attrib.pop(name, "")
                else:
                    element.set(name, text)

    def remove_metadata(self, uri: str) -> None:
        """Remove the metadata of a name space, and ``<metadata>`` if nothing else is in it."""
        for metadata in self.find("metadata"):
            own = metadata.findall(f"{{{uri}}}*")
            remove(*([metadata] if own and len(own) == len(metadata) else own))

    def add_device(self, new: Element) -> None:
        """Put a new device behind the others of its kind."""
        if others := self.find(f"devices/{new.tag}"):
            insert_after(others[-1], new)
        elif self.find("devices"):
            prepend(self.find("devices")[0], new)
        else:
            insert_after(self.find("name")[0], make("devices", new))


def make(tag: str, /, *content: Element | str, **attributes: str) -> Element:
    """Return a new element with these children, or with this text."""
    element = Element(tag, attributes)
    element.text = "".join(each for each in content if isinstance(each, str)) or None
    element.extend([each for each in content if not isinstance(each, str)])
    return element


def prepend(parent: Element, *new: Element) -> None:
    """Put copies of elements before all else inside another, as far indented."""
    space = _find_space(parent[0]) if len(parent) else ""
    for element in map(_copy, reversed(new)):
        element.tail, parent.text = parent.text, space or None
        parent.insert(0, element)


def append(parent: Element, *new: Element) -> None:
    """Put copies of elements behind all other elements inside another, as far indented."""
    if children := parent.findall("*"):
        insert_after(children[-1], *new)
    else:
        prepend(parent, *new)


def insert_after(sibling: Any, *new: Element) -> None:
    """Put copies of elements behind another, as far indented."""
    parent = sibling.getparent()
    for element in map(_copy, reversed(new)):
        element.tail, sibling.tail = sibling.tail, _find_space(sibling) or None
        parent.insert(parent.index(sibling) + 1, element)


def replace(old: Element, *new: Element) -> None:
    """Put copies of elements in the place of another."""
    insert_after(old, *new)
    remove(old)


def remove(*elements: Any) -> None:
    """Remove elements, and the space before each."""
    for element in elements:
        parent, previous = element.getparent(), element.getprevious()
        if previous is None:
            parent.text = (parent.text or "").rstrip() + (element.tail or "") or None
        else:
            previous.tail = (previous.tail or "").rstrip() + (element.tail or "") or None
        parent.remove(element)


def remove_parts(parent: Element, tags: Collection[str]) -> None:
    """Remove the children that have one of these tags."""
    remove(*(part for part in parent if part.tag in tags))


def remove_attributes(element: Element, *names: str) -> None:
    """Remove those of these attributes that an element has."""
    for name in names:
        element.attrib.pop(name, "")


def is_same(first: str, second: str) -> bool:
    """Tell whether two definitions differ at most in quotes, indentation and the order of attributes."""
    return first == second or (bool(first and second) and _list_content(first) == _list_content(second))


def respell(xml: str) -> str:
    """Return a definition as an edit would spell it, so that a comparison of lines shows only what has changed."""
    return _format(_parse(xml), xml)


def _list_content(xml: str) -> list[object]:
    return [
        (node.tag, dict(node.attrib), len(node), _without_indentation(node.text), _without_indentation(node.tail))
        for top in _list_top_nodes(_parse(xml))
        for node in top.iter()
    ]


def _without_indentation(text: str | None) -> str:
    return text if text and text.strip() else ""


def _find_space(element: Any) -> str:
    """Return the line break and the spaces before an element; nothing if it does not begin a line."""
    previous = element.getprevious()
    _, line_break, spaces = ((element.getparent().text if previous is None else previous.tail) or "").rpartition("\n")
    return line_break + spaces if line_break and not spaces.strip() else ""


def _copy(element: Element) -> Any:
    """Return an element of either library as a new one of lxml."""
    if not isinstance(element, Element):
        return copy.deepcopy(element)
    wrapped = Element("domain")
    wrapped.append(element)
    return _parse(ElementTree.tostring(wrapped, encoding="unicode"))[0]


def _parse(xml: str) -> Any:
    # ElementTree judges the text. lxml also refuses a name space that is no valid URI, which libvirt takes.
    parse_tree(xml)
    etree = _import_lxml()
    # The text is UTF-8 now, whatever its first line says.
    parser = etree.XMLParser(encoding="utf-8", recover=True, huge_tree=True, resolve_entities=False, strip_cdata=False)
    return etree.fromstring(xml.encode(), parser)


def _format(domain: Any, given: str) -> str:
    text = "\n".join(_import_lxml().tostring(node, encoding="unicode") for node in _list_top_nodes(domain))
    return f"{text}\n" if given.endswith("\n") else text


def _list_top_nodes(domain: Any) -> Iterable[Any]:
    """Return the root with the comments around it."""
    return (*reversed(list(domain.itersiblings(preceding=True))), domain, *domain.itersiblings())


def _import_lxml() -> Any:
    module_finder.add_libraries()
    from lxml import etree

    return etree
