"""The monitor of a guest on RBD, against a real Ceph of one monitor and one OSD in the private libvirt's network."""

from __future__ import annotations

import os
import signal
import subprocess
import uuid

import pytest

from kvmha.host import Host
from tests import private_libvirt
from tests.lab import small_guests

pytestmark = pytest.mark.slow

SECRET = "11111111-2222-3333-4444-555555555555"

CONF = """\
[global]
fsid = {fsid}
mon host = 127.0.0.1
public addr = 127.0.0.1
osd pool default size = 1
osd crush chooseleaf type = 0
osd objectstore = memstore
osd class update on start = false
run dir = {folder}
log file = {folder}/$name.log
mon data = {folder}/mon
osd data = {folder}/osd
[client.admin]
keyring = {folder}/admin.key
"""

MAKE = f"""\
set -e
ip link set lo up
mkdir mon osd
ceph-authtool -C mon.key -g -n mon. --cap mon 'allow *'
ceph-authtool -C admin.key -g -n client.admin --cap mon 'allow *' --cap osd 'allow *'
ceph-authtool mon.key --import-keyring admin.key
monmaptool --create --addv a '[v2:127.0.0.1:3300,v1:127.0.0.1:6789]' --fsid "$1" monmap
ceph-mon --mkfs -i a --monmap monmap --keyring mon.key
ceph-mon -i a --pid-file "$PWD/mon.pid"
ceph osd create
ceph auth get-or-create osd.0 mon 'allow profile osd' osd 'allow *' > osd/keyring
ceph-osd -i 0 --mkfs
ceph-osd -i 0 --pid-file "$PWD/osd.pid"
ceph osd pool create vms 8
rbd pool init vms
rbd create --size 8M vms/web1
echo "<secret><uuid>{SECRET}</uuid><usage type='ceph'><name>k</name></usage></secret>" > secret.xml
virsh secret-define secret.xml
ceph auth get-or-create-key client.kvmha mon 'profile rbd' osd 'profile rbd pool=vms' > kvmha.key
virsh secret-set-value {SECRET} --file kvmha.key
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
    libvirt, fsid = private_libvirt.PrivateLibvirt(tmp_path), str(uuid.uuid4())
    (tmp_path / "ceph.conf").write_text(CONF.format(fsid=fsid, folder=tmp_path))

    def run(*argv):
        enter = ("nsenter", f"--target={libvirt.daemon.pid}", "--mount", "--net", f"--wd={tmp_path}")
        return subprocess.run((*enter, *argv), capture_output=True, text=True, timeout=240, check=False)

    try:
        made = run("env", f"CEPH_CONF={tmp_path}/ceph.conf", "sh", "-c", MAKE, "sh", fsid)
        assert made.returncode == 0, made.stderr
        yield run
    finally:
        for path in tmp_path.glob("*.pid"):
            os.kill(int(path.read_text()), signal.SIGKILL)
        libvirt.end()


def test_a_guest_is_reduced_for_as_long_as_ceph_stands_still(inside, tmp_path, checkout):
    xml = small_guests.definition("web1", "x.img").replace("<source file='x.img'/>", SOURCE)
    (tmp_path / "web1.xml").write_text(xml.replace("type='file'", "type='network'"))

    def agent(action):
        words = (f"OCF_RESKEY_config={tmp_path}/web1.xml", "OCF_RESKEY_CRM_meta_interval=10000")
        return inside("env", "OCF_RESOURCE_INSTANCE=web1", *words, f"{checkout}/agents/VirtualDomain", action)

    for action in ("start", "monitor"):
        done = agent(action)
        assert done.returncode == 0, done.stderr
    osd = int((tmp_path / "osd.pid").read_text())
    os.kill(osd, signal.SIGSTOP)
    done = agent("monitor")
    assert (done.returncode, "the storage of vda stands still: vms/web1" in done.stderr) == (190, True)
    os.kill(osd, signal.SIGCONT)
    assert agent("monitor").returncode == 0
