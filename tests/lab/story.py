"""What a test has done to a lab: the guests that it has named, and the hosts that its faults have hit."""

from __future__ import annotations

import re

QUESTION = re.compile(
    r"(cat|grep|head|ls|test|pgrep|journalctl|crm_mon|cibadmin --query|virsh (-q )?(dom|list|dumpxml)\w*"
    r"|drbdsetup (show|status)|attrd_updater --query|crm_resource --cleanup"
    r"|kvmha (status|whatif|preflight|log|\w+ (list|log|plan|show|status)))( |$)"
)
"""A command that is no reason for a guest's process to end, whatever it names."""

CLIENT_OF_DRILL = re.compile(r"--(watch|writes)[= ]\S+")

NEW_GUEST = re.compile(r"\bguest (add|create)\b(?!.* iso=)")
"""Its guest is a bystander from then on. One that is installed still has a restart to come."""

SITE_ORDER = re.compile(r"\bsite (switch|back)\b")

HITS_OWN_HOST = re.compile(
    r"(\bsystemctl (--\S+ )*|^|[;{] )(reboot|poweroff)\b|sysrq-trigger|/dev/watchdog|\bdmsetup load\b"
    r"|\bdrbd(adm|setup) (disconnect|down)\b"
)
HITS_NAMED_HOSTS = re.compile(r"\b((drill|update) run|stonith fence|stonith_admin --(fence|reboot))\b|--power-cycle")
HITS_ALL_HOSTS = re.compile(r"\b(cluster shutdown|update run(?!.* --node)|drill run (rolling-reboot|partition))\b")

EMPTIES_HOSTS = re.compile(r"\b(drain|node standby|crm_standby|pcs cluster stop|systemctl stop pacemaker)\b")
"""It names the guests of the hosts in it, or else those of the host on which it is typed."""

NAMES_ALL_GUESTS = re.compile(
    r"\b(balance|drill run migrate-all|(pcs cluster stop|site switch|site back) --all|stop-all-resources)\b"
    r"|--allow-restart"
)


class Story:
    """One stretch of a test in one lab."""

    def __init__(self, nodes):
        self.nodes = frozenset(nodes)
        self.boots = {}
        """The boot id of each host that was on at the beginning."""
        self.processes = {}
        """The host and the process id of each guest, when it was first seen."""
        self.hit = set()
        self.splits = 0
        """How often a pair has lost all its links. Either host may be fenced for that."""
        self.decision = ""
        """A key of invariants.DECISIONS, if the story ends with one that a person has not made yet."""
        self._words = set()
        self._killed = set()
        self._emptied = set()

    def touch(self, *names):
        """Note hosts that a fault hits, or guests that an order names, where the lab cannot see it."""
        self.hit |= self.nodes.intersection(names)
        self._words.update(names)

    def empty(self, *nodes):
        """Note an order that names all guests of these hosts. The hosts have to stay on."""
        self._emptied.update(nodes)

    def note_command(self, node, line):
        """Note what a command in a node names and hits."""
        if QUESTION.match(line) or "--dry-run" in line:
            return
        words = set(re.findall(r"[\w-]+", CLIENT_OF_DRILL.sub("", line)))
        named_hosts = words & self.nodes
        self._words |= words & self.processes.keys() if NEW_GUEST.search(line) else words
        if "kill" in words:
            self._killed |= {(node, word) for word in words}
        if "agent-killed-stop" in words:
            self.touch(*(host for guest, (host, _) in self.processes.items() if guest in words))
        if HITS_OWN_HOST.search(line):
            self.touch(node)
        if HITS_NAMED_HOSTS.search(line):
            self.touch(*named_hosts)
        if HITS_ALL_HOSTS.search(line):
            self.touch(*self.nodes)
        if EMPTIES_HOSTS.search(line):
            self.empty(*(named_hosts or [node]))
        if NAMES_ALL_GUESTS.search(line):
            self.empty(*self.nodes)

    def note_cut(self, node):
        """Note that a node has lost all its links. The loss of one is no reason to harm a host or a guest."""
        if len(self.nodes) == 2 and node in self.nodes:
            self.splits += 1
        else:
            self.touch(node)

    def note_guests(self, views):
        """Note the processes of the guests that are new, but for those that migrate."""
        for guest in {guest for view in views.values() for guest in view.processes}:
            places = [(node, view.processes[guest]) for node, view in views.items() if guest in view.processes]
            if len(places) == 1:
                self.processes.setdefault(guest, places[0])

    def is_named(self, guest):
        """Tell whether a command has named a guest, its process, or all guests of its host."""
        node, pid = self.processes[guest]
        return guest in self._words or (node, pid) in self._killed or node in self._emptied
