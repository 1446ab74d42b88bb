"""A guest without a system, whose disks a test writes to and changes as people and their tools do."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shlex
import signal
import time
from pathlib import Path
from xml.etree import ElementTree

from lxml import etree

from kvmha.actions.backup_store import cluster_records
from kvmha.cluster.description import stored_description
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from tests import private_libvirt
from tests.backup_workplace import Workplace
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import DESCRIPTION, Pacemaker

MIB = 1 << 20
DAY = 86_400

UUID = "6a1f5c1e-0000-4000-8000-000000000001"

RESOURCE = f"""\
<primitive id='web1' class='ocf' provider='kvmha' type='VirtualDomain'><instance_attributes id='i'>
<nvpair id='p' name='config' value='{FOLDER}/web1.xml'/></instance_attributes></primitive>"""

DISK = """<disk type='{kind}'><driver name='qemu' type='{format}' discard='unmap'/><source {source}/>
<target dev='{target}' bus='virtio'/></disk>"""

PID_FILE = Path("/run/libvirt/qemu/web1.pid")

NOON = 1_800_014_400.0
"""A Friday, in UTC."""


def format_of(name):
    return "qcow2" if name.endswith("qcow2") else "raw"


class Guest:
    """Its files are in the node's folder."""

    def __init__(self, node):
        self.node = node
        self.sh = node.sh
        self.folder = node.folder
        self.disks = {}
        self.uuid = UUID
        self.journal = []
        self.alerts = []
        self.ahead_s = NOON - time.time()
        self.sh("find . -mindepth 1 -delete; rm -rf /var/lib/kvmha/open-alerts")
        self.workplace = Workplace(self.folder)
        self.new_cluster()

    # --------------------------------------------------------------- its cluster

    def new_cluster(self, settings="", repository=f"{FOLDER}/repository"):
        """Have a cluster that knows of no backup; ``settings`` are more fields of its section backup."""
        self.node.pacemaker = Pacemaker()
        self.node.pacemaker.root.find("configuration/resources").append(etree.fromstring(RESOURCE))
        self.description = DESCRIPTION.replace("/password}", f"/password, {settings}}}")
        self.description = self.description.replace(f"{FOLDER}/repository", repository)
        stored_description.write(self.node.pacemaker.root, self.description)
        self.node.write("/etc/corosync/authkey", os.urandom(16))

    def wall_clock(self):
        return time.time() + self.ahead_s

    def snapshot(self, host):
        nodes, role = (("n1",), "Started") if self.runs else ((), "Stopped")
        web1 = Resource(name="web1", kind=GUEST, agent="", nodes=nodes, target_role=role)
        known = cluster_records.read(host)
        return ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),), resources=(web1,), backups=known)

    def kvmha(self, line, code=0):
        """Run kvmha backup, and return what it has printed."""
        done = self.node.kvmha(("backup", *shlex.split(line)))
        assert done.rc == code, done.out + done.err
        return done.out if "--json" in line else done.err + done.out

    def back_up(self, words="web1"):
        """Return how many MiB were read."""
        self.kvmha(f"run {words}")
        return int(re.findall(r"backed up: (\d+) MiB read", "\n".join(self.journal))[-1])

    def backups(self, options=""):
        return json.loads(self.kvmha(f"list web1 --json {options}"))

    def restored(self, options=""):
        """Return the SHA-256 of each disk of a backup."""
        self.sh("rm -rf restored")
        self.kvmha(f"restore web1 --as {FOLDER}/restored {options}")
        return {path.stem: _digest(path) for path in self.folder.glob("restored/*.img")}

    def check(self, words="web1"):
        """Back up, and see that the backup has what the disks have; return how many MiB were read."""
        read = self.back_up(words)
        assert self.restored() == self.digests()
        return read

    # ----------------------------------------------------------------- its disks

    def image(self, name, byte=1, mib=64, filled=48):
        kind = format_of(name)
        self.sh(
            f"qemu-img create -q -f {kind} {name} {mib}M; qemu-io -f {kind} -c 'write -q -P {byte} 0 {filled}M' {name}"
        )
        return name

    def define(self, **disks):
        self.disks = disks
        text = ""
        for target, name in disks.items():
            kind, source = (
                ("block", f"dev='{name}'") if name.startswith("/dev/") else ("file", f"file='{FOLDER}/{name}'")
            )
            text += DISK.format(kind=kind, format=format_of(name), source=source, target=target)
        (self.folder / "web1.xml").write_text(private_libvirt.DOMAIN.format(name="web1", uuid=self.uuid, disks=text))

    @property
    def runs(self):
        return PID_FILE.exists()

    def start(self, **disks):
        self.define(**(disks or self.disks))
        self.sh("virsh -q create --paused web1.xml")

    def stop(self):
        if self.runs:
            self.sh("virsh -q destroy web1")

    def kill(self):
        os.kill(int(PID_FILE.read_text()), signal.SIGKILL)
        self.sh("for _ in $(seq 300); do virsh -q domstate web1 || exit 0; sleep 0.1; done; exit 1")

    def virsh(self, line):
        """Do something to the running guest, and take note of the images that it has then."""
        self.sh(f"virsh -q {line}")
        for disk in ElementTree.fromstring(self.sh("virsh dumpxml web1")).iter("disk"):
            self.disks[disk.find("target").get("dev")] = disk.find("source").get("file").rpartition("/")[2]
        self.define(**self.disks)

    def io(self, target, *commands):
        """Do something to a disk in the words of qemu-io; through the guest's device while it runs."""
        name = self.disks[target]
        commands = (*commands, "flush")
        if not self.runs:
            self.sh(f"qemu-io -d unmap -f {format_of(name)} {' '.join(f'-c {each!r}' for each in commands)} {name}")
            return
        device = f"/machine/peripheral/virtio-disk{ord(target[-1]) - ord('a')}/virtio-backend"
        script = ";".join(f"qemu-monitor-command --hmp web1 'qemu-io -d {device} \"{each}\"'" for each in commands)
        self.sh(f"virsh -q {shlex.quote(script)}")

    def digests(self):
        found = {}
        for target, name in self.disks.items():
            self.sh(f"qemu-img convert -U -f {format_of(name)} -O raw {name} seen.raw")
            found[target] = _digest(self.folder / "seen.raw")
        return found


def _digest(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()
