"""All public names and signatures that a release has offered in kvmha.policy are still there."""

from __future__ import annotations

import pytest

import kvmha
from kvmha.policy import cluster_snapshot, pools, protection, shutdown, site, site_switch
from tests.unit.policy import offered

RELEASES = offered.read_releases()

WITH_SECOND_NAME = "shutdown:can_drain(node, ups_by_node, states, usable)"
"""No signature can tell that two names are one parameter, so a test calls it."""


def test_the_current_version_is_in_the_list():
    assert kvmha.__version__ in RELEASES, "run python -m tests.unit.policy.offered"


@pytest.mark.parametrize("version", RELEASES)
def test_what_a_release_has_offered_is_there_and_takes_its_arguments(version):
    breaks = {entry: offered.find_break(entry) for entry in RELEASES[version] if entry != WITH_SECOND_NAME}
    assert {entry: reason for entry, reason in breaks.items() if reason} == {}


def test_a_release_only_adds_to_the_list(tmp_path):
    path = tmp_path / "offered.txt"
    path.write_text("release 0.0.1\npools:GONE\npools:list_ports(ports)\n")
    offered.add_release(path)
    releases = offered.read_releases(path)
    assert releases["0.0.1"] == ["pools:GONE", "pools:list_ports(ports)"]
    assert "pools:list_ports(ports)" not in releases[kvmha.__version__]
    assert {"pools:FIRST_MINOR", "shutdown:UpsState.keeps_power"} < set(releases[kvmha.__version__])


@pytest.mark.parametrize(
    "entry",
    ["gone:NAME", "pools:GONE", "pools:PoolDisk.gone", "pools:PoolDisk()", "pools:FIRST_MINOR()", "pools:list_ports"],
)
def test_a_break_is_noticed(entry):
    assert offered.find_break(entry)


@pytest.mark.parametrize(
    ("old", "new", "is_kept"),
    [
        ("a", "a, b=..., *, c=...", True),
        ("a, *, b", "a, b=...", True),
        ("a", "a, b", False),
        ("a", "b=...", False),
        ("a=...", "a", False),
        ("a, b", "b, a", False),
        ("a, b", "a, *, b", False),
        ("*, a, b=...", "*, a", False),
        ("*more", "a=..., *more", False),
        ("a, **more", "a", False),
    ],
)
def test_a_signature_may_only_gain_what_is_optional(old, new, is_kept):
    assert offered.takes_all_calls(offered.parse_signature(new), offered.parse_signature(old)) is is_kept


def test_can_drain_takes_its_nodes_by_both_names():
    arguments = ("n1", {"n1": "one", "n2": "two"}, {"two": shutdown.UpsState(is_on_battery=False)})
    assert shutdown.can_drain(*arguments, ["n2"])
    assert shutdown.can_drain(*arguments, voting=["n2"])
    assert shutdown.can_drain(*arguments, usable=["n2"])
    assert not shutdown.can_drain(*arguments, usable=["n1"])


def test_choose_minor_needs_only_those_that_are_taken():
    assert pools.choose_minor([]) == pools.FIRST_MINOR
    assert pools.choose_minor([pools.FIRST_MINOR]) == pools.FIRST_MINOR + 1


def test_find_double_runs_leaves_out_a_guest_that_migrates():
    twice = cluster_snapshot.Resource(name="web1", agent="ocf:kvmha:VirtualDomain", kind="guest", nodes=("n1", "n2"))
    guests = (twice, twice.replace(name="web2", pending="Migrating"), twice.replace(name="web3", nodes=("n1",)))
    snapshot = cluster_snapshot.ClusterSnapshot(nodes=(), resources=guests, is_quorate=True)
    assert protection.find_double_runs(snapshot) == ("web1",)


def test_list_taken_leaves_out_a_guest_that_was_given_up():
    at_home = site.Replica(guest="web1", uuid="1")
    taken = at_home.replace(guest="web2", state=site.TAKEN)
    released = taken.replace(guest="web3", stage=site_switch.RELEASED)
    assert [each.guest for each in site_switch.list_taken([at_home, taken, released])] == ["web2"]
