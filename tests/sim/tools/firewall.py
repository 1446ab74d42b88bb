"""nft: whom kvmha's own table admits, and a drill that cuts all links or blocks fence devices."""

from __future__ import annotations

import re

from kvmha.features.drill.faults.plan import NFT_TABLE
from kvmha.store.files import FIREWALL_RULES
from tests.sim.programs import Exit, NotPlayed, program


class Firewall:
    """The tables of one node, which a boot forgets."""

    def __init__(self, node):
        self.node = node
        self.has_table = False
        self.blocked_devices = frozenset()
        """The addresses of the fence devices that the node does not reach."""
        self.rejects_migrations = False
        """A rule of the site, which outlasts a boot."""
        self.dropped_ports = ()
        """Those that only the trial of kvmha cluster setup finds closed."""
        self.members = None
        """The addresses that kvmha's own table admits; None without that table."""
        self.closed_ports = frozenset()

    def load_own(self, rules):
        sets = dict(re.findall(r"(?s)set (\w+) \{.*?elements = \{(.*?)\}", re.sub(r"#.*", "", rules)))
        self.members = frozenset(re.findall(r"[^\s,]+", sets.get("nodes4", "")))
        ranges = re.findall(r"(\d+)(?:-(\d+))?", sets["tcp_ports"] + sets["udp_ports"])
        self.closed_ports = frozenset(port for low, high in ranges for port in range(int(low), int(high or low) + 1))
        self.node.world.network_changed()

    def delete_own(self):
        if self.members is None:
            raise Exit(1, "Error: Could not process rule: No such file or directory")
        self.members = None
        self.node.world.network_changed()

    def admits(self, source, port):
        """Tell whether a packet of corosync, or the first one of a connection, passes."""
        return self.members is None or source in self.members or port not in self.closed_ports

    def load(self, rules):
        cuts_links = all(f'{way}ifname "eth0" drop;' in rules for way in "io")
        if not cuts_links and "drop" in re.sub(r"ip [sd]addr 10\.77\.9\.\d+ drop", "", rules):
            raise NotPlayed(f"nft: rules that do not cut all links:\n{rules}")
        self.has_table = True
        self.blocked_devices = frozenset(re.findall(r"ip daddr (\S+) drop", rules))
        if cuts_links:
            self.node.world.cut_off(self.node)

    def delete(self):
        if not self.has_table:
            raise Exit(1, "Error: Could not process rule: No such file or directory")
        self.has_table = False
        self.blocked_devices = frozenset()
        self.node.world.cut_off(self.node, False)

    def power_off(self):
        self.members = None
        if self.has_table:
            self.delete()


@program("nft")
def nft(process):
    firewall = process.node.part(Firewall)
    if process.argv[1:] == ("-f", "-"):
        return firewall.load(process.read_input())
    if process.argv[1:] in (("-f", FIREWALL_RULES.path), ("--file", FIREWALL_RULES.path)):
        return firewall.load_own(process.node.files.read(FIREWALL_RULES.path).decode())
    if process.argv[1:] == ("delete", "table", "inet", "kvmha"):
        return firewall.delete_own()
    if process.argv[1:] != ("delete", "table", "inet", NFT_TABLE):
        raise NotPlayed(" ".join(process.argv))
    return firewall.delete()


@program("awk")
def awk(process):
    """Print the seconds until a moment."""
    if "left = at - now;" not in process.argv[-1]:
        raise NotPlayed(" ".join(process.argv))
    values = dict(word.split("=") for word in process.argv[2:-1:2])
    return f"{max(float(values['at']) - float(values['now']), 0):.3f}"
