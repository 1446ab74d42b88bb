"""Take one guest of the zoo through each operation, as its administrator types them.

After each, its disks have the SHA-256 of what was written to them, and it runs with all that its definition names.
The place is a private libvirt with a played cluster, or a lab: it runs scripts and kvmha, and stops and starts guests.
"""

from __future__ import annotations

import hashlib
import shlex
from xml.etree import ElementTree

from kvmha.tools.domain.memory import parse_memory
from tests.lab.small_guests import BOOT_SECTOR
from tests.zoo.animals import FOLDER

MIB, BLOCK = 1 << 20, 4096

VIRTCTL = """\
#!/bin/sh
for word; do case $word in --image-path=*) qemu-img convert -f qcow2 -O raw "${word#*=}" "$3.raw" ;; esac; done
"""


def furnish(folder):
    """Write what all guests' scripts start from. The boot sector copies itself to the next, where it is already."""
    (folder / "boot.raw").write_bytes((BOOT_SECTOR * 2).ljust(8 * MIB, b"\0"))
    (folder / "passphrase").write_text("example")
    (folder / "bin").mkdir()
    (folder / "bin/virtctl").write_text(VIRTCTL)
    (folder / "bin/virtctl").chmod(0o755)


class Keeper:
    """One guest, and what its disks must hold."""

    def __init__(self, place, animal):
        self.place, self.animal, self.name = place, animal, animal.name
        self.domain = shlex.quote(ElementTree.fromstring(animal.xml).findtext("name"))
        self.memory_mib = parse_memory(animal.xml).mib
        self.pattern = 0x40
        for node in place.nodes:
            place.sh(animal.on_nodes, node)
        # QEMU times its making of a LUKS key, and gives up if the kernel has counted no tick meanwhile.
        place.sh(f"for _ in $(seq 30); do sh -ec {shlex.quote(animal.make)} && exit; done; exit 1")
        self.content = {target: bytearray(self.read(arguments)) for target, arguments in animal.disks.items()}

    def run(self, operation):
        """Do one operation, and check the guest afterwards."""
        getattr(self, operation.replace(" ", "_"))()
        for target, arguments in self.animal.disks.items():
            self.check(target, self.read(arguments))
        if self.place.where(self.name):
            running = self.running()
            assert [mark for mark in self.animal.marks if running.find(mark) is None] == []

    # ---------------------------------------------------------------- operations

    def add(self):
        (self.place.folder / f"{self.name}.xml").write_text(self.animal.xml)
        fields = ("options.force_stop=true", "backup.freeze=no", *self.place.fields(self.animal))
        done = self.kvmha("guest", "add", f"{FOLDER}/{self.name}.xml", *fields)
        assert [reason for reason in self.animal.refused.values() if reason not in done.out] == []
        assert bool(self.animal.refused) == ("cannot" in done.out or " only " in done.out), done.out
        assert int(self.running().findtext("memory")) == self.memory_mib * 1024
        differences = self.kvmha("guest", "take", self.name, "--dry-run").out
        assert differences == f"{self.name}: unchanged\n", differences
        self.stored = self.show()
        self.write()

    def set(self):
        if self.is_refused("set", "guest", "set", self.name, "memory=256"):
            assert self.show() == self.stored
            return
        self.memory_mib += 16
        self.kvmha("guest", "set", self.name, f"memory={self.memory_mib}", "backup.every=2h")
        before, self.stored = self.stored, self.show()
        assert all("emory" in line for line in set(before.splitlines()) ^ set(self.stored.splitlines()))
        assert "every: 2h, freeze: no" in self.kvmha("cluster", "show").out

    def edit(self):
        edited = self.stored.replace("</name>", "</name><title>edited</title>", 1)
        # Its passwords are in the text that an editor gets, and not in what is shown.
        script = "sed -i '0,/<.name>/s//&<title>edited<\\/title>/'"
        self.kvmha("guest", "edit", self.name, env={"VISUAL": script})
        assert self.show() == edited

    def undo(self):
        self.kvmha("guest", "undo", self.name)
        assert self.show() == self.stored

    def start(self):
        macs = [mac.attrib for mac in self.running().iter("mac")]
        self.place.stop(self.name)
        self.place.start(self.name)
        assert int(self.running().findtext("memory")) == self.memory_mib * 1024
        assert [mac.attrib for mac in self.running().iter("mac")] == macs
        self.write()

    def migrate(self):
        source, target = self.place.where(self.name), self.place.doomed
        if self.is_refused("migrate", "migrate", self.name, self.place.nodes[0]):
            assert self.place.where(self.name) == source
            return
        self.kvmha("migrate", self.name, target)
        assert self.sh(f"virsh domstate --reason {self.domain}").strip() == "running (migrated)"
        assert self.place.where(self.name) == target != source
        self.write()

    def failover(self):
        self.place.fail_over(self.name)
        self.write()

    def backup(self):
        self.kvmha("backup", "run", self.name)
        self.check_backup()

    def prove(self):
        self.kvmha("backup", "prove", self.name)

    def backup_stopped(self):
        self.write()
        self.place.stop(self.name)
        self.backup()

    def restore(self):
        backed_up = {target: content.copy() for target, content in self.content.items()}
        self.place.start(self.name)
        self.write()
        self.place.stop(self.name)
        self.kvmha("backup", "restore", self.name, "--confirm", self.name)
        self.content = backed_up
        for path in self.place.folder.glob("luks.*") if self.animal.is_encrypted else ():
            assert BOOT_SECTOR[:32] not in path.read_bytes()
        self.place.start(self.name)

    def export(self):
        self.place.stop(self.name)
        self.kvmha("export", self.name, "--kubevirt", f"{FOLDER}/export")
        self.sh(f"cd export; PATH={FOLDER}/bin:$PATH sh upload.sh")
        for target in self.content:
            self.check(target, (self.place.folder / f"export/{self.name.lower()}-{target}.raw").read_bytes())
        self.sh("rm -r export")
        self.place.start(self.name)

    def remove(self):
        node = self.place.where(self.name)
        self.kvmha("guest", "remove", self.name)
        assert self.domain.strip("'") not in self.place.sh("virsh list --all --name", node).splitlines()
        assert f"name: {self.name}," not in self.kvmha("cluster", "show").out

    # ------------------------------------------------------------------- helpers

    def sh(self, script):
        return self.place.sh(script, self.place.where(self.name))

    def kvmha(self, *argv, code=0, env=None):
        done = self.place.kvmha(argv, self.place.where(self.name), env or {})
        assert done.rc == code, done.out + done.err
        return done

    def is_refused(self, operation, *argv):
        """Tell whether an operation is to be refused, and check that this command is, for that reason."""
        if operation in self.animal.refused:
            done = self.kvmha(*argv, code=2)
            assert self.animal.refused[operation] in done.out + done.err
        return operation in self.animal.refused

    def show(self):
        return self.kvmha("guest", "show", self.name, "--xml").out

    def running(self):
        return ElementTree.fromstring(self.sh(f"virsh dumpxml --security-info {self.domain}"))

    def read(self, arguments):
        self.sh(f"qemu-img convert -U -O raw {arguments} seen.raw")
        return (self.place.folder / "seen.raw").read_bytes()

    def write(self):
        """Write to the middle and the very end of each disk, through the running guest's own device."""
        self.pattern += 1
        script = ""
        for disk in self.running().findall("devices/disk[@device='disk']"):
            target, device = disk.find("target").get("dev"), disk.find("alias").get("name")
            device = f"/machine/peripheral/{device}/virtio-backend" if "virtio" in device else device
            content = self.content[target]
            for offset in (4 * MIB + self.pattern * BLOCK, len(content) - BLOCK):
                content[offset : offset + BLOCK] = bytes([self.pattern]) * BLOCK
                commands = (f"write -P {self.pattern} {offset} {BLOCK}", "flush")
                script += "".join(
                    f"qemu-monitor-command --hmp {self.domain} 'qemu-io -d {device} \"{each}\"';" for each in commands
                )
        self.sh(f"virsh -q {shlex.quote(script)}")

    def check(self, target, data):
        digests = [hashlib.sha256(each[self.animal.own_bytes :]).hexdigest() for each in (data, self.content[target])]
        assert digests[0] == digests[1], f"{target} has other bytes, {len(data)} for {len(self.content[target])}"

    def check_backup(self):
        self.kvmha("backup", "restore", self.name, "--as", f"{FOLDER}/restored")
        for target in self.content:
            self.check(target, (self.place.folder / f"restored/{target}.img").read_bytes())
        self.sh("rm -r restored")
