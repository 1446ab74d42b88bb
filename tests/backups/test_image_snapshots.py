"""kvmha snapshot within qcow2 images."""

from __future__ import annotations

import json

import pytest

from kvmha.cluster.description import stored_description
from tests.backups.guest import MIB
from tests.backups.snapshot_commands import SnapshotCommands
from tests.zoo.animals import FOLDER

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/tools/restic/",
)


@pytest.fixture
def snapshot(guest, monkeypatch):
    guest.start(vda=guest.image("a.qcow2", 1, 8, 4), vdb=guest.image("b.qcow2", 2, 8, 4))
    return SnapshotCommands(guest, monkeypatch)


def info(guest, name):
    return json.loads(guest.sh(f"qemu-img info -U --output=json {name}"))


def names(guest, name):
    return [each["name"] for each in info(guest, name).get("snapshots", ())]


def write(guest, byte):
    for target in guest.disks:
        guest.io(target, f"write -P {byte} 3M 2M")


def test_a_running_guest_goes_back_and_forth_and_its_backups_are_right(guest, snapshot):
    guest.stop()
    guest.start(vda=guest.image("large.qcow2"), vdb="b.qcow2")
    first = snapshot.create()
    then = guest.digests()
    guest.check()
    write(guest, 7)
    second = snapshot.create()
    later = guest.digests()
    assert guest.check() < 48, "snapshots have ended the tracking of changes"
    assert guest.sh("virsh -q snapshot-list web1") == ""
    assert snapshot("list --json")[0]["disks"] == {"vda": 64 * MIB, "vdb": 8 * MIB}
    assert "its images" in snapshot("list web1")
    snapshot.restore(first)
    assert (guest.digests(), snapshot.is_kept_stopped) == (then, False)
    guest.start()
    guest.check()
    assert f"snapshot {first} removed in its images" in snapshot(f"remove web1 {first}")
    snapshot.restore()
    assert (guest.digests(), snapshot.ids("manual")) == (later, [second])
    guest.sh("qemu-img check large.qcow2; qemu-img check b.qcow2")


def test_dry_runs_change_nothing(guest, snapshot):
    made = snapshot.create()
    guest.stop()
    before = guest.sh("sha256sum *.qcow2")
    for line in ("create web1", "restore web1", f"remove web1 {made}"):
        assert "would" in snapshot(f"{line} --dry-run")
    assert guest.sh("sha256sum *.qcow2") == before


def test_the_timer_keeps_the_newest_and_those_of_others(guest, snapshot):
    manual = snapshot.create()
    guest.sh("virsh -q qemu-monitor-command --hmp web1 snapshot_blkdev_internal libvirt-1-format own")
    assert (snapshot("create --due"), snapshot.ids()) == ("", [manual])
    stored_description.write(guest.node.pacemaker.root, f"{guest.description}snapshots: {{every: 1h, keep: 2}}\n")
    assert (snapshot("create --due"), snapshot.ids()) == ("", [manual]), "an upgrade does not make guests stand still"
    settings = "snapshots: {every: 1h, keep: 2, images: yes}"
    stored_description.write(guest.node.pacemaker.root, f"{guest.description}{settings}\n")
    made = []
    for _ in range(3):
        guest.ahead_s += 3600
        made += [new["id"] for new in snapshot("create --due --json")["created"]]
        assert snapshot("create --due --json")["created"] == []
    assert (len(made), snapshot.ids()) == (3, [manual, *made[1:]])
    assert "own" in names(guest, "b.qcow2")


@pytest.mark.parametrize(
    ("disks", "message"),
    [
        ({"vda": "a.qcow2"}, "lacks vdb"),
        ({"vda": "copy.qcow2", "vdb": "b.qcow2"}, "lacks vda"),
        ({"vda": "b.qcow2", "vdb": "a.qcow2"}, "lacks vda, vdb"),
        ({"vda": "a.qcow2", "vdb": "b.qcow2", "vdc": "copy.qcow2"}, "vdc is not the same disk"),
    ],
    ids=["removed", "moved", "swapped", "added"],
)
def test_a_restore_onto_other_disks_is_refused_by_name(guest, snapshot, disks, message):
    made = snapshot.create()
    guest.stop()
    guest.sh("qemu-img convert -O qcow2 a.qcow2 copy.qcow2")
    guest.start(**disks)
    assert (message in snapshot.restore(code=2), guest.runs) == (True, True)
    snapshot(f"remove web1 {made}")
    assert snapshot.ids() == []


@pytest.mark.slow
def test_a_disk_that_can_have_none_is_named(guest, snapshot):
    guest.stop()
    guest.start(vda="a.qcow2", vdb=guest.image("b.raw", 1, 8, 1))
    assert "vdb is not a raw disk on DRBD, a qcow2 image or an RBD image" in snapshot("create web1", 2)
    assert names(guest, "a.qcow2") == []


@pytest.mark.slow
def test_if_one_image_refuses_no_other_keeps_it(guest, snapshot):
    guest.stop()
    guest.sh(f"qemu-img create -q -f qcow2 -o data_file={FOLDER}/data b.qcow2 8M")
    assert "vdb" in snapshot("create web1", 1)
    guest.start()
    snapshot("create web1", 1)
    assert (names(guest, "a.qcow2"), guest.runs) == ([], True)


def test_a_backup_job_postpones_it(guest, snapshot):
    stored_description.write(guest.node.pacemaker.root, f"{guest.description}snapshots: {{every: 1h, images: yes}}\n")
    job = f"<domainbackup mode='pull'><server transport='unix' socket='{FOLDER}/socket'/></domainbackup>"
    (guest.folder / "job.xml").write_text(job)
    guest.sh("chmod 777 .; virsh -q backup-begin web1 job.xml")
    assert "a backup is under way" in snapshot("create web1", 2)
    assert (snapshot("create --due"), snapshot.ids()) == ("", [])


@pytest.mark.slow
def test_a_nearly_full_file_system_gets_none(guest, snapshot):
    guest.stop()
    guest.sh("mkdir small; mount -t tmpfs -o size=5M tmpfs small; cp a.qcow2 small")
    try:
        guest.define(vda="small/a.qcow2")
        assert "the file system of vda is 8" in snapshot("create web1", 1)
    finally:
        guest.sh("umount small")


@pytest.mark.slow
def test_an_encrypted_image_on_a_base_with_copy_on_read(guest, snapshot):
    guest.stop()
    uuid = "6a1f5c1e-0000-4000-8000-0000000000aa"
    key = "--object secret,id=key,data=example"
    guest.sh(
        f"echo '<secret><uuid>{uuid}</uuid></secret>' | virsh -q secret-define /dev/stdin\n"
        f"printf example | virsh -q secret-set-value {uuid} --plain --file /dev/stdin\n"
        f"qemu-img create -q -f qcow2 {key} -o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10 "
        f"-F qcow2 -b {FOLDER}/a.qcow2 top.qcow2"
    )
    guest.define(vda="top.qcow2")
    path = guest.folder / "web1.xml"
    encryption = f"<encryption format='luks'><secret type='passphrase' uuid='{uuid}'/>"
    text = path.read_text().replace("<target", f"{encryption}</encryption><target")
    path.write_text(text.replace("discard=", "copy_on_read='on' discard="))
    guest.sh("virsh -q create --paused web1.xml")
    snapshot.create()
    write(guest, 7)
    snapshot.restore()
    guest.sh(
        f"qemu-io {key} -c 'read -P 1 0 4M' --image-opts driver=qcow2,file.filename=top.qcow2,encrypt.key-secret=key"
    )
