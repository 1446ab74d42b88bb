"""A thin pool that fills up on both nodes under a guest, and the ways back of docs/troubleshooting.md."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.host import Host
from kvmha.policy.disks.thin_layout import ThinLayout
from kvmha.tools.block import thin_pools
from tests.lab.drbd.pair import Pair
from tests.lab.drbd.pool_pair import kvmha, on_all, with_pools
from tests.lab.drbd.recorder import DISKS, RECORDER, add_recorder, find_qemus, wait_for_records
from tests.lab.drbd.test_pools import remove_with_disks

pytestmark = [
    pytest.mark.slow(rare="a thin pool that is full, for longer than the kernel's 60 s"),
    pytest.mark.covers("kvmha/actions/pools/", "kvmha/features/reconcile/"),
]

POOL = "pools/other"
DISK = DISKS[1]
UNUSED = "shop-vdc"

WATCH = "systemctl start kvmha-watch.service"

# Takes chunks until $left are free. Below 0 it goes on in the background, and waits for room.
FILL = """\
set -e
volume=filler$(date +%s)
lvcreate --quiet --thin --virtualsize 500M --name $volume --addtag filler pools/other
set -- $(dmsetup status --noflush pools-other-tpool | tr / ' ')
write="dd if=/dev/zero of=/dev/pools/$volume bs=1M count=$((($8 - $7 - left) * 65536)) iflag=count_bytes oflag=direct"
if [ $left -ge 0 ]; then $write; else systemd-run --quiet --collect $write; fi
"""


@pytest.fixture(scope="module")
def recording(uml_lab):
    with with_pools(Pair(uml_lab, Host())) as pair, uml_lab.without_timer("kvmha-watch.timer"):
        add_recorder(pair)
        yield pair
        on_all(pair, f"lvremove --yes @filler; echo {thin_pools.DEFAULT_TIMEOUT} > {thin_pools.NO_SPACE_TIMEOUT}")
        remove_with_disks(pair, RECORDER)


def fill(pair, *, left):
    on_all(pair, f"left={left}\n{FILL}")


def as_host(pair, node):
    return SimpleNamespace(run=lambda *argv, timeout: pair.run(node, *argv))


def is_full(pair):
    return all(thin_pools.query_spaces(as_host(pair, node), [POOL])[POOL].is_full for node in pair.nodes)


def count_diskless(pair):
    return sum("disk:Diskless" in pair.ask(node, "drbdsetup", "events2", "--now", DISK) for node in pair.nodes)


def assert_whole(pair):
    pair.wait("the replicas are in step", lambda: all(map(pair.is_in_step, DISKS)))
    kvmha(pair, pair.nodes[0], "drbd", "verify", DISK)


def test_a_guest_pauses_then_waits_and_goes_on_with_all_its_records(recording):
    pair = recording
    first = recording.nodes[0]
    assert thin_pools.query_layouts(as_host(pair, first), "pools")[POOL] == ThinLayout(
        chunk_size=65536, sector_size=512
    )
    for line in ("guest stop shop", "disk add shop 32M pool=other", "disk remove shop vdc", "guest start shop"):
        kvmha(pair, first, *line.split())
    on_all(pair, f"dd if=/dev/zero of=/dev/pools/{UNUSED} bs=1M count=32 oflag=direct")
    boot = wait_for_records(pair)
    qemus = find_qemus(pair)
    leaders = list(map(pair.lab.leader, pair.nodes))
    (node,) = qemus

    def read_state():
        return pair.run(node, "virsh", "domstate", RECORDER).out.strip()

    def pause():
        for left in (250, 40):
            fill(pair, left=left)
            pair.run(node, *WATCH.split(), timeout=300)
        assert read_state() == "paused"

    pause()
    said = f"the thin pool {POOL} is nearly full"
    pair.wait("status names the pool", lambda: said in kvmha(pair, node, "status", "--json", ok=None).out)
    on_all(pair, f"lvextend --size +24M {POOL} && {WATCH}")
    assert (read_state(), wait_for_records(pair)) == ("running", boot)

    # Between two looks. The guest needs a new chunk every minute.
    fill(pair, left=-16)
    pair.wait("the pools are full", lambda: is_full(pair))
    pair.wait("the guest waits", lambda: "stands still" in kvmha(pair, node, "status", "--json", ok=None).out)
    on_all(pair, f"{WATCH} && sleep 70")
    assert count_diskless(pair) == 0
    kvmha(pair, node, "pool", "prune", UNUSED, "--now", "--confirm", UNUSED)
    assert wait_for_records(pair, [node]) == boot
    assert_whole(pair)
    assert (wait_for_records(pair), find_qemus(pair), list(map(pair.lab.leader, pair.nodes))) == (boot, qemus, leaders)


def test_replicas_that_have_detached_come_back(recording):
    pair = recording
    first = recording.nodes[0]
    on_all(pair, f"echo 1 > {thin_pools.NO_SPACE_TIMEOUT}")
    fill(pair, left=-16)
    pair.wait("a replica has detached", lambda: count_diskless(pair))
    on_all(pair, f"lvextend --size +64M {POOL}")
    kvmha(pair, first, "guest", "stop", RECORDER)
    pair.run(first, "crm_resource", "--restart", "--resource", f"drbd-{DISK}-clone", timeout=900)
    pair.run(first, "crm_resource", "--cleanup", "--resource", f"drbd-{DISK}-clone", timeout=300)
    kvmha(pair, first, "drbd", "sync", DISK)
    kvmha(pair, first, "guest", "start", RECORDER)
    assert wait_for_records(pair)
    assert_whole(pair)
