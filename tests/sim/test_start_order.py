"""The field after, while the guest that is waited for does not come."""

from __future__ import annotations

from kvmha.policy.guests.guest_state import WAIT_LIMIT_S
from tests.sim import clusters, invariants
from tests.sim.guests import END, STOP


def test_a_guest_boots_after_five_minutes_although_the_starts_of_the_other_fail_slowly():
    world = clusters.three_nodes()
    world.kvmha("n1", "guest set web1 after=db1", rc=0)
    for name in ("web1", "db1"):
        world.guests.allow(name, END, STOP)
    stop_all = ("crm_attribute", "--type", "crm_config", "--name", "stop-all-resources", "--update")
    assert world.run("n1", *stop_all, "true").rc == 0
    world.settle()
    story = world.story()
    assert story.rindex("web1: ends") < story.rindex("db1: ends"), "web1 stops first"

    def fail_slowly(process, name):
        is_start_of_db1 = "createXML" in name and process.env.get("OCF_RESOURCE_INSTANCE") == "db1"
        if is_start_of_db1:
            world.sleep(60)
        return is_start_of_db1

    world.on_step = fail_slowly
    began_at = world.clock
    assert world.run("n1", *stop_all, "false").rc == 0
    assert world.wait_until(lambda: "web1" in invariants.find_places(world), WAIT_LIMIT_S + 30), world.story()
    assert world.clock - began_at >= WAIT_LIMIT_S
