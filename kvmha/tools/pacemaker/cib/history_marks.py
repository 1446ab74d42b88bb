"""What stands in the configuration for the seconds in which Pacemaker is made to forget a stale entry.

Neither mark does harm if its writer dies. Its id has its time, by which kvmha cluster watch removes it then.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from kvmha.tools.pacemaker.cib import editor
from kvmha.tools.pacemaker.times import parse_interval_ms

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

PREFIX = "kvmha-history-"

LIFETIME_S = 60


def make_name(now: float, writer: str) -> str:
    """Return what the ids of one writer's marks begin with."""
    return f"{PREFIX}{int(now)}-{writer}-"


def is_mark(name: str) -> bool:
    """Tell whether the id of a block, or a parameter of a monitor, is such a mark."""
    return name.replace("_", "-").startswith(PREFIX)


def change_monitors(root: Element, name: str, resources: Collection[str]) -> None:
    """Give the recurring monitors of resources a parameter that no agent reads, so that Pacemaker restarts them."""
    parameter = "".join(letter if letter.isalnum() else "_" for letter in name)
    for primitive in _find_primitives(root, resources):
        for monitor in primitive.iterfind("operations/op[@name='monitor']"):
            if parse_interval_ms(monitor.get("interval", "0")):
                block = editor.unused_id(root, f"{name}{monitor.get('id')}")
                editor.add_block(root, monitor, "instance_attributes", block, "0", {parameter: "1"})


def unmanage(root: Element, name: str, resources: Collection[str]) -> None:
    """Have Pacemaker neither start nor stop resources, for LIFETIME_S at most."""
    for primitive in _find_primitives(root, resources):
        block = editor.unused_id(root, f"{name}{primitive.get('id')}")
        editor.add_block(root, primitive, "meta_attributes", block, "INFINITY", {"is-managed": "false"})
        rule = root.makeelement("rule", {"id": f"{block}-rule"})
        # The older schemas require a score of each rule, and those of Pacemaker 3 allow none here.
        if root.get("validate-with", "").startswith(("pacemaker-1.", "pacemaker-2.", "pacemaker-3.")):
            rule.set("score", "0")
        editor.require_element(root, block).insert(0, rule)
        editor.add_end_date(rule, _read_time(name) + LIFETIME_S)


def find_all(root: Element, name: str = PREFIX) -> list[Element]:
    """Return the marks of all writers, or of one."""
    blocks = root.iter("instance_attributes", "meta_attributes")
    return [block for block in blocks if block.get("id", "").startswith(name)]


def remove(root: Element, name: str) -> None:
    """Remove the marks of one writer."""
    for block in find_all(root, name):
        editor.remove(block)


def remove_old(root: Element, now: float) -> None:
    """Remove the marks whose time is over."""
    for block in find_all(root):
        if abs(now - _read_time(block.get("id", ""))) > LIFETIME_S:
            editor.remove(block)


def _read_time(name: str) -> int:
    text = name.removeprefix(PREFIX).partition("-")[0]
    return int(text) if text.isdecimal() else 0


def _find_primitives(root: Element, resources: Collection[str]) -> list[Element]:
    return [each for each in root.iterfind("configuration/resources//primitive") if each.get("id") in resources]
