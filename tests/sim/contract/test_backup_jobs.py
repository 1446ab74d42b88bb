"""The played backup jobs, checkpoints, bitmaps and snapshots of a running guest beside those of libvirt and QEMU."""

from __future__ import annotations

import os
import signal

import pytest

from kvmha.features.backup.backup_job import URI, Base, open_running_view
from kvmha.host import Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.tools.domain.disks import parse_hard_disks
from kvmha.tools.libvirt.backup import GuestBackup, JobRequest, RunningDisk, scratch_path, socket_path
from kvmha.tools.libvirt.disk_changes import DiskChanges
from kvmha.tools.libvirt.running_snapshots import RunningSnapshots
from kvmha.tools.nbd import nbd_export
from kvmha.tools.qemu import qemu_img, qemu_nbd, qemu_process
from tests import private_libvirt
from tests.backup_workplace import missing_parts
from tests.sim.contract.test_qemu_img import MIB, Images
from tests.sim.contract.two_hosts import assert_same, attempt, run_played
from tests.sim.tools import qemu

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

WEB1 = GuestIdentity(name="web1", uuid="6a1f5c1e-0000-4000-8000-000000000001")

DISKS = {"vda": "a.qcow2", "vdb": "b.raw"}

LIMIT_S = 120.0
"""For a start, at the first of which libvirt probes QEMU, and for a stop."""


class Guest:
    """A guest without a system; ``write(target, byte, mib)`` writes as that would."""

    def __init__(self, host, folder, write):
        self.host = host
        self.images = Images(host, folder)
        self.write = write
        self.libvirt, self.monitor = (kind(host, URI, lambda: LIMIT_S) for kind in (GuestBackup, RunningSnapshots))
        elements = ""
        for target, name in DISKS.items():
            self.images.create(name, 4)
            path, image_format = self.images.named(name)
            elements += private_libvirt.DISK.format(format=image_format, path=path, target=target)
        self._xml = private_libvirt.DOMAIN.format(name=WEB1.name, uuid=WEB1.uuid, disks=elements)
        self.start()

    def start(self):
        self.libvirt._call(lambda _libvirt, connection: bool(connection.createXML(self._xml, 0)), limit=LIMIT_S)
        self.folder = os.path.dirname(qemu_process.monitor_path(self.host, WEB1))

    def stop(self):
        self.libvirt._on_domain(WEB1, lambda _libvirt, domain: domain.destroy(), limit=LIMIT_S)

    def kill(self):
        self.host.kill(qemu_process.read_status(self.host, WEB1).pid, signal.SIGKILL, still=lambda: True, wait=30)
        assert any(self.libvirt.domain(WEB1) is None for _ in self.host.poll(60, 0.1))

    def find_node(self, target):
        return self.monitor.find_top_node(WEB1, parse_hard_disks(self.libvirt.live_definition(WEB1))[target])

    def begin(self, since=""):
        disks = (RunningDisk(target="vda", size=0, since=since), RunningDisk(target="vdb", size=0))
        return attempt(self.libvirt.start_backup, WEB1, JobRequest(disks=disks, folder=self.folder))

    def abort(self):
        self.libvirt.abort_job(WEB1)
        assert any(not self.libvirt.job(WEB1) for _ in self.host.poll(60, 0.05))

    def grow(self):
        return attempt(DiskChanges(self.host, URI, lambda: LIMIT_S).resize, WEB1, "vda", 8 * MIB)

    def describe_job(self):
        socket = socket_path(self.folder)
        disks = self.libvirt.running_disks(WEB1)
        names = [name for name in self.host.list_names(self.folder) if name.startswith("kvmha")]
        is_ours = self.libvirt.backup_socket(WEB1) == socket
        has_lasted = self.libvirt.has_lasted(WEB1, socket, disks)
        return self.libvirt.job(WEB1), qemu_process.read_operation(self.host, WEB1)[1], is_ours, has_lasted, names

    def describe_bitmaps(self):
        """Return those in the file, whether one is in use there, and the checkpoints."""
        out = self.images.ask(*qemu_img.info_argv(*self.images.named("a.qcow2")))
        return qemu_img.parse_bitmaps(out), "in-use" in out, self.libvirt.checkpoints(WEB1)


def read_bytes(image):
    """Return the first byte of each MiB."""
    return [image.read(1, at)[0] for at in range(0, image.size, MIB)]


def run_a_job(guest):
    yield "none", guest.describe_job(), attempt(guest.libvirt.abort_job, WEB1), guest.begin(since="none")
    guest.write("vda", 1, 1)
    yield "begin", guest.begin(), guest.describe_job()
    guest.write("vda", 2, 1)
    guest.write("vda", 2, 2)
    uri = nbd_export.export_uri("vda", socket_path(guest.folder))
    image = qemu_nbd.OpenImage(uri)
    yield "as it was", read_bytes(image), image.find_zeros(), attempt(image.write_if_other, b"x" * 512, 0)
    yield "no such export", attempt(qemu_nbd.OpenImage, uri.replace("vda", "vdx"))
    yield "snapshot", attempt(guest.monitor.create_snapshots, WEB1, {guest.find_node("vda"): "s"})
    yield "abort", guest.abort(), guest.describe_job(), attempt(image.read, 1, 0)[0], attempt(qemu_nbd.OpenImage, uri)
    guest.host.write(scratch_path(guest.folder, "vda"), "left")
    yield "scratch file", guest.begin()[1].replace(guest.folder, ""), guest.describe_job()


def keep_checkpoints(guest):
    libvirt = guest.libvirt
    yield (
        "add",
        [attempt(libvirt.add_checkpoint, WEB1, name, disk) for name, disk in (("a", "vda"),) * 2 + (("b", "vdb"),)],
    )
    yield "in memory", guest.describe_bitmaps(), libvirt.restore_checkpoint(WEB1, "none", ("vda",))
    yield "remove none", libvirt.remove_checkpoint(WEB1, "none"), libvirt.remove_checkpoint(WEB1, "none", ("vda",))
    guest.stop()
    yield "stopped", guest.describe_bitmaps()
    guest.start()
    yield "started", guest.describe_bitmaps(), libvirt.restore_checkpoint(WEB1, "a", ("vda",)), guest.describe_bitmaps()
    guest.kill()
    guest.start()
    yield "crashed", guest.describe_bitmaps(), libvirt.restore_checkpoint(WEB1, "a", ("vda",))
    yield "remove", libvirt.remove_checkpoint(WEB1, "a", ("vda",)), guest.describe_bitmaps()


def grow_after_a_crash(guest):
    guest.libvirt.add_checkpoint(WEB1, "a", "vda")
    for call in (guest.stop, guest.start, guest.kill, guest.start):
        call()
    yield "refused", guest.grow()
    yield "remove", guest.monitor.remove_bitmap(WEB1, guest.find_node("vda"), "a"), guest.describe_bitmaps()
    yield "grown", guest.grow(), guest.libvirt.running_disks(WEB1)


def track_changes(guest):
    def take_view(base):
        with open_running_view(guest.host, WEB1, base=base, reserve=MIB) as (view, check):
            check(is_last=True)
        return Base(id="1", checkpoint=view.checkpoint), [(disk.target, disk.size, disk.changed) for disk in view.disks]

    base, changes = take_view(None)
    yield "first", changes
    for event in ((), (guest.stop, guest.start), (), (guest.kill, guest.start)):
        guest.write("vda", 1, 1)
        guest.write("vdb", 1, 3)
        for call in event:
            call()
        base, changes = take_view(base)
        yield [call.__name__ for call in event], changes, len(guest.libvirt.checkpoints(WEB1))


def make_snapshots(guest):
    monitor = guest.monitor
    first = guest.find_node("vda")
    second = guest.find_node("vdb")
    yield (
        "all or none",
        attempt(monitor.create_snapshots, WEB1, {first: "s", second: "s"}),
        guest.images.info("a.qcow2"),
    )
    guest.write("vda", 1, 1)
    yield "twice", [attempt(monitor.create_snapshots, WEB1, {first: name}) for name in "sst"]
    yield "remove", [attempt(monitor.remove_snapshot, WEB1, first, "t") for _ in range(2)], guest.images.info("a.qcow2")
    guest.write("vda", 2, 2)
    guest.stop()
    guest.images.run("qemu-img", "snapshot", "-a", "s", guest.images.named("a.qcow2")[0])
    yield "back", [word[:1] for word in guest.images.read("a.qcow2")]


@pytest.fixture(scope="module")
def daemon(tmp_path_factory):
    if missing := private_libvirt.missing() or ", ".join({"python3-libnbd"} & set(missing_parts())):
        pytest.skip(f"needs {missing}")
    daemon = private_libvirt.PrivateLibvirt(tmp_path_factory.mktemp("libvirt"))
    yield daemon
    daemon.end()


@pytest.mark.parametrize("scenario", [run_a_job, keep_checkpoints, grow_after_a_crash, track_changes, make_snapshots])
def test_the_played_guest_answers_as_the_real_one(scenario, daemon, tmp_path):
    def play(host, folder):
        def write(target, byte, mib):
            (own,) = qemu.running(host.node)
            assert own.write(target, mib * MIB, bytes([byte]) * 512)

        return scenario(Guest(host, folder, write))

    def write(target, byte, mib):
        daemon.write("web1", list(DISKS).index(target), byte, mib, size="512")

    with daemon:
        guest = Guest(Host(), str(tmp_path), write)
        try:
            real = list(scenario(guest))
        finally:
            guest.stop()
    assert_same(run_played(play, str(tmp_path)), real)
