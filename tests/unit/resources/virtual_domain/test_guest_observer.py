"""Which addresses are a guest's own."""

from __future__ import annotations

import pytest

from kvmha.policy.networks.network_links import Link, Neighbour
from kvmha.resources.virtual_domain.migration import guest_observer
from kvmha.resources.virtual_domain.migration.guest_observer import GuestCard
from kvmha.tools.network import link_frames, neighbour, rtnetlink
from kvmha.tools.network.neighbour import AddressOwner
from tests.fakes import FakeHost

MAC = "52:54:00:00:00:07"
OTHER = "52:54:00:00:00:08"
BRIDGE = Link(index=3, name="br0", kind="bridge", mac=bytes(6))
CARD = GuestCard(mac=MAC, port="vnet0", bridge=BRIDGE, uplinks=())


class Port:
    """A bridge on which one machine answers for every address."""

    owner = MAC

    def __init__(self, host, name, mac) -> None:
        self.answers = [AddressOwner(who=self.owner)]

    def probe(self, address):
        pass

    def hear(self, address, seconds):
        return self.answers.pop() if self.answers else None

    def close(self):
        pass


class Silence:
    """A link without frames."""

    def __init__(self, *_words) -> None:
        pass

    def next_frame(self, seconds):
        return None

    def close(self):
        pass


@pytest.mark.parametrize(("owner", "owners"), [(MAC, {"192.0.2.7": MAC}), (OTHER, {})])
def test_an_address_for_which_another_machine_answers_is_not_the_guests(monkeypatch, owner, owners):
    known = Neighbour(index=3, mac=CARD.packed_mac, address="192.0.2.7")
    monkeypatch.setattr(rtnetlink, "neighbours", lambda: (known,))
    monkeypatch.setattr(link_frames, "FrameCapture", Silence)
    monkeypatch.setattr(neighbour, "ArpPort", Port)
    monkeypatch.setattr(Port, "owner", owner)
    assert guest_observer.observe_here(FakeHost(), (CARD,), ()).owners == owners
