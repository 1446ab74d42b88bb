"""The links of a node, as the kernel's netlink tells them."""

from __future__ import annotations

from kvmha.policy.network_links import Link
from kvmha.tools.network import rtnetlink
from tests.sim.programs import replace
from tests.sim.system_calls import current

HOST_BRIDGE = "br0"
"""As in docs/getting-started, it also has the address behind the host's name."""


class Links:
    """The bridges of a node beside its own card, each with one uplink or none. Guests have no ports on them."""

    def __init__(self, node):
        self.node, self.carriers = node, {}

    def add_bridge(self, name, *, has_uplink=True):
        self.node.files.make_folders(f"/sys/class/net/{name}/bridge")
        self.carriers[name] = True if has_uplink else None

    def set_uplink(self, is_on):
        """Plug or pull the cable that the host shares with its guests."""
        if HOST_BRIDGE in self.carriers:
            self.carriers[HOST_BRIDGE] = is_on
            self.node.files.put(f"/sys/class/net/{HOST_BRIDGE}/carrier", f"{is_on:d}\n")
        self.node.has_uplink = is_on
        self.node.world.note(f"{self.node.name}: uplink {'back' if is_on else 'lost'}")
        self.node.world.network_changed()

    def list_links(self):
        """A bridge has a carrier if one of its ports has."""
        for number, (name, carrier) in enumerate(self.carriers.items(), 1):
            yield Link(index=2 * number, name=name, kind="bridge", has_carrier=bool(carrier))
            if carrier is not None:
                yield Link(index=2 * number + 1, name=f"eth{number}", master=2 * number, has_carrier=carrier)


replace(rtnetlink, "links", lambda: tuple(current.process.node.part(Links).list_links()))
