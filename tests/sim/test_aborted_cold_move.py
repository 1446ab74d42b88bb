"""Ctrl-C during kvmha migrate --cold: the guest boots once if possible, and the command says where it runs."""

from __future__ import annotations

import signal

import pytest

from tests.sim import clusters, driver, invariants
from tests.sim.guests import END
from tests.sim.pair import edit_cib


def interrupt(world, node, step):
    """Interrupt the move of db1 from n2 to n3 at a slow step of its agent; return its place, boots, and the output."""
    sent = []
    world.guests.allow("db1", END)
    world.events.clear()
    command = world.start("n1", "kvmha", "migrate", "db1", "n3", "--cold")

    def on_step(process, name):
        if not sent and process.node.name == node and step in name:
            sent.append(command.send_signal(signal.SIGINT))
            world.sleep(1.0)
        return False

    world.on_step = on_step
    done = driver.finish(world, command)
    world.settle()
    assert (done.rc, invariants.find_leftovers(world)) == (130, [])
    return invariants.find_places(world)["db1"], world.story().count("db1: boots"), done.out


@pytest.mark.parametrize(
    ("node", "step", "words"), [("n2", "destroy", "runs on n2: aborted"), ("n3", "createXML", "started on n3")]
)
def test_it_starts_on_the_source_unless_the_target_is_starting_it(node, step, words):
    place, boots, out = interrupt(clusters.three_nodes(), node, step)
    assert (place, boots, words in out) == (node, 1, True), out


def hide_pending_actions(root):
    for operation in root.iterfind(".//primitive[@id='db1']/operations/op"):
        operation.set("record-pending", "false")


def test_a_start_that_the_status_does_not_show_yet_is_not_taken_for_the_end():
    world = clusters.three_nodes()
    edit_cib(world, hide_pending_actions)
    place, boots, out = interrupt(world, "n3", "createXML")
    assert (place, boots, "runs on n2: aborted" in out) == ("n2", 2, True), out
