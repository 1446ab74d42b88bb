"""Arguments are fields of cluster.yaml, with its messages."""

from __future__ import annotations

import pytest

from kvmha.actions.guest_config.guest_fields import parse_guest
from kvmha.cluster.description import cluster_yaml
from kvmha.errors import UserError

FENCED = "fencing: {agent: fence_ipmilan}"
TEXT = f"""
cluster: demo
nodes:
  - {{name: n1, addresses: [10.0.0.1], {FENCED}}}
  - {{name: n2, addresses: [10.0.0.2], {FENCED}}}
guests:
  - {{name: web1}}
  - {{name: web2}}
"""
DESCRIPTION = cluster_yaml.parse(TEXT, "cluster.yaml")
WEB1 = DESCRIPTION.guests[0]


def test_fields_are_those_of_a_guest_in_the_description():
    arguments = ("priority=20", "prefers=n1", "apart_from=web2", "nodes=n1,n2", "migrate=no",
                 "service.probe=tcp://10.0.0.9:80", "service.interval=30", "options.on_paused=failed")  # fmt: skip
    text = TEXT.replace(
        "{name: web1}",
        "{name: web1, priority: 20, prefers: n1, apart_from: [web2], nodes: [n1, n2], migrate: no, "
        "service: {probe: 'tcp://10.0.0.9:80', interval: 30}, options: {on_paused: failed}}",
    )
    assert parse_guest(DESCRIPTION, WEB1, arguments) == cluster_yaml.parse(text, "cluster.yaml").guests[0]


def test_fields_that_are_not_given_stay():
    guest = parse_guest(DESCRIPTION, WEB1, ("priority=20", "service.probe=tcp://10.0.0.9:80"))
    changed = parse_guest(DESCRIPTION, guest, ("prefers=n2",))
    assert changed == guest.replace(prefers="n2")
    assert parse_guest(DESCRIPTION, changed, ()) == changed


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("priority=high", 'web1: priority: not valid: "high" (expected a number from 0 to 1000000)'),
        ("prefers=n9", "web1: prefers: no such node: n9 (nodes: n1, n2)"),
        ("apart_from=web2,web9", "web1: apart_from[1]: no such guest: web9 (guests: web2, web1)"),
        ("prioirty=2", "web1: prioirty: unknown field (did you mean priority?)"),
        ("priority", "not a field: priority (expected field=value, such as priority=20)"),
        ("priority=", 'web1: priority: not valid: "" (expected a number from 0 to 1000000)'),
        ("name=web3", "name: cannot be given here: the name comes from the guest's definition (leave it out)"),
        ("migrate=perhaps", 'web1: migrate: not valid: "perhaps" (expected yes or no, without quotes)'),
        ("prefers=[n1", 'web1: prefers: not valid: "[n1" (expected the name of a node)'),
    ],
)
def test_a_mistake_has_the_message_of_the_description(argument, message):
    with pytest.raises(UserError) as error:
        parse_guest(DESCRIPTION, WEB1, (argument,))
    assert str(error.value) == message
