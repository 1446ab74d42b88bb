"""What the drills do with two nodes on User Mode Linux, their replicated disk, and the cluster on top."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.host import CommandError
from kvmha.lab.plan import VAGRANT, LabError
from kvmha.tools import drbd
from kvmha.tools.pacemaker import crm_mon
from tests.lab.judge import JUDGE
from tests.lab.story_lab import PATIENCE, query_at_rest

RESOURCE = "web1"
CLONE = "drbd-web1"
GUEST = "web1"
NFS_GUEST = "web2"
# Seconds for a cluster of nodes that boot, join and resynchronize; far above what an idle machine takes.
#
# A guest that is emulated by an emulated processor boots in ten minutes.
LIMIT = 420.0
EMULATED_LIMIT = 2700.0

KERNEL_LOG = ("_TRANSPORT=kernel", "_TRANSPORT=audit")

HARMLESS_DENIAL = re.compile(r'name="/etc/ssl/openssl.cnf" pid=\d+ comm="swtpm" requested_mask="r"')
"""It comes with or without kvmha. On Debian 12, swtpm goes on with OpenSSL's defaults."""

STATE = r"^ *{minor}: cs:(\w+) ro:(\w+)/(\w+) ds:(\w+)/(\w+)"
MINOR = re.compile(r"^\s*device\s+minor (\d+);", re.MULTILINE)


class Replica:
    """One side of the DRBD resource as the kernel of its node shows it, in the words of DRBD 8.4."""

    def __init__(self, connection="", role="", peer_role="", disk="", peer_disk=""):
        self.connection = connection
        self.role = role
        self.peer_role = peer_role
        self.disk = disk
        self.peer_disk = peer_disk

    def __repr__(self):
        return f"{self.connection} {self.role}/{self.peer_role} {self.disk}/{self.peer_disk}"


class Pair:
    """Two nodes and what can be seen of them."""

    def __init__(self, lab, host):
        self.lab = lab
        self.host = host
        self.plan = lab.plan
        self.members = tuple(node.name for node in lab.plan.nodes)
        self.nodes = self.members[:2]
        self.limit = EMULATED_LIMIT if lab.plan.kernel == VAGRANT else LIMIT

    def run(self, node, *argv, timeout=120, ok=(0,), given=""):
        """Run a command in a node."""
        return self.lab.run(node, *argv, timeout=timeout, ok=ok, given=given)

    def ask(self, node, *argv):
        """Return what a command says in a node, or nothing where the node has no power or does not answer."""
        try:
            # No answer is an answer here, which is not waited for with more patience.
            return self.run(node, *argv, timeout=60 / PATIENCE, ok=None).out
        except (LabError, CommandError):
            return ""

    def replica(self, node, resource=RESOURCE):
        """Return a node's side of a resource; all empty if it has none, or cannot be asked."""
        if not self.plan.drbd_modules:
            minors = ["0"] if resource == RESOURCE else MINOR.findall(self.ask(node, "drbdsetup", "show", resource))
            state = self.ask(node, "cat", "/proc/drbd")
            found = re.search(STATE.format(minor=minors[0]), state, re.MULTILINE) if minors else None
            return Replica(*found.groups()) if found else Replica()
        for own in json.loads(self.ask(node, "drbdsetup", "status", resource, "--json").strip() or "[]"):
            for peer in (each for each in own["connections"] if each["name"] in self.nodes and own["devices"]):
                volume = peer["peer_devices"][0]
                state = peer["connection-state"]
                is_busy = state == "Connected" and volume["replication-state"] != "Established"
                state = volume["replication-state"] if is_busy else state.replace("Connecting", "WFConnection")
                return Replica(
                    state, own["role"], peer["peer-role"], own["devices"][0]["disk-state"], volume["peer-disk-state"]
                )
        return Replica()

    def status(self):
        """Return what the first node that answers sees of the cluster, or None."""
        for node in self.nodes:
            status = crm_mon.parse(self.ask(node, *crm_mon.ARGV))
            if status is not None:
                return status
        return None

    def places(self, resource, status=None):
        """Return the nodes on which a resource runs, by a status that is at hand or a new one."""
        status = status or self.status()
        found = [seen for seen in status.resources if seen.name == resource] if status else []
        return tuple(node for seen in found for node in seen.nodes if not seen.is_failed and not seen.pending)

    def primaries(self, resource=RESOURCE):
        """Return the nodes on which the device may be written."""
        return tuple(node for node in self.nodes if self.replica(node, resource).role == "Primary")

    def sides(self):
        """Return the node whose device is written, and the other one."""
        (here,) = self.primaries()
        return here, next(node for node in self.nodes if node != here)

    def wait(self, what, condition, limit=None):
        """Wait until a condition holds and return what it returned; fail with ``what`` when it never does."""
        limit = (limit or self.limit) * PATIENCE
        until = self.host.now() + limit
        while True:
            begun = self.host.now()
            found = condition()
            if found:
                return found
            if self.host.now() > until:
                replicas = {node: self.replica(node) for node in self.nodes}
                pytest.fail(f"{what}: not within {limit:.0f} s; DRBD: {replicas}; the cluster: {self.status()}")
            # Such a node has one processor, and a crm_mon can cost it a second: most is left to what is waited for.
            self.host.sleep(self.plan.pause_after(self.host.now() - begun))

    def is_in_step(self, resource=RESOURCE):
        """Tell whether both replicas are connected and alike."""
        return all((seen.connection, seen.disk, seen.peer_disk) == ("Connected", "UpToDate", "UpToDate")
                   for seen in (self.replica(node, resource) for node in self.nodes))  # fmt: skip

    def constraints(self):
        """Return the constraints by which a node keeps the others from being promoted."""
        text = self.ask(self.nodes[0], "cibadmin", "--query", "--scope", "constraints")
        return re.findall(r'<rsc_location id="(drbd-fence[^"]*)"', text)

    def list_failed(self, node=None):
        """Return the resources with a fail count. The watch's passing -1 is none."""
        text = self.run(node or self.nodes[0], "cibadmin", "--query", "--scope", "status").out
        return re.findall(r'name="fail-count-([^"#]+)[^"]*" value="[1-9I]', text)

    def score(self, node):
        """Return the promotion score that a node has told the cluster; 0 for none."""
        said = self.ask(node, "attrd_updater", "--query", "--name", f"drbd-promotion-score-{RESOURCE}", "--node", node)
        value = said.partition('value="')[2].partition('"')[0]
        return int(value) if value.isdigit() else 0

    def is_well(self):
        """Tell whether both nodes are online, the replicas alike, the right one primary, nothing to be repaired."""
        # What is asked of the kernel comes first: crm_mon costs such a node a second, and it may be busy enough.
        if not self.is_in_step() or len(primaries := self.primaries()) > 1:
            return False
        status = self.status()
        return (
            status is not None
            and {node.name for node in status.nodes if node.is_online and not node.is_unclean} == set(self.members)
            and not any(seen.is_failed or seen.pending for seen in status.resources)
            and self.places(GUEST, status) == primaries
            and set(self.places(CLONE, status)) >= set(self.nodes)
            and not self.constraints()
        )

    def settled(self, node=None):
        """Wait until the cluster has nothing left to do, and return the nodes of every resource, by name."""
        node = node or next(name for name in self.nodes if self.lab.leader(name))
        status = self.wait("the cluster settles", lambda: query_at_rest(self.lab, node))
        return {resource.name: self.places(resource.name, status) for resource in status.resources}

    def back(self, *nodes):
        """Give nodes power, unless their fencing has, and wait until they have booted."""
        for node in nodes:
            self.lab.power(node, "on")
        for node in nodes:
            self.lab.wait_booted(node)

    def restore(self):
        """Bring everything back that a drill has broken, and wait until the cluster is well."""
        for node in self.members:
            self.lab.heal(node)
            if self.ask(node, "echo", "here") != "here\n":
                # One that hangs has power, and would be waited for in vain.
                self.lab.power(node, "off")
        self.back(*self.members)
        for node in self.nodes:
            self.run(node, "pkill", "-KILL", "-f", f"^{HOLDER}", ok=(0, 1))
            self.ask(node, "sh", "-c", WHOLE_DISK)
        self.ask(self.nodes[0], "crm_resource", "--clear", "--resource", GUEST)
        JUDGE.before_repair(self.lab)
        self.ask(self.nodes[0], "crm_resource", "--cleanup")
        self.wait("the pair is well again", self.is_well)

    def guest(self, role, name=GUEST):
        """Have a guest started or stopped by the cluster, and wait until it is."""
        change = ("--meta", "--set-parameter", "target-role", "--parameter-value", role)
        homes = self.places(name)
        self.run(self.nodes[0], "crm_resource", "--resource", name, *change)
        if role == "Stopped" and self.plan.kernel == VAGRANT:
            # One that has not booted yet takes no notice of its power button, and there that is most of the time.
            for node in homes:
                self.ask(node, "virsh", "destroy", name)
        wanted = 1 if role == "Started" else 0
        self.wait(f"{name} is {role}", lambda: len(self.places(name)) == wanted)

    def new_denials(self):
        """Return what AppArmor has denied in the nodes since this was asked last, in all their boots."""
        argv = ("journalctl", "--quiet", "--output=cat", "--cursor-file=/var/tmp/denials")
        lines = (line for node in self.nodes for line in self.ask(node, *argv, *KERNEL_LOG).splitlines())
        return [line for line in lines if 'apparmor="DENIED"' in line and not HARMLESS_DENIAL.search(line)]


HOLDER = "kvmha-holds-the-device"

WHOLE_DISK = """\
size=$(blockdev --getsz /dev/mapper/data)
dmsetup table data | grep -q linear && exit 0
dmsetup suspend --noflush --nolockfs data
for disk in /dev/ubdb /dev/vdb; do [ ! -b $disk ] || break; done
dmsetup load data --table "0 $size linear $disk 0" && dmsetup resume data
drbdadm attach web1
"""
"""Gives the data disk back to DRBD if a drill has put an error in its place."""

BROKEN_DISK = """\
size=$(blockdev --getsz /dev/mapper/data)
dmsetup suspend --noflush --nolockfs data
dmsetup load data --table "0 $size error" && dmsetup resume data
"""
"""Puts an error in the place of the data disk, from one moment to the next."""


def allows_two(pair, node, resource=RESOURCE):
    """Tell whether the kernel of a node allows two primaries."""
    return drbd.parse_option(pair.run(node, *drbd.show_argv(resource)).out, "allow-two-primaries") == "yes"


def without_fencing(pair, node):
    """Have DRBD on a node go on without its peers, until it is adjusted."""
    if not pair.plan.drbd_modules:
        pair.run(node, "drbdsetup", "disk-options", "0", "--fencing=dont-care")
        return
    pair.run(node, "drbdsetup", "net-options", RESOURCE, str(1 - pair.nodes.index(node)), "--fencing=dont-care")
    pair.run(node, "drbdsetup", "resource-options", RESOURCE, "--quorum=off")
