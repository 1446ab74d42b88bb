"""The pair with its DRBD on thin volumes, and with backups to a repository on one of its nodes."""

from __future__ import annotations

import contextlib
import json
import re

from kvmha.lab.uml_cluster_setup import CREATE_REPLICA, DISK, WAIT_CONNECTED
from tests.lab.cluster_backups import backups_of
from tests.lab.drbd.idle_pair import give_linux
from tests.lab.drbd.pair import CLONE, GUEST, NFS_GUEST, RESOURCE
from tests.lab.drbd.test_story import boot_of
from tests.lab.drbd.writer import say
from tests.lab.root_logins import root_logins

VOLUME = "/dev/vg/web1"
REPOSITORY = "/srv/kvmha-test"

SIZE = (128 * 1024 - 40) * 1024
"""The volume without DRBD's metadata."""

UNIT = "thin-pool.service"

# The lab's own disk stays as it is, for the tests that follow. The unit brings the pool back after a power cut.
MAKE = f"""\
set -e
cat > /etc/systemd/system/{UNIT} <<END
[Unit]
Before=pacemaker.service
[Service]
Type=oneshot
ExecStart=modprobe -a loop dm-thin-pool fuse
ExecStart=sh -c 'losetup --find /var/tmp/thin.img && vgchange --activate y vg'
[Install]
WantedBy=multi-user.target
END
systemctl --quiet enable {UNIT}
modprobe -a loop dm-thin-pool fuse
echo 'activation {{ monitoring = 0 }}' > /etc/lvm/lvmlocal.conf
truncate --size 300M /var/tmp/thin.img
vgcreate vg "$(losetup --find --show /var/tmp/thin.img)"
lvcreate --thin --size 200M --virtualsize 128M --name web1 vg/pool
sed -i 's,{DISK},{VOLUME},' /etc/drbd.d/{RESOURCE}.res
"""

REMOVE = f"""\
set -e
sed -i 's,{VOLUME},{DISK},' /etc/drbd.d/{RESOURCE}.res
vgremove --yes --force vg
losetup --detach-all
systemctl --quiet disable {UNIT}
rm -rf /var/tmp/thin.img /etc/lvm/lvmlocal.conf /etc/systemd/system/{UNIT} {REPOSITORY}
"""


@contextlib.contextmanager
def on_thin_volumes(pair, snapshots="every: 5m, keep: 2"):
    """Have the guest run on an empty thin volume for as long as the context lasts, with that section."""
    first = pair.nodes[0]
    give_linux(pair)
    # A second guest on the node's one processor would double the time of every boot.
    if pair.places(NFS_GUEST):
        pair.guest("Stopped", NFS_GUEST)
    with without_drbd(pair):
        for node in pair.nodes:
            pair.run(node, "sh", "-c", MAKE + CREATE_REPLICA, "test", RESOURCE, timeout=300)
        pair.run(first, "sh", "-c", WAIT_CONNECTED, "test", RESOURCE)
        pair.run(first, "drbdadm", "new-current-uuid", "--clear-bitmap", f"{RESOURCE}/0")
        for node in pair.nodes:
            pair.run(node, "drbdadm", "down", RESOURCE)
    settings = {"repository": f"sftp:root@{first}:{REPOSITORY}", "snapshots": snapshots}
    try:
        with root_logins(pair.lab, pair.nodes), backups_of(pair, GUEST, first, **settings):
            pair.run(first, "sh", "-c", "cat /root/.ssh/id_ed25519.pub >> /root/.ssh/authorized_keys")
            pair.guest("Started")
            for node in pair.nodes:
                pair.run(node, "sync")
            yield pair
    finally:
        with without_drbd(pair):
            for node in pair.nodes:
                pair.run(node, "sh", "-c", REMOVE, timeout=300)


@contextlib.contextmanager
def without_drbd(pair):
    role = ("crm_resource", "--resource", f"{CLONE}-clone", "--meta", "--set-parameter", "target-role", "-v")
    pair.guest("Stopped")
    pair.run(pair.nodes[0], *role, "Stopped")
    pair.wait("DRBD is down", lambda: not pair.places(CLONE))
    pair.settled()
    yield
    pair.run(pair.nodes[0], *role, "Started")
    pair.wait("the pair is well", pair.is_well)


def kvmha(pair, node, *words, ok=(0,)):
    return pair.run(node, "kvmha", *words, ok=ok, timeout=900)


def write(pair, word, *mebibytes):
    pair.wait("the guest answers", lambda: boot_of(pair))
    for place in mebibytes:
        assert say(pair, "write", str(place * 2048), word) == f"wrote {place * 2048}"


def sha256(pair, node, path=VOLUME):
    script = f"dd if={path} bs=4M count={SIZE} iflag=direct,count_bytes | sha256sum"
    done = pair.run(node, "sh", "-c", script)
    assert f"\n{SIZE} bytes" in done.err
    return done.out


def listed(pair, kind):
    snapshots = json.loads(kvmha(pair, pair.nodes[0], "snapshot", "list", GUEST, "--json").out)
    return [snapshot for snapshot in snapshots if snapshot["kind"] == kind]


def back_up(pair):
    """Make a backup; return how many pieces of 4 MiB were read, and the node that read them."""
    home, _ = pair.sides()
    kvmha(pair, home, "backup", "run", GUEST)
    journal = pair.run(home, "journalctl", "--quiet", "--output=cat", "KVMHA_EVENT=backup").out
    read, node = re.findall(r"backed up: (\d+) MiB read, .* by (\w+)", journal)[-1]
    print(journal)
    return int(read) // 4, node


def restore_backup(pair):
    pair.run(pair.nodes[0], "rm", "-rf", "/var/tmp/restored")
    kvmha(pair, pair.nodes[0], "backup", "restore", GUEST, "--as", "/var/tmp/restored")
    return "/var/tmp/restored/vda.img"
