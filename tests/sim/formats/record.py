"""Have a release use its features in its own simulation, and keep all that it has stored.

Copy this folder into a checkout of the release, and run there: python -m tests.sim.formats.record FORMAT FOLDER KIND
KIND is sites, pair or convert. Format 3 is the product of 29fb8672 with the tests of a3b0c1e2, as it had no simulation
yet. record_early.py makes formats 1 and 2.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

from kvmha.firmware import copies
from kvmha.policy.guests import firmware_copies
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import own_properties
from tests.sim import clusters, invariants, pair, sites
from tests.sim.formats import storage
from tests.sim.guests import END, STOP
from tests.sim.tools import images

CLAIMS = "/run/kvmha/claims.json"

FIRMWARE = {"nvram": b"the variables of db1"}

PROBE = "/etc/kvmha/probes/web1"

QUESTIONS = {
    "cluster": (
        ("n1", 1, "fence prove --show"),
        ("n1", 1, "decisions"),
        ("n1", 2, "guest list"),
    ),
    "sites": (
        ("n1", 3, "guest list"),
        ("n1", 3, "guest log web1"),
        ("n1", 3, "pool list"),
        ("n1", 3, "backup list web1"),
        ("n1", 3, "backup status"),
        ("n2", 3, "snapshot list db1"),
        ("n1", 3, "fence prove --show"),
        ("n1", 3, "decisions"),
        ("b1", 3, "site status"),
        ("n1", 4, "image list"),
        ("n1", 4, "tasks"),
    ),
    "pair": (("n1", 3, "guest list"), ("n1", 3, "pool list"), ("n1", 3, "snapshot list web1"), ("n1", 4, "tasks")),
}
"""For each world what shows stored data: the node, the first format with that command, and the command."""


def run(world, node, line):
    done = world.kvmha(node, line, rc=0)
    world.settle()
    return done


def make_uuid(name):
    return f"{name.encode().hex():0<8}-0000-4000-8000-000000000001"


def store_firmware(process):
    """UEFI is not played, so this calls what the agent calls."""
    host = process.node.host
    uuid = make_uuid("db1")
    copies.LocalCopies(host, uuid).add(7, FIRMWARE)
    record = firmware_copies.FirmwareRecord(uuid=uuid, generation=7, copies={"n1": 7, "n2": 7})
    values = {blocks.FIRMWARE.name_of("db1"): blocks.FIRMWARE.render(record)}
    cib.apply_edit(host, lambda root: own_properties.write(root, blocks.FIRMWARE, values))


def use_sites(number):
    world = sites.empty_sites()
    clusters.add_guest(world, "n1", "db1", "qcow2", fields="prefers=n2")
    clusters.add_guest(world, "n1", "web1", "qcow2", "raw", fields="prefers=n1 after=db1")
    images.create(world.nodes["n1"], pair.IMAGE, "raw", 1 << 20).entry.write(0, pair.BOOT_SECTOR)
    run(world, "n1", f"guest create mail memory=512M vcpu=1 network=none disk=16M pool=one image={pair.IMAGE}")
    run(world, "n1", "guest set web1 priority=5")
    run(world, "n2", "snapshot create db1")
    run(world, "n1", "backup run web1")
    run(world, "b1", "site pull")
    run(world, "n1", "migrate web1 n2")
    if number >= 4:
        world.nodes["n1"].files.put("/root/win.iso", bytes(32769) + b"CD001")
        run(world, "n1", "image add /root/win.iso")
    for name in ("n1", "n2"):
        world.finish(world.nodes[name].spawn(["agent"], play=store_firmware))
    world.settle()
    return world


def use_pair(number):
    world = pair.pair()
    run(world, "n1", "disk move web1 vdb fast")
    run(world, "n1", "snapshot create web1")
    if number >= 5:
        run(world, "n1", "fence prove --node n2 --power-cycle --confirm n2")
    return world


def read_claims(world):
    """Return the file of claims while a command has one."""
    files = world.nodes["n1"].files
    seen = []
    world.on_step = lambda _process, _name: files.find(CLAIMS) and seen.append(files.read(CLAIMS))
    run(world, "n1", "disk add web1 8M pool=slow")
    world.on_step = None
    return seen[0]


def stop(world, kind):
    """The sites shut down in order. The pair loses its power, one host long before the other."""
    for name in invariants.find_places(world):
        world.guests.allow(name, END, STOP)
    if kind == "sites":
        run(world, "n1", "cluster shutdown --confirm demo")
    elif kind == "pair":
        invariants.cut_power(world, world.nodes["n2"])
        world.nodes["n2"].is_broken = True
        world.settle()
        world.skip_time(120)
    for node in world.nodes.values():
        invariants.cut_power(world, node)


def keep(world, number, kind, folder):
    claims = read_claims(world) if kind == "pair" and number >= 4 else b""
    asked = ((node, line) for node, since, line in QUESTIONS[kind] if since <= number)
    answers = {(node, line): json.loads(world.kvmha(node, f"{line} --json").out) for node, line in asked}
    stop(world, kind)
    stored = {**storage.describe(world), "answers": answers, "claims": claims}
    storage.write(folder / f"{number}-{kind}.txt.xz", stored)


def convert(path):
    """Take a pair with DRBDPrimary through kvmha drbd convert of 0.4.0, as its upgrade has to."""
    stored = storage.read(path)
    world = storage.build(stored)
    invariants.watch(world)
    for node in world.nodes.values():
        node.power_on()
    world.settle()
    run(world, "n1", "drbd convert")
    stop(world, "cluster")
    storage.write(path, {**stored, **storage.describe(world)})


if __name__ == "__main__":
    number = int(sys.argv[1])
    folder = Path(sys.argv[2])
    kind = sys.argv[3]
    if kind == "convert":
        convert(folder / f"{number}-pair.txt.xz")
    else:
        keep(use_sites(number) if kind == "sites" else use_pair(number), number, kind, folder)
