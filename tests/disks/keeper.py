"""A guest without a system in a cluster with pools. Numbered records are written through its devices."""

from __future__ import annotations

import json
import os
import shlex
import time
from pathlib import Path

from kvmha.actions.guest_config import old_configurations
from kvmha.cluster.description import stored_description
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.libvirt.disk_changes import DiskChanges
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import guest_definitions, pool_disks
from tests import kills, private_libvirt
from tests.backup_workplace import Workplace
from tests.zoo.animals import FOLDER
from tests.zoo.one_node import DESCRIPTION, Pacemaker

# A record is a cluster of qcow2, so each one changes an image's tables.
MIB = 1 << 20
RECORD = 1 << 16

POOLS = f"pools:\n  - {{name: one, folder: {FOLDER}/one}}\n  - {{name: two, folder: {FOLDER}/two}}\n"

CHANGES = ("attach", "request_detach", "resize", "start_copy", "keep_holes", "set_copy_speed", "pause_for_switch",
           "pivot", "cancel_copy", "resume_after_switch")  # fmt: skip
"""The calls to libvirt that are steps of a command."""

STATUS = Path("/run/libvirt/qemu/vm7.xml")


def disk_xml(name="own.qcow2", target="vda", bus="virtio", inner="", driver="cache='none'"):
    kind, source = ("block", f"dev='{name}'") if name.startswith("/dev/") else ("file", f"file='{FOLDER}/{name}'")
    image_format = "qcow2" if name.endswith("qcow2") else "raw"
    return (f"<disk type='{kind}'><driver name='qemu' type='{image_format}' {driver}/><source {source}/>"
            f"<target dev='{target}' bus='{bus}'/>{inner}</disk>")  # fmt: skip


class DiskKeeper:
    def __init__(self, node, monkeypatch):
        self.node = node
        self.sh = node.sh
        self.monkeypatch = monkeypatch
        self.records = {}
        self.sh("find . -mindepth 1 -delete; mkdir one two; qemu-img create -q -f qcow2 own.qcow2 64M")
        Workplace(node.folder)
        node.write("/etc/corosync/authkey", os.urandom(16))
        node.pacemaker = self.pacemaker = Pacemaker()
        self.pacemaker.on_patch = self._keep_old_configuration
        self.sh(f"rm -rf {old_configurations.FOLDER}")
        stored_description.write(self.pacemaker.root, DESCRIPTION + POOLS)
        monkeypatch.setattr("kvmha.cluster.state.cluster_source.gather_live_snapshot", self.pacemaker.snapshot)

    def _keep_old_configuration(self):
        root = self.pacemaker.root
        self.node.write(f"{old_configurations.FOLDER}/cib-{100 + int(root.get('epoch'))}.raw", cib.format_tree(root))

    def add(self, *disks, machine="pc"):
        xml = private_libvirt.DOMAIN.format(
            name="vm7", uuid="d15c0000-0000-4000-8000-000000000001", disks="".join(disks or [disk_xml()])
        )
        (self.node.folder / "vm7.xml").write_text(xml.replace("'pc'", f"'{machine}'"))
        self.kvmha(f"guest add {FOLDER}/vm7.xml options.force_stop=true")
        self.pacemaker.call_agent("vm7", "monitor")
        return self

    def kvmha(self, line, code=0):
        done = self.node.kvmha(shlex.split(line))
        assert done.rc == code, done.out + done.err
        return done.out if "--json" in line and not code else done.out + done.err

    def refused(self, line):
        """Return the message of a command that must change nothing."""
        before = self.state()
        message = self.kvmha(line, code=2)
        assert self.state() == before
        return message

    def state(self):
        running = self.sh("virsh -q dumpxml vm7 || true")
        return cib.format_tree(self.pacemaker.root), self.sh("ls -A one two"), running

    def monitor(self, code=0, *, after_s=0):
        """Have the agent look at the guest, as if nothing had happened for some seconds."""
        self.pacemaker.settle()
        os.utime(STATUS, (time.time() - after_s,) * 2)
        said = self.pacemaker.call_agent("vm7", "monitor", code=code)
        self.take_agents_changes()
        return said

    def take_agents_changes(self):
        path = self.node.folder / "patched.xml"
        if path.exists():
            self.pacemaker.root = cib.parse_tree(path.read_text())
            path.unlink()

    # ------------------------------------------------------------ what there is

    @property
    def pid(self):
        return STATUS.with_suffix(".pid").read_text()

    @property
    def is_paused(self):
        return STATUS.exists() and self.sh("virsh -q domstate vm7").strip() == "paused"

    @property
    def made(self):
        return pool_disks.read(self.pacemaker.configuration)

    @property
    def definition(self):
        return guest_definitions.read(self.pacemaker.root)["vm7"].xml

    @property
    def defined(self):
        return parse_hard_disks(self.definition)

    @property
    def running(self):
        return parse_hard_disks(self.sh("virsh -q dumpxml vm7"))

    def listed(self):
        return json.loads(self.kvmha("disk list vm7 --json"))

    # ------------------------------------------------------------------ its data

    def write(self, target="vda"):
        """Write the next record, and flush it, unless the guest is paused."""
        if self.is_paused:
            return
        number = self.records[target] = self.records.get(target, 0) + 1
        commands = (f"write -q -P {number} {number * RECORD} {RECORD}", "flush")
        if not STATUS.exists():
            image = self.defined[target].image
            self.sh(f"qemu-io -f {image.image_format} {' '.join(f'-c {each!r}' for each in commands)} {image.path}")
            return
        device = f"/machine/peripheral/virtio-disk{ord(target[-1]) - ord('a')}/virtio-backend"
        script = ";".join(f"qemu-monitor-command --hmp vm7 'qemu-io -d {device} \"{each}\"'" for each in commands)
        self.sh(f"virsh -q {shlex.quote(script)}")

    def check_failover(self):
        """See that another node would find all records in the disks of the definition."""
        for target, count in self.records.items():
            image = self.defined[target].image
            reads = " ".join(f"-c 'read -q -P {number} {number * RECORD} {RECORD}'" for number in range(1, count + 1))
            options = f"driver={image.image_format},file.filename={image.path},file.locking=off"
            if image.protocol == "rbd":
                pool, name = image.name.split("/")
                options = f"driver=rbd,pool={pool},image={name},user=kvmha,conf=/etc/ceph/ceph.conf"
            errors = self.sh(f"qemu-io -r {reads} --image-opts {options} 2>&1 || true")
            assert not errors, errors

    # -------------------------------------------------------------- interruptions

    def after_steps(self, line, act):
        """Run a command, and call ``act`` with the name of each step after it; return None if that has killed it."""
        done, watched = [], [
            (self.node, "run", kills.first_of("--patch", "create", "resize", "convert", "rm")),
            (self.node, "call_with_timeout", kills.first_of()),
            *((DiskChanges, name, lambda _arguments, name=name: name) for name in CHANGES),
        ]  # fmt: skip
        kills.after_steps(self.monkeypatch, watched, lambda: done.append(self.node.kvmha(shlex.split(line))), act)
        return done[0] if done else None
