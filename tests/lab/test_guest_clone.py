"""kvmha guest clone on a real cluster, with a shared folder as its pool."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab import small_guests
from tests.lab.new_guests import FOLDER, QUICK, kill_at_each_step, kvmha, pool, read_disks  # noqa: F401
from tests.lab.test_guest_create import POWER_OFF_ONCE, USER_DATA

pytestmark = pytest.mark.covers("kvmha/actions/guest_config/", "kvmha/features/guests/")

CLONE = ("guest", "clone", "new1", "new2", QUICK)

BESIDE = ("--keep-identity", "network=br0")
"""With these a clone is started on its origin's network."""

ORIGIN = f"{FOLDER}/origin.qcow2"
DATA = f"{FOLDER}/data.img"

DEVICES = f"""\
<disk type='file' device='disk'><driver name='qemu' type='raw' cache='none'/><source file='{DATA}'/>
  <target dev='vdb' bus='virtio'/></disk>
<interface type='bridge'><source bridge='br0'/><target dev='tap-new1'/><rom enabled='no'/></interface>
<graphics type='vnc' port='5961' passwd='example'/><serial type='file'><source path='/var/log/new1.serial'/></serial>
"""

DATA_BYTES = (64 << 20) + 4096
"""No whole MiB, as of a DRBD device with its metadata at the end."""

STILL = """\
import os, sys
from kvmha.actions.admission.author import find_author
from kvmha.features.guests import clone_origin
from kvmha.actions.guest_config.guest_store import ChangeOptions, GuestStore
from kvmha.cluster.state.live import LiveCluster
from kvmha.host import Host

host, clone_origin.PAUSE_LIMITS_S = Host(), (6, 60)
options = ChangeOptions(command="guest clone", author=find_author(host), report=print, warn=print)
steps = iter(sys.argv[1:])

def work():
    print(host.run("ssh", "n1", "virsh", "domstate", "new1", timeout=60).out.strip(), flush=True)
    eval(next(steps))

clone_origin.Origin(GuestStore(LiveCluster(host), options), "new1").run_while_still(work, str, str)
"""


def add_origin(cluster, folder, *more, devices=DEVICES, is_uefi=False):
    small_guests.make_image(cluster, "n1", ORIGIN)
    with open(folder / "data.img", "wb") as file:
        file.seek(DATA_BYTES - 4)
        file.write(b"last")
    (folder / "new1.xml").write_text(small_guests.definition("new1", ORIGIN, devices, is_uefi=is_uefi))
    kvmha(cluster, "n1", "guest", "add", f"{FOLDER}/new1.xml", QUICK, "prefers=n1", *more)


def assert_copied(cluster):
    disks = {disk.target: disk for disk in read_disks(cluster)}
    assert [(disk.name, disk.state, disk.work) for disk in read_disks(cluster)] == [
        ("new2-vda", "ready", ""), ("new2-vdb", "ready", ""),
    ]  # fmt: skip
    cluster.run("n1", "qemu-img", "compare", "-U", DATA, disks["vdb"].source)
    assert int(cluster.run("n1", "stat", "--format=%b", disks["vdb"].source).out) * 512 < 2 << 20


def state(cluster):
    return cluster.run("n1", "virsh", "domstate", "new1").out.strip()


def test_a_running_guest_is_copied_and_both_run_on_one_node(cluster, pool):  # noqa: F811
    add_origin(cluster, pool)
    number = cluster.run("n1", "virsh", "domid", "new1").out
    assert "runs on n1, where its disks have to be copied" in kvmha(cluster, "n2", *CLONE, code=2).err
    result = json.loads(kvmha(cluster, "n1", *CLONE, "prefers=n1", "memory=48M", *BESIDE, "--json").out)
    assert (result["node"], result["result"], "machine-id" in result["not_renewed"]) == ("n1", "added", True)
    assert_copied(cluster)
    running = [cluster.run("n1", "virsh", "dumpxml", name).out for name in ("new1", "new2")]
    for pattern in ("<uuid>.*", "<mac .*", "<graphics .*", "<memory .*"):
        assert len({re.search(pattern, xml)[0] for xml in running}) == 2
    assert "<listen type='none'/>" in running[1]
    assert cluster.run("n1", "virsh", "domid", "new1").out == number
    assert "None" in cluster.run("n1", "virsh", "domjobinfo", "new1").out


@pytest.mark.slow
def test_a_killed_clone_leaves_no_job_and_continues(cluster, pool):  # noqa: F811
    add_origin(cluster, pool, devices=DEVICES[DEVICES.index("<interface") :])
    command = (*CLONE, "--stopped", "--keep-identity")
    for _ in kill_at_each_step(cluster, command, "new2"):
        cluster.wait("no job", lambda: "None" in cluster.run("n1", "virsh", "domjobinfo", "new1").out, limit=20)
        # Once it is added, nothing is left to continue, and its origin has run on.
        kvmha(cluster, "n1", *command, code=2 if "new2" in cluster.guest_nodes() else 0)
        (disk,) = read_disks(cluster)
        assert (disk.name, disk.state, len(list(pool.glob("new2*")))) == ("new2-vda", "ready", 1)
        cluster.run("n1", "qemu-img", "compare", "-U", ORIGIN, disk.source)


@pytest.mark.slow
def test_a_template_is_cloned_on_any_node_with_a_first_boot(cluster, pool):  # noqa: F811
    add_origin(cluster, pool, "--stopped")
    (pool / "once.raw").write_bytes(POWER_OFF_ONCE.ljust(510, b"\0") + b"\x55\xaa")
    cluster.run("n1", "qemu-img", "convert", "-n", "-O", "qcow2", f"{FOLDER}/once.raw", ORIGIN)
    (pool / "user.yaml").write_text(USER_DATA)
    command = (*CLONE, f"user-data={FOLDER}/user.yaml")
    assert "would boot once" in kvmha(cluster, "n2", *command, "--dry-run").out
    assert not read_disks(cluster)
    done = kvmha(cluster, "n2", *command)
    assert "new2: boots once without its network" in done.out
    assert_copied(cluster)
    running = cluster.run(cluster.guest_nodes()["new2"][0], "virsh", "dumpxml", "new2").out
    assert ("<link" in running, running.count("<disk"), cluster.settled()["new1"]) == (False, 2, ())


@pytest.mark.slow
def test_a_clone_has_the_variables_of_uefi_and_a_tpm_of_its_own(cluster, pool):  # noqa: F811
    add_origin(cluster, pool, devices=small_guests.TPM, is_uefi=True)
    variables = "/var/lib/libvirt/qemu/nvram/{}_VARS.fd"
    kvmha(cluster, "n1", "guest", "stop", "new1")
    # The last bytes are spare, and the firmware leaves them alone.
    mark = f"printf mark | dd of={variables.format('new1')} bs=1 seek=540668 conv=notrunc"
    cluster.run("n1", "sh", "-c", mark)
    done = kvmha(cluster, "n1", *CLONE, "prefers=n2", *BESIDE)
    assert "its TPM is empty" in done.err
    assert cluster.run("n2", "tail", "--bytes=4", variables.format("new2")).out == "mark"
    uuid = cluster.run("n2", "virsh", "domuuid", "new2").out.strip()
    assert uuid != small_guests.uuid_of("new1")
    cluster.run("n2", "test", "-d", f"/var/lib/libvirt/swtpm/{uuid}/tpm2")


@pytest.mark.slow
def test_a_paused_origin_goes_on_whatever_happens(cluster, pool):  # noqa: F811
    """A folder copies nothing in a moment, so the pause is tried with other work."""
    add_origin(cluster, pool, devices="")

    def run_still(*steps):
        return cluster.run("n2", "python3", "-c", STILL, *steps, ok=(0, 137), timeout=200).out

    slow = run_still("host.sleep(9)", "None")
    assert (slow.count("paused\n"), "may have written" in slow, state(cluster)) == (2, True, "running")
    assert run_still("os._exit(137)") == "paused\n"
    cluster.wait("new1 goes on", lambda: state(cluster) == "running", limit=30)
    cluster.run("n1", "virsh", "suspend", "new1")
    assert (run_still("None"), state(cluster)) == ("paused\n", "paused")
    assert not cluster.run("n1", "systemctl", "list-units", "--quiet", "kvmha-resume-*").out
