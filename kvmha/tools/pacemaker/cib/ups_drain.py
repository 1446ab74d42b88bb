"""What a node writes that leaves because its UPS fails: that its standby is kvmha's, and that its guests move cold.

Neither keeps a guest from another node, so the guests of a node that dies meanwhile start after its fencing.
"""

from __future__ import annotations

from collections.abc import Collection

from kvmha.policy.cluster.booleans import is_true
from kvmha.record import Record
from kvmha.store.attributes import UPS_STANDBY
from kvmha.tools.pacemaker.cib import Element, editor

COLD_PREFIX = "kvmha-cold-"
"""What the id of a guest's block of meta attributes begins with; its score makes it count before the guest's own."""

OWNER = "kvmha-drained-node"
SINCE = "kvmha-drained-since"


class ColdMove(Record):
    """A guest that is not to migrate, since a moment, until it has left a node."""

    guest: str
    node: str
    since: float


def mark_standby(root: Element, node: str, *, now: float, is_on: bool) -> None:
    """Note that the standby of a node is kvmha's; with ``is_on``, put it into standby too."""
    if node not in read_marks(root):
        _set_attribute(root, node, UPS_STANDBY.place, str(int(now)))
    if is_on and not is_true(_read_attributes(root).get(node, {}).get("standby", "")):
        _set_attribute(root, node, "standby", "on")


def read_marks(root: Element) -> dict[str, float]:
    """Return the nodes with that note, and its time."""
    nodes = _read_attributes(root)
    return {node: _parse_time(text) for node, values in nodes.items() if (text := UPS_STANDBY.find(values))}


def end_standby(root: Element, node: str) -> None:
    """End the standby of a node if it is kvmha's."""
    if node in read_marks(root):
        _set_attribute(root, node, "standby", None)
        _set_attribute(root, node, UPS_STANDBY.place, None)


def move_cold(root: Element, guests: Collection[str], node: str, *, now: float) -> None:
    """Have Pacemaker stop these guests when they leave a node, and start them on another."""
    blocks = _find_blocks(root)
    for guest in guests:
        resource = editor.find_element(root, guest)
        name = COLD_PREFIX + guest
        # The end of a move sets every allow-migrate that a guest has.
        if resource is None or (guest in blocks and _read_pairs(blocks[guest]).get("allow-migrate") == "false"):
            continue
        end_cold_moves(root, [guest])
        values = {"allow-migrate": "false", OWNER: node, SINCE: str(int(now))}
        editor.add_block(root, resource, "meta_attributes", name, "INFINITY", values)
        # Last, as a move takes the first allow-migrate for the guest's own.
        resource.append(editor.require_element(root, name))


def read_cold_moves(root: Element) -> tuple[ColdMove, ...]:
    """Return the guests that move cold."""
    pairs = {guest: _read_pairs(block) for guest, block in _find_blocks(root).items()}
    return tuple(
        ColdMove(guest=guest, node=values.get(OWNER, ""), since=_parse_time(values.get(SINCE, "")))
        for guest, values in pairs.items()
    )


def end_cold_moves(root: Element, guests: Collection[str]) -> None:
    """Let these guests migrate again."""
    for guest, block in _find_blocks(root).items():
        if guest in guests:
            editor.remove(block)


def end_cold_moves_of(root: Element, node: str) -> None:
    """Let the guests that a node has moved migrate again."""
    end_cold_moves(root, [move.guest for move in read_cold_moves(root) if move.node == node])


def _find_blocks(root: Element) -> dict[str, Element]:
    blocks = root.iterfind("configuration/resources//primitive/meta_attributes")
    return {editor.find_parent(each).get("id", ""): each for each in blocks if OWNER in _read_pairs(each)}


def _read_pairs(element: Element) -> dict[str, str]:
    return {pair.get("name", ""): pair.get("value", "") for pair in element.iter("nvpair")}


def _read_attributes(root: Element) -> dict[str, dict[str, str]]:
    return {node.get("uname", ""): _read_pairs(node) for node in root.iterfind("configuration/nodes/node")}


def _set_attribute(root: Element, node: str, name: str, value: str | None) -> None:
    for element in root.iterfind("configuration/nodes/node"):
        if element.get("uname") == node:
            editor.set_value(root, element, "instance_attributes", name, value, block=f"nodes-{element.get('id')}")


def _parse_time(text: str) -> float:
    return float(text) if text.isdecimal() else 0.0
