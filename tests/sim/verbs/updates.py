"""kvmha update run, which goes on with --continue."""

from __future__ import annotations

from tests.sim import clusters
from tests.sim.driver import Case
from tests.sim.tools.packages import KERNEL, Archive, Packages


@clusters.stored
def outdated(*names):
    """Return the three nodes, for which there are new versions of these packages."""
    world = clusters.three_nodes()
    world.kvmha("n1", "backup run --all", rc=0)
    world.settle()
    versions = world.part(Archive).versions
    versions.update({name: f"{versions[name]}-1" for name in names})
    return world


def is_updated(*names):
    def is_done(world):
        nodes = [world.nodes[name].part(Packages) for name in names]
        return all(each.versions == world.part(Archive).versions and not each.list_pending() for each in nodes)

    return is_done


def go_on(line):
    def again(world, _done):
        """Continue the update, or begin it if it has not begun."""
        done = world.kvmha("n1", "update run --continue")
        return world.kvmha("n1", line) if "no update to continue" in done.err else done

    return again


CASES = [
    Case(
        "update run", is_updated("n1", "n2", "n3"), lambda: outdated("pacemaker", KERNEL), again=go_on("update run"),
        is_detached=True, points=30,
    ),
]  # fmt: skip
