"""Commands on DRBD disks that no running guest has: they hold them for their time, and leave them Secondary."""

from __future__ import annotations

import json

import pytest

from kvmha.actions.pools import held_disks
from kvmha.cluster.description import cluster_yaml, render
from kvmha.policy.values.units import MIB
from kvmha.resources.drbd import held_mark
from kvmha.tools.pacemaker.promotion_constraints import PromotedResource, create_argv, exclusion_xml
from tests.sim import clusters, invariants, sites
from tests.sim.described import live
from tests.sim.guests import DROP, END, REWIND, STOP
from tests.sim.moments import held
from tests.sim.pair import BOOT_SECTOR, IMAGE, NODES, POOLS, add_pools, pair
from tests.sim.tools import images
from tests.sim.tools.drbd import Drbd
from tests.sim.tools.drbd_replica import PRIMARY
from tests.sim.verbs.backups import EARLY, LATE, apply_settings, has_mark, read_backups, run, write_mark
from tests.sim.verbs.pair import VDA, VDB, has_disks
from tests.sim.world import World

COPY = "qemu-img: copy"
RESTORE = "backup restore web1 --confirm web1"


@clusters.stored
def running():
    """web1 runs on n1, has a backup and a snapshot, and has written since."""
    world = pair()
    clusters.share_folder(world, NODES)
    write_mark(apply_settings(world), EARLY)
    write_mark(run(world, "backup run web1", "snapshot create web1"), LATE)
    return world


@clusters.stored
def stopped():
    world = running()
    world.guests.allow("web1", STOP)
    return run(world, "guest stop web1")


def find_primaries(world, nodes=NODES):
    replicas = ((node, *item) for node in nodes for item in world.nodes[node].part(Drbd).replicas.items())
    return {(node, name) for node, name, side in replicas if side.role == PRIMARY}


def watch_promotions(world):
    promotions = []
    world.on_step = lambda _process, name: promotions.append(name) if name.startswith("drbdsetup primary") else None
    return promotions


def read_running(world, name="web1"):
    return next(qemu for qemu in invariants.find_qemus(world) if qemu.name == name).read_disks()


def kvmha(world, node, line):
    """Run a command that succeeds, and leaves no disk promoted that no guest has."""
    world.kvmha(node, line, rc=0)
    places = invariants.find_places(world)
    assert len(find_primaries(world)) == sum(len(read_running(world, name)) for name in places), world.story()


VERBS = {
    "backup run web1": LATE,
    RESTORE: EARLY,
    "snapshot create web1": LATE,
    "snapshot restore web1 --confirm web1": EARLY,
    "disk grow web1 vda 24M": LATE,
    "disk move web1 vdb fast": LATE,
    "guest clone web1 web2 pool=fast --keep-identity": LATE,
}


@pytest.mark.parametrize("line", VERBS)
def test_any_node_works_on_a_stopped_guest(line):
    world = stopped()
    world.guests.allow("web1", REWIND)
    promotions = watch_promotions(world)
    world.kvmha("n2", f"{line} --dry-run", rc=0)
    assert not promotions
    kvmha(world, "n2", line)
    assert promotions
    kvmha(world, "n1", "guest start web1")
    assert all(has_mark(read_running(world, name), VERBS[line]) for name in invariants.find_places(world))
    if line == "backup run web1":
        assert has_mark(list(read_backups(world, "web1").values())[-1], LATE)


@pytest.mark.parametrize("line", ["backup restore web1 --new web2", "guest clone web1 web2 --keep-identity"])
def test_a_new_guest_starts_on_another_node_than_that_of_the_command(line):
    world = running()
    kvmha(world, "n2", f"{line} prefers=n1")
    kvmha(world, "n2", "guest start web2")
    assert invariants.find_places(world) == {"web1": "n1", "web2": "n1"}
    assert live(world).records.resource("web2").params["drbd_resources"] == "web2-vda web2-vdb"


def test_no_option_gives_a_guest_the_disk_of_another():
    line = f"guest create db1 memory=512M vcpu=1 disk=8M network=none image={IMAGE} options.drbd_resources={VDA}"
    assert f"{VDA} is a disk of web1" in pair().kvmha("n1", line, rc=2).err


def test_a_named_resource_becomes_the_disk_of_a_new_guest():
    world = stopped()
    world.guests.allow("web1", DROP)
    kvmha(world, "n1", "disk remove web1 vdb")
    # Behind the image, the disk keeps records of web1.
    world.watchers = []
    world.guests.is_watched = False
    line = f"guest create db1 memory=512M vcpu=1 disk={VDB} network=none image={IMAGE} prefers=n1 --override"
    promotions = watch_promotions(world)
    assert "is not empty" in world.kvmha("n2", f"{line} --dry-run", rc=2).err
    world.kvmha("n2", f"{line} --overwrite --dry-run", rc=0)
    assert not promotions
    assert "is not empty" in world.kvmha("n2", line, rc=2).err
    assert not find_primaries(world)
    kvmha(world, "n2", f"{line} --overwrite")
    assert find_primaries(world) == {("n1", VDB)}


def test_another_node_changes_the_disks_of_a_running_guest():
    world = running()
    world.guests.allow("web1", DROP)
    for line in ("disk add web1 4M", "disk move web1 vdb fast", "disk remove web1 vdc"):
        kvmha(world, "n2", line)
    assert has_disks(world, "web1", vda=16, vdb=8)


@pytest.mark.parametrize("options", ["", "--dry-run"])
def test_a_disk_that_another_node_holds_is_refused_by_that_name(options):
    world = stopped()
    holder = world.start("n1", "kvmha", "at-node", "drbd-lease", json.dumps({"name": VDB}))
    world.wait_until(lambda: holder.out.data, 60)
    assert f"{VDB}: is Primary on n1" in world.kvmha("n2", f"{RESTORE} {options}", rc=2).err
    world.sleep(held_disks.LEASE_S + 5)
    assert (holder.rc, find_primaries(world)) == (0, set())


@pytest.mark.parametrize("line", ["disk move web1 vdb fast", "guest clone web1 web2 pool=fast --keep-identity"])
def test_a_copy_gives_way_to_a_start_on_the_other_node(line):
    world = stopped()
    with held(world, line, COPY, node="n2") as command:
        command.unrefused("n1", "guest start web1")
    assert (command.done.rc, find_primaries(world)) == (1, {("n1", VDA), ("n1", VDB)})
    assert "was started" in command.done.err


@pytest.mark.parametrize(
    ("line", "step"), [("disk add web1 4M", "attachDevice"), ("disk move web1 vdb fast", "blockJob")]
)
def test_a_standby_amid_a_command_moves_the_guest_live(line, step):
    world = running()
    boots = [node.boots for node in world.nodes.values()]
    with held(world, line, step, node="n2"):
        world.run("n2", "crm_attribute", "--node", "n1", "--name", "standby", "--update", "on")
        assert world.wait_until(lambda: not world.nodes["n1"].part(Drbd).replicas, 120)
        world.sleep(2)
        # n2 would take a marked replica for promoted, until the next round of kvmha-watch on n1.
        assert held_mark.list_marked(world.nodes["n1"].host) == []
        world.sleep(120)
        assert invariants.find_places(world) == {"web1": "n2"}, world.story()
    assert [node.boots for node in world.nodes.values()] == boots
    assert {node for node, _name in find_primaries(world)} == {"n2"}


def test_the_hold_of_a_killed_command_ends_on_the_other_node():
    world = running()
    with held(world, "disk add web1 4M", "attachDevice", node="n2") as command:
        assert ("n1", "web1-vdc") in find_primaries(world)
        command.command.end()
        world.sleep(5)
        assert ("n1", "web1-vdc") not in find_primaries(world)
    kvmha(world, "n2", "disk add web1 4M")
    assert has_disks(world, "web1", vda=16, vdb=8, vdc=4)


def test_a_guest_goes_to_a_standby_on_drbd_and_comes_back():
    world = World()
    for network, (site, names) in enumerate(sites.NODES.items()):
        nodes = clusters.add_hosts(world, names, network)
        folder = sites.FOLDERS[site]
        server = sites.SERVERS[site]
        world.add_node(server).power_on()
        clusters.share_folder(world, [*names, server], folder)
        backup = sites.SETTINGS.format(folder).partition("\n")[2]
        text = f"cluster: {site}\n{nodes}{POOLS}{backup}{sites.SECTIONS[site]}"
        common = render.render(cluster_yaml.parse(text, "cluster.yaml"))["drbd/global_common.conf"]
        for name in (*names, server):
            world.nodes[name].site = site
        for node in map(world.nodes.get, names):
            add_pools(node)
            node.files.put("/etc/drbd.d/global_common.conf", common)
        clusters.start_cluster(world, text)
    images.create(world.nodes["n1"], IMAGE, "raw", MIB).entry.write(0, BOOT_SECTOR)
    run(world, f"guest create web1 memory=512M vcpu=1 disk=16M network=none image={IMAGE}")
    write_mark(world, EARLY)
    run(world, "backup run web1")
    run(world, "site pull", node="b1")
    assert not find_primaries(world, sites.NODES[sites.STANDBY])
    run(world, "site switch web1", node="b2")
    assert (sites.find_sites(world, "web1"), has_mark(read_running(world), EARLY)) == ([sites.STANDBY], True)
    write_mark(world, LATE)
    run(world, "site back web1", node="b1")
    assert (sites.find_sites(world, "web1"), has_mark(read_running(world), LATE)) == ([sites.HOME], True)
    assert not find_primaries(world, sites.NODES[sites.STANDBY])


def test_a_stale_replica_stays_excluded_until_its_disk_is_deleted():
    world = running()
    world.guests.allow("web1", STOP, END, DROP)
    world.run("n2", "drbdadm", "disconnect", VDB)
    exclusion = exclusion_xml(VDB, PromotedResource(name="web1", primitive="web1"), own="n1", peer="n2")
    world.run("n1", *create_argv(exclusion))
    world.settle()
    kvmha(world, "n1", "guest stop web1")
    world.settle()
    assert "run the command on n1" in world.kvmha("n2", RESTORE, rc=2).err
    kvmha(world, "n1", "guest remove web1 --confirm web1")
    assert invariants.find_leftovers(world) == [f"drbd-fence-{VDB}-n1-n2"]
    kvmha(world, "n1", f"pool prune {VDB} --now --confirm {VDB}")
    assert not invariants.find_leftovers(world)
