"""The passwords of a guest's displays, VNC and SPICE: taken out of its definition, and put back before a start.

Both functions take a definition that ``parse_identity`` has accepted.

QEMU has one display of a type, and libvirt starts no guest with two. If a definition has two of them, all passwords are
taken out, and each display gets the first one back.
"""

from __future__ import annotations

from kvmha.tools.domain.editor import (
    DomainEditor,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping


def take_out(xml: str) -> tuple[str, dict[str, str]]:
    """Return the definition without passwords, and the passwords by the type of their display."""
    editor = DomainEditor(xml)
    passwords: dict[str, str] = {}
    for display in editor.find("devices/graphics[@passwd]"):
        passwords.setdefault(display.get("type", ""), display.attrib.pop("passwd"))
    return editor.xml, passwords


def put_back(xml: str, passwords: Mapping[str, str]) -> str:
    """Return the definition with these passwords; a display that has one keeps it."""
    if not passwords:
        return xml
    editor = DomainEditor(xml)
    for display in editor.find("devices/graphics"):
        kind = display.get("type", "")
        if kind in passwords and "passwd" not in display.attrib:
            display.set("passwd", passwords[kind])
    return editor.xml
