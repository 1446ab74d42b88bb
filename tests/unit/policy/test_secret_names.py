"""Whose values are shown to nobody, and whose have to be read."""

from __future__ import annotations

import pytest

from kvmha.policy.cluster.secret_names import is_secret


@pytest.mark.parametrize(
    "name",
    [
        "password", "passwd", "snmp_priv_passwd", "hexadecimal_kg", "hexadecimal-kg", "apikey", "api_token", "token",
        "secret_key", "access_key", "private_key", "community", "PASSWORD", "email_pass",
    ],
)  # fmt: skip
def test_a_secret_of_any_agent_is_one(name):
    assert is_secret(name)


@pytest.mark.parametrize(
    "name", ["ip", "username", "login", "port", "plug", "key_file", "cipher", "privlvl", "lanplus"]
)
def test_what_people_compare_is_none(name):
    assert not is_secret(name)
