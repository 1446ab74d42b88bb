"""nft, as far as a drill cuts all links or blocks fence devices with it; and what the drill partition waits by."""

from __future__ import annotations

import re

from kvmha.features.drill.faults.plan import NFT_TABLE
from tests.sim.programs import Exit, NotPlayed, program


class Firewall:
    """The table of a drill on one node, which a boot forgets."""

    def __init__(self, node):
        self.node = node
        self.has_table = False
        self.blocked_devices = frozenset()
        """The addresses of the fence devices that the node does not reach."""
        self.rejects_migrations = False
        """A rule of the site, which outlasts a boot."""
        self.dropped_ports = ()
        """Those that only the trial of kvmha cluster setup finds closed."""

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
        if self.has_table:
            self.delete()


@program("nft")
def nft(process):
    firewall = process.node.part(Firewall)
    if process.argv[1:] == ("-f", "-"):
        return firewall.load(process.read_input())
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
