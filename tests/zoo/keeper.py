"""Take one guest of the zoo through each operation, as its administrator types them.

After each, its disks have the SHA-256 of what was written to them, it runs with all that its definition names, and
no device has moved.
The place is a private libvirt with a played cluster, or a lab: it runs scripts and kvmha, and stops and starts guests.
"""

from __future__ import annotations

import copy
import hashlib
import json
import os
import shlex
import subprocess
from xml.etree import ElementTree

from kvmha.tools.domain.editor import respell
from kvmha.tools.domain.memory import parse_memory
from tests.lab.small_guests import BOOT_SECTOR, diskless_definition
from tests.zoo.animals import FOLDER, NAMED_LATER, SAME_STICK
from tests.zoo.copies import Copies
from tests.zoo.devices import Devices
from tests.zoo.restores import Restores

MIB = 1 << 20
BLOCK = 4096

# Stands for a UEFI variable, in a part of their file that the firmware does not use.
VARIABLE = "kept"
VARIABLE_AT = 0x40100

FIELDS = ("options.force_stop=true", "backup.freeze=no")

COMPARE_CPU = """\
import sys
from kvmha.actions.admission.libvirt_access import connect
from kvmha.host import Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.hosts.processors import CpuComparison
libvirt = connect(Host(), timeout=200)
answer = libvirt.compare_cpu(libvirt.live_definition(GuestIdentity(name=sys.argv[1])))
print(answer == CpuComparison() or answer)
"""

VIRTCTL = """\
#!/bin/sh
for word; do case $word in --image-path=*) qemu-img convert -f qcow2 -O raw "${word#*=}" "$3.raw" ;; esac; done
"""


def furnish(folder):
    """Write what all guests' scripts start from. The boot sector copies itself to the next, where it is already."""
    (folder / "boot.raw").write_bytes((BOOT_SECTOR * 2).ljust(8 * MIB, b"\0"))
    (folder / "passphrase").write_text("example")
    (folder / "nas").mkdir()
    (folder / "bin").mkdir()
    (folder / "bin/virtctl").write_text(VIRTCTL)
    (folder / "bin/virtctl").chmod(0o755)


def clear_away(place, animal):
    """Remove a guest under each name that it may have, and its copies."""
    for end in ("", "-new", "-copy", "-old", "-first", "-imported", "-new-imported"):
        place.kvmha(("guest", "remove", animal.name + end, "--confirm", animal.name + end), None, {})


def read_addresses(domain):
    """Return the numbers in the address of each device, by a name that stays: target, MAC address, index or count."""
    found = {}
    for device in domain.findall("devices/*[address]"):
        target = device.find("target[@dev]")
        mac = device.find("mac")
        own = target.get("dev") if device.tag == "disk" else mac.get("address") if mac is not None else ""
        own = f"{device.get('type')} {device.get('index')}" if device.tag == "controller" else own
        name = f"{device.tag} {own or sum(each.startswith(f'{device.tag} ') for each in found)}"
        values = (item for item in device.find("address").attrib.items() if item[0] not in ("type", "multifunction"))
        found[name] = {key: int(value, 0) for key, value in values if int(value, 0)}
    return found


class Keeper(Copies, Devices, Restores):
    """One guest, and what its disks must hold."""

    def __init__(self, place, animal):
        self.place = place
        self.animal = animal
        self.name = animal.name
        self.domain = shlex.quote(ElementTree.fromstring(animal.xml).findtext("name"))
        self.memory_mib = parse_memory(animal.xml).mib
        self.pattern = 0x40
        self.has_variable = False
        self.added = ""
        self.disks = dict(animal.disks)
        self.gone_marks = ()
        self.addresses = {}
        for node in place.nodes:
            place.sh(animal.on_nodes, node)
        # QEMU times its making of a LUKS key, and gives up if the kernel has counted no tick meanwhile.
        place.sh(f"for _ in $(seq 30); do sh -ec {shlex.quote(animal.make)} && exit; done; exit 1")
        self.content = {target: bytearray(self.read(arguments)) for target, arguments in animal.disks.items()}

    def run(self, operation):
        """Do one operation, and check the guest afterwards."""
        getattr(self, "guest_import" if operation == "import" else operation.replace(" ", "_"))()
        self.check_guest()

    # ---------------------------------------------------------------- operations

    def add(self):
        (self.place.folder / f"{self.name}.xml").write_text(self.animal.xml)
        done = self.kvmha("guest", "add", f"{FOLDER}/{self.name}.xml", *FIELDS, *self.place.fields(self.animal))
        limits = [reason for operation, reason in self.animal.refused.items() if operation not in NAMED_LATER]
        # No second guest has its stick yet.
        limits = [reason for reason in limits if reason != SAME_STICK]
        assert [reason for reason in limits if reason not in done.out] == []
        assert bool(limits) == ("cannot" in done.out or " only " in done.out), done.out
        assert int(self.running().findtext("memory")) == self.memory_mib * 1024
        differences = self.kvmha("guest", "take", self.name, "--dry-run").out
        assert differences == f"{self.name}: unchanged\ndry run: nothing was changed\n", differences
        self.stored = self.show()
        self.check_processor()
        self.write()

    def set(self):
        if self.is_refused("set", "guest", "set", self.name, "memory=256"):
            assert self.show() == self.stored
            return
        self.memory_mib += 16
        self.kvmha("guest", "set", self.name, f"memory={self.memory_mib}", "backup.every=2h")
        before = self.stored
        self.stored = self.show()
        assert all("emory" in line for line in set(respell(before).splitlines()) ^ set(self.stored.splitlines()))
        assert "every: 2h, freeze: no" in self.kvmha("cluster", "show").out

    def edit(self):
        edited = self.stored.replace("</name>", "</name><title>edited</title>", 1)
        self.add_title()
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
        source = self.place.where(self.name)
        target = self.place.doomed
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
        self.drop_undo(self.ask("backup", "restore", self.name, "--confirm", self.name))
        self.content = backed_up
        for path in self.place.folder.glob("luks.*") if self.animal.is_encrypted else ():
            assert BOOT_SECTOR[:32] not in path.read_bytes()
        self.place.start(self.name)

    def drop_undo(self, restored):
        """Remove the state before a restore, which would stay behind when its disk is moved."""
        if restored["undo"]:
            self.kvmha("snapshot", "remove", self.name, restored["undo"]["snapshot"])

    def export(self):
        self.place.stop(self.name)
        self.kvmha("export", self.name, "--kubevirt", f"{FOLDER}/export")
        self.sh(f"cd export; PATH={FOLDER}/bin:$PATH sh upload.sh")
        for target in self.content:
            self.check(target, (self.place.folder / f"export/{self.name.lower()}-{target}.raw").read_bytes())
        self.sh("rm -r export")
        self.place.start(self.name)

    def stop(self):
        node = self.place.where(self.name)
        path = self.running().findtext("os/nvram")
        if path:
            self.sh(f"printf {VARIABLE} | dd of={path} bs=1 seek={VARIABLE_AT} conv=notrunc status=none")
            self.has_variable = True
        assert self.ask("guest", "stop", self.name)["ended"] == "power-cut"
        assert self.domain.strip("'") not in self.place.sh("virsh list --name", node).splitlines()
        assert self.ask("guest", "start", self.name)["result"] == "started"
        self.write()

    def restart(self):
        self.add_title()
        assert self.running().findtext("title") is None
        assert self.list_waiting() == ["title: added, from its next start on"]
        self.kvmha("guest", "restart", self.name)
        assert self.list_waiting() == []
        assert self.running().findtext("title") == "edited"
        self.write()

    def console(self):
        """Connect with its screen and its serial port; of one that it lacks, the command says so."""
        running = self.running()
        command = f"timeout --foreground 120 {self.place.program} guest console {self.name}"
        # Ctrl+] leaves the console.
        keys = "while printf '\\035'; do sleep 0.3; done"
        for script, device, greeting, lack in (
            (f"{command} --stdio </dev/null", "graphics", "RFB 003", "has no screen"),
            (f"{keys} | script -qec {shlex.quote(command)} /dev/null", "console", "Connected to", "has no serial port"),
        ):
            said = self.sh(f"{script} 2>&1 || echo exit $?")
            has_it = running.find(f"devices/{device}") is not None
            assert (greeting in said and "exit" not in said) if has_it else (lack in said and "exit 2" in said), said

    def snapshot(self):
        if self.is_refused("snapshot", "snapshot", "create", self.name):
            return
        self.kvmha("snapshot", "create", self.name, "--name", "before")
        then = copy.deepcopy(self.content)
        definition = self.show()
        self.write()
        self.check_guest()
        self.add_description()
        if path := self.running().findtext("os/nvram"):
            self.sh(f"printf lost | dd of={path} bs=1 seek={VARIABLE_AT} conv=notrunc status=none")
        restored = self.ask("snapshot", "restore", self.name, "before", "--with-definition", "--confirm", self.name)
        self.content = then
        self.place.start(self.name)
        assert self.show() == definition
        self.kvmha("snapshot", "remove", self.name, "before")
        self.drop_undo(restored)

    def clone(self):
        """Clone it while it runs; then each of the two writes to disks of its own."""
        clone = copy.copy(self)
        clone.name = clone.domain = f"{self.name}-copy"
        argv = ("guest", "clone", self.name, clone.name, *FIELDS, *self.place.fields(self.animal), "--keep-identity")
        if self.is_refused("clone", *argv):
            return
        self.kvmha(*argv)
        if not self.place.where(clone.name):
            assert self.running().find("devices/interface") is not None, "only its origin's addresses keep it stopped"
            self.place.start(clone.name)
        rows = self.ask("disk", "list", clone.name)
        clone.disks = {row["target"]: f"-f qcow2 {row['source']}" for row in rows}
        # A pool has whole MiB.
        clone.content = {target: data + bytes(-len(data) % MIB) for target, data in self.content.items()}
        clone.gone_marks = (*self.animal.own_marks, *self.animal.disk_marks)
        clone.check_guest()
        assert not self.identity() & clone.identity()
        clone.pattern += 0x40
        self.write()
        clone.write()
        clone.check_guest()
        clone.remove()

    def disk_add(self):
        added = self.ask("disk", "add", self.name, "8M")
        assert added["result"] == ("waiting" if self.animal.new_disk_waits else "added")
        if self.animal.new_disk_waits:
            self.kvmha("guest", "restart", self.name)
        self.added = added["target"]
        self.disks[self.added], self.content[self.added] = f"-f qcow2 {added['source']}", bytearray(8 * MIB)
        self.write()

    def disk_grow(self):
        run = self.running().get("id")
        for target in self.disks_for("disk grow", "+1M"):
            size = len(self.content[target]) + MIB
            is_device = self.disks[target].endswith(" lun")
            if is_device:
                os.truncate(self.place.folder / "lun.img", size)
                subprocess.run(["losetup", "--set-capacity", os.readlink(self.place.folder / "lun")], check=True)
            self.kvmha("disk", "grow", self.name, target, f"{size // MIB}M" if is_device else "+1M")
            # What was never written through a key is noise.
            self.content[target] += self.read(self.disks[target])[-MIB:] if self.animal.is_encrypted else bytes(MIB)
        self.write()
        assert self.running().get("id") == run

    def disk_move(self):
        run = self.running().get("id")
        for target in self.disks_for("disk move", "nas"):
            self.disks[target] = f"-f qcow2 {self.ask('disk', 'move', self.name, target, 'nas')['source']}"
            self.gone_marks = self.animal.disk_marks
        self.write()
        assert self.running().get("id") == run

    def disk_remove(self):
        """Remove the disk that was added. Without a system, a guest releases only a SCSI disk before its next start."""
        argv = ("disk", "remove", self.name, self.added)
        target = self.added
        if not target.startswith("sd"):
            done = self.kvmha(*argv, "--timeout", "0", code=0 if target.startswith("hd") else 1)
            assert f"kvmha guest restart {self.name}" in done.out + done.err
            self.kvmha("guest", "restart", self.name)
        assert self.ask(*argv)["result"] == "removed"
        self.check(target, self.read(self.disks.pop(target)))
        del self.content[target]
        self.write()

    def wait(self):
        """Start it after a guest that does not answer; it is backed up while it waits, and runs once that answers."""
        first = f"{self.name}-first"
        state = f"virsh domstate --reason {self.domain}"
        (self.place.folder / "first.xml").write_text(diskless_definition(first))
        self.sh(f"rm -f answers; printf '#!/bin/sh\\ntest -e {FOLDER}/answers\\n' > ask; chmod +x ask")
        self.kvmha("guest", "add", f"{FOLDER}/first.xml", *FIELDS, f"service.probe={FOLDER}/ask")
        self.kvmha("guest", "set", self.name, f"after={first}")
        self.kvmha("guest", "restart", self.name)
        self.backup()
        if "snapshot" not in self.animal.refused:
            (made,) = self.ask("snapshot", "create", self.name)["created"]
            self.kvmha("snapshot", "remove", self.name, made["id"])
        self.place.monitor(self.name)
        assert self.sh(state).strip() == "paused (user)"
        self.sh("touch answers")
        self.place.monitor(self.name)
        self.sh(f"for _ in $(seq 100); do {state} | grep -q unpaused && exit; sleep 0.3; done; exit 1")
        self.kvmha("guest", "remove", first, "--confirm", first)
        self.write()

    def rename(self):
        """Rename it; it starts from the disks that it has got, and its backups go on."""
        old = self.name
        identity = self.identity()
        backups = {row["id"] for row in self.ask("backup", "list", old)}
        self.kvmha("guest", "stop", old)
        self.kvmha("guest", "rename", old, f"{old}-new")
        self.name = f"{old}-new"
        self.domain = self.name if self.domain == old else self.domain
        self.kvmha("guest", "start", self.name)
        assert self.identity() == identity
        assert {row["id"] for row in self.ask("backup", "list", self.name)} == backups
        self.write()
        self.backup()

    def remove(self):
        node = self.place.where(self.name)
        self.kvmha("guest", "remove", self.name, "--confirm", self.name)
        assert self.domain.strip("'") not in self.place.sh("virsh list --all --name", node).splitlines()
        assert f"name: {self.name}," not in self.kvmha("cluster", "show").out

    # ------------------------------------------------------------------- helpers

    def sh(self, script):
        return self.place.sh(script, self.place.where(self.name))

    def kvmha(self, *argv, code=0, env=None):
        done = self.place.kvmha(argv, self.place.where(self.name), env or {})
        assert done.rc == code, done.out + done.err
        return done

    def ask(self, *argv):
        return json.loads(self.kvmha(*argv, "--json").out)

    def disks_for(self, operation, word):
        """Return the targets that take an operation on disks, and check its refusal of the one that does not."""
        refused = self.animal.refused.get(operation, "").partition(" ")[0]
        self.is_refused(operation, *operation.split(), self.name, refused, word)
        return [target for target in self.disks if target != refused]

    def add_title(self):
        # Its passwords are in the text that an editor gets, and not in what is shown.
        script = "sed -i '0,/<.name>/s//&<title>edited<\\/title>/'"
        self.kvmha("guest", "edit", self.name, env={"VISUAL": script})

    def add_description(self):
        self.kvmha(
            "guest", "edit", self.name, env={"VISUAL": "sed -i '0,/<.name>/s//&<description>x<\\/description>/'"}
        )

    def list_waiting(self):
        return self.ask("guest", "show", self.name)["waiting"]

    def identity(self):
        running = self.running()
        return {running.findtext("uuid"), *(mac.get("address") for mac in running.iter("mac"))}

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
        """Return what a disk holds. QEMU stands still: qemu-img takes what a file gains meanwhile for zeros."""
        pid = f"$(cat /run/libvirt/qemu/{self.domain}.pid)"
        hold = f"pid={pid}; trap 'kill -CONT $pid' EXIT; kill -STOP $pid" if self.place.where(self.name) else ""
        self.sh(f"{hold}\nqemu-img convert -U -O raw {arguments} seen.raw")
        return (self.place.folder / "seen.raw").read_bytes()

    def write(self):
        """Write to the middle and the very end of each disk, through the running guest's own device."""
        self.pattern += 1
        script = ""
        for disk in self.running().findall("devices/disk[@device='disk']"):
            target = disk.find("target").get("dev")
            device = disk.find("alias").get("name")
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

    def check_guest(self):
        for target, arguments in self.disks.items():
            self.check(target, self.read(arguments))
        if not self.place.where(self.name):
            return
        running = self.running()
        animal = self.animal
        marks = (*animal.marks, *animal.own_marks, *animal.disk_marks)
        assert {mark for mark in marks if running.find(mark) is None} == set(self.gone_marks)
        assert {disk.get("dev") for disk in running.findall("devices/disk[@device='disk']/target")} == set(self.content)
        self.check_addresses(running)
        if self.has_variable:
            path = running.findtext("os/nvram")
            assert (
                self.sh(f"dd if={path} bs=1 skip={VARIABLE_AT} count={len(VARIABLE)} status=none | cat -v") == VARIABLE
            )

    def check_addresses(self, running):
        """Each device is where it has been since it came, also in a copy, and the definition says so."""
        now = read_addresses(running)
        assert {name: self.addresses.get(name, place) for name, place in now.items()} == now
        cards = [[place for name, place in each.items() if "interface" in name] for each in (self.addresses, now)]
        assert cards[0] in ([], cards[1])
        assert now.items() <= read_addresses(ElementTree.fromstring(self.show())).items()
        self.addresses = now

    def check_processor(self):
        """It has two cores, and its own node could take it."""
        assert self.running().findtext("vcpu") == "2"
        assert self.sh(f"{self.place.python} -c {shlex.quote(COMPARE_CPU)} {self.domain}").strip() == "True"

    def check_backup(self):
        restore = ("backup", "restore", self.name, "--as", f"{FOLDER}/restored")
        self.kvmha(*restore, *self.permit_plain(*restore))
        for target in self.content:
            self.check(target, (self.place.folder / f"restored/{target}.img").read_bytes())
        self.sh("rm -r restored")
