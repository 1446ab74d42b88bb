"""Whatever is done to a guest and its disks, in any order: each backup has exactly what the disks had."""

from __future__ import annotations

import json
import random
from unittest import mock

import pytest

from kvmha.actions.backup_store import store
from tests.backups.guest import DAY, MIB, format_of
from tests.zoo.animals import FOLDER

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/tools/restic/",
)


class Life:
    """Each public method is one step."""

    def __init__(self, guest, seed):
        self.guest = guest
        self.chance = random.Random(seed)
        self.count = 0
        guest.new_cluster("keep: {within: 1h, by_hand: 1, daily: 2, weekly: 1, monthly: 0}")
        guest.start(vda=self._image("qcow2"), vdb=self._image("raw"), vdc=self._image("qcow2"))

    def _name(self, kind):
        self.count += 1
        return f"{self.count}.{kind}"

    def _image(self, kind):
        return self.guest.image(self._name(kind), self.count, mib=24, filled=self.chance.choice((9, 22)))

    def _target(self, kind=""):
        return self.chance.choice([key for key, name in self.guest.disks.items() if name.endswith(kind)] or [None])

    def _info(self, target):
        name = self.guest.disks[target]
        return json.loads(self.guest.sh(f"qemu-img info -U --output=json -f {format_of(name)} {name}"))

    def _part(self):
        return f"{self.chance.randrange(160) * 131_072} {self.chance.choice((4096, 65_536, 4 * MIB))}"

    def _renumber(self, names):
        self.guest.stop()
        self.guest.define(**dict(zip(("vda", "vdb", "vdc", "vdd"), names)))

    def write(self):
        self.guest.io(self._target(), f"write -P {self.chance.randrange(256)} {self._part()}")

    def discard(self):
        self.guest.io(self._target(), f"discard {self._part()}")

    def grow(self):
        target = self._target()
        name = self.guest.disks[target]
        size = self._info(target)["virtual-size"] + MIB
        offline = f"qemu-img resize -q -f {format_of(name)} {name} {size}"
        self.guest.sh(f"virsh -q blockresize web1 {target} {size}b" if self.guest.runs else offline)

    def add(self):
        self._renumber([self._image(self.chance.choice(("raw", "qcow2"))), *self.guest.disks.values()])

    def remove(self):
        names = list(self.guest.disks.values())
        self._renumber(names[1:] if len(names) > 2 else names)

    def reorder(self):
        self._renumber(self.chance.sample(list(self.guest.disks.values()), len(self.guest.disks)))

    def replace(self):
        """Put another disk's content, with its bitmaps, in the very file of one."""
        self.guest.stop()
        kind = self.chance.choice(("raw", "qcow2"))
        alone = [name for key, name in self.guest.disks.items() if name.endswith(kind) and not self._has_base(key)]
        if len(alone) > 1:
            self.guest.sh("cp {} {}".format(*self.chance.sample(alone, 2)))

    def _has_base(self, target):
        return "backing-filename" in self._info(target)

    def snapshot(self):
        self.start()
        chosen = self._target()
        specs = (f"{key},snapshot=no" for key in self.guest.disks if key != chosen)
        words = " --diskspec ".join(("", f"{chosen},file={FOLDER}/{self._name('qcow2')}", *specs))
        self.guest.virsh(f"snapshot-create-as web1 --disk-only --no-metadata {words}")

    def commit(self):
        self.start()
        for target in [target for target in self.guest.disks if self._has_base(target)][:1]:
            self.guest.virsh(f"blockcommit web1 {target} --active --pivot")

    def rebase(self):
        """Move what an image stands on to a copy, or make one image of both."""
        self.guest.stop()
        for target in [target for target in self.guest.disks if self._has_base(target)][:1]:
            info = self._info(target)
            top = self.guest.disks[target]
            new = self._name("qcow2")
            if self.chance.random() < 0.5:
                self.guest.sh(f"qemu-img convert --bitmaps --skip-broken-bitmaps -O qcow2 {top} {new}; mv {new} {top}")
                continue
            base = f"-f {info['backing-filename-format']} {info['backing-filename']}"
            self.guest.sh(
                f"qemu-img convert -O qcow2 {base} {new}; qemu-img rebase -u -F qcow2 -b {FOLDER}/{new} {top}"
            )

    def start(self):
        if not self.guest.runs:
            self.guest.start()

    def stop(self):
        self.guest.stop()

    def kill(self):
        if self.guest.runs:
            self.guest.kill()

    def fail_a_backup(self):
        """End one when restic has made its snapshot, or before."""
        self.write()
        place = self.chance.choice(("confirm_backup", "mounted_pieces"))
        with mock.patch.object(store, place, side_effect=KeyboardInterrupt):
            self.guest.kvmha("run web1", code=130)

    def step_the_clock(self):
        self.guest.ahead_s += self.chance.choice((-2 * DAY, -3600, DAY, 9 * DAY, 400 * DAY))

    def remove_old_ones(self):
        self.guest.kvmha("prune")


STEPS = [name for name in vars(Life) if not name.startswith("_")]


@pytest.mark.slow(rare="crashes and changes to disks by other tools, in a random order")
@pytest.mark.parametrize(
    ("seed", "rounds"), [(1, 20), (2, 40), *(pytest.param(seed, 40, marks=pytest.mark.soak) for seed in range(3, 10))]
)
def test_each_backup_has_what_the_disks_had(guest, seed, rounds):
    life = Life(guest, seed)
    had = {}
    steps = []
    reads = []
    for _ in range(rounds):
        # Each step comes about twice in 20 rounds.
        for _ in range(life.chance.choice((0, 2, 3))):
            steps = steps or life.chance.sample(STEPS, len(STEPS))
            step = steps.pop()
            print(step)
            life.write()
            getattr(life, step)()
        if life.chance.random() < 0.8:
            life.start()
        life.write()
        reads.append(guest.check())
        had[guest.backups()[-1]["id"]] = guest.digests()
        print(f"backup: {reads[-1]} MiB read")
    assert [alert.sentence for alert in guest.alerts if "unnoticed" in alert.sentence] == [], "only the check found it"
    assert min(reads) < max(reads) / 2, "no backup went by what was written"
    guest.kvmha("prune")
    guest.kvmha("verify")
    for backup in guest.backups()[-6:]:
        assert guest.restored(f"--id {backup['id']}") == had[backup["id"]]
