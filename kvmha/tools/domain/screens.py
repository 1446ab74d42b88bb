"""A guest's screens, VNC and SPICE: whether they listen, and a definition in which they do not.

A screen that listens on an address, 127.0.0.1 too, gives its keyboard to every user of the node. One with
``<listen type='none'/>`` is reached only through libvirt, as ``kvmha guest console`` does.
"""

from __future__ import annotations

from kvmha.tools.domain import parse_tree
from kvmha.tools.domain.editor import (
    DomainEditor,
    insert_after,
    make,
    prepend,
    remove_attributes,
    remove_parts,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

KINDS = ("vnc", "spice")

LISTENING = ("port", "tlsPort", "autoport", "listen", "socket", "websocket", "defaultMode")
"""Attributes that go with a listener. libvirt refuses a secure mode of SPICE without a port for TLS."""

NO_LISTENER = "<listen type='none'/>"


def without_listeners(xml: str) -> str:
    """Return a definition whose screens do not listen. Passwords stay.

    A guest with SPICE alone also gets VNC, for kvmha guest console; not with OpenGL, beside which QEMU has no VNC.
    """
    editor = DomainEditor(xml)
    screens = [screen for screen in editor.find("devices/graphics") if screen.get("type") in KINDS]
    for screen in screens:
        remove_attributes(screen, *LISTENING)
        remove_parts(screen, ("listen", "channel"))
        prepend(screen, make("listen", type="none"))
    has_opengl = bool(editor.find("devices/graphics/gl[@enable='yes']"))
    if [screen.get("type") for screen in screens] == ["spice"] and not has_opengl:
        insert_after(screens[0], make("graphics", make("listen", type="none"), type="vnc"))
    return editor.xml


def find_open_screens(xml: str) -> tuple[str, ...]:
    """Return the types of the screens that listen on a port without a password. Raises DomainXmlError."""
    return tuple(screen.get("type", "") for screen in list_open_screens(xml))


def is_local(screen: Element) -> bool:
    """Tell whether a screen listens only on its node's loopback, as it does by libvirt's default."""
    addresses = [screen.get("listen", ""), *(listener.get("address", "") for listener in screen.findall("listen"))]
    is_on_loopback = all(each in ("", "localhost", "::1") or each.startswith("127.") for each in addresses)
    return is_on_loopback and screen.find("listen[@type='network']") is None


def list_open_screens(xml: str) -> tuple[Element, ...]:
    """Return the screens that listen on a port without a password. Raises DomainXmlError."""
    return tuple(
        screen
        for screen in parse_tree(xml).findall("devices/graphics")
        if screen.get("type") in KINDS and not screen.get("passwd") and not screen.get("socket")
        # Without any <listen>, libvirt takes the address of qemu.conf.
        if {listener.get("type") for listener in screen.findall("listen")} not in ({"none"}, {"socket"})
    )
