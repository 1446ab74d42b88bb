"""The pair with two pools of DRBD on thin volumes, named in a cluster.yaml that is applied."""

from __future__ import annotations

import contextlib
import hashlib
import re

from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks
from tests.lab.cluster_backups import STORE
from tests.lab.drbd.idle_pair import give_linux
from tests.lab.drbd.pair import CLONE
from tests.lab.root_logins import root_logins

DESCRIPTION = "/root/pools.yaml"

DISK_NAME = re.compile(r"-[sv]d[a-z]")

POOLS = """\
pools:
  - {name: fast, drbd: pools/fast, ports: 7800-7809}
  - {name: other, drbd: pools/other, ports: 7810-7819}
"""

CLONE_ROLE = ("crm_resource", "--resource", f"{CLONE}-clone", "--meta", "--set-parameter", "target-role", "-v")

UNIT = "lab-pools.service"

# The nodes have no disk to spare. The unit brings the file's pools back after a power cut.
MAKE = f"""\
set -e
cat > /etc/systemd/system/{UNIT} <<END
[Unit]
Before=pacemaker.service
[Service]
Type=oneshot
ExecStart=modprobe -a loop dm-thin-pool
ExecStart=sh -c 'losetup --find /var/tmp/pools.img && vgchange --activate y pools'
[Install]
WantedBy=multi-user.target
END
ln -sf ../{UNIT} /etc/systemd/system/multi-user.target.wants/
modprobe -a loop dm-thin-pool
echo 'activation {{ monitoring = 0 }}' > /etc/lvm/lvmlocal.conf
truncate --size 2G /var/tmp/pools.img
vgcreate pools "$(losetup --find --show /var/tmp/pools.img)"
lvcreate --type thin-pool --size 1G --name fast pools
lvcreate --type thin-pool --size 400M --name other pools
sync
"""

REMOVE = f"""\
set -e
vgremove --yes --force pools
losetup --detach "$(losetup --noheadings --output NAME --associated /var/tmp/pools.img)"
rm -f /var/tmp/pools.img /etc/lvm/lvmlocal.conf /etc/systemd/system/{UNIT} /etc/systemd/system/*.wants/{UNIT}
"""

AGE = """\
from kvmha.host import Host
from kvmha.policy.disks.pools import KEPT_S
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks
def edit(root):
    for disk in pool_disks.read(cib.read_records(root)).values():
        if disk.unused_since:
            pool_disks.write(root, disk.replace(unused_since=disk.unused_since - KEPT_S, made_at=1))
cib.apply_edit(Host(), edit)
"""


def on_all(pair, script):
    """Run a script on all nodes with replicas at one time."""
    calls = [lambda node=node: pair.run(node, "sh", "-c", script, timeout=600) for node in pair.nodes]
    results = pair.host.call_in_parallel(calls, what="a script", timeout=660)
    assert not [result for result in results if isinstance(result, Exception)]
    return [result.out for result in results]


def make_pools(pair):
    """Make the thin pools, and tell the cluster of them."""
    on_all(pair, MAKE)
    text = pair.run(pair.nodes[0], "cat", "/root/kvmha-cluster/cluster.yaml").out
    replicas = f", nodes: [{', '.join(pair.nodes)}], diskless: [{', '.join(pair.members[2:])}]}}"
    text += POOLS.replace("}", replicas) if pair.members[2:] else POOLS
    for node in pair.nodes:
        pair.lab.write_file(node, DESCRIPTION, text)
    pair.run(pair.nodes[0], "kvmha", "cluster", "apply", DESCRIPTION, "--keep-host-files", timeout=900)


def give_pools(pair):
    """Make the pools, and have all else rest: a node has one slow processor."""
    for guest in pair.plan.guests:
        pair.guest("Stopped", guest.name)
    make_pools(pair)
    pair.run(pair.nodes[0], *CLONE_ROLE, "Stopped")


@contextlib.contextmanager
def with_pools(pair):
    """Give the pair pools for as long as the context lasts. All else rests."""
    give_linux(pair)
    with root_logins(pair.lab, pair.members):
        give_pools(pair)
        yield pair
    on_all(pair, REMOVE)
    pair.run(pair.nodes[0], "/usr/bin/python3", "-c", STORE)
    pair.run(pair.nodes[0], *CLONE_ROLE, "Started")


def kvmha(pair, node, *words, ok=(0,)):
    return pair.run(node, "kvmha", *words, ok=ok, timeout=1500)


def list_disks(pair, node=None):
    """Return the records of the disks in pools, by name."""
    text = pair.run(node or pair.nodes[0], "cibadmin", "--query").out
    return pool_disks.read(cib.parse(text))


def list_volumes(pair):
    """Return for each node the thin volumes, with the percentage of each that has room in its pool."""
    script = "lvs --noheadings --options lv_name,data_percent --select segtype=thin pools"
    return [
        {line.split()[0]: float([*line.split(), 0][1]) for line in out.splitlines()} for out in on_all(pair, script)
    ]


def sums(pair, volume, mebibytes):
    """Return the SHA-256 of the beginning of a volume, if all nodes have the same."""
    script = f"dd if=/dev/pools/{volume} bs=1M count={mebibytes} iflag=direct status=none | sha256sum"
    (digest,) = {out.split()[0] for out in on_all(pair, script)}
    assert digest != hashlib.sha256().hexdigest()
    return digest


def age_unused_disks(pair):
    """Let the seven days of all unused disks be over."""
    pair.run(pair.nodes[0], "/usr/bin/python3", "-c", AGE)


def assert_nothing_is_left(pair):
    assert list_disks(pair) == {}
    assert list_volumes(pair) == [{}, {}]
    assert not DISK_NAME.search(pair.run(pair.nodes[0], "cibadmin", "--query", "--scope", "configuration").out)
    script = "ls /etc/drbd.d /var/lib/kvmha/drbd; drbdsetup events2 --now"
    assert not [out for out in on_all(pair, script) if DISK_NAME.search(out)]
