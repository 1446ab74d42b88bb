"""What the stories of kvmha guest share: a guest with a password, and looks at the configuration."""

from __future__ import annotations

import json

from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions
from tests.sim import clusters
from tests.sim.verbs.guests import find_root, with_files

FILE = "/root/new1.xml"
PATCH = "cibadmin --patch"


@clusters.stored
def with_password():
    """Return the three nodes, where the file of new1, which is not added yet, has a screen with a password."""
    world = with_files()
    rewrite(world, "</devices>", "<graphics type='vnc' passwd='secret1'/></devices>")
    return world


@clusters.stored
def with_new1():
    """Return the same, where new1 runs on n3."""
    world = with_password()
    world.kvmha("n1", f"guest add {FILE} prefers=n3", rc=0)
    world.settle()
    return world


def rewrite(world, old, new, node="n1"):
    """Give a node the file of new1 as n1 has it, with a text replaced."""
    text = world.nodes["n1"].files.read(FILE).decode()
    assert old in text
    world.nodes[node].files.put(FILE, text.replace(old, new))


def virsh(world, node, *words):
    done = world.run(node, "virsh", *words)
    assert done.rc == 0, done.err


def read_cib(world):
    return cib.read_records(find_root(world))


def read_stored(world):
    return guest_definitions.read(find_root(world))


def edit_cib(world, edit):
    """Change the configuration by hand, also while a command is held."""
    process = world.nodes["n1"].spawn(["pcs"], play=lambda process: cib.apply_edit(process.node.host, edit) and 0)
    assert world.finish(process).rc == 0


def record(world, look):
    """Return a list that gets what a function says of the world, now and whenever that changes."""
    seen = [look(world)]
    world.watchers.append(lambda _world: seen.extend({look(world)} - {seen[-1]}))
    return seen


def run_both(world, line, node="n1"):
    """Return the JSON of a command; that of its dry run must have the same keys."""
    planned, done = (json.loads(world.kvmha(node, f"{line} --json{more}", rc=0).out) for more in (" --dry-run", ""))
    assert (planned.keys(), planned["dry_run"], done["dry_run"]) == (done.keys(), True, False)
    return done
