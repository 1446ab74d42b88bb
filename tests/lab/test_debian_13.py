"""The same cluster on Debian 13: Pacemaker 3, libvirt 11, Python 3.13."""

from __future__ import annotations

import os

import pytest

from kvmha.host import Host
from kvmha.lab.demo import CORES, Demo
from kvmha.lab.guest import CONFIG_FOLDER
from kvmha.lab.plan import make_plan
from tests.foreign_guests import CONF, qemu_img, write_raw
from tests.lab.conftest import Cluster
from tests.lab.new_guests import FOLDER, QUICK, kvmha, pool  # noqa: F401
from tests.lab.node_logs import collect_logs
from tests.lab.small_guests import BOOT_SECTOR
from tests.lab.story_lab import StoryLab
from tests.lab.test_contract_in_node import NEEDED, PYTEST_ARGV, TIMEOUT_S, copy_into, skipped
from tests.lab.test_guest_import import FROM_PROXMOX, configure, old_host  # noqa: F401
from tests.lab.test_health import assert_remark_reaches_people
from tests.runner.plans import OWN_PROCESSES

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(TIMEOUT_S + 900),
    pytest.mark.alone,
    pytest.mark.covers("kvmha/lab/", "kvmha/tools/", "kvmha/tools/network/"),
]


@pytest.fixture(scope="module")
def trixie():
    """A lab of Debian 13, with short host names; the logs of its nodes are collected under build/lab/ at the end."""
    lab = StoryLab(Host(), make_plan(f"trixie-{os.getpid()}", suite="trixie", short_names=True).with_cores(CORES))
    try:
        lab.up(lambda _phase, _text: None)
        yield lab
    finally:
        collect_logs(lab, "build/lab/debian-13")
        lab.down()


@pytest.fixture
def cluster(trixie):
    """Its cluster, also for the fixtures that otherwise use the shared lab."""
    return Cluster(trixie, trixie.host)


def test_the_contract_tests_pass_with_the_tools_of_debian_13(trixie, checkout):
    copy_into(f"/proc/{trixie.leader('n1')}/root", str(checkout))
    done = trixie.run("n1", *PYTEST_ARGV, "slow or not slow", *NEEDED, timeout=TIMEOUT_S, ok=None)
    assert done.rc == 0, done.out[-6000:] + done.err
    assert " passed" in done.out
    # There each fence agent is a package of its own, and the image has the one that the lab needs.
    assert skipped(done.out, "not installed: stonith:fence_") == []


def test_backups_and_moved_disks_are_right_with_the_libvirt_of_debian_13(trixie, checkout):
    copy_into(f"/proc/{trixie.leader('n3')}/root", str(checkout))
    files = ("tests/backups/test_tracking.py", "tests/disks/test_verbs.py")
    chosen = ("-k", "only_what_was_written or job_has_ended or gets_grows_and_moves or holes_stay")
    # A container has no files for this machine's loop devices.
    device = Host().run("losetup", "--find", timeout=10).out.strip()
    trixie.run("n3", "mknod", device, "b", "7", device.removeprefix("/dev/loop"), timeout=10)
    # A private libvirt lays overlays over the node's folders, and sees no guest of the cluster.
    own = (*OWN_PROCESSES, "sh", "-c", 'mount -t tmpfs none /tmp && exec "$@"', "sh")
    done = trixie.run("n3", *own, *PYTEST_ARGV, "slow or not slow", *chosen, *files, timeout=TIMEOUT_S, ok=None)
    assert done.rc == 0, done.out[-6000:] + done.err
    assert " passed" in done.out


def test_ocf_tester_of_debian_13_is_content_with_virtual_domain(trixie):
    # A guest of its own: the cluster knows nothing of it.
    change = "s/web1/tester/; s/<uuid>.*</<uuid>5a5e7e57-0c1b-4b6f-9d3e-5f7c2f6b1a01</; s/6b:00:/6b:02:/"
    config = "/root/tester.xml"
    trixie.run("n1", "sh", "-c", f"sed '{change}' {CONFIG_FOLDER}/web1.xml > {config}", timeout=20)
    done = trixie.run(
        "n1", "ocf-tester", "-v", "-n", "tester", "-o", f"config={config}", "-o", "force_stop=true",
        "/usr/lib/ocf/resource.d/kvmha/VirtualDomain", timeout=300, ok=None,
    )  # fmt: skip
    assert done.rc == 0, done.out + done.err


def test_a_remark_reaches_people_with_pacemaker_3(cluster):
    assert_remark_reaches_people(cluster)


@pytest.mark.parametrize("pool", ["gluster"], indirect=True)
def test_a_new_and_an_imported_guest_with_four_cores_are_drained_live(cluster, pool, old_host):  # noqa: F811
    (pool / "image.raw").write_bytes(BOOT_SECTOR)
    fields = ("memory=128", "vcpu=4", "network=br0", "disk=16M", f"image={FOLDER}/image.raw", "prefers=n2", QUICK)
    kvmha(cluster, "n1", "guest", "create", "new2", *fields, "--override")
    raw = write_raw(old_host / "raw", 16 << 20, {0: BOOT_SECTOR})
    qemu_img("convert", "-f", "raw", "-O", "qcow2", raw, old_host / "vm-101-disk-0.qcow2")
    configure(cluster, CONF.replace("cores: 1", "cores: 4"))
    kvmha(cluster, "n1", *FROM_PROXMOX, "prefers=n2")
    kvmha(cluster, "n1", "guest", "start", "new1")
    names = ("new1", "new2")
    places = cluster.settled()
    assert [places[name] for name in names] == [("n2",), ("n2",)]
    try:
        print(kvmha(cluster, "n2", "drain", "n2").out)
    finally:
        cluster.run("n2", "kvmha", "undrain", "n2", ok=None, timeout=300)
    places = cluster.settled()
    for name in names:
        (node,) = places[name]
        assert cluster.run(node, "virsh", "domstate", "--reason", name).out.strip() == "running (migrated)"
        assert cluster.run(node, "virsh", "vcpucount", "--live", "--active", name).out.strip() == "4"


def test_everything_comes_back_after_a_power_cut_on_debian_13(trixie):
    outcome = Demo(trixie.host, trixie, lambda _text: None, lambda _moment, _cut: None).run()
    assert outcome.is_good, outcome
