"""Random walks on clusters whose hosts are ill, and not dead: two ailments at a time, and a command beside them."""

from __future__ import annotations

from kvmha.tools.block.thin_pools import NO_SPACE_TIMEOUT
from tests.sim import (
    boot_loops,
    clocks,
    clusters,
    dead_disks,
    driver,
    faults,
    hangs,
    invariants,
    lost_redundancy,
    pair,
    recovery,
    repeated_faults,
)
from tests.sim.tools import drbd_order, qemu, timers
from tests.sim.tools.drbd import Drbd
from tests.sim.tools.links import HOST_BRIDGE, Links
from tests.sim.tools.lvm import Lvm
from tests.sim.walk import LASTING_S, PairWalk, Walk, backed_up_guests

GAPS_S = (0.0, 3.0, 40.0, 200.0)
"""From the first ailment to the second one."""

FOLLOWED = "web1"


def fail_disk(world, node, chance):
    dead_disks.fail_disk(world, node.name, is_gone=chance.random() < 0.5)


def fill_pool(world, node, _chance):
    if "vg0/pool" in node.part(Lvm).pools:
        pair.fill_pool(world, node.name, 99.5)


def stall_resync(world, node, chance):
    """The host's reboot begins the resync."""
    drbd_order.stall_resync(world, f"{chance.choice(sorted(pair.PLACES))}-vda")
    invariants.cut_power(world, node)


def slow_down_var(_world, node, _chance):
    hangs.slow_down_var(node)


def stick_process(_world, node, chance):
    guests = qemu.running(node)
    if guests and chance.random() < 0.5:
        hangs.stick_process(chance.choice(guests).process)
    elif node.is_up:
        hangs.add_stuck_process(node)


def hang_qemu(_world, node, chance):
    if guests := qemu.running(node):
        hangs.hang_main_loop(chance.choice(guests))


def set_clock(world, node, chance):
    clocks.set_wrong(world, node.name, chance.choice(list(clocks.ERRORS_S.values())))


def begin_boot_loop(world, node, _chance):
    boot_loops.begin(world, node.name)


def kill_link(world, node, _chance):
    lost_redundancy.kill_link(world, node.name)


def set_ports_down(world, node, _chance):
    lost_redundancy.set_ports_down(world, node.name)


def age_certificates(world, node, chance):
    lost_redundancy.age_certificates(world, node.name, chance.choice((60, 3, -1)))


def remove_address(world, _node, _chance):
    repeated_faults.begin_removals(world)


def crash_guest(world, _node, chance):
    repeated_faults.begin_crashes(world, chance.choice(sorted(invariants.find_places(world)) or [FOLLOWED]))


def cut_links(world, node, _chance):
    faults.inject(world, faults.CUT, node)


def begin_maintenance(world, node, _chance):
    set_maintenance(world, node.name, "--update", "true")


def set_maintenance(world, name, *change):
    for partition in invariants.find_partitions(world)[:1]:
        world.run(partition.members[0].node.name, "crm_attribute", "--node", name, "--name", "maintenance", *change)


OF_DRBD = (fail_disk, fill_pool, stall_resync)

OF_ANY_HOST = (
    slow_down_var,
    stick_process,
    hang_qemu,
    set_clock,
    begin_boot_loop,
    kill_link,
    set_ports_down,
    age_certificates,
    remove_address,
    crash_guest,
    begin_maintenance,
    cut_links,
)

AILMENTS = (*OF_DRBD, *OF_ANY_HOST)

TAKE_DATA = {*OF_DRBD, begin_boot_loop, cut_links}
"""Two of these leave no host with current data, or no quorum, unless they hit the same host."""


@clusters.stored
def pair_with_address():
    world = pair.busy_pair()
    for node in world.nodes.values():
        node.files.put(NO_SPACE_TIMEOUT, "60\n")
    repeated_faults.add_address(world, FOLLOWED)
    clusters.age(world)
    return world


@clusters.stored
def three_nodes_with_address():
    world = backed_up_guests()
    for node in world.nodes.values():
        node.part(Links).add_bridge(HOST_BRIDGE)
    repeated_faults.add_address(world, FOLLOWED)
    clusters.age(world)
    return world


class IllWalk(Walk):
    """On the pair, with two ailments in each round. Only a guest that crashes, or whose host dies, may restart."""

    build = staticmethod(pair_with_address)
    pools = PairWalk.pools
    ailments = AILMENTS
    lacks = ("backup", "guest rename", "guest remove", "guest stop")

    def __init__(self, seed, length=2, kinds=()):
        super().__init__(seed, length, kinds or self.ailments)

    def _is_end_due(self):
        return True

    def _make_move(self):
        world = self.world
        chance = self.chance
        # Either host may survive a split that comes first, and the next ailment would take the only data.
        ailments = sorted(chance.sample(self.kinds, 2), key=lambda ailment: ailment is cut_links)
        nodes = [chance.choice(list(world.nodes.values())) for _ in ailments]
        if TAKE_DATA.issuperset(ailments):
            nodes[1] = nodes[0]
        for ailment, node in zip(ailments, nodes):
            seconds = chance.choice(GAPS_S if ailment is ailments[0] else LASTING_S)
            self.lines.append(f"{ailment.__name__} of {node.name}, then {seconds:.0f} s")
            driver.tried[ailment.__name__] += 1
            ailment(world, node, chance)
            world.sleep(seconds)
        if chance.random() < 0.5 and any(node.is_up and not node.is_cut_off for node in world.nodes.values()):
            line = self._choose_command()
            # What it has to wait for ends in time.
            command = self._type(line)
            world.wait_until(lambda: not command.is_alive, LASTING_S[-1])
            self._end_ailments()
            if self._finish(command).rc == 2:
                self.unfinished.append(line)

    def _end_ailments(self):
        world = self.world
        for module in (boot_loops, hangs, lost_redundancy, repeated_faults):
            module.end_all(world)
        drbd_order.end_stalls(world)
        clocks.correct_all(world)
        for node in world.nodes.values():
            lvm = node.part(Lvm)
            if lvm.lost_pools or any(pool.has_failed for pool in lvm.pools.values()):
                dead_disks.revive_disks(world, node.name)
            if filler := lvm.volumes.pop("vg0/other", None):
                filler.pool.volumes.remove(filler)
                filler.pool.size = 1 << 40
        world.part(recovery.Countdown).restart()

    def _end_faults(self):
        self._end_ailments()
        faults.end_all(self.world)
        for node in self.world.nodes.values():
            # A primary without its peer has refused its old disk.
            if not all(replica.lower for replica in node.part(Drbd).replicas.values()):
                dead_disks.revive_disks(self.world, node.name)
        for partition in invariants.find_partitions(self.world):
            for name in partition.cib.root.xpath("//node[*/nvpair/@name='maintenance']/@uname"):
                set_maintenance(self.world, name, "--delete")
                self.world.part(recovery.Countdown).restart()
        # The hosts compare their clocks in three turns.
        for _ in range(3):
            timers.wait_for_watch(self.world)
        super()._end_faults()


class IllNfsWalk(IllWalk):
    """The same on three nodes with NFS."""

    build = staticmethod(three_nodes_with_address)
    pools = Walk.pools
    ailments = OF_ANY_HOST
    lacks = ("guest rename", "guest remove", "guest stop")
