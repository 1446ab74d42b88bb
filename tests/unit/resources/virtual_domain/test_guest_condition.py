"""What is read of a guest around its migration: its devices, and how far its clock is ahead of the node's."""

from __future__ import annotations

import pytest

from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.migration.migrated_guest import GuestCondition
from kvmha.resources.virtual_domain.migration.guest_condition import ConditionReader
from kvmha.tools.domain.traits import parse_traits
from tests.fakes import FakeHost

XML = """<domain><devices><channel type='unix'>
<target type='virtio' name='org.qemu.guest_agent.0' state='connected'/></channel></devices></domain>"""


class Libvirt:
    """A guest whose clock is half a minute ahead, and whose agent takes its time."""

    def __init__(self, host, seconds) -> None:
        self.host = host
        self.seconds = seconds

    def counters(self, guest):
        return object()

    def live_definition(self, guest):
        return XML

    def guest_time(self, guest):
        self.host.sleep(self.seconds)
        answer = self.host.wall_clock() + 30.0
        self.host.sleep(self.seconds)
        return answer


@pytest.mark.parametrize(("seconds", "offset_s"), [(0.2, 30.0), (1.5, None)])
def test_a_slow_answer_says_nothing_of_the_clock(monkeypatch, seconds, offset_s):
    host = FakeHost()
    host.wall_clock = lambda: 5000.0 + host.clock
    monkeypatch.setattr("kvmha.policy.migration.guest_performance.measure_performance", lambda first, second: None)
    reader = ConditionReader(host, Libvirt(host, seconds), GuestIdentity(name="web1"))
    assert reader.finish().clock_offset_s == (offset_s and pytest.approx(offset_s))


@pytest.mark.parametrize("left_behind", [None, "<domain><cpu mode='host-model'/></domain>"], ids=["nothing", "defined"])
@pytest.mark.parametrize("answers", [0, 1, 2])
def test_a_guest_that_leaves_soon_is_known_as_it_ran_or_not_at_all(answers, left_behind):
    host = FakeHost()
    runs = iter([True] * answers)
    libvirt = Libvirt(host, 0.0)
    libvirt.counters = lambda guest: object() if next(runs, False) else None
    libvirt.live_definition = lambda guest: XML if next(runs, False) else left_behind
    libvirt.guest_time = lambda guest: None
    condition = ConditionReader(host, libvirt, GuestIdentity(name="web1")).finish()
    assert condition == GuestCondition(traits=parse_traits(XML) if answers == 2 else None)
