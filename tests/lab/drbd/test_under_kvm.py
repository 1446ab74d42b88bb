"""A Linux of kvmha guest create under the kernel's KVM, in a cluster of virtual machines with a shared disk.

Where the machines are emulated, that is kvm_amd on QEMU's emulation of AMD's virtualization.
"""

from __future__ import annotations

import json
import zlib

import pytest

from kvmha.lab import lab_libvirt, vagrant
from kvmha.lab.cluster_setup import NODE_FOLDER
from kvmha.lab.guest import parse_answer
from kvmha.lab.guest_service import RECORD, record
from tests.backups import linux_guests
from tests.lab.cluster_backups import KEY, STORE, closed_window
from tests.lab.drbd.pair import GUEST, Pair
from tests.lab.drbd.pool_pair import kvmha, on_all
from tests.lab.drbd.writer import say

pytestmark = [pytest.mark.slow, pytest.mark.vagrant, pytest.mark.machine, pytest.mark.covers("vagrant/")]

NAME = "shop"
FOLDER = "/var/tmp/under-kvm"
DISK = "/dev/disk/by-id/virtio-shared"

FIRST_RECORD = (linux_guests.SYSTEM_MIB << 20) // RECORD
"""The first one behind the guest's system."""

# The service goes by the name of the hypervisor that its kernel has found.
SERVE = """\
ip address add {address}/24 dev eth0
acpid -l /dev/null -p /acpid.pid
PYTHONHASHSEED=0 exec /usr/bin/python3 -sS /service.pyc "$(dmesg | sed -n 's/.*Hypervisor detected: //p')"
"""

SEND = 'folder=$1; shift; tar --create --sparse --directory="$folder" linux.raw | "$@"'


@pytest.fixture
def shared_disk(uml_lab):
    """Plug one more disk into both machines."""
    path = f"{lab_libvirt.folder(uml_lab.plan)}/images/shared.img"
    with open(path, "wb") as file:
        file.truncate(linux_guests.DISK_MIB << 20)
    options = ("--serial=shared", "--mode=shareable", "--cache=none", "--subdriver=raw", "--persistent")
    machines = [vagrant.domain_name(node) for node in uml_lab.plan.nodes]
    for machine in machines:
        lab_libvirt.virsh(uml_lab.host, uml_lab.plan, "attach-disk", machine, path, "vde", *options)
    yield
    for machine in machines:
        lab_libvirt.virsh(uml_lab.host, uml_lab.plan, "detach-disk", machine, "vde", "--persistent")


@pytest.fixture
def prepared(uml_lab, shared_disk, tmp_path):
    """The pair with a repository on n1, and an image there. Its Linux has the address of web1, which is stopped."""
    pair = Pair(uml_lab, uml_lab.host)
    pair.guest("Stopped")
    linux_guests.write_disk(tmp_path / "linux.raw", SERVE.format(address=pair.plan.guest(GUEST).address))
    on_all(pair, f"mkdir -p {FOLDER} && echo password | install -m 600 /dev/stdin {KEY} && sync")
    receive = pair.lab.enter_argv("n1", "tar", "--extract", f"--directory={FOLDER}")
    pair.host.run("sh", "-c", SEND, "sh", str(tmp_path), *receive, timeout=600)
    text = pair.run("n1", "cat", f"{NODE_FOLDER}/cluster.yaml").out
    describe(pair, f"{text}backup: {{repository: 'sftp:root@n1:{FOLDER}/backups', window: {closed_window()}}}\n")
    yield pair
    describe(pair, text)
    on_all(pair, f"rm -r {FOLDER} {KEY}")


def describe(pair, text):
    """Store a description in the cluster, as kvmha cluster apply would in some minutes."""
    pair.run("n1", "/usr/bin/python3", "-c", STORE, "", given=text.replace("{", "{{").replace("}", "}}"))


def test_a_new_linux_under_kvm_migrates_is_backed_up_and_survives_a_power_cut(prepared):
    pair = prepared
    fields = ("memory=256M", "vcpu=1", f"disk={DISK}", "network=br0", f"image={FOLDER}/linux.raw", "prefers=n1")
    assert f"{NAME}: running on n1" in kvmha(pair, "n1", "guest", "create", NAME, *fields).out
    first = wait_for_answer(pair)
    assert first.name == "KVM"
    assert "anon_inode:kvm-vcpu" in pair.run("n1", "sh", "-c", "ls -l /proc/$(pgrep -o qemu-system)/fd").out
    write(pair, 0)

    moved = json.loads(kvmha(pair, "n1", "migrate", NAME, "n2", "--json").out)
    assert (moved["result"], moved["is_cold"]) == ("moved", False)
    after = wait_for_answer(pair)
    assert after.boot == first.boot
    assert after.uptime > first.uptime
    write(pair, 1)

    kvmha(pair, "n2", "backup", "run", NAME)
    write(pair, 2)
    kvmha(pair, "n1", "backup", "restore", NAME, "--as", f"{FOLDER}/restored")
    read = f"dd if=$(ls {FOLDER}/restored/vda*) bs={RECORD} skip={FIRST_RECORD} count=3"
    assert pair.run("n1", "sh", "-c", read).out.encode() == join_records(2) + bytes(RECORD)
    assert wait_for_answer(pair).boot == first.boot

    pair.lab.power("n2", "off")
    pair.wait(f"{NAME} runs on n1", lambda: pair.places(NAME) == ("n1",))
    assert wait_for_answer(pair).boot != first.boot
    assert (
        say(pair, "sum", str(FIRST_RECORD), str(FIRST_RECORD + 2)).split()[-1] == f"{zlib.crc32(join_records(3)):08x}"
    )

    pair.back("n2")
    pair.wait("the pair is well again", pair.is_well)
    assert pair.settled()[NAME] == ("n1",)
    kvmha(pair, "n1", "guest", "remove", NAME, "--force", "--confirm", NAME)


def wait_for_answer(pair):
    return pair.wait(f"{NAME} answers", lambda: parse_answer(say(pair) + "\n"), limit=300)


def write(pair, index):
    """Have the guest write one of its records."""
    number = FIRST_RECORD + index
    assert say(pair, "write", str(number), NAME) == f"wrote {number}"


def join_records(count):
    """Return the guest's first records as they are on its disk."""
    return b"".join(record(FIRST_RECORD + index, NAME) for index in range(count))
