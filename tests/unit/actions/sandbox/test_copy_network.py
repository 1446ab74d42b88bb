"""From which address the service of a guest is asked, once it is started from its backup."""

from __future__ import annotations

import pytest

from kvmha.actions.sandbox.copy_network import choose_addresses
from kvmha.policy.networks.network_links import Address

OF_NODE = [
    Address(index=1, address=address, prefix=prefix)
    for address, prefix in (("127.0.0.1", 8), ("10.77.0.1", 22), ("2001:db8::1", 64), ("192.0.2.50", 24))
]


@pytest.mark.parametrize(
    ("service", "guest", "own"),
    [
        ("10.77.2.51", "10.77.2.51/22", "10.77.0.1/22"),
        ("2001:db8::51", "2001:db8::51/64", "2001:db8::1/64"),
        ("192.0.2.50", "192.0.2.50/24", "192.0.2.49/24"),
        ("198.51.100.1", "198.51.100.1/24", "198.51.100.2/24"),
        ("198.51.100.254", "198.51.100.254/24", "198.51.100.253/24"),
        ("198.51.100.8", "198.51.100.8/24", "198.51.100.9/24"),
        ("10.1.2.255", "10.1.2.255/16", "10.1.2.253/16"),
        ("2001:db8:1::7", "2001:db8:1::7/64", "2001:db8:1::5/64"),
    ],
)
def test_a_guest_is_asked_from_the_address_of_the_node_or_from_a_neighbour(service, guest, own):
    assert tuple(map(str, choose_addresses(service, OF_NODE))) == (guest, own)


@pytest.mark.parametrize("service", ["127.0.0.1", "::1", "0.0.0.0", "224.0.0.1", "fe80::1"])
def test_an_address_that_is_not_that_of_a_guest_is_refused(service):
    with pytest.raises(ValueError, match="not an address of a guest"):
        choose_addresses(service, OF_NODE)


@pytest.mark.parametrize(
    ("service", "taken", "own"),
    [
        ("198.51.100.1", ("198.51.100.2",), "198.51.100.5/24"),
        ("198.51.100.254", ("198.51.100.253", "198.51.100.249"), "198.51.100.250/24"),
        ("10.77.0.51", ("10.77.0.1",), "10.77.0.49/24"),
    ],
)
def test_a_guest_is_not_asked_from_the_address_of_another_copy(service, taken, own):
    assert str(choose_addresses(service, OF_NODE, taken)[1]) == own
