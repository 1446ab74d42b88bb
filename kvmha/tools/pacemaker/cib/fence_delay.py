"""Delays of fence devices that override the configured ones, in a block of their own that can be removed.

What people have configured stays as it is below it; the block's score makes it count first (Pacemaker Explained, Using
Rules to Determine Resource Options: of several sets the one with the higher score has its way).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from kvmha.tools.pacemaker.cib import editor

if TYPE_CHECKING:
    from kvmha.tools.pacemaker.cib import Element

BLOCK_SUFFIX = "-kvmha-survivor"
"""The end of the block's id."""

DELAY_OPTION = "pcmk_delay_base"

LIMIT_OPTION = "pcmk_delay_max"
"""The fencer cuts a fixed delay to it, unless it is 0 (fenced_commands.c: schedule_stonith_command)."""


def set_delays(root: Element, delays: Mapping[str, str]) -> None:
    """Lay these delays over those of the fence devices that are named, and take ours away from all others."""
    for primitive in root.findall("configuration/resources//primitive"):
        device = primitive.get("id", "")
        wanted = delays.get(device)
        blocks = [block for block in primitive.iterchildren("instance_attributes") if _is_ours(block)]
        if wanted is not None and [_delay(block) for block in blocks] == [wanted]:
            continue
        for block in blocks:
            editor.remove(block)
        if wanted is not None:
            name = f"{device}{BLOCK_SUFFIX}"
            values = {DELAY_OPTION: wanted}
            limits = primitive.findall(f"instance_attributes/nvpair[@name='{LIMIT_OPTION}']")
            if limits or primitive.get("template"):
                values[LIMIT_OPTION] = "0"
            editor.add_block(root, primitive, "instance_attributes", name, "INFINITY", values)


def _is_ours(block: Element) -> bool:
    return bool(block.get("id", "").endswith(BLOCK_SUFFIX))


def _delay(block: Element) -> str | None:
    return next((pair.get("value") for pair in block.iterchildren("nvpair") if pair.get("name") == DELAY_OPTION), None)
