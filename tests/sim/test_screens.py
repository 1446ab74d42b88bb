"""The screens of the guests that kvmha makes, and of those that people bring."""

from __future__ import annotations

import json

from tests.sim import clusters
from tests.sim.verbs.guests import IMAGE, NEW, find_defined, with_files


def test_a_created_guest_does_not_listen_and_the_check_names_one_that_does():
    world = with_files()
    world.kvmha("n1", f"guest create new1 {NEW} disk=16M pool=one image={IMAGE}", rc=0)
    for name, screen in (("open1", "<graphics type='vnc'/>"), ("shut1", "<graphics type='vnc' passwd='example'/>")):
        clusters.add_guest(world, "n1", name, "raw", devices=screen)
    assert '<listen type="none"' in find_defined(world, "new1").xml
    findings = json.loads(world.kvmha("n1", "cluster check --live --json").out)["findings"]
    assert [each["subjects"] for each in findings if each["rule"] == "open-screen"] == [["open1"]]
