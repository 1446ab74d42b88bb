"""The generation id in a definition, by which a guest learns that it was restored or copied."""

from __future__ import annotations

from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.editor import DomainEditor


def read_genid(xml: str) -> str:
    """Return a definition's fixed generation id; empty if it has none."""
    return (parse_tree(xml).findtext("genid") or "").strip()


def with_genid(xml: str, genid: str) -> str:
    """Return a definition with this generation id, if it has a fixed one; libvirt renews an empty one by itself."""
    editor = DomainEditor(xml)
    if read_genid(xml):
        editor.set_value("genid", genid)
    return editor.xml


def follow_genid(xml: str, current: str) -> str:
    """Return an earlier definition with the current generation id: the old one would hide a restore from the guest."""
    genid = read_genid(current)
    return with_genid(xml, genid) if genid and genid != read_genid(xml) else xml
