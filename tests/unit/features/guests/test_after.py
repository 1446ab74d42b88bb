"""The field after, from cluster.yaml and the verbs to the configuration, and back."""

from __future__ import annotations

import pytest

from kvmha.actions.backup_store import stored_fields
from kvmha.actions.status import guest_waits
from kvmha.cluster.description import cluster_yaml, description_text, render
from kvmha.errors import UserError
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Resource
from kvmha.policy.guests.run_state import LibvirtAnswers
from kvmha.policy.protection import GuestProtection, ProtectionStatus
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import difference, guest_order, guest_part
from tests.fakes import FakeHost
from tests.unit.features.guests.commands import put, take_out

DESCRIPTION = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
guests:
  - {name: web1, lock_time: 0, after: [db1, router]}
  - {name: db1, after: [router]}
  - {name: router, lock_time: 0}
"""
AFTER = {"web1": ("db1", "router"), "db1": ("router",), "router": ()}


def configure(text=DESCRIPTION):
    return cib.load(render.render_cib(cluster_yaml.parse(text, "cluster.yaml")))


def test_it_is_an_optional_order_and_no_parameter_that_could_restart_the_guest():
    live = configure().records
    plain = configure(DESCRIPTION.replace(", after: [db1, router]", "")).records
    assert {name: set(named) for name, named in guest_order.read_after(live).items()} == {
        name: set(named) for name, named in AFTER.items()
    }
    assert {order.kind for order in live.orders} == {"Optional"}
    assert live.resource("web1").replace(operations=()) == plain.resource("web1").replace(operations=())
    assert configure().root.xpath("//op[@name='start'][@description='kvmha-after']/../../@id") == ["web1", "db1"]


def test_an_order_of_the_field_that_was_made_mandatory_by_hand_is_kept():
    def edit(root):
        root.find(".//*[@id='web1-after-db1']").attrib.update({"first-action": "start", "kind": "Mandatory"})

    assert difference.compare(configure().records, configure().edited(edit).records).to_do() == ()


def test_no_guest_is_to_start_before_one_that_it_comes_after():
    (order,) = (order for order in configure().records.orders if order.sets)
    assert [group.resources for group in order.sets] == [("router",), ("web1", "db1")]


@pytest.mark.parametrize(
    ("named", "message"),
    [
        (
            "web1",
            r"guests\[2\].after: a circular order: router after web1 after router \(one of them has to start first\)",
        ),
        ("router", r"after\[0\]: the guest itself: router"),
        ("db9", r"after\[0\]: no such guest: db9"),
    ],
)
def test_circles_and_unknown_names_are_refused(named, message):
    with pytest.raises(UserError, match=message):
        configure(DESCRIPTION.replace("router, lock_time: 0", f"router, after: [{named}]"))


def test_a_removed_guest_leaves_the_lists_of_the_description():
    guests = cluster_yaml.parse(description_text.remove_guest(DESCRIPTION, "router"), "cluster.yaml").guests
    assert [guest.after for guest in guests] == [("db1",), ()]


def test_a_backup_knows_the_field_from_the_resource_alone():
    for name, named in AFTER.items():
        part = guest_part.format_part(configure().root, name).encode()
        assert set(stored_fields.parse_resource(part, name).fields["after"]) == set(named)


@pytest.mark.parametrize(
    "end", [lambda host: put(host, "set", "web1", "after="), lambda host: take_out(host, "db1")], ids=["set", "remove"]
)
def test_nothing_is_left_of_it_in_a_cluster_without_a_description(guest_cluster, end):
    put(guest_cluster, "add", "/root/web1.xml")
    put(guest_cluster, "set", "web1", "after=db1")
    put(guest_cluster, "set", "web1", "priority=5")
    assert guest_order.read_after(guest_cluster.configuration)["web1"] == ("db1",)
    assert guest_cluster.root.xpath("//op[@name='start']/@description") == ["kvmha-after"]
    end(guest_cluster)
    left = cib.format_tree(guest_cluster.root.find("configuration"))
    assert ("-after" in left, "-stops-before" in left) == (False, False)


def predict(**changes):
    """Return web1 of three guests on n1 that run 10 s after its loss, and boot for 5, 30 and 20 s."""
    boots = {"web1": 5.0, "db1": 30.0, "router": 20.0}
    guests = tuple(
        GuestProtection(name=name, nodes=("n1",), state="running", usual_s=10 + boot_s, limit_s=60.0).replace(
            **changes.get(name, {})
        )
        for name, boot_s in boots.items()
    )
    resources = tuple(Resource(name=name, kind=GUEST, agent="", boot_s=boot_s) for name, boot_s in boots.items())
    snapshot = ClusterSnapshot(is_quorate=True, nodes=(), resources=resources)
    return guest_waits.with_predicted_waits(ProtectionStatus(points=(), guests=guests), snapshot, AFTER).guests[0]


def test_the_prediction_adds_the_boots_of_a_chain_that_is_lost_together():
    web1 = predict()
    assert (web1.usual_s, web1.is_within, web1.wait) == (65.0, False, "it waits 50 s for db1, router")
    assert predict(router={"nodes": ("n2",)}).usual_s == 45.0
    assert predict(web1={"nodes": ("n2",)}).usual_s == 15.0
    assert predict(db1={"usual_s": None}).usual_s == 315.0


@pytest.mark.parametrize(
    ("value", "state"),
    [("960 db1,router", "waits for db1, router (40 s)"), ("", "running"), ("9 db1", "running")],
)
def test_status_shows_a_wait_that_is_under_way(value, state):
    host = FakeHost()
    host.wall_clock = host.now
    answer = f'name="kvmha-waits-web1" host="n1" value="{value}"\n'
    host.commands["attrd_updater", "--query", "--node", "n1", "--name", "kvmha-waits-web1"] = answer
    status = ProtectionStatus(points=(), guests=(predict().replace(run_state="running"),))
    (guest,) = guest_waits.with_current_waits(host, status, AFTER, LibvirtAnswers()).guests
    assert (guest.state, guest.shown_state) == (state, state.replace("waits", "waiting"))
    # Nobody is asked about a guest that libvirt has running.
    del host.commands["attrd_updater", "--query", "--node", "n1", "--name", "kvmha-waits-web1"]
    assert guest_waits.with_current_waits(host, status, AFTER, LibvirtAnswers(answered=("n1",))) == status
