"""A slow shutdown, or a peer that the cluster leaves alone, holds up neither a failover nor a reboot."""

from __future__ import annotations

import pytest

from kvmha.tools.pacemaker.cib import editor
from tests.sim import faults, invariants, pair, repeated_faults
from tests.sim.guests import END, STOP
from tests.sim.test_long_actions import find_qemu
from tests.sim.tools.drbd_replica import UP_TO_DATE

pytestmark = pytest.mark.covers("kvmha/features/reconcile/")

LEFT_ALONE = {
    "node": ("nodes/node[@uname='n2']", "instance_attributes", "maintenance", "true"),
    "guest": ("resources/primitive[@id='mail']", "meta_attributes", "maintenance", "true"),
    "unmanaged": ("resources/primitive[@id='mail']", "meta_attributes", "is-managed", "false"),
}


def set_value(world, path, block, name, value):
    def edit(root):
        editor.set_value(root, root.find(f"configuration/{path}"), block, name, value)

    pair.edit_cib(world, edit)


@pytest.mark.parametrize("kind", LEFT_ALONE)
def test_a_host_reboots_beside_a_guest_in_maintenance(kind):
    world = pair.busy_pair()
    set_value(world, *LEFT_ALONE[kind])
    mail = find_qemu(world, "mail")
    if kind == "node":
        # Pacemaker starts nothing on a node in maintenance.
        world.guests.allow("web1", STOP, END)
        world.guests.allow("db1", STOP, END)
    world.run("n1", "systemctl", "reboot")
    assert world.wait_until(lambda: not world.nodes["n1"].is_up, 90), world.story()
    invariants.write_records(world, 2)
    world.sleep(120)
    assert invariants.find_places(world).keys() == pair.PLACES.keys(), world.story()
    assert pair.replica(world, "n1", "mail-vda").disk == UP_TO_DATE
    assert (find_qemu(world, "mail"), mail.is_held) == (mail, False)
    assert "fences" not in world.story(500)
    set_value(world, *LEFT_ALONE[kind][:3], None)


def test_a_failover_does_not_wait_for_the_shutdown_of_a_guest_that_kvmha_restarts():
    world = pair.busy_pair()
    command = repeated_faults.begin_slow_restart(world, "n1", "web1")
    world.sleep(8)
    faults.inject(world, faults.POWER, world.nodes["n2"])
    assert world.wait_until(lambda: invariants.find_places(world).get("mail") == "n1", 25), world.story()
    assert "web1: ends" not in world.story()
    world.finish(command)
