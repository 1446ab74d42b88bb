"""The passwords of a guest's displays, VNC and SPICE: taken out of its definition, and put back before a start.

The rest of the text stays as the administrator wrote it, byte for byte. Both functions take a definition that
``parse_identity`` has accepted.

QEMU has one display of a type, and libvirt starts no guest with two. If a definition has two of them, all passwords are
taken out, and each display gets the first one back.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping


def take_out(xml: str) -> tuple[str, dict[str, str]]:
    """Return the definition without passwords, and the passwords by the type of their display."""
    from kvmha.tools.domain.text import DomainText

    text = DomainText(xml)
    passwords: dict[str, str] = {}
    for display in text.find("devices/graphics"):
        if "passwd" in display.attributes:
            passwords.setdefault(display.attributes.get("type", ""), display.attributes["passwd"])
            text.remove_attribute(display, "passwd")
    return text.text, passwords


def put_back(xml: str, passwords: Mapping[str, str]) -> str:
    """Return the definition with these passwords; a display that has one keeps it."""
    if not passwords:
        return xml
    from kvmha.tools.domain.text import DomainText

    text = DomainText(xml)
    for display in text.find("devices/graphics"):
        kind = display.attributes.get("type", "")
        if kind in passwords and "passwd" not in display.attributes:
            text.set_attribute(display, "passwd", passwords[kind])
    return text.text
