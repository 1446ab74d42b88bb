"""A real Ceph of one monitor and one OSD, in memory, with the pool vms and its user kvmha."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import uuid

CONF = """\
[global]
fsid = {fsid}
mon host = {address}
public addr = {address}
osd pool default size = 1
osd crush chooseleaf type = 0
osd objectstore = memstore
osd class update on start = false
run dir = {folder}
mon data = {folder}/mon
osd data = {folder}/osd
[mon]
log file = {folder}/mon.log
[osd]
log file = {folder}/osd.log
"""

MAKE = """\
set -e
cd "$0"
export CEPH_CONF=$PWD/ceph.conf
mkdir mon osd
ceph-authtool -C mon.key -g -n mon. --cap mon 'allow *'
ceph-authtool -C admin.key -g -n client.admin --cap mon 'allow *' --cap osd 'allow *'
ceph-authtool mon.key --import-keyring admin.key
printf '[client.admin]\\nkeyring = /dev/null\\nkey = %s\\n' "$(ceph-authtool -p admin.key)" >> ceph.conf
monmaptool --create --addv a "[v2:$2:3300,v1:$2:6789]" --fsid "$1" monmap
ceph-mon --mkfs -i a --monmap monmap --keyring mon.key
ceph-mon -i a --pid-file "$PWD/mon.pid"
ceph osd create
ceph auth get-or-create osd.0 mon 'allow profile osd' osd 'allow *' > osd/keyring
ceph-osd -i 0 --mkfs
ceph-osd -i 0 --pid-file "$PWD/osd.pid"
ceph osd pool create vms 8
rbd pool init vms
ceph auth get-or-create-key client.kvmha mon 'profile rbd' osd 'profile rbd pool=vms' > kvmha.key
"""

MANAGER = """\
set -e
cd "$0"
export CEPH_CONF=$PWD/ceph.conf
mkdir mgr modules
ceph auth get-or-create mgr.a mon 'allow profile mgr' osd 'allow *' > mgr/keyring
ceph-mgr -i a --mgr-data "$PWD/mgr" --mgr-module-path "$PWD/modules" --pid-file "$PWD/mgr.pid"
until ceph df | grep -q ^vms; do sleep 1; done
"""


@contextlib.contextmanager
def running_ceph(folder, address, *enter):
    """Run it in a new folder, which gets ceph.conf and kvmha.key; ``enter`` leads into the network of that address."""
    fsid = str(uuid.uuid4())
    folder.mkdir()
    (folder / "ceph.conf").write_text(CONF.format(fsid=fsid, folder=folder, address=address))
    try:
        argv = (*enter, "sh", "-c", MAKE, folder, fsid, address)
        made = subprocess.run(argv, capture_output=True, text=True, timeout=400, check=False)
        assert made.returncode == 0, made.stderr
        yield
    finally:
        for path in folder.glob("*.pid"):
            os.kill(int(path.read_text()), signal.SIGKILL)


def start_manager(folder, *enter):
    """Give a running Ceph a manager, without which ``ceph df`` knows no pool. It ends with the others."""
    made = subprocess.run(
        (*enter, "sh", "-c", MANAGER, folder), capture_output=True, text=True, timeout=200, check=False
    )
    assert made.returncode == 0, made.stderr
