"""The marks on disks that guests have left."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.ocf.agent import OcfError
from kvmha.resources.virtual_domain.disks import disk_record
from kvmha.storage import left_disks
from kvmha.store.files import LEFT_DISKS
from kvmha.tools.pacemaker import attrd_updater, guest_definitions
from kvmha.tools.pacemaker.guest_definitions import StoredDefinition
from tests.fakes import HANGS, FakeHost

XML = """<domain><name>web1</name><uuid>11111111-2222-3333-4444-555555555555</uuid><devices>
<disk type='file'><source file='/srv/old.raw'/><target dev='vda'/></disk></devices></domain>"""

BEFORE = StoredDefinition(xml=XML, revision=4, changed_at=100.0)
AFTER = StoredDefinition(xml=XML.replace("old", "new"), revision=5, changed_at=200.0)


def test_the_agent_refuses_only_a_definition_from_before_the_move(monkeypatch):
    host = FakeHost()
    host.write("/srv/old.raw", "")
    marks = left_disks.compare(BEFORE, AFTER)
    left_disks.write_beside(host, *marks)
    env = SimpleNamespace(instance="web1", meta={})
    agent = SimpleNamespace(host=host, env=env, param={"definition": "cluster"}.get, time_left=lambda: 60.0)
    agent.use_disk = lambda _what, call: call()

    def start(stored):
        monkeypatch.setattr(guest_definitions, "query", lambda *_, **__: {"web1": stored})
        disk_record.record_places(agent, SimpleNamespace(xml=stored.xml, guest=SimpleNamespace(name="web1", uuid="")))

    with pytest.raises(OcfError, match=r"has left /srv/old\.raw for /srv/new\.raw"):
        start(BEFORE)
    start(AFTER)
    start(left_disks.override(BEFORE, marks))
    added_again = BEFORE.replace(revision=1, changed_at=300.0)
    start(added_again)
    other_guest = BEFORE.replace(xml=XML.replace("5555", "6666"))
    start(other_guest)


def test_a_disk_that_was_left_by_a_clock_that_is_behind_is_marked_too():
    assert left_disks.select_newer(left_disks.compare(BEFORE, AFTER.replace(changed_at=1.0)), BEFORE)


def test_a_configuration_that_goes_back_marks_nothing():
    assert left_disks.compare(AFTER, BEFORE) == []


@pytest.mark.parametrize("text", ["", "[]", '{"format": 1, "marks": [{}]}', '{"format": 2, "marks": 1}'])
def test_a_damaged_or_newer_file_stands_in_no_start_s_way(text):
    host = FakeHost()
    host.write(LEFT_DISKS.path, text)
    assert left_disks.find(host, XML) == []


def test_a_file_that_hangs_is_not_replaced_and_the_new_mark_is_published(monkeypatch):
    host = FakeHost()
    host.files[LEFT_DISKS.path] = HANGS
    published = []
    monkeypatch.setattr(attrd_updater, "query_all", lambda *_, **__: {})
    monkeypatch.setattr(attrd_updater, "write", lambda _host, name, *_, **__: published.append(name))
    marks = left_disks.compare(BEFORE, AFTER)
    assert left_disks.keep(host, marks) == marks
    assert (host.files[LEFT_DISKS.path], published) == (HANGS, ["kvmha-left-disks"])
