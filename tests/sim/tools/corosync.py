"""corosync: who is a member with whom, and which members have quorum."""

from __future__ import annotations

from kvmha.tools.corosync import corosync_conf
from tests.sim.programs import Exit, NotPlayed, installed, program
from tests.sim.tools.firewall import Firewall

JOIN_S = 0.5

FIRST_PORT = 5405


@installed
class Corosync:
    """The daemon of one node. Other parts of the node hear of ``membership_changed``."""

    def __init__(self, node):
        self.node = node
        self.is_running = False
        self.members = ()
        self.is_quorate = False
        self._due = None
        self.is_pair = False
        self.links = {}
        """By the number of a link, the address of each node."""
        self.has_spare_link = False
        """A second link that only corosync uses."""
        self.dead_links = set()
        """The numbers of this node's links that pass no packet of corosync."""
        self.voter = None
        """The daemon of a quorum device, while it is registered."""
        self.device_votes = 0

    def start(self):
        if self.is_running:
            return
        self.reload()
        self.is_running = True
        self.members = ()
        self.is_quorate = False
        self.waits_for_all = self.has_wait_for_all
        self.process = self.node.add_process(("/usr/sbin/corosync", "-f"))
        self._adopt()
        self.node.world.network_changed()

    def reload(self):
        conf = corosync_conf.parse(self.node.files.read(corosync_conf.PATH).decode())
        links = {}
        for node in conf.section("nodelist").all("node"):
            for key, address in (pair for pair in node.values if pair[0].startswith("ring")):
                links.setdefault(int(key[4]), {})[node.value("name")] = address
        # check_things_have_not_changed in exec/totemconfig.c.
        for number, link in self.links.items() if self.is_running else ():
            if any(links.get(number, {}).get(name, address) != address for name, address in link.items()):
                raise Exit(7, "ERROR from reload: To reconfigure an interface it must be deleted and recreated.")
        self.links = links
        totem = conf.section("totem")
        quorum = conf.section("quorum")
        self.cluster = totem.value("cluster_name")
        self.ids = {node.value("name"): node.value("nodeid") for node in conf.section("nodelist").all("node")}
        self.expected = len(self.ids)
        self.is_pair = quorum.value("two_node") == "1" and self.expected == 2
        if not self.is_running:
            # It is not reloaded.
            self._wait_for_all = quorum.value("wait_for_all")
        self.has_wait_for_all = (self._wait_for_all or str(int(self.is_pair))) == "1"
        self.token = int(totem.value("token") or 3000) + max(self.expected - 2, 0) * int(
            totem.value("token_coefficient") or 650
        )
        self.consensus = int(totem.value("consensus") or self.token * 1.2)
        self.device = quorum.section("device")
        self.expected += self.device.number("votes") or 0

    def stop(self):
        if self.is_running:
            self.power_off()
            self.process.end(0)
            self.node.tell_parts("membership_changed")
            self.node.world.network_changed()

    def power_off(self):
        self.is_running = False
        self.members = ()
        self.is_quorate = False
        self._due = None
        self.device_votes = 0

    def _reaches(self, node):
        has_link = node is self.node or any(self.is_linked(node, number) for number in self.links)
        return has_link and self.node.world.can_reach(self.node, node, "corosync")

    def is_linked(self, node, number):
        """Tell whether both daemons have a link with the same addresses, which their hosts have, and admit."""
        other = node.part(Corosync)
        for end, peer in ((self.node, node), (node, self.node)):
            address = self.links[number].get(end.name)
            if other.is_running and other.links.get(number, {}).get(end.name) != address:
                return False
            if address not in end.list_addresses() or not peer.part(Firewall).admits(address, FIRST_PORT + number):
                return False
        return True

    def _ask_device(self):
        return int(self.voter is not None and self.voter.has_vote())

    def find_reached(self):
        """Return the daemons that this one reaches, each with the process by which a restart shows."""
        world = self.node.world
        others = (node.part(Corosync) for node in world.nodes.values() if self._reaches(node))
        return tuple(
            (other.node.name, other.node.boots, other.process.pid)
            for other in others
            if other.is_running
            and other.cluster == self.cluster
            and other.node.name in self.ids
            and self.node.name in other.ids
        )

    def is_busy(self):
        """Tell whether a new membership is forming; no message is delivered meanwhile."""
        return self._due is not None

    def network_changed(self):
        if not self.is_running or (self.find_reached() == self._seen and self._ask_device() == self.device_votes):
            self._due = None
            return
        world = self.node.world
        is_lost = any(not self._reaches(world.nodes[name]) for name in self.members)
        delay = (self.token + self.consensus) / 1000 if is_lost else JOIN_S
        if is_lost and self.voter:
            # qnetd votes when it has given the silent node up.
            delay = max(delay, 1.2 * self.device.number("timeout") / 1000)
        if self._due is None:
            self._due = round(world.clock + delay, 6)
            world.after(delay, self._form, self._due)

    def _form(self, due):
        if self._due == due:
            daemons = [self.node.world.nodes[name].part(Corosync) for name, _boot, _pid in self.find_reached()]
            for daemon in daemons:
                daemon._adopt(daemon.find_reached())
            self.count_votes()
            # The device's vote may be free for another part now.
            for name in self.ids if self.voter else ():
                self.node.world.nodes[name].part(Corosync).network_changed()

    def _adopt(self, seen=None):
        self._seen = seen or ((self.node.name, self.node.boots, self.process.pid),)
        self._due = None
        before = self.members
        self.members = tuple(name for name, _boot, _pid in self._seen)
        if set(self.members) - set(before):
            self.expected = max(self.expected, len(self.members))

    def peers(self):
        daemons = (self.node.world.nodes[name].part(Corosync) for name in self.members)
        return [daemon for daemon in daemons if daemon.is_running and daemon.members == self.members]

    @property
    def quorum(self):
        return 1 if self.is_pair else self.expected // 2 + 1

    @property
    def votes(self):
        return len(self.members) + self.device_votes

    def count_votes(self):
        daemons = self.peers()
        expected = max(each.expected for each in daemons)
        waits = all(each.waits_for_all for each in daemons)
        for daemon in daemons:
            daemon.expected = expected
            daemon.device_votes = daemon._ask_device()
            daemon.waits_for_all = waits and daemon.votes < expected
            daemon.is_quorate = daemon.votes >= daemon.quorum and not daemon.waits_for_all
        for daemon in daemons:
            daemon.node.tell_parts("membership_changed")
        self.node.world.changed()


def _connect(process, message):
    daemon = process.node.part(Corosync)
    if not daemon.is_running:
        raise Exit(1, message)
    return daemon


@program("corosync-quorumtool")
def quorumtool(process):
    daemon = _connect(process, "Cannot initialize CMAP service")
    if process.argv[1] == "-e":
        if int(process.argv[2]) < len(daemon.members):
            raise Exit(1, "Unable to set expected votes: CS_ERR_INVALID_PARAM")
        for peer in daemon.peers():
            peer.expected = int(process.argv[2])
        return daemon.count_votes()
    if process.argv[1:] == ("-l",):
        return _format_members(daemon)
    if process.argv[1:] != ("-s",):
        raise NotPlayed(process.argv)
    flags = {"2Node": daemon.is_pair, "Quorate": daemon.is_quorate, "WaitForAll": daemon.has_wait_for_all}
    flags["Qdevice"] = daemon.voter is not None
    own = daemon.node.name
    count = len(daemon.members)
    print(
        f"Quorum information\n------------------\nNodes:            {count}\nNode ID:          {daemon.ids[own]}\n"
        f"Ring ID:          1.d\nQuorate:          {'Yes' if daemon.is_quorate else 'No'}\n\n"
        f"Expected votes:   {daemon.expected}\nHighest expected: {daemon.expected}\n"
        f"Total votes:      {daemon.votes}\n"
        f"Quorum:           {daemon.quorum} {'' if daemon.is_quorate else 'Activity blocked'}\n"
        f"Flags:            {' '.join(flag for flag, is_set in flags.items() if is_set)}"
    )
    print(_format_members(daemon), end="")
    return 0 if daemon.is_quorate else 2


def _format_members(daemon):
    """Return the end of the status. -l prints it alone, and succeeds also without quorum (show_nodes)."""
    lines = ["", "Membership information", "-" * 22, "    Nodeid      Votes Name"]
    own = daemon.node.name
    lines += (f"{daemon.ids[name]:>10}          1 {name}{' (local)' if name == own else ''}" for name in daemon.members)
    if any(peer.voter for peer in daemon.peers()):
        lines.append(f"{0:>10} {daemon.device_votes:>10}            Qdevice")
    return "\n".join(lines) + "\n"


@program("corosync-cmapctl")
def cmapctl(process):
    daemon = _connect(process, "Failed to initialize the cmap API. Error CS_ERR_LIBRARY")
    if process.argv[1:] == ("runtime.config.totem.",):
        return "".join(f"runtime.config.totem.{key} (u32) = {getattr(daemon, key)}\n" for key in ("consensus", "token"))
    if process.argv[1:] == ("-m", "stats"):
        return ""
    if process.argv[1:] != ("-s", "quorum.cancel_wait_for_all", "u8", "1"):
        raise NotPlayed(process.argv)
    daemon.waits_for_all = False
    return daemon.count_votes()


@program("corosync-cfgtool")
def cfgtool(process):
    daemon = _connect(process, "Could not initialize corosync configuration API error 2")
    if process.argv[1:] == ("-R",):
        for peer in daemon.peers():
            peer.reload()
        daemon.count_votes()
        return process.world.network_changed()
    if process.argv[1:] != ("-s",):
        raise NotPlayed(process.argv)
    spare = {1: daemon.links[0]} if daemon.has_spare_link and 1 not in daemon.links else {}
    return "".join(_format_link(daemon, number, link) for number, link in sorted((daemon.links | spare).items()))


def _format_link(daemon, number, link):
    world = daemon.node.world
    address = link[daemon.node.name]
    path = daemon.node.path_by(address, "ssh") if daemon.node.second_link else ""
    reached = [
        node.name
        for node in map(world.nodes.get, daemon.members)
        if world.can_reach(daemon.node, node, path)
        and (number not in daemon.links or daemon.is_linked(node, number))
        and number not in daemon.dead_links | node.part(Corosync).dead_links
    ]
    states = {name: "connected" if name in reached else "disconnected" for name in daemon.ids}
    states[daemon.node.name] = "localhost"
    rows = "".join(f"\t\tnodeid: {daemon.ids[name]:>10}:\t{state}\n" for name, state in states.items())
    return f"LINK ID {number} udp\n\taddr\t= {address}\n\tstatus:\n{rows}"
