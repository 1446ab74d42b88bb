"""Guests whose definitions the cluster keeps, on bad days: a node that was off, a split, a kill."""

from __future__ import annotations

import json

import pytest

from kvmha.host import Host
from tests.lab.conftest import Cluster
from tests.lab.test_guest_commands import NEW, kvmha, new_definition, started_on

pytestmark = [
    pytest.mark.slow,
    pytest.mark.covers("kvmha/actions/guest_config/", "kvmha/cli/", "kvmha/features/guests/"),
]

FILE = f"/root/{NEW}.xml"


@pytest.fixture(scope="module")
def guest(lab):
    """A guest whose definition only the cluster has."""
    cluster = Cluster(lab, Host())
    cluster.wait("the cluster is well", cluster.is_well)
    cluster.run("n1", "sh", "-c", f"cat > {FILE}", given=new_definition(cluster))
    kvmha(cluster, "n1", "add", FILE)
    yield
    kvmha(cluster, "n1", "remove", NEW, "--confirm", NEW)


@pytest.fixture
def shop(guest, cluster):
    """The lab's cluster, which also has that guest."""
    return cluster


def find_home(cluster):
    """Return the node of the guest, and the others."""
    (home,) = cluster.settled()[NEW]
    return home, *(node for node in cluster.nodes if node != home)


def show(cluster, node="n1", name=NEW):
    return json.loads(kvmha(cluster, node, "show", name, "--json").out)


def editor(title):
    """Return the setting of an editor that gives a guest a title."""
    return f"EDITOR=sed -i 's,</name>,</name><title>{title}</title>,'"


def test_of_two_changes_at_once_one_is_refused_and_its_text_kept(shop):
    assert show(shop)["vcpus"] == 1
    # A colleague is quicker while the editor is open; the claim begins only when it has ended.
    script = f"ssh n2 kvmha guest set {NEW} vcpu=2 && sed -i 's,</name>,</name><title>mine</title>,' $0"
    try:
        done = shop.run("n1", "env", f'EDITOR=sh -c "{script}"', "kvmha", "guest", "edit", NEW, ok=None, timeout=150)
        assert (done.rc, show(shop)["vcpus"]) == (2, 2)
        assert f"{NEW}: changed on n2 by root in the meantime" in done.err
        text = done.err.partition("your text is in ")[2].split()[0]
        assert "<title>mine</title>" in shop.run("n1", "cat", text).out
        shop.run("n1", "rm", text)
    finally:
        kvmha(shop, "n1", "set", NEW, "vcpu=1")


def test_no_part_of_a_split_accepts_a_change(shop):
    before = show(shop)["revision"]
    changes = {
        "n1": ("kvmha", "guest", "edit", NEW, FILE),
        "n2": ("kvmha", "guest", "set", NEW, "memory=320"),
        "n3": ("env", editor("lost"), "kvmha", "guest", "edit", NEW),
    }

    def is_alone(node):
        status = shop.status(node)
        return status and not status.is_quorate and [each.name for each in status.nodes if each.is_online] == [node]

    try:
        for node in shop.nodes:
            shop.lab.cut(node)
        for node, words in changes.items():
            shop.wait(f"{node} is alone", lambda node=node: is_alone(node), limit=60)
            others = ", ".join(other for other in shop.nodes if other != node)
            done = shop.run(node, *words, ok=None)
            assert (done.rc, done.err.splitlines()[0]) == (
                2, f"kvmha: no quorum: {node} does not see {others}; nothing was changed",
            )  # fmt: skip
    finally:
        shop.restore()
    assert show(shop)["revision"] == before


def test_what_virsh_edit_left_is_named_after_a_crash_of_its_node(shop):
    home, other, _third = find_home(shop)
    shop.run(home, "env", editor("edited"), "virsh", "edit", NEW)
    remedy = f"kvmha guest take {NEW} keeps that"
    shop.wait("the monitor tells it", lambda: remedy in shop.run(other, "crm_mon", "--one-shot").out, limit=30)
    shop.lab.power(home, "off")
    try:
        shop.wait("it runs elsewhere", lambda: started_on(shop, other) - {home}, limit=90)
    finally:
        shop.restore()

    def own_definitions():
        points = json.loads(shop.run(home, "kvmha", "status", "--json", ok=(0, 1)).out)["points"]
        return [point["said"] for point in points if point["name"] == "guests here"]

    assert "edited" not in show(shop)["xml"]
    assert [NEW in said for said in own_definitions()] == [True]
    kvmha(shop, home, "take", NEW)
    assert "<title>edited</title>" in show(shop)["xml"]
    assert own_definitions() == []


def test_a_node_that_was_off_during_a_change_starts_the_guest_with_it(shop):
    home, away, other = find_home(shop)
    shop.run(away, "pcs", "cluster", "stop", timeout=180)
    shop.lab.power(away, "off")
    try:
        for memory in (288, 320):
            kvmha(shop, other, "set", NEW, f"memory={memory}")
        shop.lab.power(away, "on")
        shop.wait("the cluster is well", shop.is_well)
        # Its own old configurations lack the first of the two.
        logs = [json.loads(kvmha(shop, node, "log", NEW, "--json").out)["revisions"] for node in (away, other)]
        assert logs[0] == logs[1]
        assert any(">288</memory>" in revision["xml"] for revision in logs[0])
        shop.run(other, "crm_resource", "--ban", "--resource", NEW, "--node", other)
        shop.lab.power(home, "off")
        shop.wait("it runs on the node that was off", lambda: started_on(shop, other) == {away}, limit=120)
        assert f"{320 * 1024} KiB" in shop.run(away, "virsh", "dominfo", NEW).out
    finally:
        shop.run(other, "crm_resource", "--clear", "--resource", NEW, ok=None)
        shop.restore()
        kvmha(shop, other, "set", NEW, "memory=256")
