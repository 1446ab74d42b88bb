"""The operations of a keeper that add a guest from its backup."""

from __future__ import annotations

import copy

MIB = 1 << 20


class Restores:
    """A part of Keeper."""

    def restore_new(self):
        """Make a second guest from the last backup; then each of the two writes to disks of its own."""
        second = copy.copy(self)
        second.name = second.domain = f"{self.name}-old"
        networks = {source.get("bridge") for source in self.running().findall("devices/interface/source")}
        argv = ("backup", "restore", self.name, "--new", second.name, *(f"network={name}" for name in networks))
        if self.is_refused("restore new", *argv, *self.place.fields(self.animal)):
            return
        second.take_restored(self.ask(*argv, *self.permit_plain(*argv), *self.place.fields(self.animal)))
        second.gone_marks = (*second.gone_marks, *self.animal.own_marks)
        second.check_guest()
        assert not self.identity() & second.identity()
        second.pattern += 0x40
        self.write()
        second.write()
        second.check_guest()
        second.remove()

    def restore_all(self):
        """Lose it, and get it back from the repository as itself."""
        identity = self.identity()
        cluster = self.kvmha("cluster", "show").out.partition("cluster: ")[2].split()[0]
        self.backup()
        self.remove()
        argv = ("backup", "restore", "--all", "--confirm", cluster)
        results = self.ask(*argv, *self.permit_plain(*argv, code=1))["guests"]
        (added,) = (row for row in results if row["result"] == "added")
        self.take_restored(added)
        self.gone_marks += tuple(mark for mark in self.animal.marks if "cdrom" in mark)
        assert self.identity() == identity
        self.write()

    def permit_plain(self, *argv, code=2):
        """Return the option that an encrypted guest needs here, and check that it is refused without it."""
        if self.animal.is_encrypted:
            assert "would be stored unencrypted" in self.kvmha(*argv, code=code).err
        return ("--unencrypted",) * self.animal.is_encrypted

    def take_restored(self, result):
        """Go on with the disks that a restore has made in the pool, which has whole MiB."""
        assert (result["guest"], bool(result["node"])) == (self.name, True)
        self.disks = {target: f"-f qcow2 {source}" for target, source in result["disks"].items()}
        self.content = {target: data + bytes(-len(data) % MIB) for target, data in self.content.items()}
        marks = (*self.animal.marks, *self.animal.own_marks, *self.animal.disk_marks)
        self.gone_marks = tuple(mark for mark in marks if mark.startswith("devices/disk") and "cdrom" not in mark)
