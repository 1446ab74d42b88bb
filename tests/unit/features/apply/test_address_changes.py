"""The steps from one set of links to another, and the files that change with a node's addresses."""

from __future__ import annotations

import itertools

import pytest

from kvmha.features.apply import corosync_items, host_addresses
from kvmha.features.apply.corosync_links import RunningLinks, plan_steps
from kvmha.tools.corosync import corosync_conf, corosync_edits

OF_PCS = """\
totem {
    cluster_name: demo
    secauth: on
    interface {
        linknumber: 1
        knet_link_priority: 5
    }
}
nodelist {
    node {
        ring0_addr: n1
        ring1_addr: 10.1.0.1
        name: n1
        nodeid: 1
    }
}
"""


def list_link_sets(numbers):
    for addresses in itertools.product(("old", "new"), repeat=len(numbers)):
        yield {number: {"n1": f"{address}-{number}"} for number, address in zip(numbers, addresses)}


def test_each_step_keeps_a_connected_link_and_changes_no_address_in_place():
    subsets = [each for count in range(4) for each in itertools.combinations(range(3), count)]
    starts = [(links, dead) for each in subsets for links in list_link_sets(each) for dead in subsets]
    ends = [links for count in (1, 2, 3) for links in list_link_sets(range(count))]
    tried = 0
    for (links, dead), wanted in itertools.product(starts, ends):
        if not {*dead} < links.keys() or any(links[number] == wanted.get(number) for number in dead):
            continue
        before = links
        alive = links.keys() - {*dead}
        for _step, after in plan_steps(RunningLinks(links=links, dead=frozenset(dead)), wanted):
            assert all(before[number] == after[number] for number in before.keys() & after.keys())
            assert len(before.keys() ^ after.keys()) == 1
            assert alive & after.keys()
            alive = (alive & after.keys()) | (after.keys() - before.keys())
            before = after
        assert before == wanted
        tried += 1
    assert tried > 500


def test_a_link_goes_with_its_options_and_all_else_stays():
    text = corosync_edits.replace_addresses(OF_PCS, {0: {"n1": "10.0.0.1"}, 2: {"n1": "fd00::1"}})
    assert corosync_items.fields(corosync_conf.parse(text)) == {
        "totem.cluster_name": "demo",
        "totem.link_mode": "passive",
        "totem.crypto_cipher": "aes256",
        "totem.crypto_hash": "sha256",
        "node n1.nodeid": "1",
        "node n1.ring0_addr": "10.0.0.1",
        "node n1.ring2_addr": "fd00::1",
    }
    assert corosync_items.list_addresses(OF_PCS) == {"10.1.0.1"}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("10.0.0.2\tn2.example.org n2  # rack 4", "10.0.0.9 n2.example.org n2 # rack 4"),
        ("10.0.0.2 n2 n2-mig", "10.0.0.9 n2\n10.0.0.2 n2-mig"),
        ("127.0.1.1  n2", "127.0.1.1  n2"),
        ("10.5.0.2  n2", "10.5.0.2  n2"),
        ("10.0.0.2  printer", "10.0.0.2  printer"),
        ("# 10.0.0.2 n2", "# 10.0.0.2 n2"),
    ],
)
def test_only_the_cluster_s_own_entries_of_etc_hosts_get_new_addresses(line, expected):
    wanted = {"n2": "10.0.0.9", "n2-mig": "10.0.0.2"}
    assert host_addresses.replace_names(f"{line}\n", {"10.0.0.2 n2", "10.0.0.2 n2-mig"}, wanted) == f"{expected}\n"
