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


def list_shown_drift(world, node="n1"):
    """Return what diff finds in what show prints, without the hosts' files; None if the node shows nothing."""
    if not world.nodes[node].is_up or world.kvmha(node, "cluster show").rc:
        return None
    save_shown(world, node)
    done = world.kvmha(node, f"cluster diff {SHOWN} --json")
    assert done.rc != 2, done.err
    answer = json.loads(done.out)
    return {each["id"] for each in (*answer["to_do"], *answer["by_hand"])}


def check_shown(world, node="n1", known=frozenset()):
    """Check that it finds nothing but the ``known`` work of people."""
    found = list_shown_drift(world, node)
    if found is None or found - known:
        told = world.kvmha(node, f"cluster diff {SHOWN}")
        raise Violation("what cluster show prints is no drift", f"{found}: {told.out}{told.err}")
