"""kvmha image: add an image, install from it, and remove it."""

from __future__ import annotations

from kvmha.actions.images import catalog
from kvmha.store.files import IMAGE_FILES
from kvmha.tools.pacemaker import cib
from tests.sim import clusters
from tests.sim.driver import Case
from tests.sim.verbs.guests import NEW, find_root, runs

FILE = "/root/win.iso"
NAME = "win.iso"
CONTENT = bytes(32769) + b"CD001"


def list_copies(world):
    """Return the content of all that each node has in the images' folder."""
    return {
        name: [node.files.read(f"{IMAGE_FILES.path}/{file}") for file in node.host.list_names(IMAGE_FILES.path)]
        for name, node in world.nodes.items()
    }


def list_names(world):
    return list(catalog.read(cib.read_records(find_root(world))))


def has_images(*contents):
    def is_done(world):
        return len(list_names(world)) == len(contents) and all(
            copies == list(contents) for copies in list_copies(world).values()
        )

    return is_done


@clusters.stored
def with_file():
    world = clusters.empty_nodes()
    world.nodes["n1"].files.put(FILE, CONTENT)
    return world


@clusters.stored
def with_image():
    world = with_file()
    world.kvmha("n1", f"image add {FILE}", rc=0)
    world.settle()
    return world


def watch(world):
    """Have each node do what its timer has it do."""
    for name in world.nodes:
        world.kvmha(name, "cluster watch", rc=0)
    world.settle()


def remove_what_is_listed(world, _done):
    watch(world)
    return world.kvmha("n1", f"image remove {NAME}" if list_names(world) else "image list")


CASES = [
    Case(f"image add {FILE}", has_images(CONTENT), with_file, points=12),
    Case(f"image remove {NAME}", has_images(), with_image, again=remove_what_is_listed, is_detached=True, points=8),
    Case(f"guest create new1 {NEW} disk=16M pool=one iso={NAME} --no-wait", runs("new1"), with_image, points=8),
]
