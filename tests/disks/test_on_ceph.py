"""The commands on a pool of a real Ceph."""

from __future__ import annotations

import json
import uuid

import pytest

from kvmha.actions.pools import disk_users
from kvmha.actions.pools.rbd_storage import RbdStorage
from kvmha.cluster.description import stored_description
from kvmha.features.guests import create
from kvmha.policy.disks.pools import READY
from kvmha.tools.pacemaker import cib
from tests import private_libvirt
from tests.backups import ceph_pool
from tests.disks.keeper import MIB, POOLS, disk_xml
from tests.private_ceph import start_manager
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import DESCRIPTION

pytestmark = [
    pytest.mark.slow,
    pytest.mark.covers("kvmha/actions/command_frame/", "kvmha/actions/pools/", "kvmha/features/guests/"),
]


@pytest.fixture
def images(node, vm7, monkeypatch):
    """A function that lists the images of the pool ceph."""
    if node.which("ceph-mgr") is None or node.which("ceph-osd") is None:
        pytest.skip("needs ceph-mgr and ceph-osd")
    stored_description.write(vm7.pacemaker.root, f"{DESCRIPTION}{POOLS}  - {{name: ceph, rbd: vms, user: kvmha}}\n")
    # n2 is always away, and then the first disk of Ceph is refused, and none is pruned.
    locate = RbdStorage.locate
    monkeypatch.setattr(
        RbdStorage, "locate", lambda self, disk, _others, live: locate(self, disk, [disk.replace(state=READY)], live)
    )
    monkeypatch.setattr(
        disk_users.FIND_USERS,
        "call",
        lambda access, *_args, **_more: disk_users.find_users(access.host, cib.query_document(access.host)),
    )
    with ceph_pool.ceph_of(node):
        start_manager(ceph_pool.CEPH)
        yield lambda: vm7.sh("rbd --id kvmha list vms").split()
        vm7.sh("virsh -q destroy vm7 || true")


@pytest.mark.timeout(900)
def test_disks_of_a_running_guest_come_grow_move_and_go(vm7, images, monkeypatch):
    pid = vm7.add().pid
    for line in ("add vm7 16M pool=ceph", "grow vm7 vdb +16M", "move vm7 vda ceph", "move vm7 vda one"):
        vm7.write("vda")
        vm7.kvmha(f"disk {line}")
        vm7.write("vda"), vm7.write("vdb")
        vm7.check_failover()
        assert vm7.monitor() == ""
    assert [(row["target"], row["size"], row["pool"], row["state"]) for row in vm7.listed()] == [
        ("vda", 64 * MIB, "one", "in use"), ("vdb", 32 * MIB, "ceph", "in use"), ("", 64 * MIB, "ceph", "unused"),
    ]  # fmt: skip
    assert (vm7.pid, vm7.is_paused) == (pid, False)

    vm7.sh("qemu-img create -q -f qcow2 cloud.qcow2 8M; qemu-io -c 'write -q -P 7 1M 1M' cloud.qcow2")
    machine = private_libvirt.DOMAIN.format(name="db1", uuid=uuid.uuid4(), disks=disk_xml("none.img"))
    monkeypatch.setattr(create, "_refuse_missing_programs", lambda *_args: None)
    monkeypatch.setattr(create, "_make_machine", lambda *_args, **_more: machine)
    fields = f"memory=128 vcpu=1 disk=16M pool=ceph network=none image={FOLDER}/cloud.qcow2"
    vm7.kvmha(f"guest create db1 --stopped --override {fields}")
    vm7.sh("qemu-img compare cloud.qcow2 rbd:vms/db1-vda:id=kvmha")

    (ceph,) = (pool for pool in json.loads(vm7.node.kvmha(("pool", "list", "--json")).out) if pool["name"] == "ceph")
    assert (ceph["disks"], ceph["unused_disks"], ceph["size"] > 0) == (3, 1, True)
    vm7.kvmha("pool prune")
    assert images() == ["db1-vda", "vm7-vda", "vm7-vdb"]
    now = vm7.node.wall_clock
    monkeypatch.setattr(vm7.node, "wall_clock", lambda: now() + 8 * 86_400)
    vm7.kvmha("pool prune")
    assert images() == ["db1-vda", "vm7-vdb"]
    vm7.check_failover()
