"""The records of both sites in a cluster's configuration: damaged ones, and those of a cluster that does not run."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import stored_description
from kvmha.errors import UserError
from kvmha.features.backup import last_backup, removal
from kvmha.features.site import home, home_cluster, watch
from kvmha.host import CommandError
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node, Resource
from kvmha.policy.sites.site import Replica, SiteState
from kvmha.policy.sites.site_switch import Taken
from kvmha.store import blocks
from kvmha.tools.pacemaker import CIB_FILE, cib
from kvmha.tools.pacemaker.cib import own_properties, site_records
from tests.fakes import FakeHost
from tests.unit.features.backup.test_cluster_records import DESCRIPTION
from tests.unit.fixed_cib import (
    CLUSTER,
    FixedCib,
    WritableCib,
)

WEB1 = '<primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"/>'
TAKEN = [Taken(guest=name, uuid=name, turn=7) for name in ("db1", "web1")]


@pytest.fixture
def damaged(mocker):
    """Return a home with db1 and web1, of which db1 has a damaged record."""
    host = WritableCib(CLUSTER.replace("<resources>", f"<resources>{WEB1}"))
    stored_description.write(host.root, DESCRIPTION + "site: {standby: lyon, hosts: [b1]}\n")
    own_properties.write(host.root, blocks.ABSENCES, {f"{blocks.ABSENCES.name}db1": "{"})
    mocker.patch.object(home_cluster, "read_definition", return_value="")
    mocker.patch.object(home_cluster.alert, "tell")
    mocker.patch.object(home, "keep_aside")
    mocker.patch.object(home_cluster.HomeCluster, "hold")
    return home_cluster.open_home(host, print)


@pytest.mark.parametrize(("is_fresh", "stopped"), [(True, ["db1", "web1"]), (False, ["web1"])])
def test_a_damaged_record_holds_up_no_other_guest_and_a_fresh_answer_stops_its_own(damaged, is_fresh, stopped):
    (error,) = watch.follow_answer(damaged, TAKEN, is_fresh=is_fresh)
    assert error.startswith("db1: kvmha-absence-db1: damaged")
    assert sorted(guest.guest for guest in damaged.list_guests() if guest.is_held) == stopped
    assert own_properties.read(damaged.host.configuration, blocks.ABSENCES)[f"{blocks.ABSENCES.name}db1"] == "{"
    assert damaged.find(TAKEN[1]).absence.is_away


def test_no_step_of_a_switch_takes_a_damaged_record_for_an_empty_one(damaged):
    for step in (home.leave, lambda *both: home.check_return(*both, {}), lambda *both: home.resume(*both, 0.0, 0.0)):
        with pytest.raises(UserError, match="kvmha-absence-db1: damaged"):
            step(damaged, TAKEN[0])


@pytest.mark.parametrize("is_running", [True, False])
def test_a_removal_from_a_named_repository_knows_the_replicas_of_this_cluster(mocker, is_running):
    host = FixedCib()
    replica = Replica(guest="web1", uuid="u", backup="ab12")
    assert removal.read_pulled(host, has_cluster=False) == {}
    site_records.write(host.root, SiteState(replicas={"web1": replica}))
    host.write(CIB_FILE, CLUSTER if is_running else cib.format_tree(host.root))
    if not is_running:
        mocker.patch.object(host, "run", side_effect=CommandError(("cibadmin",), "no connection"))
    assert removal.read_pulled(host, has_cluster=False) == {"web1": ("ab12",)}


def test_such_a_removal_is_refused_while_a_record_is_damaged():
    host = FixedCib()
    own_properties.write(host.root, blocks.REPLICAS, {"kvmha-replica-web1": "{"})
    host.write(CIB_FILE, CLUSTER)
    with pytest.raises(UserError, match="cannot tell which backups the site replicas need"):
        removal.read_pulled(host, has_cluster=False)


def snapshot(pending="", *, is_joining=False):
    guest = Resource(name="web1", kind="guest", agent="ocf:kvmha:VirtualDomain", nodes=("n1",), pending=pending)
    nodes = (Node(name="n1", is_online=True), Node(name="n2", is_online=True, is_pending=is_joining))
    return ClusterSnapshot(nodes=nodes, resources=(guest,), is_quorate=True)


def test_after_a_boot_the_last_backup_waits_for_the_cluster_but_not_for_ever(mocker):
    states = [snapshot(is_joining=True), snapshot("Monitoring"), snapshot("Starting"), snapshot()]
    gather = mocker.patch.object(last_backup.guest_watch, "gather_snapshot", side_effect=states)
    mocker.patch.object(cib, "query", return_value=CLUSTER.replace("db1", "web1"))
    assert (last_backup.check_last(FakeHost(), "web1"), gather.call_count) == ("n1", len(states))
    for pending, waited_s in (("Starting", last_backup.SETTLE_LIMIT_S), ("Migrating", 0)):
        host = FakeHost()
        gather.side_effect = lambda *_, pending=pending: snapshot(pending)
        begun = host.now()
        with pytest.raises(UserError, match=f"it is {pending.lower()}"):
            last_backup.check_last(host, "web1")
        assert host.now() - begun == pytest.approx(waited_s)
