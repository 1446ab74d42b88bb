"""What kvmha cluster show prints is no drift, whatever kvmha's commands have done."""

from __future__ import annotations

import json

from tests.sim.violation import Violation

SHOWN = "/root/shown.yaml"


def save_shown(world, node="n1"):
    """Write what kvmha cluster show prints into a file, and return it."""
    text = world.kvmha(node, "cluster show", rc=0).out
    world.nodes[node].files.put(SHOWN, text)
    return text


def check_shown(world, node="n1"):
    """Check that diff finds nothing in what show prints. Most worlds lack the hosts' files, so these do not count."""
    text = save_shown(world, node)
    done = world.kvmha(node, f"cluster diff {SHOWN} --json")
    answer = json.loads(done.out) if done.rc != 2 else {}
    if done.rc or answer["by_hand"]:
        told = world.kvmha(node, f"cluster diff {SHOWN}")
        raise Violation("what cluster show prints is no drift", f"{told.out}{told.err}{text}")
