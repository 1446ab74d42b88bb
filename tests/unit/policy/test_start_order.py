"""Waves, circles and orders of guests that name others."""

from __future__ import annotations

from kvmha.policy.guests.start_order import find_circle, put_named_first, start_waves

CHAIN = {"web": ("db", "gone"), "db": ("dns",), "dns": (), "mail": ()}
CIRCLE = {"a": ("b",), "b": ("c", "dns"), "c": ("a",), "web": ("a",), "dns": ()}


def test_waves_follow_the_chain_and_a_circle_comes_last():
    assert start_waves(CHAIN) == (("dns", "mail"), ("db",), ("web",))
    assert start_waves(CIRCLE) == (("dns",), ("a", "b", "c", "web"))


def test_a_circle_is_found_only_for_its_own_guests():
    assert [find_circle(CIRCLE, name) for name in ("b", "web", "dns")] == [("b", "c", "a", "b"), (), ()]


def test_only_the_named_guests_change_their_place():
    assert put_named_first(["web", "mail", "dns", "db"], CHAIN) == ["dns", "db", "web", "mail"]
    assert sorted(put_named_first(CIRCLE, CIRCLE)) == sorted(CIRCLE)
