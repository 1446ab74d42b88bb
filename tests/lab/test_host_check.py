"""kvmha host check on a real cluster: nothing is wrong with its nodes, and what is broken on purpose is found."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests import silent_file_system
from tests.lab.story_lab import note_time

pytestmark = pytest.mark.covers("kvmha/cluster/check/", "kvmha/cluster/state/")

OF_THE_MACHINE = {"stalls", "steal"}
"""Rules about what all nodes share with the machine that the lab is on; it may well be busy."""

LOST = "/srv/lost"
UNIT = "lost-storage"
PROGRAM = "/root/silent_file_system.py"

DISK = (
    f'<devices><disk type="file" device="disk"><driver name="qemu" type="raw"/><source file="{LOST}/web1.img"/>'
    '<target dev="vdz" bus="virtio"/></disk>'
)


def check(cluster, node, *arguments, timeout=120):
    """Check a node, and return the report without what is true of the machine below the lab."""
    done = cluster.run(node, "kvmha", "host", "check", "--json", *arguments, ok=(0, 1), timeout=timeout)
    report = json.loads(done.out)
    assert done.rc == (1 if report["errors"] else 0)
    report["findings"] = [each for each in report["findings"] if each["rule"] not in OF_THE_MACHINE]
    return report


def test_nothing_is_wrong_with_the_nodes_and_a_smaller_mtu_on_the_way_is_found(cluster):
    others = ("--via", ",".join(cluster.nodes[1:]))
    healthy = check(cluster, "n1", *others)
    cluster.run("n2", "ip", "link", "set", "eth1", "mtu", "1400")
    try:
        broken = check(cluster, "n1", *others)
    finally:
        cluster.run("n2", "ip", "link", "set", "eth1", "mtu", "1500")
    assert healthy["findings"] == []
    assert {each["said"] for each in healthy["unknown"]} == {"write latency not measured: add --measure"}
    found = {(each["rule"], subject) for each in broken["findings"] for subject in each["subjects"]}
    assert found == {("path-mtu", "n1"), ("path-mtu", "n3")}
    assert "eth1: packets of 1500 bytes do not reach" in broken["findings"][0]["chain"]


@pytest.fixture
def lost_disk(cluster):
    """A guest with a disk on n2 whose server does not answer; it runs elsewhere."""
    definition = f"/etc/kvmha/guests/{cluster.guests[0]}.xml"
    cluster.lab.write_file("n2", PROGRAM, Path(silent_file_system.__file__).read_text())
    cluster.run("n2", "systemd-run", f"--unit={UNIT}", "python3", PROGRAM, LOST)
    try:
        cluster.wait("the file system is mounted", lambda: LOST in cluster.run("n2", "cat", "/proc/mounts").out, 30)
        cluster.run("n2", "sed", "-i.kept", f"s|<devices>|{DISK}|", definition)
        yield definition
    finally:
        cluster.run("n2", "sh", "-c", f"[ ! -e {definition}.kept ] || mv {definition}.kept {definition}")
        cluster.run("n2", "sh", "-c", f"systemctl kill --signal=KILL {UNIT}; umount --lazy {LOST}", ok=None)


@pytest.mark.slow(rare="a file server that does not answer")
def test_storage_whose_server_is_away_does_not_hold_up_the_check(cluster, lost_disk):
    begun = cluster.host.now()
    report = check(cluster, "n2")
    note_time("the check", cluster.host.now() - begun, 30)
    said = [each["said"] for each in report["unknown"] if each["subject"] == cluster.guests[0]]
    assert said == ["n2: vdz: nas:/vm (fuse.glusterfs): time-outs not known: fuse.glusterfs"]
