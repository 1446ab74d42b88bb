"""stonith_admin: what a fence agent says of its own options, and having a node fenced."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kvmha.host import Host


REBOOT_LIMIT = 60
"""Seconds that the fencing of a node may take."""

ON_LIMIT = 100
"""Seconds that switching a node on may take; nobody waits for it."""

LOST_NODE_TAG = "kvmha-lost-node"
"""In the name of the client that has requested a fencing in the controller's place."""

DRBD_TAG = "kvmha-drbd"
"""The same for DRBD's handler."""


def reboot_argv(node: str) -> tuple[str, ...]:
    """Return the command that has the cluster fence a node, and ends when that is done (stonith_admin(8))."""
    return ("stonith_admin", "--reboot", node, "--timeout", str(REBOOT_LIMIT), "--tag", DRBD_TAG)


def on_argv(node: str) -> tuple[str, ...]:
    """Return the command that has the cluster switch a node on, and ends when that is done (stonith_admin(8))."""
    return ("stonith_admin", "--unfence", node, "--timeout", str(ON_LIMIT), "--tag", "kvmha-power-on")


def confirm_argv(node: str) -> tuple[str, ...]:
    """Return the command that tells the cluster that a node is off; it needs no quorum (stonith_admin(8))."""
    return ("stonith_admin", "--confirm", node)


def metadata_argv(agent: str) -> tuple[str, ...]:
    """Return the command that prints a fence agent's metadata (stonith_admin(8))."""
    return ("stonith_admin", "--metadata", "--agent", agent)


def parse_defaults(xml: str) -> dict[str, str]:
    """Return the defaults of the options in metadata, by their names. Raises ValueError if it is not XML."""
    from xml.etree import ElementTree

    try:
        root = ElementTree.fromstring(xml)
    except ElementTree.ParseError as error:
        raise ValueError(f"metadata is not XML: {error}") from None
    defaults = {}
    for parameter in root.iter("parameter"):
        content = parameter.find("content")
        if content is not None and content.get("default") is not None:
            defaults[parameter.get("name", "")] = content.get("default", "")
    return defaults


def defaults(host: Host, agent: str, *, timeout: float) -> dict[str, str]:
    """Return the defaults of a fence agent's options. Raises CommandError, ValueError."""
    return parse_defaults(host.run(*metadata_argv(agent), timeout=timeout).out)
