"""A disk of 5 TiB on real DRBD and thin pools with large chunks: what its maps tell, and what a power cut leaves.

A bare lab with kvmha's package will do. The product's functions run in the nodes, without a cluster.
"""

from __future__ import annotations

import json

import pytest

from kvmha.policy.backups import byte_ranges
from kvmha.policy.values.units import MIB, TIB
from kvmha.tools.block import thin_pools
from kvmha.tools.drbd import commands
from tests.lab.drbd import pool_pair
from tests.lab.drbd.test_full_pool import as_host
from tests.lab.drbd.test_played_tools import CLEAN_UP, PREPARE, LabCaller, idle_pair
from tests.large_disks import MARK, PLACES, SIZE, make_marks

__all__ = ["idle_pair"]

pytestmark = [
    pytest.mark.slow(rare="the answers change only with the versions of DRBD, LVM and QEMU"),
    pytest.mark.covers("kvmha/actions/pools/"),
]

CHUNK = MIB
POOL = "pools/large"
DEVICE = "/dev/drbd100"

MAKE = f"lvcreate --type thin-pool --size 520M --chunksize {CHUNK}b --zero y --name large pools\n"

IN_NODE = f"""\
import json, os
from kvmha.actions.pools import used_parts
from kvmha.actions.pools.drbd_node import DrbdNode
from kvmha.host import Host
from kvmha.policy.disks.pools import PoolDisk
from kvmha.storage import copier, layers
from kvmha.tools.block import lvm
from kvmha.tools.qemu import qemu_nbd
host = Host()
disk = PoolDisk(name="c1", id="1", pool="large", kind="drbd", size=0, guest="", target="", place="{POOL}", minor=100)
node = DrbdNode("", host, "{POOL}")

def write(path, marks):
    with layers.reach(host, layers.plain_disk(host, path), write=True) as access:
        with qemu_nbd.open_image(host, access) as image:
            for place, byte in marks.items():
                image.write_if_other(bytes([byte]) * {MARK}, place)

def read(path, parts):
    fd = os.open(path, os.O_RDONLY)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    places = (place for start, length in parts for place in range(start, start + length, {MARK}))
    return [(place, max(block)) for place in places if (block := os.pread(fd, {MARK}, place)) != bytes({MARK})]

def compare(older, newer):
    volumes = {{each.name: each for each in lvm.query_thin_volumes(host)}}
    return lvm.query_delta(host, volumes[older], volumes[newer], {SIZE}).changed

def copy(path, target):
    parts = used_parts.query_here(host, path, {SIZE})
    with layers.reach(host, layers.plain_disk(host, path), write=False) as source:
        into = copier.DiskImage(path=target, image_format="raw")
        copier.copy_parts(host, source, into, parts, on_progress=lambda *_: None, bandwidth_mib_s=0, remote=None)

def die_with_snapshot():
    with lvm._metadata_snapshot(host, next(each.pool for each in lvm.query_thin_volumes(host))):
        print("null", flush=True)
        os._exit(0)
"""


class Nodes(LabCaller):
    def call(self, node, expression):
        """Return the value of an expression of IN_NODE."""
        script = f"{IN_NODE}\nprint(json.dumps({expression}))"
        return json.loads(self.pair.run(node, "python3", "-c", script, timeout=600).out)

    def read_marks(self, node, volume):
        """Return all that a volume has, by its map."""
        path = f"/dev/pools/{volume}"
        return dict(self.call(node, f"read('{path}', used_parts.query_here(host, '{path}', {SIZE}))"))

    def sh(self, node, script):
        return self.pair.run(node, "sh", "-ec", script, timeout=600).out

    def count_chunks(self, node):
        return thin_pools.query_spaces(as_host(self.pair, node), [POOL])[POOL].data.used


@pytest.fixture
def nodes(idle_pair):
    pool_pair.on_all(idle_pair, PREPARE + pool_pair.MAKE + MAKE)
    yield Nodes(idle_pair)
    pool_pair.on_all(idle_pair, CLEAN_UP + pool_pair.REMOVE)


def test_a_disk_that_grew_to_5_tib_has_its_marks_in_maps_clones_and_copies(nodes):
    for node in ("n1", "n2"):
        nodes.call(node, f"node.make_volumes(disk, {TIB // 2})")
        assert not nodes.configure(node, "c1", 100, 7800)
        nodes.sh(node, "sed -i 's/c1-md/c1.meta/' /etc/drbd.d/c1.res")
        nodes.call(node, "(node.create_metadata(disk), node.bring_up(disk))")
    nodes.settle()
    nodes.pair.run("n1", *commands.clear_bitmap_argv("c1"))
    nodes.sh("n1", "drbdadm primary c1")
    for node in ("n1", "n2"):
        nodes.call(node, f"node.make_volumes(disk, {SIZE})")
    nodes.pair.run("n1", *commands.resize_argv("c1"), timeout=900)
    nodes.settle()
    assert [line.split()[2:4] + line.split()[-3:-2] for line in nodes.state()] == [
        ["UpToDate", f"{SIZE >> 10}K", "0K"]
    ] * 2

    first = make_marks(1)
    nodes.call("n1", f"write('{DEVICE}', {first})")
    parts = nodes.call("n1", f"used_parts.query_here(host, '{DEVICE}', {SIZE})")
    assert tuple(map(tuple, parts)) == byte_ranges.widen([(place, MARK) for place in PLACES], CHUNK)

    nodes.call("n2", "lvm.create_clone(host, 'pools/c1', 'pools/clone', [])")
    later = make_marks(101, (TIB, 2 * TIB - MARK, 4 * TIB, 4 * TIB + TIB // 2))
    nodes.call("n1", f"write('{DEVICE}', {later})")
    changed = nodes.call("n2", "compare('pools/clone', 'pools/c1')")
    assert tuple(map(tuple, changed)) == byte_ranges.widen([(place, MARK) for place in later], CHUNK)
    assert nodes.read_marks("n2", "clone") == first
    assert nodes.read_marks("n2", "c1") == first | later

    nodes.call("n1", f"lvm.create_thin_volume(host, '{POOL}', 'pools/copy', {SIZE}, [])")
    nodes.call("n1", f"copy('{DEVICE}', '/dev/pools/copy')")
    assert nodes.read_marks("n1", "copy") == first | later

    nodes.sh("n1", f"lvchange --zero n {POOL}")
    assert "does not zero" in nodes.call("n1", f"layers.find_zeroing_error(host, '{DEVICE}')")
    nodes.pair.run("n1", *thin_pools.zeroing_argv(POOL))
    assert not nodes.call("n1", f"layers.find_zeroing_error(host, '{DEVICE}')")


def test_a_write_uncovers_old_data_until_the_pool_zeroes_again(nodes):
    nodes.call("n1", f"[lvm.create_thin_volume(host, 'pools/other', name, {SIZE}, []) for name in ('old', 'new')]")
    nodes.sh("n1", "yes | dd of=/dev/pools/old bs=1M count=400 iflag=fullblock oflag=direct")
    nodes.sh("n1", "lvremove --yes pools/old; lvchange --zero n pools/other")
    nodes.sh("n1", f"echo part | dd of=/dev/pools/new bs={MARK} seek={4 * TIB // MARK} conv=sync oflag=direct")
    uncovered = nodes.read_marks("n1", "new")
    assert uncovered[4 * TIB + MARK] == ord("y")
    refused = nodes.run("n1", "python3", "-c", f"{IN_NODE}\nwrite('/dev/pools/new', {{{2 * TIB}: 1}})")
    assert "pools/other does not zero its blocks" in refused.err

    nodes.pair.run("n1", *thin_pools.zeroing_argv("pools/other"))
    nodes.call("n1", f"write('/dev/pools/new', {{{2 * TIB}: 1}})")
    assert nodes.read_marks("n1", "new") == uncovered | {2 * TIB: 1}


def test_a_metadata_snapshot_outlasts_a_power_cut_and_keeps_blocks_until_it_is_released(nodes):
    marks = make_marks(1)
    nodes.call("n1", f"[lvm.create_thin_volume(host, '{POOL}', name, {SIZE}, []) for name in ('kept', 'gone')]")
    nodes.call("n1", f"[write(f'/dev/pools/{{name}}', {marks}) for name in ('kept', 'gone')]")
    used = nodes.count_chunks("n1")
    nodes.call("n1", "die_with_snapshot()")
    nodes.switch("n1", "off")
    nodes.switch("n1", "on")
    nodes.pair.run("n1", "systemctl", "is-system-running", "--wait", ok=None)
    nodes.sh("n1", "lvremove --yes pools/gone")
    assert nodes.count_chunks("n1") == used
    assert nodes.call("n1", "(lvm.query_foreign_snapshots(host), lvm.release_metadata_snapshots(host))") == [[], [POOL]]
    assert nodes.count_chunks("n1") == used // 2
    assert nodes.read_marks("n1", "kept") == marks

    message = "dmsetup message /dev/mapper/pools-large-tpool 0"
    nodes.sh("n1", f"{message} reserve_metadata_snap")
    assert nodes.call("n1", "(lvm.release_metadata_snapshots(host), lvm.query_foreign_snapshots(host))") == [[], [POOL]]
    nodes.sh("n1", f"{message} release_metadata_snap")
