"""Ranges of addresses say the same as Python's own module."""

from __future__ import annotations

import ipaddress
import itertools

import pytest

from kvmha.policy.networks.address_ranges import can_be_taken_over, is_in_network

ADDRESSES = [
    ipaddress.ip_address(text)
    for text in (
        "0.0.0.0", "0.0.0.1", "10.0.0.1", "10.0.0.200", "10.0.1.1", "127.0.0.1", "127.9.9.9", "128.0.0.1",
        "169.254.1.1", "192.0.2.10", "223.255.255.255", "224.0.0.1", "239.255.255.255", "240.0.0.1", "255.255.255.255",
        "::", "::1", "::2", "2001:db8::1", "2001:db8::ffff", "2001:db8:1::1", "fe80::1", "feff::1", "ff02::1",
    )
]  # fmt: skip


@pytest.mark.parametrize("address", ADDRESSES, ids=str)
def test_an_address_of_a_group_of_every_node_or_of_nobody_cannot_be_taken_over(address):
    is_refused = address.is_multicast or address.is_unspecified or address.is_loopback
    assert can_be_taken_over(address.packed) is not (is_refused or str(address) == "255.255.255.255")


def test_an_address_is_in_the_networks_that_contain_it():
    for address, other in itertools.product(ADDRESSES, repeat=2):
        for prefix in (0, 1, 8, 20, 24, 31, 32, *((64, 127, 128) if other.version == 6 else ())):
            network = ipaddress.ip_network(f"{other}/{prefix}", strict=False)
            assert is_in_network(address.packed, other.packed, prefix) is (address in network), (address, network)
