"""Change one value in the text of a YAML document; every other value stays, and so do comments and layout.

What shares the value by an alias (*name) or by << gets a copy of the old one first.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any, Union

import yaml

from kvmha.cluster.description.yaml_reader import MERGE, NULL

Place = Sequence[Union[str, int]]
"""Names of fields and numbers of items, from the top of the document down."""

PLAIN = re.compile(r"[\w./][\w./-]*", re.ASCII)
"""Text that needs no quotes."""


class Alias(yaml.Node):  # type: ignore[misc]
    """A ``*name`` at its own place in the text; its value is the node that it stands for."""


class _Loader(yaml.SafeLoader):  # type: ignore[misc]
    def compose_node(self, parent: yaml.Node | None, index: object) -> yaml.Node:
        event = self.peek_event()
        node = super().compose_node(parent, index)
        return Alias("", node, event.start_mark, event.end_mark) if isinstance(event, yaml.AliasEvent) else node


def read_values(text: str) -> Any:
    """Return a document as dicts, lists and texts, with all that is shared filled in."""
    return _to_values(yaml.compose(text, Loader=_Loader))


def format_node(node: yaml.Node) -> str:
    """Return a value on one line, without aliases."""
    if isinstance(node, Alias):
        return format_node(node.value)
    if isinstance(node, yaml.SequenceNode):
        return f"[{', '.join(map(format_node, node.value))}]"
    if isinstance(node, yaml.MappingNode):
        return f"{{{', '.join(f'{name}: {format_node(value)}' for name, value in list_fields(node).items())}}}"
    text: str = node.value
    if node.tag == NULL:
        return text
    return text if PLAIN.fullmatch(text) and not node.style else json.dumps(text, ensure_ascii=False)


def set_value(text: str, place: Place, value: str) -> str:
    """Return a document with a value, given in YAML's form, in a field. Groups on the way are made if need be."""
    text = unshare(text, place)
    *groups, last = _walk(yaml.compose(text, Loader=_Loader), place)
    rest = [str(name) for name in place[len(groups) :]]
    if rest and isinstance(last, yaml.MappingNode) and last.value:
        first = last.value[0][0].start_mark
        separator = ", " if last.flow_style else f"\n{' ' * first.column}"
        return f"{text[: first.index]}{rest[0]}: {_nest(rest[1:], value)}{separator}{text[first.index :]}"
    key = next(key for key, inner in groups[-1].value if inner is last)
    return f"{text[: key.end_mark.index]}: {_nest(rest, value)}{text[max(find_end(last), key.end_mark.index) :]}"


def remove_field(text: str, place: Place) -> str:
    """Return a document without a field."""
    text = unshare(text, place)
    way = _walk(yaml.compose(text, Loader=_Loader), place[:-1])
    group = way[-1]
    name = str(place[-1])
    if len(way) < len(place) or name not in list_fields(group):
        return text
    keys = [key for key, _value in group.value]
    if group.flow_style or len(keys) == 1 or any(key.tag == MERGE for key in keys):
        pairs = (f"{key}: {format_node(value)}" for key, value in list_fields(group).items() if key != name)
        return f"{text[: group.start_mark.index]}{{{', '.join(pairs)}}}{text[find_end(group) :]}"
    number = [key.value for key in keys].index(name)
    if number == 0:
        return text[: keys[0].start_mark.index] + text[keys[1].start_mark.index :]
    end = text.find("\n", find_end(group.value[number][1]))
    return text[: text.rindex("\n", 0, keys[number].start_mark.index)] + (text[end:] if end >= 0 else "")


def unshare(text: str, place: Place) -> str:
    """Return a document with the same values, in which nothing at or above a place is shared."""
    while True:
        root = yaml.compose(text, Loader=_Loader)
        way = _walk(root, place)
        rest = place[len(way) - 1 :]
        touched = {id(node) for node in (*way, *(() if rest else _descendants(way[-1])))}
        # The last first: an alias comes after what it stands for.
        aliases = [node for node in _descendants(root) if isinstance(node, Alias)][::-1]
        aliases = [node for node in aliases if id(node.value) in touched or node is way[-1]]
        for alias in aliases:
            text = text[: alias.start_mark.index] + format_node(alias) + text[alias.end_mark.index :]
        if aliases:
            continue
        merged = list_fields(way[-1]).get(str(rest[0])) if len(rest) > 1 else None
        if merged is None:
            return text
        # The group comes by <<, and only one of its fields is to change.
        text = set_value(text, place[: len(way)], format_node(merged))


def find_end(node: yaml.Node) -> int:
    """Return where a value ends; a block of fields or items has its end where the next one begins."""
    if isinstance(node, yaml.CollectionNode) and not node.flow_style and node.value:
        last = node.value[-1]
        return find_end(last[1] if isinstance(last, tuple) else last)
    end: int = node.end_mark.index
    is_block = isinstance(node, yaml.ScalarNode) and node.style in ("|", ">")
    return len(node.end_mark.buffer[:end].rstrip()) if is_block else end


def find_node(text: str, place: Place) -> yaml.Node | None:
    """Return the node that is written at a place; None if there is none, or it is shared from above."""
    way = _walk(yaml.compose(text, Loader=_Loader), place)
    return way[-1] if len(way) > len(place) else None


def _nest(names: Sequence[str], value: str) -> str:
    return f"{{{names[0]}: {_nest(names[1:], value)}}}" if names else value


def _walk(root: yaml.Node, place: Place) -> list[yaml.Node]:
    """Return the nodes from the top to a place, as far as they are written there."""
    way = [root]
    for step in place:
        node = way[-1]
        if isinstance(node, yaml.SequenceNode):
            way.append(node.value[step])
            continue
        inner = [value for key, value in node.value if key.value == step] if isinstance(node, yaml.MappingNode) else []
        if not inner:
            break
        way.append(inner[0])
    return way


def _descendants(node: yaml.Node) -> Iterator[yaml.Node]:
    if isinstance(node, yaml.CollectionNode):
        for child in node.value:
            nodes = child if isinstance(child, tuple) else (child,)
            for inner in nodes:
                yield inner
                yield from _descendants(inner)


def list_fields(node: yaml.Node) -> dict[str, yaml.Node]:
    """Return the fields of a group: its own, and those that << brings."""
    node = node.value if isinstance(node, Alias) else node
    if isinstance(node, yaml.SequenceNode):
        return {name: value for group in node.value[::-1] for name, value in list_fields(group).items()}
    pairs = node.value if isinstance(node, yaml.MappingNode) else ()
    merged = {name: inner for key, value in pairs if key.tag == MERGE for name, inner in list_fields(value).items()}
    return {**merged, **{_to_values(key): value for key, value in pairs if key.tag != MERGE}}


def _to_values(node: yaml.Node) -> Any:
    if isinstance(node, Alias):
        return _to_values(node.value)
    if isinstance(node, yaml.SequenceNode):
        return [_to_values(item) for item in node.value]
    if isinstance(node, yaml.MappingNode):
        return {name: _to_values(value) for name, value in list_fields(node).items()}
    return node.value
