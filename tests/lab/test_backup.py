"""Backups of a guest that writes and moves, on a real cluster."""

from __future__ import annotations

import binascii
import re
import threading

import pytest

from kvmha.lab.guest import domain_xml
from kvmha.lab.guest_service import RECORD, record
from kvmha.tools.qemu import qemu_process
from tests.lab.guest_migration import GUEST, NODE, TARGET, begin_move, call, status
from tests.lab.shared_folder import share
from tests.lab.story_lab import note_time

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_data/",
    "kvmha/actions/sandbox/",
    "kvmha/features/backup/",
    "kvmha/features/restore/",
)

STORAGE = "/srv/shared"
CONFIG = f"{STORAGE}/{GUEST}.xml"
DISK = f"{STORAGE}/{GUEST}.qcow2"

# As the verb does it, but for the settings and the records of the cluster.
BACK_UP = f"""\
import sys
from kvmha.features.backup.run import back_up_guest
from kvmha.host import Host
from kvmha.policy.backups.backup_plan import BackupSettings
settings = BackupSettings(repository="{STORAGE}/repository", password_file="{STORAGE}/password")
print(back_up_guest(Host(), settings, "{GUEST}").id)
"""

RESTORE = f"""\
from kvmha.actions.backup_store.stored_disks import restore_disk
from kvmha.actions.backup_store.catalog import find_backups
from kvmha.host import Host
from kvmha.tools.restic import Restic
restic = Restic(Host(), "{STORAGE}/repository", "{STORAGE}/password")
restore_disk(Host(), restic, find_backups(restic)[-1], "vda", "{STORAGE}/restored")
"""


class Writer(threading.Thread):
    """A client that has the guest write records, one after the other; the guest answers once each is on its disk."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.written = 0
        self.is_over = threading.Event()

    def run(self):
        """Write until it is over; a record that got no answer is written again."""
        code = (
            "import socket, sys\n"
            "line = socket.create_connection((sys.argv[1], 7000), 5); line.settimeout(5); file = line.makefile('rw')\n"
            "file.readline()\n"
            "for number in range(int(sys.argv[2]), int(sys.argv[2]) + 20):\n"
            "    print(f'write {number} a', file=file, flush=True); print(file.readline(), end='', flush=True)\n"
        )
        address = self.cluster.plan.guest(GUEST).address
        while not self.is_over.is_set():
            network = f"--net=/run/netns/{self.cluster.plan.netns}"
            argv = ("nsenter", network, "/usr/bin/python3", "-IS", "-c", code, address, str(self.written + 1))
            out = self.cluster.host.run(*argv, timeout=60, ok=None).out
            self.written = max([self.written, *(int(number) for number in re.findall(r"wrote (\d+)", out))])


@pytest.fixture
def writer(cluster, tmp_path):
    """The guest with an agent and a qcow2 disk on storage that both nodes have; it writes without a pause."""
    kvm = "<domain type='kvm'" in cluster.run(NODE, "cat", f"/etc/kvmha/guests/{GUEST}.xml").out
    xml = domain_xml(cluster.plan.guest(GUEST), suite=cluster.plan.suite, kvm=kvm, has_agent=True, disk=DISK)
    cluster.pause_management(GUEST, NODE)
    try:
        for node in (NODE, TARGET):
            share(tmp_path, cluster.lab.leader(node), STORAGE)
        (tmp_path / f"{GUEST}.xml").write_text(xml.replace("type='raw'", "type='qcow2'"))
        (tmp_path / "password").write_text("secret\n")
        cluster.run(NODE, "qemu-img", "create", "-q", "-f", "qcow2", DISK, "64M")
        cluster.run(
            NODE, "restic", "-q", "init", "--repo", f"{STORAGE}/repository", "--password-file", f"{STORAGE}/password"
        )
        assert call(cluster, "stop", force_stop="true").rc == 0
        assert call(cluster, "start", config=CONFIG).rc == 0
        connected = "guest_agent.0' state='connected'"
        cluster.wait("the guest agent is there", lambda: connected in cluster.run(
            NODE, "cat", f"/run/libvirt/qemu/{GUEST}.xml", ok=None).out)  # fmt: skip
        writer = Writer(cluster)
        writer.start()
        cluster.wait("the guest writes", lambda: writer.written)
        yield writer
        writer.is_over.set()
    finally:
        for node in (NODE, TARGET):
            call(cluster, "stop", node, config=CONFIG, force_stop="true")
            cluster.run(node, "umount", "--lazy", STORAGE, ok=None)
        call(cluster, "start")
        cluster.resume_management(GUEST, NODE)


def back_up(cluster, node):
    """Back the guest up where it runs, and return how many bytes of its disk were read."""
    cluster.run(node, "/usr/bin/python3", "-c", BACK_UP, timeout=300)
    said = cluster.run(node, "journalctl", "--quiet", "--output=cat", "--identifier=kvmha").out
    return int(re.findall(rf"{GUEST}: backed up: (\d+) MiB read", said)[-1])


def check_restored(cluster, tmp_path, at_least):
    """Restore the last backup, and find all records that the guest had written before it."""
    (tmp_path / "restored").write_bytes(b"")
    cluster.run(NODE, "truncate", "--size", "64M", f"{STORAGE}/restored")
    cluster.run(NODE, "/usr/bin/python3", "-c", RESTORE, timeout=300)
    disk = (tmp_path / "restored").read_bytes()
    for number in range(1, at_least + 1):
        assert disk[number * RECORD :][:RECORD] == record(number, "a"), f"record {number} of {at_least}"
    assert binascii.crc32(disk)


@pytest.mark.slow
def test_a_guest_that_writes_is_backed_up_moves_and_is_backed_up_with_little_to_read(cluster, writer, tmp_path):
    before = writer.written
    back_up(cluster, NODE)
    check_restored(cluster, tmp_path, before)

    begin_move(cluster, config=CONFIG, migrate_options="--unsafe")
    cluster.wait("the guest has moved", lambda: status(cluster, TARGET).startswith("running"), limit=60)
    assert call(cluster, "migrate_from", TARGET, config=CONFIG).rc == 0
    before = writer.written
    cluster.wait("the guest writes on", lambda: writer.written > before + 20)
    before = writer.written
    assert back_up(cluster, TARGET) <= 12
    check_restored(cluster, tmp_path, before)


@pytest.mark.slow
def test_a_move_does_not_wait_for_a_backup(cluster, writer):
    cluster.run(NODE, "sh", "-c", f"setsid /usr/bin/python3 -c '{BACK_UP}' > /run/backup.log 2>&1 < /dev/null &")
    cluster.wait("the backup has begun", lambda: operation(cluster) == "backup", limit=60)
    begun = cluster.host.now()
    begin_move(cluster, config=CONFIG, migrate_options="--unsafe")
    cluster.wait("the move begins", lambda: operation(cluster) == "migration out", limit=30)
    took = cluster.host.now() - begun
    cluster.wait("the guest has moved", lambda: status(cluster, TARGET).startswith("running"), limit=60)
    journal = cluster.run(NODE, "journalctl", "--quiet", "--output=cat", "--identifier=VirtualDomain", "--identifier",
                          f"VirtualDomain({GUEST})").out  # fmt: skip
    assert f"{GUEST}: backup aborted for the migration to {TARGET}" in journal
    interrupted = f"{GUEST}: backup interrupted"
    cluster.wait("the backup says so", lambda: interrupted in cluster.run(NODE, "cat", "/run/backup.log").out)
    note_time("the begin of the move", took, 2)


def operation(cluster):
    """Return what libvirt does with the guest at the moment."""
    return qemu_process.parse_operation(cluster.run(NODE, "cat", f"/run/libvirt/qemu/{GUEST}.xml", ok=None).out)
