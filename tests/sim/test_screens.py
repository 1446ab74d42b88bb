"""The screens and caches of the guests that kvmha makes, and of those that people bring."""

from __future__ import annotations

import json

import pytest

from tests.sim import clusters, test_apply_definitions
from tests.sim.described import APPLY, unchanged
from tests.sim.guest_stories import FILE, rewrite, with_new1
from tests.sim.guests import END, STOP
from tests.sim.verbs.guests import IMAGE, NEW, find_defined, with_files

pytestmark = pytest.mark.lasting_fault("a device that was overridden")

UNSAFE = {
    "open-screen": (
        "</devices>",
        "<graphics type='vnc' listen='0.0.0.0'/></devices>",
        "everybody who reaches",
    ),
    "unsafe-cache": ("cache='none'", "cache='unsafe'", "new1: vda: cache='unsafe' ignores flushes"),
}


def list_failed_rules(world, node):
    return json.loads(world.kvmha(node, "status --json").out)["failed_rules"]


def test_a_created_guest_does_not_listen_and_the_check_names_one_that_does():
    world = with_files()
    world.kvmha("n1", f"guest create new1 {NEW} disk=16M pool=one image={IMAGE}", rc=0)
    for name, screen in (("open1", "<graphics type='vnc'/>"), ("shut1", "<graphics type='vnc' passwd='example'/>")):
        clusters.add_guest(world, "n1", name, "raw", devices=screen, fields="--override")
    assert '<listen type="none"' in find_defined(world, "new1").xml
    findings = json.loads(world.kvmha("n1", "cluster check --live --json").out)["findings"]
    assert [each["subjects"] for each in findings if each["rule"] == "open-screen"] == [["open1"]]


@pytest.mark.parametrize("rule", UNSAFE)
def test_an_unsafe_device_needs_an_override_once_and_is_in_the_status_for_as_long_as_it_runs(rule):
    safe, unsafe, objection = UNSAFE[rule]
    world = with_files()
    rewrite(world, safe, unsafe)
    for option in (" --dry-run", ""):
        assert objection in unchanged(world, f"guest add {FILE}{option}", rc=2)
    world.kvmha("n1", f"guest add {FILE} prefers=n3 --override", rc=0)
    assert list_failed_rules(world, "n2") == [rule]
    world.kvmha("n1", "guest set new1 memory=256", rc=0)
    rewrite(world, unsafe, safe)
    world.kvmha("n1", f"guest edit new1 {FILE}", rc=0)
    assert "--override" in world.kvmha("n1", "guest undo new1", rc=2).err
    world.kvmha("n3", "cluster facts --publish", rc=0)
    assert list_failed_rules(world, "n2") == list_failed_rules(world, "n3") == [rule]
    world.guests.allow("new1", END, STOP)
    world.kvmha("n1", "guest restart new1", rc=0)
    world.kvmha("n1", "cluster check --live")
    assert list_failed_rules(world, "n3") == []


def test_an_edit_does_not_take_the_password_from_a_screen_that_listens():
    world = with_new1()
    rewrite(world, " passwd='secret1'", "")
    assert "every user of its node can see it" in unchanged(world, f"guest edit new1 {FILE}", rc=2)


def test_apply_has_the_same_objections():
    world = test_apply_definitions.with_definition()
    opened = test_apply_definitions.XML.replace(" passwd='Sesam'", "")
    test_apply_definitions.put(world, opened)
    assert "db1: its vnc screen listens without a password" in unchanged(world, APPLY, rc=2)
    world.kvmha("n1", f"{APPLY} --override", rc=0)
    test_apply_definitions.put(world, opened.replace("256", "512"))
    world.kvmha("n1", APPLY, rc=0)
