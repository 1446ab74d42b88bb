"""The setting that leaves a guest on its node, unmanaged, until the replica on its only target is well again."""

from __future__ import annotations

from collections.abc import Collection

from kvmha.tools.pacemaker.cib import Element, editor

MARK = "kvmha-defer-move"


def add(root: Element, guest: str) -> None:
    """Have the cluster leave a guest where it is. Its own settings stay as they are."""
    owner = editor.require_element(root, guest)
    editor.add_block(
        root, owner, "meta_attributes", f"{MARK}-{guest}", "INFINITY", {"is-managed": "false", MARK: "true"}
    )


def list_guests(root: Element) -> set[str]:
    """Return the guests that have such a setting."""
    return {editor.find_parent(block).get("id", "") for block in _list_blocks(root)}


def remove(root: Element, guests: Collection[str]) -> None:
    """Let these guests move again."""
    for block in _list_blocks(root):
        if editor.find_parent(block).get("id") in guests:
            editor.remove(block)


def _list_blocks(root: Element) -> list[Element]:
    blocks = root.iterfind("configuration/resources//primitive/meta_attributes")
    return [block for block in blocks if block.get("id", "").startswith(MARK)]
