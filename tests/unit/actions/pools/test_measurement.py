"""Samples of pools that answer, hang, or lack something, and what the status and the metrics make of them."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from kvmha.actions.pools import stored_samples
from kvmha.actions.pools.cluster_pools import ClusterPools
from kvmha.actions.pools.drbd_storage import DrbdStorage
from kvmha.actions.pools.measurement import measure_pools
from kvmha.actions.status.pool_status import with_pools
from kvmha.cluster.description.fields import Pool
from kvmha.cluster.state.live import LiveCluster
from kvmha.features.metrics.protection_collector import add_pools
from kvmha.features.metrics.samples import Samples, TextRenderer
from kvmha.host import CommandError, CommandTimeout, Completed
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot
from kvmha.policy.disks.pools import READY, PoolDisk, PoolUse
from kvmha.policy.protection import ProtectionStatus
from kvmha.store.files import POOL_HISTORY, POOL_SAMPLES
from kvmha.tools.ceph import cluster as ceph
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks
from kvmha.tools.pacemaker.crm_mon import ClusterStatus, NodeStatus
from tests.fakes import FakeHost

NAS = Pool(name="nas", folder="/nas")
FAST = Pool(name="fast", drbd="vg0/pool")
CEPH = Pool(name="ceph", rbd="vms")
DISK = PoolDisk(
    name="web1-vda", id="1", pool="nas", kind="folder", size=1400, guest="web1", target="vda", source="/nas/a",
    state=READY,
)  # fmt: skip
DF = ("df", "--block-size=1", "--output=used,avail", "--", "/nas")

# From Ceph 16.2.
HEALTH = """{"status":"HEALTH_WARN","checks":{"POOL_NO_REDUNDANCY":{"severity":"HEALTH_WARN","summary":
{"message":"1 pool(s) have no replicas configured","count":1},"muted":false}},"mutes":[]}"""


class Node(FakeHost):
    """The node n1 of a pair, with one disk."""

    def __init__(self):
        super().__init__()
        root = cib.parse_tree("<cib><configuration><crm_config/></configuration></cib>")
        pool_disks.write(root, DISK)
        self.live = cib.read_records(root)
        self.files[DISK.source] = b""
        self.fill(310)

    def wall_clock(self):
        return 1_800_000_000 + self.clock

    def fill(self, used):
        self.commands[DF] = f"Used Avail\n{used} {1000 - used}\n"

    def measure(self, *pools, offline=""):
        names = ("n1", "n2")
        nodes = tuple(NodeStatus(name=n, is_online=n != offline, is_unclean=False, is_standby=False) for n in names)
        status = ClusterStatus(is_quorate=True, nodes=nodes, resources=())
        described = SimpleNamespace(pools=pools, nodes=nodes, timing=SimpleNamespace(patience=1))
        live = LiveCluster(self, SimpleNamespace(text="", records=self.live))
        live._status = status
        measure_pools(ClusterPools(live, described, print))
        return self.points(*pools)

    def status(self, *pools):
        return with_pools(self, ProtectionStatus(points=(), guests=()), ClusterSnapshot(), self.live, pools)

    def points(self, *pools):
        return {point.said.partition(":")[0]: (point.level, point.said) for point in self.status(*pools).points}


def test_a_week_of_samples_gives_the_days_left_to_the_status_and_the_metrics():
    node = Node()
    for hour in range(7 * 24 + 1):
        node.sleep(3600)
        node.fill(310 + hour // 24 * 7)
        points = node.measure(NAS)
    assert points == {"nas": ("well", "nas: 36 % used, full in 91 days; measured just now")}
    samples = Samples()
    node.ran = []
    add_pools(node.status(NAS), samples, now=node.wall_clock() + 60)
    values = dict(line.split('{pool="nas"} ') for line in TextRenderer().render(samples).splitlines() if line[0] != "#")
    assert {name.removeprefix("kvmha_pool_"): float(value) for name, value in values.items()} == {
        "level": 0, "size_bytes": 1000, "used_bytes": 359, "used_ratio": 0.359, "promised_bytes": 1400, "disks": 1,
        "full_in_seconds": round(641 / 7 * 86_400), "sample_age_seconds": 60,
    }  # fmt: skip
    assert node.ran == []


@pytest.mark.parametrize(("used", "level"), [(310, "unknown"), (960, "bad")])
def test_a_pool_that_stops_answering_is_no_better_than_it_was(used, level):
    node = Node()
    node.fill(used)
    node.measure(NAS)
    node.commands[DF] = CommandTimeout
    found, said = node.measure(NAS)["nas"]
    assert (found, "/nas: df did not end" in said, "last measured" in said) == (level, True, True)


def test_the_disk_below_a_missing_mount_is_not_measured():
    node = Node()
    del node.files[DISK.source]
    assert node.measure(NAS) == {"nas": ("unknown", "nas: /nas: n1 cannot find any disk of the pool")}
    assert stored_samples.read_latest(node)[0].fills == ()


@pytest.mark.parametrize("text", ["", "[]", '{"samples": [{"name": 1}]}', '{"points": {"folder /nas": [[1]]}}'])
def test_damaged_samples_are_none_and_are_replaced(text):
    node = Node()
    node.write(POOL_SAMPLES.path, text)
    node.write(POOL_HISTORY.path, text)
    assert node.points(NAS, FAST) == {"nas": ("unknown", "nas: not measured on this node yet")}
    assert node.measure(NAS)["nas"][0] == "well"


def test_a_sample_counts_only_for_its_place_and_goes_with_its_pool():
    node = Node()
    node.measure(NAS)
    assert node.points(NAS.replace(folder="/other"))["nas"][0] == "unknown"
    assert node.measure() == {"nas": ("unknown", "nas: has disks, but is not in cluster.yaml")}
    assert list(node.files) == [DISK.source]


@pytest.mark.parametrize(
    ("n2", "level", "said"),
    [
        ("offline", "reduced", "n2 is offline"),
        ("hangs", "unknown", "n2: lvs did not end"),
        ("lacks", "reduced", "n2 has no replica of db1-vdb"),
        ("inactive", "unknown", "n2: pool is not active, so LVM does not report how full it is"),
    ],
)
def test_what_is_wrong_on_one_node_of_a_thin_pool_takes_nothing_from_the_other(monkeypatch, n2, level, said):
    def query_use(storage):
        name = storage.status.nodes[0].name
        if (name, n2) == ("n2", "hangs"):
            raise CommandError(("n2:",), "lvs did not end")
        return (PoolUse(size=100, used=31, metadata_percent=0 if (name, n2) == ("n2", "inactive") else 9, node=name),)

    monkeypatch.setattr(DrbdStorage, "query_use", query_use)
    monkeypatch.setattr(DrbdStorage, "query_missing", lambda _storage: {"n2": ("db1-vdb",)} if n2 == "lacks" else {})
    node = Node()
    assert node.measure(NAS, FAST, offline="n2" * (n2 == "offline"))["fast"] == (level, f"fast: {said}")
    assert [state.used for state in node.status(NAS, FAST).pools] == [310, 31]


def test_a_pool_of_ceph_is_no_better_than_ceph(monkeypatch):
    use = json.dumps({"pools": [{"name": "vms", "stats": {"stored": 1, "max_avail": 9}}]})
    monkeypatch.setattr(
        ceph, "run_as", lambda *words: Completed(argv=("ceph",), rc=0, out=HEALTH if "health" in words else use, err="")
    )
    said = "ceph: Ceph has HEALTH_WARN: 1 pool(s) have no replicas configured"
    assert Node().measure(NAS, CEPH)["ceph"] == ("reduced", said)
