"""The disks below a host's DRBD resources."""

from __future__ import annotations

import json

from kvmha.cluster.state.replica_disks import gather_replica_disks
from kvmha.policy.hosts.host_facts import ReplicaDisk
from kvmha.tools.block import dmsetup, lvm, thin_pools
from tests.fakes import FakeHost

CONF = """\
resource a { on n1 { device minor 1; disk /dev/sda1; } on n2 { device minor 1; disk /dev/sdc; } }
resource b { on n1 { device minor 2; disk /dev/vg0/b; } on n2 { device minor 2; disk /dev/vg0/b; } }
resource c { on n2 { device minor 3; disk /dev/sda1; } on n3 { device minor 3; disk /dev/sda1; } }
"""

ROW = dict.fromkeys(lvm.COLUMNS.split(","), "") | {"vg_name": "vg0", "lv_size": "1", "lv_kernel_major": "253"}
ROWS = [
    ROW | {"lv_name": "pool", "segtype": "thin-pool", "lv_kernel_minor": "3", "chunk_size": "4194304"},
    ROW | {"lv_name": "b", "segtype": "thin", "pool_lv": "pool", "lv_kernel_minor": "4"},
]


def test_each_resource_of_this_host_has_the_sectors_and_chunks_of_its_own_disk():
    host = FakeHost()
    host.files = {
        "/proc/sys/kernel/hostname": b"n1.example\n", "/dev/sda1": b"", "/dev/vg0/b": b"",
        "/sys/class/block/sda1/partition": b"1\n", "/sys/class/block/sda/queue/logical_block_size": b"4096\n",
        "/sys/class/block/dm-4/queue/logical_block_size": b"512\n", "/sys/class/block/dm-4/dm/uuid": b"LVM-abc\n",
    }  # fmt: skip
    host.devices = {"/dev/sda1": (8, 1), "/dev/vg0/b": (253, 4)}
    host.links = dict.fromkeys(("/sys/dev/block/8:1", "/sys/class/block/sda1"), "../../block/sda/sda1")
    host.links["/sys/dev/block/253:4"] = "../../block/dm-4"
    host.commands = dict.fromkeys((lvm.LIST_ARGV, thin_pools.LAYOUTS_ARGV), json.dumps({"report": [{"lv": ROWS}]}))
    host.commands["drbdadm", "sh-ll-dev", "a"] = "/dev/sda1\n"
    host.commands["cat", "/sys/dev/block/253:3/queue/logical_block_size"] = "512\n"
    host.commands[dmsetup.THIN_POOLS_ARGV] = "vg0-pool-tpool: 0 8192 thin-pool 1 9/99 0/1 - rw discard_passdown\n"
    assert gather_replica_disks(host, CONF) == (
        ReplicaDisk(resource="a", sector_size=4096),
        ReplicaDisk(resource="b", sector_size=512, thin_pool="vg0/pool", chunk_size=4 << 20),
    )
