"""Snapshots within a qcow2 image on a real cluster, from the node on which the guest does not run."""

from __future__ import annotations

import json

import pytest

from kvmha.lab.guest_service import RECORD, record
from tests.lab import small_guests
from tests.lab.guest_migration import GUEST, NODE, TARGET, begin_move, call, status
from tests.lab.new_guests import FOLDER, QUICK, kvmha, pool  # noqa: F401
from tests.lab.test_backup import CONFIG, DISK, STORAGE, writer  # noqa: F401

pytestmark = pytest.mark.covers("kvmha/actions/guest_data/", "kvmha/features/snapshots/")

IMAGE = f"{FOLDER}/new1.qcow2"


def create(cluster, node, guest):
    return json.loads(kvmha(cluster, node, "snapshot", "create", guest, "--json").out)["created"][0]["id"]


def test_a_guest_moves_with_its_snapshots_and_is_restored_there(cluster, pool):  # noqa: F811
    def listed(node):
        return [row["id"] for row in json.loads(kvmha(cluster, node, "snapshot", "list", "new1", "--json").out)]

    small_guests.make_image(cluster, "n1", IMAGE)
    (pool / "new1.xml").write_text(small_guests.definition("new1", IMAGE))
    kvmha(cluster, "n1", "guest", "add", f"{FOLDER}/new1.xml", QUICK, "prefers=n1")
    first = create(cluster, "n2", "new1")
    write = 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -P 7 4M 1M"'
    cluster.run("n1", "virsh", "qemu-monitor-command", "--hmp", "new1", write)
    second = create(cluster, "n1", "new1")
    # The lab's folder looks like a local one, from which no guest migrates live.
    kvmha(cluster, "n1", "migrate", "new1", "n2", "--cold")
    assert sorted(listed("n1")) == sorted([first, second])
    cluster.run("n2", "qemu-io", "-r", "-U", "-c", "read -P 7 4M 1M", IMAGE)
    kvmha(cluster, "n1", "snapshot", "remove", "new1", second)
    kvmha(cluster, "n2", "snapshot", "restore", "new1", "--confirm", "new1")
    cluster.run("n2", "qemu-io", "-r", "-U", "-c", "read -P 0 4M 1M", IMAGE)
    cluster.wait("new1 runs again", lambda: cluster.guest_nodes().get("new1"))
    (kept,) = set(listed("n3")) - {first}
    kvmha(cluster, "n2", "snapshot", "restore", "new1", kept, "--confirm", "new1")
    cluster.run("n2", "qemu-io", "-r", "-U", "-c", "read -P 7 4M 1M", IMAGE)
    cluster.wait("new1 runs once more", lambda: cluster.guest_nodes().get("new1"))
    assert first in listed("n3")


@pytest.mark.slow
def test_a_snapshot_has_all_that_the_guest_had_written_and_it_writes_on(cluster, writer, tmp_path):  # noqa: F811
    before = writer.written
    made = create(cluster, NODE, GUEST)
    begin_move(cluster, config=CONFIG, migrate_options="--unsafe")
    cluster.wait("the guest has moved", lambda: status(cluster, TARGET).startswith("running"), limit=60)
    assert call(cluster, "migrate_from", TARGET, config=CONFIG).rc == 0
    moved = writer.written
    cluster.wait("the guest writes on", lambda: writer.written > moved + 20)
    (snapshot,) = json.loads(cluster.run(TARGET, "qemu-img", "info", "-U", "--output=json", DISK).out)["snapshots"]
    assert made in snapshot["name"]
    cluster.run(TARGET, "qemu-img", "convert", "-U", "-l", snapshot["name"], DISK, f"{STORAGE}/then")
    then = (tmp_path / "then").read_bytes()
    has = [then[number * RECORD :][:RECORD] == record(number, "a") for number in (*range(1, before + 1), moved + 21)]
    assert has == [True] * before + [False]
