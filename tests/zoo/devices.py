"""The operations of a keeper on a guest's drives and network interfaces, and its import from another hypervisor."""

from __future__ import annotations

import copy
import re

from tests.foreign_guests import CONF
from tests.zoo.animals import FOLDER

MIB = 1 << 20


class Devices:
    """A part of Keeper."""

    def change_device(self, *argv):
        """Type a command; if its change waits for the next start, see that this is shown, and restart the guest."""
        result = self.ask("guest", *argv)
        if result["result"] == "waiting":
            assert self.list_waiting()
            self.kvmha("guest", "restart", self.name)
        assert self.list_waiting() == []
        return result

    def cdrom(self):
        """Put one image in, then another at once, and eject it; it stays out."""

        def read_medium():
            source = self.running().find(f"devices/disk/target[@dev='{drive}']/../source[@file]")
            return "" if source is None else source.get("file")

        self.sh("truncate -s 1M first.iso second.iso")
        drive = self.change_device("cdrom", self.name, f"{FOLDER}/first.iso")["drive"]
        assert read_medium() == f"{FOLDER}/first.iso"
        assert self.ask("guest", "cdrom", self.name, f"{FOLDER}/second.iso")["result"] == "inserted"
        assert read_medium() == f"{FOLDER}/second.iso"
        assert self.change_device("cdrom", self.name, "--eject")["result"] == "ejected"
        assert (read_medium(), ".iso" in self.show()) == ("", False)

    def nic(self):
        """Add an interface, move it, and remove it. Without a system, a guest keeps it until its next start."""

        def read_interface():
            return self.running().find(f"devices/interface/mac[@address='{mac}']/..")

        is_switch = "ovs0" in self.animal.on_nodes
        bridge = "ovs0" if is_switch else "br0"
        mac = self.change_device("nic", self.name, "add", bridge, *["vlan=30"] * is_switch)["mac"]
        assert read_interface().find("source").get("bridge") == bridge
        moved = self.change_device("nic", self.name, "set", mac, bridge, *["vlan=40"] * is_switch)
        assert moved["result"] == ("changed" if is_switch else "unchanged")
        if is_switch:
            assert self.sh(f"ovs-vsctl get port {read_interface().find('target').get('dev')} tag").strip() == "40"
        self.kvmha("guest", "nic", self.name, "remove", mac, "--timeout", "0", code=1)
        assert read_interface().find("link").get("state") == "down"
        self.kvmha("guest", "restart", self.name)
        assert read_interface() is None

    def guest_import(self):
        """Describe it as Proxmox would, with what it sees on its disks; the imported guest runs on the same bytes."""
        other = copy.copy(self)
        folder = self.place.folder / "dump"
        other.name = other.domain = f"{self.name}-imported"
        disks = [data + bytes(-len(data) % MIB) for data in map(self.read, self.disks.values())]
        conf = re.sub(r"(?m)^(scsi0|ide2|boot|cpu|cores|smbios1|net0):.*\n", "", CONF) + "cores: 2\nboot: order=scsi0\n"
        conf += "bios: ovmf\n" * (self.running().find("os/nvram") is not None)
        self.sh("rm -rf dump")
        folder.mkdir()
        for number, data in enumerate(disks):
            (folder / f"drive-scsi{number}.img").write_bytes(data)
            conf += f"scsi{number}: local:vm-101-disk-{number},size={len(data) // MIB}M\n"
        (folder / "qemu-server.conf").write_text(conf)
        fields = (f"name={other.name}", "options.force_stop=true", *self.place.fields(self.animal), "--override")
        self.kvmha("guest", "import", f"{FOLDER}/dump", *fields, *["boot=scsi0"] * bool(self.animal.own_bytes))
        # It is emulated like the others: a KVM may be there, and run no firmware.
        (folder / "emulated.xml").write_text(re.sub(r"""type=['"]kvm['"]""", 'type="qemu"', other.show(), count=1))
        self.kvmha("guest", "edit", other.name, f"{FOLDER}/dump/emulated.xml")
        self.sh("rm -r dump")
        self.kvmha("guest", "set", other.name, "vcpu=4")
        self.kvmha("guest", "start", other.name)
        assert (other.running().findtext("vcpu"), other.list_waiting()) == ("4", [])
        rows = self.ask("disk", "list", other.name)
        other.content = {row["target"]: data for row, data in zip(rows, disks)}
        assert len(rows) == len(disks)
        for row in rows:
            other.check(row["target"], other.read(f"-f qcow2 {row['source']}"))
        other.remove()
