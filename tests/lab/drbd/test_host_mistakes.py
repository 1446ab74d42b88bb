"""Mistakes on purpose, on nodes with kernels of their own: kvmha host check finds each, and nothing else."""

from __future__ import annotations

import json
import re

import pytest

from kvmha.host import Host
from tests.lab.drbd.idle_pair import give_linux
from tests.lab.drbd.network_storage import SHARED, network_storage, run_script
from tests.lab.drbd.pair import GUEST, NFS_GUEST, Pair
from tests.lab.drbd.test_story import boot_of
from tests.lab.root_logins import root_logins
from tests.lab.test_host_check import check

pytestmark = [pytest.mark.slow, pytest.mark.covers("kvmha/cluster/check/")]

NODE = "n1"
SERVER = "n2"
FILE = f"/etc/kvmha/guests/{GUEST}.xml"

DISK = "<disk type='{}'><driver name='qemu' error_policy='stop'/><source {}/><target dev='{}'/></disk>"
DISKS = (
    DISK.format("block", "dev='/dev/mapper/shared'", "vdb")
    + DISK.format("block", "dev='/dev/single'", "vdc")
    + DISK.format("file", "file='/mnt/disk.img'", "vdd")
)

SESSION = "/sys/class/iscsi_session/session1/recovery_tmo"
PARAMETER = f"crm_resource --resource {GUEST}"

MISTAKES = {
    "multipath queues for ever": ("storage-queue", "retry queue on", "retry 4 4"),
    "multipath waits too long": ("storage-wait", "retry 900 900", "retry 4 4"),
    "iSCSI waits too long": ("storage-wait", f"echo 1800 > {SESSION}", f"echo 20 > {SESSION}"),
    "a path is gone": ("one-path", f"logout {SHARED} $second; paths 1", f"login {SHARED} $second; paths 2"),
    "both paths over one card": (
        "one-card",
        f"logout {SHARED} $second; login {SHARED} ${{first%.*}}.99; paths 2",
        f"logout {SHARED} ${{first%.*}}.99; login {SHARED} $second; paths 2",
    ),
    "another disk": ("disk-differs", "ln -sf /dev/mapper/shared /dev/single", "ln -sf /dev/sda /dev/single"),
    "errors reach the guest": (
        "disk-error-policy", f"sed -i \"s/'stop'/'report'/\" {FILE}", f"sed -i \"s/'report'/'stop'/\" {FILE}",
    ),
    "nobody resumes it": ("disk-error-policy", f"{PARAMETER} -p on_ioerror -v running", f"{PARAMETER} -d on_ioerror"),
    "NFS is soft": ("nfs-soft", "nfs soft one", "nfs hard one"),
    "another export": ("export-differs", "nfs hard two", "nfs hard one"),
    "a dead leg": (
        "bond-leg",
        "ip link add bond1 up type bond mode active-backup miimon 100; "
        "for leg in leg1 leg2; do ip link add $leg master bond1 type dummy; done; ip link set leg2 carrier off",
        "for link in bond1 leg1 leg2; do ip link delete $link; done",
    ),
}  # fmt: skip

SLOW_DISK = """\
modprobe -a loop dm-delay
truncate --size 64M /run/slow
mkfs.ext4 -q /run/slow
dmsetup create slow --table "0 131072 delay $(losetup --find --show /run/slow) 0 {}"
umount /mnt
mount /dev/mapper/slow /mnt
touch /mnt/disk.img
"""

SWAP_OUT = """\
modprobe loop
dd if=/dev/zero of=/run/swap bs=1M count=128
device=$(losetup --find --show /run/swap)
mkswap $device
swapon $device
# The write fails when there is less to reclaim.
echo 1G > /sys/fs/cgroup/machine.slice/memory.reclaim || test -e /sys/fs/cgroup/machine.slice/memory.reclaim
"""

# Both directions: the target pings too, and each ping that arrives starts the timeout of the initiator again.
CUT = """\
table bridge cut {
  chain in { type filter hook prerouting priority -300; tcp dport 3260 drop; tcp sport 3260 drop; }
}
"""


@pytest.fixture(scope="module")
def hosts(uml_lab):
    """The pair, whose guest has disks on iSCSI, multipath and NFS in its definition."""
    pair = Pair(uml_lab, Host())
    give_linux(pair)
    # In a new lab it runs, and would go into swap too.
    if pair.places(NFS_GUEST):
        pair.guest("Stopped", NFS_GUEST)
    pair.guest("Started")
    before = pair.run(NODE, "cat", FILE).out
    with network_storage(pair), root_logins(uml_lab, (NODE,)):
        run_script(pair, SERVER, "ip address add ${first%.*}.99/24 dev br0")
        for node in pair.nodes:
            uml_lab.write_file(node, FILE, before.replace("</devices>", f"{DISKS}</devices>"))
        yield pair
        for node in pair.nodes:
            uml_lab.write_file(node, FILE, before)


def problems(pair, *options):
    """Return the errors and warnings, by rule."""
    report = check(pair, NODE, "--via", SERVER, *options, timeout=600)
    return {finding["rule"]: finding for finding in report["findings"] if finding["severity"] != "note"}


def test_healthy_hosts_have_no_problem(hosts):
    assert problems(hosts) == {}


@pytest.mark.parametrize(("rule", "mistake", "repair"), MISTAKES.values(), ids=MISTAKES)
def test_a_mistake_is_found(hosts, rule, mistake, repair):
    run_script(hosts, NODE, mistake)
    try:
        assert list(problems(hosts)) == [rule]
    finally:
        run_script(hosts, NODE, repair)


def test_after_a_cut_of_all_paths_a_read_fails_when_it_was_predicted(hosts, build):
    # A finding has the prediction, with 896 retries of 2 s too many.
    run_script(hosts, NODE, "retry 900 900")
    chain = problems(hosts)["storage-wait"]["chain"]
    run_script(hosts, NODE, "retry 4 4")
    predicted = float(re.search(r"= ([\d.]+) s >=", chain)[1]) - 896 * 2
    in_switch = ("nsenter", f"--net=/run/netns/{hosts.plan.netns}", "nft")
    hosts.host.run(*in_switch, "-f", "-", given=CUT, timeout=10)
    try:
        cut_at = hosts.host.now()
        hosts.run(NODE, "dd", "if=/dev/mapper/shared", "of=/dev/null", "count=1", "bs=4k", "iflag=direct", ok=(1,))
        failed_at = hosts.host.now()
    finally:
        hosts.host.run(*in_switch, "delete", "table", "bridge", "cut", timeout=10)
    run_script(hosts, NODE, "paths 2")
    (build / "storage-cut.json").write_text(json.dumps({"predicted": predicted, "measured": failed_at - cut_at}))
    assert failed_at - cut_at == pytest.approx(predicted, rel=0.3)


def test_a_disk_that_is_slower_than_its_twin_is_found(hosts):
    run_script(hosts, NODE, SLOW_DISK.format(300))
    run_script(hosts, SERVER, SLOW_DISK.format(0))
    assert problems(hosts, "--measure")["slow-twin"]["subjects"] == [NODE]


def test_a_guest_in_swap_is_found(hosts):
    hosts.wait("the guest answers", lambda: boot_of(hosts))
    run_script(hosts, hosts.places(GUEST)[0], SWAP_OUT)
    assert problems(hosts)["guest-swapped"]["subjects"] == [GUEST]
