"""The links of a node, as the kernel's netlink tells them."""

from __future__ import annotations

import copy

from kvmha.policy.networks.network_links import Link
from kvmha.tools.network import rtnetlink
from tests.sim.programs import Exit, NotPlayed, replace
from tests.sim.system_calls import current
from tests.sim.tools import libvirt_xml

HOST_BRIDGE = "br0"
"""As in docs/getting-started, it also has the address behind the host's name."""


class Port:
    """The tap of a guest's card. ``bridge`` is where libvirt has put it, and ``master`` where it is."""

    def __init__(self, name, index):
        self.name = name
        self.index = index
        self.bridge = self.master = ""
        self.is_up = True


class Links:
    """The bridges of a node beside its own card, each with one uplink or none, and the guests' ports on them."""

    def __init__(self, node):
        self.node = node
        self.carriers = {}
        """By bridge, that of its uplink; None without an uplink."""
        self.lost_uplinks = []
        self.restarts = 0
        self.ports = {}
        """By guest and by MAC address."""
        self.made_ports = 0

    def add_bridge(self, name, *, has_uplink=True):
        self.node.files.make_folders(f"/sys/class/net/{name}/bridge")
        self.carriers[name] = True if has_uplink else None
        self._write_files()

    def set_carrier(self, name, carrier):
        self.carriers[name] = carrier
        self._write_files()
        self.node.world.changed()

    def set_uplink(self, is_on):
        """Plug or pull the cable that the host shares with its guests."""
        if self.carriers.get(HOST_BRIDGE) is not None:
            self.set_carrier(HOST_BRIDGE, is_on)
        self.node.has_uplink = is_on
        self.node.world.note(f"{self.node.name}: uplink {'back' if is_on else 'lost'}")
        self.node.world.network_changed()

    def start_spanning_tree(self, name):
        self.node.files.put(f"/sys/class/net/{name}/bridge/stp_state", "1\n")
        self.node.files.put(f"/sys/class/net/{name}/bridge/forward_delay", "1500\n")

    def restart(self):
        """Make the bridges anew with their uplinks, as ifupdown does; too fast for corosync to notice."""
        self.node.world.note(f"{self.node.name}: the network is restarted")
        self.restarts += 1
        for port in self._list_ports():
            port.master = ""
        self._write_files()
        self.node.world.changed()

    def set_ports(self, *, is_up):
        """Play ``ip link set vnetN down``, or ``up``, for the ports of all guests."""
        self.node.world.note(f"{self.node.name}: the guests' ports are set {'up' if is_up else 'down'}")
        for port in self._list_ports():
            port.is_up = is_up
        self._write_files()
        self.node.world.changed()

    def lose_uplinks(self):
        """Leave the bridges without their cards, also after a boot. The host's own traffic has another card."""
        self.node.world.note(f"{self.node.name}: its bridges have no uplinks")
        self.lost_uplinks += [name for name, carrier in self.carriers.items() if carrier is not None]
        for name in self.lost_uplinks:
            self.set_carrier(name, None)

    def restore_uplinks(self):
        while self.lost_uplinks:
            self.set_carrier(self.lost_uplinks.pop(), True)

    def plug(self, guest, definition):
        """Give a guest the ports of its cards, as libvirt does, and return its definition with their names."""
        before = self.ports.pop(guest, {})
        cards = "devices/interface[@type='bridge'][mac]"
        if definition.find(cards) is not None:
            definition = copy.deepcopy(definition)
        for card in definition.iterfind(cards):
            mac = card.find("mac").get("address")
            bridge = card.find("source").get("bridge")
            if bridge not in self.carriers:
                continue
            port = self.ports.setdefault(guest, {})[mac] = before.get(mac) or self._make_port()
            if port.bridge != bridge:
                port.bridge = port.master = bridge
            libvirt_xml.ensure(card, "target").set("dev", port.name)
        if before or guest in self.ports:
            self._write_files()
        return definition

    def unplug(self, guest):
        if self.ports.pop(guest, None):
            self._write_files()

    def set_link(self, name, words):
        """Play ``ip link set dev NAME master BRIDGE up``."""
        if words[::2] != ("master", "up"):
            raise NotPlayed(f"ip link set dev {name} {' '.join(words)}")
        port = next((port for port in self._list_ports() if port.name == name), None)
        if port is None:
            raise Exit(1, f'Cannot find device "{name}"')
        port.master = words[1]
        port.is_up = True
        self._write_files()
        self.node.world.changed()

    def list_links(self):
        """A bridge has a carrier if one of its ports has."""
        indexes = {}
        masters = {port.master for port in self._list_ports() if port.is_up}
        for number, (name, carrier) in enumerate(self.carriers.items(), 1):
            index = indexes[name] = 2 * number + 1000 * self.restarts
            yield Link(index=index, name=name, kind="bridge", has_carrier=bool(carrier) or name in masters)
            if carrier is not None:
                yield Link(index=2 * number + 1, name=f"eth{number}", master=index, has_carrier=carrier)
        for port in self._list_ports():
            master = indexes.get(port.master, 0)
            yield Link(
                index=port.index, name=port.name, kind="tun", master=master, is_up=port.is_up, has_carrier=port.is_up
            )

    def _make_port(self):
        self.made_ports += 1
        return Port(f"vnet{self.made_ports - 1}", 1001 + 2 * self.made_ports)

    def _list_ports(self):
        return [port for ports in self.ports.values() for port in ports.values()]

    def _write_files(self):
        """Write what handlers/has-work reads. A bridge whose folder a story has taken away stays away."""
        files = self.node.files
        links = list(self.list_links())
        for number in range(self.made_ports):
            files.remove(f"/sys/class/net/vnet{number}")
        for bridge in links:
            folder = f"/sys/class/net/{bridge.name}"
            if bridge.kind != "bridge" or not files.find(folder):
                continue
            files.put(f"{folder}/ifindex", f"{bridge.index}\n")
            files.remove(f"{folder}/brif")
            for port in (link for link in links if link.master == bridge.index):
                files.make_folders(f"{folder}/brif/{port.name}")
                # That of a link which is down cannot be read.
                if port.is_up:
                    files.put(f"/sys/class/net/{port.name}/carrier", f"{port.has_carrier:d}\n")


def is_reached(qemu):
    """Tell whether clients reach all cards of a guest."""
    links = qemu.node.part(Links)
    return all(port.is_up and links.carriers.get(port.master) for port in links.ports.get(qemu.name, {}).values())


def is_plugged(qemu):
    """Tell whether a guest's own node does."""
    return all(port.is_up and port.master for port in qemu.node.part(Links).ports.get(qemu.name, {}).values())


replace(rtnetlink, "links", lambda: tuple(current.process.node.part(Links).list_links()))
