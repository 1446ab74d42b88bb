"""The monitor of a guest on RBD, against a real Ceph of one monitor and one OSD in the private libvirt's network."""

from __future__ import annotations

import os
import signal
import subprocess

import pytest

from kvmha.host import Host
from kvmha.storage import disk_probe
from kvmha.tools.domain.disks import parse_disks
from tests import private_libvirt
from tests.lab import small_guests
from tests.private_ceph import running_ceph, start_manager

pytestmark = [
    pytest.mark.slow,
    pytest.mark.system,
    pytest.mark.covers("kvmha/resources/virtual_domain/", "kvmha/storage/"),
]

SECRET = "11111111-2222-3333-4444-555555555555"

MAKE = f"""\
set -e
rbd --conf ceph/ceph.conf create --size 8M vms/web1
echo "<secret><uuid>{SECRET}</uuid><usage type='ceph'><name>k</name></usage></secret>" > secret.xml
virsh secret-define secret.xml
virsh secret-set-value {SECRET} --file ceph/kvmha.key
"""

SOURCE = (
    f"<auth username='kvmha'><secret type='ceph' uuid='{SECRET}'/></auth>"
    "<source protocol='rbd' name='vms/web1'><host name='127.0.0.1' port='6789'/></source>"
)


@pytest.fixture
def inside(tmp_path):
    """What runs a command beside a libvirt and a Ceph of this test's own."""
    if reason := private_libvirt.missing() or ("" if Host().which("ceph-osd") else "Ceph is not installed"):
        pytest.skip(reason)
    libvirt = private_libvirt.PrivateLibvirt(tmp_path, "ip link set lo up")
    enter = ("nsenter", f"--target={libvirt.daemon.pid}", "--mount", "--net", f"--wd={tmp_path}")

    def run(*argv):
        return subprocess.run((*enter, *argv), capture_output=True, text=True, timeout=240, check=False)

    run.enter = enter
    try:
        with running_ceph(tmp_path / "ceph", "127.0.0.1", *enter):
            made = run("sh", "-c", MAKE)
            assert made.returncode == 0, made.stderr
            yield run
    finally:
        libvirt.end()


@pytest.fixture
def agent(inside, tmp_path, checkout):
    """What calls the agent for a guest that runs on Ceph."""
    xml = small_guests.definition("web1", "x.img").replace("<source file='x.img'/>", SOURCE)
    (tmp_path / "web1.xml").write_text(xml.replace("type='file'", "type='network'"))

    def call(action):
        words = (f"OCF_RESKEY_config={tmp_path}/web1.xml", "OCF_RESKEY_CRM_meta_interval=10000")
        return inside("env", "OCF_RESOURCE_INSTANCE=web1", *words, f"{checkout}/agents/VirtualDomain", action)

    for action in ("start", "monitor"):
        done = call(action)
        assert done.returncode == 0, done.stderr
    return call


def test_a_guest_is_reduced_for_as_long_as_ceph_stands_still(agent, tmp_path):
    osd = int((tmp_path / "ceph/osd.pid").read_text())
    os.kill(osd, signal.SIGSTOP)
    done = agent("monitor")
    assert (done.returncode, "the storage of vda stands still: vms/web1" in done.stderr) == (190, True)
    os.kill(osd, signal.SIGCONT)
    assert agent("monitor").returncode == 0


def test_a_guest_is_reduced_while_its_pool_is_full(agent, inside, tmp_path):
    def wait_for_quota(limit, *, is_full):
        assert inside(*ceph, "osd", "pool", "set-quota", "vms", "max_objects", limit).returncode == 0
        listings = (inside(*ceph, "osd", "pool", "ls", "detail").stdout for _ in Host().poll(120.0, 2.0))
        assert any(("full_quota" in text) == is_full for text in listings)

    ceph = ("ceph", "--conf", "ceph/ceph.conf")
    start_manager(tmp_path / "ceph", *inside.enter)
    (disk,) = parse_disks((tmp_path / "web1.xml").read_text())
    read = inside(*disk_probe.list_commands(disk.image, 30.0)[0])
    assert read.returncode == 0, f"another node reads it with libvirt's secret: {read.stderr}"
    wait_for_quota("1", is_full=True)
    done = agent("monitor")
    assert (done.returncode, "Ceph pool vms is full" in done.stderr) == (190, True), done.stderr
    wait_for_quota("0", is_full=False)
    assert agent("monitor").returncode == 0
