"""A shared folder as a pool: how full it is in the list, the status and the metrics, and which disks are pruned."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import time

import pytest

from kvmha.policy.disks.pools import DELETING, KEPT_S
from kvmha.store import blocks
from kvmha.store.files import POOL_SAMPLES
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks
from tests.lab import shared_folder, small_guests
from tests.lab.story_lab import note_time

pytestmark = pytest.mark.covers("kvmha/actions/pools/")

FOLDER = "/srv/upkeep"
DESCRIPTION = "/etc/kvmha/cluster.yaml"

EDIT = """\
import json, sys
from kvmha.host import Host
from kvmha.actions.pools.live_pools import open_pools
pools = open_pools(Host(), print)
for guest, changes in json.loads(sys.argv[1]).items():
    disk = pools.disks.get(f"{guest}-vda")
    if disk is None:
        disk = pools.make(pools.reserve(pools.plan(guest, "vda", 8 << 20, work="add")), "n1")
        changes = {"state": "ready", "work": "", **changes}
    pools.update(disk, **{"made_at": 1, **changes})
"""


FORGET_DISKS = ("cibadmin", "--delete", "--xml-text", f'<cluster_property_set id="{blocks.DISKS.place}"/>')


@pytest.fixture
def folder(cluster, tmp_path):
    """The pool nas of 64 MiB, as this machine sees it."""
    text = cluster.run("n1", "cat", "/root/kvmha-cluster/cluster.yaml").out
    with contextlib.ExitStack() as stack:
        stack.enter_context(cluster.lab.without_timer("kvmha-snapshot.timer"))
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", tmp_path], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", tmp_path], check=True)
        for node in cluster.nodes:
            shared_folder.share(tmp_path, cluster.lab.leader(node), FOLDER)
            forget = f"rm -rf {DESCRIPTION} /var/lib/kvmha/pools; umount --lazy {FOLDER}; rmdir {FOLDER}"
            stack.callback(cluster.run, node, "sh", "-c", forget)
            cluster.run(node, "tee", DESCRIPTION, given=f"{text}pools:\n  - {{name: nas, folder: {FOLDER}}}\n")
        stack.callback(cluster.run, "n1", *FORGET_DISKS)
        yield tmp_path


def kvmha(cluster, node, line, code=0):
    return cluster.run(node, "kvmha", *line.split(), ok=(code,), timeout=180)


def set_disks(cluster, **changes):
    """Give each of these guests a disk if it has none, and change its record."""
    cluster.run("n1", "python3", "-c", EDIT, json.dumps(changes), timeout=180)
    return read_disks(cluster)


def read_disks(cluster):
    return {disk.guest: disk for disk in pool_disks.read(cib.parse(cluster.run("n1", *cib.query_argv()).out)).values()}


def expired():
    return {"unused_since": round(time.time()) - KEPT_S - 60}


def files(folder):
    return {path.name.partition("-")[0] for path in folder.glob("*.qcow2")}


def read_point(cluster, node):
    points = json.loads(cluster.run(node, "kvmha", "status", "--json", ok=(0, 1)).out)["points"]
    (point,) = (point for point in points if point["name"] == "pools")
    return point["level"], point["said"]


def test_a_pool_that_fills_up_is_in_the_list_the_status_the_metrics_and_an_alert(cluster, folder):
    set_disks(cluster, one={})
    row = kvmha(cluster, "n2", "pool list").out.splitlines()[1]
    assert row.split() == ["nas", "folder", "64", "MiB", "0", "%", "12", "%", "-", "1", "well"]
    assert read_point(cluster, "n2") == ("well", "nas: 0 % used, growth not known yet; measured just now")

    (folder / "ballast").write_bytes(bytes(62 << 20))
    epoch = cluster.settle_epoch()
    # As the timer does it, on a node that has no sample.
    cluster.run("n1", "rm", "-f", POOL_SAMPLES.path)
    cluster.run("n1", "systemctl", "start", "kvmha-snapshot.service", timeout=120)
    alerts = ("journalctl", "--since=-1min", "--output=cat", "KVMHA_ALERT_KIND=pool-full")
    assert "pool nas: 97 % used" in cluster.wait("an alert", lambda: cluster.run("n1", *alerts).out, 60)
    assert read_point(cluster, "n1") == ("bad", "nas: 97 % used: a full pool stops all its guests")
    assert 'kvmha_pool_level{pool="nas"} 2.0' in kvmha(cluster, "n1", "metrics").out
    assert "a full pool stops all its guests" in kvmha(cluster, "n1", "status --html -", 1).out
    assert cluster.read_epoch() == epoch

    cluster.run("n3", "umount", FOLDER)
    (unmounted,) = json.loads(kvmha(cluster, "n3", "pool list --json", 1).out)
    assert "n3 cannot find any disk of the pool" in str(unmounted["problems"])


def test_only_a_disk_that_nothing_has_named_for_seven_days_is_deleted(cluster, folder):
    disks = set_disks(cluster, old=expired(), new={}, linked=expired(), below=expired())
    (folder / "foreign-vda.qcow2").write_bytes(b"")
    # Only n3 has this guest, which is not the cluster's: one disk by a link, and one below an image.
    top = "/var/lib/libvirt/images/upkeep.qcow2"
    link = "/var/lib/libvirt/images/upkeep-link.qcow2"
    cluster.run("n3", "qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", disks["below"].source, top)
    cluster.run("n3", "ln", "-sf", disks["linked"].source, link)
    second = f"<disk type='file'><driver type='qcow2'/><source file='{link}'/><target dev='vdb'/></disk>"
    cluster.run("n3", "virsh", "define", "/dev/stdin", given=small_guests.definition("upkeep", top, second))
    try:
        planned = json.loads(kvmha(cluster, "n1", "pool prune --dry-run --json").out)
        assert (planned["deleted"], len(files(folder))) == (["old-vda"], 5)
        assert read_disks(cluster)["new"] == disks["new"]
        assert "old-vda: deleted (8 MiB in nas, made for old)" in kvmha(cluster, "n1", "pool prune").out
    finally:
        cluster.run("n3", "sh", "-c", f"virsh undefine upkeep; rm {top} {link}")
    after = read_disks(cluster)
    assert (set(after), files(folder)) == ({"new", "linked", "below"}, {"new", "linked", "below", "foreign"})
    assert (after["linked"].unused_since, after["below"].unused_since) == (0, 0)
    assert abs(after["new"].unused_since - time.time()) < 300


@pytest.mark.slow
def test_a_node_that_cannot_be_asked_and_a_command_at_work_keep_a_disk(cluster, folder):
    set_disks(cluster, old=expired())
    cluster.run("n3", "systemctl", "stop", "ssh")
    try:
        assert "n3 cannot be asked" in kvmha(cluster, "n1", "pool prune", 1).err
    finally:
        cluster.run("n3", "systemctl", "start", "ssh")
    held = "mkdir -p /run/kvmha/locks; flock /run/kvmha/locks/disks-old ssh n1 kvmha pool prune"
    assert "another command works on its disks, on n2" in cluster.run("n2", "sh", "-c", held, ok=(1,)).err
    assert files(folder) == {"old"}


@pytest.mark.slow
def test_a_guest_that_is_added_with_an_unused_disk_ends_its_seven_days(cluster, folder):
    disks = set_disks(cluster, old=expired(), half={**expired(), "state": DELETING})
    for guest, disk in disks.items():
        cluster.run("n1", "tee", f"/run/{guest}.xml", given=small_guests.definition(guest, disk.source))
    assert "is being deleted" in kvmha(cluster, "n1", "guest add /run/half.xml --stopped --override", 2).err
    kvmha(cluster, "n1", "guest add /run/old.xml --stopped --override")
    try:
        assert read_disks(cluster)["old"].unused_since == 0
    finally:
        kvmha(cluster, "n1", "guest remove old --confirm old")
    assert "old-vda: unused, kept until" in kvmha(cluster, "n1", "pool prune").out
    assert files(folder) == {"old"}


@pytest.mark.slow
def test_a_server_that_hangs_holds_up_neither_the_list_nor_the_status(cluster, folder, tmp_path_factory):
    with shared_folder.gluster_folder(tmp_path_factory.mktemp("server")) as served, contextlib.ExitStack() as stack:
        shared_folder.share(served, cluster.lab.leader("n2"), "/srv/hung")
        stack.callback(cluster.run, "n2", "sh", "-c", "umount --lazy --no-canonicalize /srv/hung; rmdir /srv/hung")
        cluster.run("n2", "tee", "--append", DESCRIPTION, given="  - {name: hung, folder: /srv/hung}\n")
        kvmha(cluster, "n2", "pool list")
        server = int(subprocess.check_output(["pgrep", "--parent", str(os.getpid()), "--exact", "glusterfsd"]))
        os.kill(server, signal.SIGSTOP)
        stack.callback(os.kill, server, signal.SIGCONT)
        nas, hung = json.loads(kvmha(cluster, "n2", "pool list --json", 1).out)
        assert (nas["level"], hung["level"]) == ("well", "unknown")
        begun = time.monotonic()
        assert "hung: /srv/hung: it did not answer" in kvmha(cluster, "n2", "status --json", 1).out
        note_time("the status", time.monotonic() - begun, 15)
