"""What a DRBD pool refuses and chooses, by recorded answers of its nodes. tests/lab/drbd/test_pools.py has the rest."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvmha.actions.pools import drbd_node
from kvmha.actions.pools.drbd_storage import DrbdStorage
from kvmha.cluster.description import render
from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.nodes.access import NodeAccess
from kvmha.tools.block import lvm, thin_pools
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus
from tests.fakes import FakeHost
from tests.unit.actions.pools.test_records import EMPTY
from tests.unit.cluster.description.test_pools import DISK, parse

LVS = (Path(__file__).parents[3] / "contract/recorded/lvm-2.03.16/lvs-pools.json").read_text()

GROUPS = '{"report": [{"vg": [{"vg_name":"pools", "vg_tags":"", "lv_count":"0", "vg_free":"8000000000000"}]}]}'

DESCRIBED = parse("  - {name: fast, drbd: pools/fast, ports: 7800-7802}\n")

BY_HAND = render.render(parse("  - {name: a, folder: /a}\ndrbd: [{name: db, minor: 101, disk: /dev/a, port: 7801}]"))

SURVEY = f"n1.example\n8.4.11\n/usr/sbin/drbdadm\n{BY_HAND['drbd/global_common.conf']}{BY_HAND['drbd/db.res']}"

X = DISK.replace(name="x-vda", id="02756dca7d76", place="pools/fast")


def storage(*, survey=SURVEY, lvs=LVS, configuration=EMPTY, **second):
    """Return the pool of a pair; the arguments are about n2."""
    host = FakeHost()
    host.commands[cib.query_argv()] = configuration
    first = NodeStatus(name="n1", is_online=True, is_unclean=False, is_standby=False)
    status = ClusterStatus(is_quorate=True, nodes=(first, first.replace(name="n2", **second)), resources=())
    pool = DrbdStorage(DESCRIBED.pools[0], DESCRIBED, status, NodeAccess(host, "n1"), print)
    for name, answers in (("n1", (SURVEY, LVS)), ("n2", (survey, lvs))):
        pool.parts[name].host = node = FakeHost()
        node.commands["sh", "-c", drbd_node.SURVEY] = answers[0]
        node.commands[(*lvm.LIST_ARGV[:-1], lvm.GROUP_COLUMNS, "--binary", "pools")] = answers[1]
        node.commands[thin_pools.GROUPS_ARGV] = GROUPS
    return pool


MAINTENANCE = EMPTY.replace(
    "<crm_config/>",
    '<crm_config><cluster_property_set id="cib-bootstrap-options"><nvpair id="m" name="maintenance-mode" value="true"/>'
    "</cluster_property_set></crm_config>",
)


@pytest.mark.parametrize(
    ("state", "message"),
    [
        ({"is_online": False, "is_unclean": True}, "n2 is away, and may still run"),
        ({"is_online": False, "is_pending": True}, "n2 is away, and may still run"),
        ({"is_online": False, "is_maintenance": True}, "n2 is away, and may still run"),
        ({"is_maintenance": True}, "n2 is in maintenance"),
        ({"configuration": MAINTENANCE}, "the cluster is in maintenance mode"),
        ({"survey": "n2\n\n\n"}, "n2 has no DRBD"),
        ({"survey": SURVEY.replace("8.4.11", "9.2.16")}, "n2 has DRBD 9.2.16"),
        ({"survey": SURVEY.replace("fence-peer", "# fence-peer")}, "n2 lacks kvmha's global_common.conf"),
        (
            {"lvs": LVS.replace('"lv_name":"fast"', '"lv_name":"slow"')},
            "n2 has no thin pool pools/fast .* 64k .* 14902m ",
        ),
        ({"lvs": LVS.replace('"zero":"1"', '"zero":"0"')}, "pools/fast on n2 does not zero its blocks"),
        ({"lvs": (5, "", '  Volume group "pools" not found')}, 'n2: lvs exited with 5: Volume group "pools" not'),
    ],
)
def test_a_pool_that_cannot_give_a_disk_two_equal_replicas_is_refused(state, message):
    storage().refuse_unready()
    with pytest.raises(UserError, match=f"^pool fast: {message}"):
        storage(**state).refuse_unready()


@pytest.mark.parametrize("state", [{"is_online": False}, {"is_standby": True}])
def test_a_pair_goes_on_without_a_node_that_is_off_or_drained_unless_it_lacks_a_safeguard(state):
    storage(lvs=(255, "", "no route to host"), **state).refuse_unready()
    unfenced = storage(**state)
    with_quorum = storage(**state)
    unfenced.described = DESCRIBED.replace(replication=DESCRIBED.replication.replace(fencing="dont-care"))
    with_quorum.pool = with_quorum.pool.replace(diskless=("n3",))
    for pool in (unfenced, with_quorum):
        with pytest.raises(UserError, match=r"n2 is (away|in standby)"):
            pool.refuse_unready()


@pytest.mark.parametrize("doubt", [{"is_quorate": False}, {"is_fencing_on": False}])
def test_a_node_that_is_not_seen_is_not_off_without_quorum_and_fencing(doubt):
    pool = storage(is_online=False)
    pool.status = pool.status.replace(**doubt)
    with pytest.raises(UserError, match="n2 is away, and may still run"):
        pool.refuse_unready()


def test_a_new_disk_gets_what_neither_a_record_nor_a_file_of_a_node_has():
    pool = storage()
    live = cib.parse(EMPTY)
    assert pool.query_names() >= {"db", "x-vda", "fast"}
    new = pool.locate(DISK.replace(name="new"), [DISK], live)
    assert (new.source, new.port, new.nodes) == ("/dev/drbd102", 7802, ("n1", "n2"))
    with pytest.raises(UserError, match="all its ports are taken: 7800-7802"):
        pool.locate(DISK.replace(name="next"), [DISK, new], live)


def test_a_size_is_whole_extents_and_each_node_tells_its_own_use():
    pool = storage(lvs=LVS.replace('"data_percent":"1.05"', '"data_percent":"90.00"'))
    assert [pool.round_size(size) >> 20 for size in (1, 4 << 20, (4 << 20) + 1)] == [4, 4, 8]
    assert [(use.node, round(use.percent)) for use in pool.query_use()] == [("n1", 11), ("n2", 90)]


def test_a_volume_of_the_same_name_that_is_not_the_disks_is_not_taken():
    node = storage().parts["n1"]
    assert node.has_metadata(X)
    with pytest.raises(CommandError, match="pools/x-vda that does not belong to this disk"):
        node.make_volumes(X.replace(id="ba9876543210"), X.size)


def test_metadata_count_only_with_the_data_that_they_tell_of():
    assert not storage(lvs=LVS.replace('"lv_name":"x-vda",', '"lv_name":"gone",')).parts["n2"].has_metadata(X)
    assert not storage(lvs=LVS.replace(",kvmha-has-metadata", "")).parts["n2"].has_metadata(X)
