"""Two sites in one world: the cluster demo of n1 and n2, and its standby lyon of b1 and b2, each with a file server."""

from __future__ import annotations

import functools
import json
import time
from collections import UserDict

from kvmha.actions.backup_store import catalog
from kvmha.features.site import pull
from kvmha.features.site.home_cluster import open_home
from kvmha.features.site.link import COMMAND, Link
from kvmha.features.site.watch import follow_answer
from kvmha.policy.backups.disk_pieces import piece_index, piece_size
from kvmha.policy.sites.site import REPLICA
from kvmha.policy.sites.site_messages import LEAVE, RESUME, WRITE
from kvmha.tools import restic
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks, site_records
from tests.sim import clusters, invariants
from tests.sim.guests import own_records
from tests.sim.programs import replace
from tests.sim.system_calls import current
from tests.sim.tools import images, timers
from tests.sim.violation import Violation
from tests.sim.world import World

HOME = "demo"
STANDBY = "lyon"

OTHER = {HOME: STANDBY, STANDBY: HOME}
NODES = {HOME: ["n1", "n2"], STANDBY: ["b1", "b2"]}
SERVERS = {HOME: "nas-a", STANDBY: "nas-b"}
FOLDERS = {HOME: clusters.SHARED, STANDBY: "/srv/standby"}

SETTINGS = """\
pools: [{{name: one, folder: {0}/one}}]
backup: {{repository: {0}/repository, password_file: /etc/kvmha/backup.key}}
"""

SECTIONS = {
    HOME: f"site: {{standby: lyon, hosts: [b1, b2], repository: 'sftp:reader@nas-b:{FOLDERS[STANDBY]}/repository'}}\n",
    STANDBY: f"site: {{of: demo, hosts: [n1, n2], repository: 'sftp:reader@nas-a:{FOLDERS[HOME]}/repository'}}\n",
}

# No guest writes there.
STRAY_AT = 13 << 20
STRAY = b"record 0 of nobody"


class LastPulled(UserDict):
    """What a pull keeps in a variable of its module: each simulated process has its own."""

    def __init__(self):
        pass

    @property
    def data(self):
        return vars(current.process).setdefault("last_pulled", {})


replace(pull, "_last_pulled", LastPulled())


@clusters.stored
def empty_sites():
    """Return both clusters without a guest. All invariants are watched."""
    world = World()
    timers.leave_out(world, "kvmha-backup.timer", "kvmha-site-pull.timer", "kvmha-site-watch.timer")
    for network, (site, names) in enumerate(NODES.items()):
        nodes = clusters.add_hosts(world, names, network)
        world.add_node(SERVERS[site]).power_on()
        clusters.share_folder(world, [*names, SERVERS[site]], FOLDERS[site])
        for name in (*names, SERVERS[site]):
            world.nodes[name].site = site
        clusters.start_cluster(world, f"cluster: {site}\n{nodes}{SETTINGS.format(FOLDERS[site])}{SECTIONS[site]}")
    world.settle()
    invariants.watch(world)
    world.watchers.append(check_replicas)
    return world


# ------------------------------------------------------------ what the sites have


@functools.lru_cache(maxsize=200)
def _read_records(configuration):
    live = cib.parse(configuration)
    return site_records.read(live).replicas, pool_disks.read(live)


def find_partition(world, site):
    """Return the cluster of a site; None unless just one part of it has quorum."""
    partitions = [each for each in invariants.find_partitions(world) if each.members[0].node.site == site]
    return partitions[0] if len(partitions) == 1 else None


def list_defined(world, site):
    return invariants.defined_guests(find_partition(world, site))


def read_replicas(world):
    """Return the records of the standby, by guest."""
    return _read_records(find_partition(world, STANDBY).cib.text_on_disk)[0]


def find_replica_disks(world, guest):
    """Return their paths by target."""
    replicas, disks = _read_records(find_partition(world, STANDBY).cib.text_on_disk)
    return {target: disks[disk.name].source for target, disk in replicas[guest].disks.items()}


def read_replica_disks(world, guest):
    """Return the guest's own records in them, by target."""
    server = world.nodes[SERVERS[STANDBY]]
    paths = find_replica_disks(world, guest)
    return {target: own_records(images.read_records(server, path, "qcow2") or {}) for target, path in paths.items()}


def format_time(at):
    """Return a time as --at takes it."""
    return time.strftime("%Y-%m-%dT%H:%M:%S+00:00", time.gmtime(at))


def read_backups(world, site):
    """Return each backup of a site that is finished, with the guest's own records by target; the newest is last."""
    repository = world.nodes[SERVERS[site]].files.find(f"{FOLDERS[site]}/repository/config")
    listed = json.dumps([snapshot.describe() for snapshot in repository.snapshots.values()] if repository else [])
    backups = []
    for backup in filter(catalog.is_finished, catalog.parse_backups(restic.parse_snapshots(listed))):
        disks = {target: {} for target in backup.disks}
        for name, file in repository.find(backup.id).files.items():
            if (target := name.split("/")[1]) in disks:
                start = piece_index(name) * piece_size(backup.disks[target])
                disks[target] |= {start + offset: record for offset, record in file.content.records}
        backups.append((backup, {target: own_records(records) for target, records in disks.items()}))
    return backups


def check_replicas(world):
    """Check that a replica has the backup that its record names: the next pull writes only differences."""
    # The halves of a pair start nothing until one has fenced the other; then the winner is judged.
    for replica in read_replicas(world).values() if find_partition(world, STANDBY) else ():
        if replica.state == REPLICA and replica.backup and not replica.next_backup:
            named = [records for backup, records in read_backups(world, STANDBY) if backup.id == replica.backup]
            if [read_replica_disks(world, replica.guest)] != named:
                raise Violation("a replica has its backup", f"{replica.guest} differs from {replica.backup}")


def find_sites(world, guest):
    """Return the sites at which a guest has a QEMU."""
    return [each.node.site for each in invariants.find_qemus(world) if each.name == guest]


# ------------------------------------------------------------- what happens to them


class Messages:
    """What the sites have said, or have tried to say; a part of the world. Any of it may arrive again."""

    def __init__(self, _world):
        self.requests = {}
        self.answers = {}


def _note_request(link, question, fields, format_request=Link._format):
    text = format_request(link, question, fields)
    if question in (LEAVE, WRITE, RESUME) and current.process.node.site == STANDBY:
        current.process.world.part(Messages).requests[text] = None
    return text


def _note_answer(link, reply, sender, accept=Link._accept):
    if reply.taken:
        current.process.world.part(Messages).answers[reply.taken] = None
    return accept(link, reply, sender)


replace(Link, "_format", _note_request)
replace(Link, "_accept", _note_answer)


def list_messages(world):
    """Return all that the standby has ever asked its home to change, and all that it has said it has taken."""
    return [*world.part(Messages).requests, *world.part(Messages).answers]


def deliver(world, message):
    """Let a request arrive at the home, or an answer reach its watch, however old it is."""

    def follow(process):
        follow_answer(open_home(process.node.host, print), message)

    world.note(f"arrives late: {message}")
    if isinstance(message, str):
        world.run("n1", *COMMAND, message)
    else:
        world.finish(world.nodes["n1"].spawn(("kvmha", "site", "watch"), play=follow))
    world.settle()


def watch(world):
    """Do what the timers of the home do every minute."""
    for name in NODES[HOME]:
        expect(world, name, "site watch")


def expect(world, node, line):
    """Run a command that has to work."""
    done = world.kvmha(node, line)
    world.settle()
    if done.rc:
        raise Violation("the command works", f"{line}: exit {done.rc}: {done.err.strip() or done.out[-300:]}")
    return done


def write_stray(world, node, path, image_format="qcow2"):
    """Write into an image, as a boot by hand does."""
    world.skip_time(1)
    images.Image(world.nodes[node], path, image_format).write(STRAY_AT, STRAY.ljust(512, b"\0"))


def cut_power(world, site):
    """Cut the power of a site, with its file server. It stays off."""
    for node in world.nodes.values():
        if node.site == site:
            node.is_broken = True
            invariants.cut_power(world, node)


def lose(world, site):
    cut_power(world, site)
    world.settle()
    world.guests.failed_nodes.clear()


def give_power(world, site):
    for node in world.nodes.values():
        if node.site == site:
            node.is_broken = False
            node.power_on()
    world.settle()


def rebuild(world, site):
    """Put new hosts and an empty file server in the place of a site's. A home is set up as the backups describe it."""
    names = [*NODES[site], SERVERS[site]]
    text = world.nodes[NODES[site][0]].files.read("/root/cluster.yaml").decode()
    for name in names:
        world.add_node(name, world.nodes[name].addresses).site = site
    world.nodes[SERVERS[site]].power_on()
    clusters.share_folder(world, names, FOLDERS[site])
    if site == HOME:
        text = expect(world, "b1", f"backup describe --repository {FOLDERS[STANDBY]}/repository").out
    clusters.start_cluster(world, text.replace("password: ...", "password: kvmha"))
