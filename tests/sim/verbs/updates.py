"""kvmha update run, which goes on with --continue."""

from __future__ import annotations

from kvmha.cluster.state import update_record
from kvmha.features.update.node_packages import INSTALL_UNIT
from kvmha.policy.maintenance.update_run import FINISHED
from kvmha.tools.pacemaker import cib
from tests.sim import clusters, invariants
from tests.sim.driver import Case
from tests.sim.tools import qemu, timers
from tests.sim.tools.pacemaker import Pacemaker
from tests.sim.tools.packages import KERNEL, Archive, Packages
from tests.sim.tools.systemd import Systemd
from tests.sim.violation import Violation


def check_empty_nodes(world):
    """Check that a node that installs packages has no guest, and does not run Pacemaker."""
    for node in world.nodes.values():
        unit = node.part(Systemd).units.get(f"{INSTALL_UNIT}.service")
        if unit and unit.is_on and (qemu.running(node) or node.part(Pacemaker).is_running):
            raise Violation("packages are installed outside of the cluster", f"{node.name} is in use")


@clusters.stored
def outdated(*names):
    """Return the three nodes, for which there are new versions of these packages."""
    world = clusters.three_nodes()
    world.kvmha("n1", "backup run --all", rc=0)
    world.settle()
    timers.start_all(world)
    versions = world.part(Archive).versions
    versions.update({name: f"{versions[name]}-1" for name in names})
    world.watchers.append(check_empty_nodes)
    return world


def read_run(world):
    """Return the cluster's record of its last update."""
    return update_record.read(cib.parse(invariants.find_partitions(world)[0].cib.text_on_disk))


def is_updated(world, *names):
    nodes = [world.nodes[name].part(Packages) for name in names]
    if any(each.versions != world.part(Archive).versions or each.list_pending() for each in nodes):
        return False
    return read_run(world).state == FINISHED


def update_of(node, package, **more):
    line = f"update run --node {node}"

    def go_on(world, _done):
        """Continue the update on a member of the cluster, or begin it if it has not begun."""
        member = min(each.node.name for each in invariants.find_partitions(world)[0].members)
        return world.kvmha(member, "update run --continue" if read_run(world) else line)

    return Case(
        line,
        lambda world: is_updated(world, node),
        lambda: outdated(package),
        again=go_on,
        **more,
    )


CASES = [
    update_of("n2", KERNEL, name="with a reboot", points=8),
    update_of("n1", "pacemaker", name="handed over", is_detached=True, points=8),
]
