"""Drills that need DRBD, or a kernel of the node's own, run on one of the pair as an administrator does."""

from __future__ import annotations

import pytest

from kvmha.lab.plan import VAGRANT
from kvmha.store.files import DRILL_UNDER_WAY
from tests.lab.drbd.conftest import MODULES
from tests.lab.drbd.drills import DATA, check_whole, drill, logged_in, open_gates
from tests.lab.drbd.pair import GUEST
from tests.lab.drbd.test_story import boot_of
from tests.lab.drbd.writer import Customer, Writer, checksum, say
from tests.places import FAULT_STATES

pytestmark = pytest.mark.covers("kvmha/features/drill/")

__all__ = ["drill", "logged_in"]

ONLY_8_4 = pytest.mark.skipif(bool(MODULES), reason="the drill split-brain refuses DRBD 9")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "more"),
    [
        pytest.param("drbd-cut", (), id="drbd-cut"),
        pytest.param("disk-error", ("--path", DATA), id="disk-error"),
        pytest.param("link-delay", (), id="link-delay"),
        pytest.param("split-brain", (), id="split-brain", marks=[pytest.mark.machine, ONLY_8_4]),
    ],
)
def test_what_only_the_other_side_should_notice_disturbs_no_writer(pair, drill, name, more):
    here, there = pair.sides()
    writer = Writer(pair, here, f"{name}{pair.host.now():.0f}")
    try:
        writer.write_at_least(50)
        check_whole(pair, drill(pair, here, there, name, *more))
        writer.write_at_least(50)
        writer.stop()
        assert checksum(pair, here, writer.safe) == writer.expected()
        told = pair.run(here, "journalctl", "--dmesg", "--boot", "--no-pager").out
        assert name != "split-brain" or "Split-Brain detected" in told
    finally:
        writer.close()


@pytest.mark.slow
def test_a_guest_that_migrates_away_from_a_failed_disk_breaks_no_invariant(guests_pair, drill):
    pair = guests_pair
    (home,) = pair.places(GUEST)
    runner = next(node for node in pair.nodes if node != home)
    boot = pair.wait("the guest answers", lambda: boot_of(pair))
    customer = Customer(pair, f"drill{pair.host.now():.0f}")
    try:
        customer.write_at_least(20)
        check_whole(pair, drill(pair, runner, home, "disk-error", "--path", DATA))
        assert pair.settled()[GUEST] == (runner,)
        assert boot_of(pair) == boot, "the guest was restarted, not moved"
    finally:
        customer.stop()


@pytest.mark.slow
@ONLY_8_4
def test_a_copy_whose_node_boots_before_it_gives_way_does_so_when_it_is_back(pair, logged_in):
    here, there = pair.sides()
    words = ("split-brain", "--node", there, "--destructive", "--confirm", there)
    open_gates(pair)
    pair.run(here, "systemd-run", "--quiet", "--collect", "kvmha", "drill", "run", *words)
    pair.wait("the two have parted", lambda: pair.replica(here).connection == "StandAlone")
    pair.lab.power(there, "off")
    pair.back(there)
    pair.wait("the pair is well again", pair.is_well)
    assert pair.primaries() == (here,)
    left = f"ls {' '.join(FAULT_STATES)} {DRILL_UNDER_WAY.path}"
    for node in pair.nodes:
        pair.wait(f"{node} is in no drill", lambda node=node: not pair.ask(node, "sh", "-c", left))


SERVE_NFS = """\
set -e
mkdir -p /root/nfs /srv/nfs /var/lib/nfs
base64 -d | tar -x -C /root/nfs
touch /etc/exports /var/lib/nfs/etab /var/lib/nfs/rmtab
modprobe nfsd
mountpoint -q /srv/nfs || mount -t tmpfs -o size=16m tmpfs /srv/nfs
mountpoint -q /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
for time in lease grace; do echo 10 >/proc/fs/nfsd/nfsv4${time}time; done
cd /root/nfs/usr/sbin
./exportfs -o rw,no_root_squash,insecure,no_subtree_check,fsid=0 '*:/srv/nfs'
./rpc.mountd -N 3
./rpc.nfsd -N 3 2
"""
USE_NFS = """\
set -e
modprobe nfsv4
mkdir -p /mnt/nfs
mount -i -t nfs4 -o "vers=4.2,addr=$1,clientaddr=$2" "$1:/" /mnt/nfs
"""
WRITE_TO_NFS = """\
for number in $(seq 100000); do
    echo "$number $(date +%s.%N)" >>/mnt/nfs/written
    sync /mnt/nfs/written
    sleep 0.2
done
"""
UNIT = "nfs-writer"


@pytest.fixture
def written_by_nfs(pair, tmp_path):
    """Something writes to a file that the one node has from the other by NFS, as a guest's disk would be."""
    here, there = pair.sides()
    host = pair.host
    fetched = host.run("env", "-C", str(tmp_path), "apt-get", "download", "nfs-kernel-server", timeout=120, ok=None)
    packages = [str(path) for path in tmp_path.glob("nfs-kernel-server_*.deb")]
    if not packages:
        pytest.skip(f"not fetched: nfs-kernel-server: {fetched.err.strip()[-200:]}")
    host.run("dpkg-deb", "--extract", packages[0], str(tmp_path / "nfs"), timeout=60)
    programs = host.run("sh", "-c", 'tar -c -C "$1" usr/sbin | base64 -w 0', "pack", str(tmp_path / "nfs"), timeout=60)
    addresses = {node.name: node.addresses[0] for node in pair.plan.nodes}
    try:
        pair.run(here, "sh", "-c", SERVE_NFS, given=programs.out)
        pair.run(there, "sh", "-c", USE_NFS, "mount", addresses[here], addresses[there])
        pair.run(there, "systemd-run", "--quiet", "--collect", f"--unit={UNIT}", "sh", "-c", WRITE_TO_NFS)
        yield here, there
    finally:
        pair.ask(there, "sh", "-c", f"systemctl stop {UNIT}; umount --force --lazy /mnt/nfs")
        pair.ask(here, "sh", "-c", "echo 0 >/proc/fs/nfsd/threads; pkill rpc.mountd; umount --lazy /srv/nfs")


@pytest.mark.slow
def test_who_writes_by_nfs_waits_for_its_server_and_goes_on(pair, written_by_nfs, drill):
    here, there = written_by_nfs
    check_whole(pair, drill(pair, here, there, "nfs-lost"))
    pair.ask(there, "systemctl", "stop", UNIT)
    lines = pair.run(here, "cat", "/srv/nfs/written").out.split("\n")[:-1]
    numbers, times = zip(*((int(line.split()[0]), float(line.split()[1])) for line in lines))
    assert numbers == tuple(range(1, len(lines) + 1)), "something was lost or written twice"
    longest = max(later - earlier for earlier, later in zip(times, times[1:]))
    assert longest > 10, f"nobody missed the server: {longest:.1f} s"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["kernel-crash", pytest.param("power-cut", marks=pytest.mark.machine)])
def test_a_host_that_is_gone_is_fenced_and_nothing_that_was_acknowledged_is_lost(guests_pair, drill, name):
    """The guest writes all the time what a client sends it; storage comes before it on the other node's timeline."""
    pair = guests_pair
    (home,) = pair.places(GUEST)
    runner = next(node for node in pair.nodes if node != home)
    address = pair.plan.guest(GUEST).address
    # An emulated guest on an emulated host greets before it writes in the time that the drill allows.
    pair.wait("the guest writes", lambda: say(pair, "write", "0", "first") == "wrote 0")
    # Where the host's processor is emulated already, its guest has no more than a few answers a second.
    every = "2" if pair.plan.kernel == VAGRANT else "0.1"
    outcome = drill(pair, runner, home, name, f"--writes={GUEST}=tcp://{address}:7000",
                    f"--watch={GUEST}=tcp://{address}:7000", f"--every={every}")  # fmt: skip
    check_whole(pair, outcome)
    (written,) = outcome["written"]
    assert (written["lost"], written["said"]) == ([], "")
    assert written["acknowledged"] > 10
    phases = [each["phase"] for each in outcome["moments"] if each["subject"] == GUEST]
    assert phases.index("storage ready") < phases.index("process up") < phases.index("answers")
