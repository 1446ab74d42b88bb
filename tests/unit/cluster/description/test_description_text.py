"""A guest in the text of a cluster.yaml, however that is written: its fields are set, and nothing else changes."""

from __future__ import annotations

import textwrap

import pytest

from kvmha.cluster.description import cluster_yaml, description_text, stored_description
from kvmha.tools.pacemaker import cib

NODES = """\
cluster: demo  # ours
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.1}}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan, options: {ip: 10.0.9.2}}}
"""
AFTER = "# The end\nhosts: {panic: 20}\n"

LAYOUTS = {
    "a block": """\
guests:
  # The shop
  - name: web1
    priority: 5  # more than others
    service:
      probe: tcp://10.0.0.9:80

  - name: web2
""",
    "not indented": "guests:\n- priority: 5\n  name: web1\n- name: web2\n",
    "one line each": "guests:\n  - {name: web1, priority: 5}\n  - {name: web2}  # the second\n",
    "one line": "guests: [{name: web1, priority: 5}, {name: web2}]\n",
}


@pytest.fixture(params=[pytest.param(guests, id=name) for name, guests in LAYOUTS.items()])
def text(request):
    return NODES + request.param + AFTER


def read(text):
    described = cluster_yaml.parse(text, "cluster.yaml")
    return described.hosts.panic, {guest.name: guest for guest in described.guests}


def test_fields_of_a_guest_are_set_and_those_of_others_stay(text):
    fields = {"recovery_limit": "45", "apart_from": "[web2]"}
    changed = description_text.set_guest_fields(text, "web1", fields, {"priority": "7", "vcpu": "2"})
    (panic, after) = read(changed)
    (_, before) = read(text)
    assert after["web1"] == before["web1"].replace(priority=7, recovery_limit=45, apart_from=("web2",))
    assert (panic, after["web2"]) == (20, before["web2"])
    assert [line for line in text.splitlines() if "#" in line and "priority: 5" not in line] == [
        line for line in changed.splitlines() if "#" in line and "priority: 7" not in line
    ]


def test_a_guest_comes_and_goes(text):
    added = description_text.set_guest_fields(text, "web3", {"recovery_limit": "45"}, {"vcpu": "2"})
    assert (read(added)[1]["web3"].recovery_limit, len(read(added)[1])) == (45, 3)
    assert description_text.remove_guest(added, "web3") == text
    for name, other in (("web1", "web2"), ("web2", "web1")):
        panic, guests = read(description_text.remove_guest(text, name))
        assert (panic, guests) == (20, {other: read(text)[1][other]})
    neither = description_text.remove_guest(description_text.remove_guest(text, "web1"), "web2")
    assert read(neither) == (20, {})
    assert set(read(description_text.set_guest_fields(neither, "web3", {}, {}))[1]) == {"web3"}


@pytest.mark.parametrize("guests", ["", "guests:\n", "guests: []\n", "guests: ~  # none yet\n"])
def test_the_first_guest_is_added(guests):
    changed = description_text.set_guest_fields(NODES + guests + AFTER, "web1", {"priority": "5"}, {})
    panic, described = read(changed)
    assert (panic, described["web1"].priority) == (20, 5)


def test_a_change_that_the_description_could_not_be_read_with_is_left_out():
    shared = "guests:\n  - {name: web1, priority: &p 5}\n  - {name: web2, priority: *p, apart_from: [web1]}\n"
    root = cib.parse_tree("<cib><configuration/></cib>")
    assert "no cluster.yaml was applied" in stored_description.set_guest_fields(root, "web1", {"priority": "7"}, {})
    assert stored_description.read_text(cib.parse(cib.format_tree(root))) is None
    stored_description.write(root, NODES + shared)
    assert "no such guest: web9" in stored_description.set_guest_fields(root, "web1", {"apart_from": "[web9]"}, {})
    assert stored_description.read_text(cib.parse(cib.format_tree(root))) == NODES + shared
    stored_description.remove_guest(root, "web1")
    left = "guests:\n  - {name: web2, priority: 5, apart_from: []}\n"
    assert stored_description.read_text(cib.parse(cib.format_tree(root))) == NODES + left


@pytest.mark.parametrize(
    ("written", "kept"),
    [
        ("ip: 10.0.9.1  # the password is Sesam", "ip: 10.0.9.1  # the password ..."),
        ("# passwd:\n#   Sesam\n# or Sesam\nip: 10.0.9.1  # ours", "# passwd:\n# ...\n# ...\nip: 10.0.9.1  # ours"),
        ("password: Sesam  # was Sesam1\n# and before Sesam2\n\n# ours", "password: ...  # ...\n# ...\n\n# ours"),
        ("password: # Sesam1\n  Sesam", "password: # ...\n  ..."),
        ("# see https://admin:Sesam@10.0.9.1/", "# see https://..."),
        ("# fence_ipmilan --password Sesam", "# fence_ipmilan --password ..."),
        ("# corosync's token is short", "# corosync's token is short"),
    ],
)
def test_no_comment_keeps_a_password(written, kept):
    device = "name: n1\n    addresses: [10.0.0.1]\n    fencing:\n      agent: fence_ipmilan\n      options:\n"

    def text(options):
        return f"cluster: demo\nnodes:\n  - {device}{textwrap.indent(options, ' ' * 8)}\n{NODES.splitlines()[3]}\n"

    assert description_text.hide_secrets(text(f"lanplus: 1\n{written}")) == text(f"lanplus: 1\n{kept}")
