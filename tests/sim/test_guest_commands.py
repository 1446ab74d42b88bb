"""The verbs of kvmha guest in their frame: what they claim, and how often they ask for room."""

from __future__ import annotations

import pytest

from kvmha.actions.admission import room_check
from tests.sim import clusters
from tests.sim.guests import STOP
from tests.sim.moments import held
from tests.sim.verbs.guests import IMAGE, IMPORT, NEW, find_defined, stopped_db1, to_import, with_files

CREATE = f"guest create new1 {NEW} disk=16M pool=one image={IMAGE}"

COPY = "qemu-img: copy"


@pytest.mark.parametrize(
    ("build", "line"), [(with_files, CREATE), (stopped_db1, "guest clone db1 new1"), (to_import, IMPORT)]
)
@pytest.mark.parametrize(("meanwhile", "count"), [("guest list", 1), ("guest set web1 priority=7", 2)])
def test_a_new_guest_is_admitted_again_only_if_the_cluster_has_changed(monkeypatch, build, line, meanwhile, count):
    world = build()
    subjects = []
    judge = room_check.find_objections
    monkeypatch.setattr(room_check, "find_objections", lambda *args: subjects.append(args[1].subject) or judge(*args))
    with held(world, line, COPY) as command:
        world.kvmha("n2", meanwhile, rc=0)
    assert (command.done.rc, sum(not each.startswith("guest set") for each in subjects)) == (0, count)


def test_a_guest_that_is_being_made_is_nobody_elses_and_not_called_unfinished():
    world = with_files()
    line = f"guest create new1 {NEW} disk={clusters.SHARED}/own.qcow2 image={IMAGE}"
    with held(world, line, COPY) as command:
        assert "never finished" not in world.kvmha("n1", "guest list", rc=0).err
        for node, other in (
            ("n2", line),
            ("n1", "guest add /root/new1.xml"),
            ("n1", "guest remove new1 --confirm new1"),
        ):
            assert "guest create by root on n1" in world.kvmha(node, other, rc=2).err
    assert command.done.rc == 0


def test_the_origin_of_a_clone_can_be_stopped_and_not_removed():
    world = with_files()
    world.guests.allow("web1", STOP)
    with held(world, "guest clone web1 new1", COPY):
        assert "guest clone by root on n1" in world.kvmha("n2", "guest remove web1 --confirm web1", rc=2).err
        world.kvmha("n2", "guest stop web1", rc=0)
    assert not find_defined(world, "new1")
