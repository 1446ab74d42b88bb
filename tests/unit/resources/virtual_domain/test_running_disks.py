"""A guest that runs on other disks than its definition has: said while it runs, and looked for before a start."""

from __future__ import annotations

import pytest

from kvmha.ocf import codes
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER, parse_disks
from tests.fakes import HANGS, FakeLibvirt
from tests.unit.resources.virtual_domain.calls import CONFIG, REMEMBERED, UUID, call, definition, reason

BASE = "/srv/vm/web1.qcow2"
OVERLAY = "/srv/vm/web1.backup1"
COPY = "/ssd/web1.qcow2"


def disk(target="vda", path=BASE, more="", device="disk", kind="file", source=""):
    source = source or f"<source file='{path}' index='1'/>"
    return f"<disk type='{kind}' device='{device}'>{source}{more}<target dev='{target}' bus='virtio'/></disk>"


def defined(*disks):
    return definition(more=f"<devices>{''.join(disks)}</devices>").encode()


DATA = disk("vdc", "/srv/vm/data.qcow2")
VOLUME = disk(kind="volume", source="<source pool='vms' volume='web1.qcow2'/>")
RBD = "<source protocol='rbd' name='vms/web1' index='{}'><host name='ceph1'/></source>"
MERGING = (
    f"<mirror type='file' file='{BASE}' job='active-commit' ready='yes'><source file='{BASE}' index='3'/></mirror>"
)


@pytest.fixture
def run(host, libvirt):
    """Return a function that lets a guest run on some disks: a started one goes on with them."""

    def on(*disks):
        if not libvirt.guests:
            libvirt.run_guest()
        guest = libvirt.guests[0]
        libvirt.put_state(guest, "running", "booted")
        path = f"{STATUS_FOLDER}/web1.xml"
        whole = f"<domain type='kvm' id='1'><devices>{''.join(disks)}</devices>"
        host.files[path] = host.files[path].replace(b"<domain type='kvm'>", whole.encode())

    return on


@pytest.fixture
def started(host, libvirt, run, monkeypatch):
    """Have a guest that the cluster started from a definition with two disks."""
    host.files[CONFIG] = defined(disk(), DATA)
    host.files.update({BASE: b"", "/srv/vm/data.qcow2": b""})
    create = FakeLibvirt.create

    def create_with_disks(self, xml):
        create(self, xml)
        run(disk(), DATA)

    monkeypatch.setattr(FakeLibvirt, "create", create_with_disks)
    assert call(host, "start") == codes.SUCCESS
    assert monitor(host) == codes.SUCCESS


def monitor(host, **params):
    return call(host, "monitor", interval=10.0, **params)


CHANGES = {
    "snapshot": (
        (disk(path=OVERLAY),),
        f"vda is {OVERLAY}, the definition says {BASE}: a restart would go back to that",
    ),
    "copied": ((disk(path=COPY),), f"vda is {COPY}, the definition says {BASE}: a restart would go back to that"),
    "attached": ((disk(), disk("vdb", COPY)), f"vdb is {COPY}, the definition has no vdb: a restart would detach it"),
    "detached": ((), f"vda was detached, the definition says {BASE}: a restart would attach it again"),
    "two": ((disk(path=OVERLAY), disk("vdb", COPY)), f"vda is {OVERLAY}, the definition says {BASE}"),
}


@pytest.mark.parametrize(("disks", "message"), CHANGES.values(), ids=CHANGES)
@pytest.mark.parametrize("comes", ["started", "moved here"])
def test_a_disk_that_a_restart_would_change_is_told(host, started, run, capfd, comes, disks, message):
    if comes == "moved here":
        host.files[REMEMBERED] = f"source={CONFIG}\nname=web1\nuuid={UUID}\n".encode()
    run(*disks, DATA)
    for _ in range(2):
        assert monitor(host) == codes.DEGRADED
        assert message in reason(capfd)
    run(disk(), DATA)
    assert monitor(host) == codes.SUCCESS


def test_with_the_definition_saved_at_a_stop_only_a_crash_goes_back(host, started, run, capfd):
    run(disk(path=OVERLAY), DATA)
    assert monitor(host, save_config_on_stop="true") == codes.DEGRADED
    assert "a crash would go back to that" in reason(capfd)


QUIET = {
    "cd-changed": (disk(), disk("sda", "/iso/other.iso", device="cdrom")),
    "cd-ejected": (disk(), disk("sda", device="cdrom", source=" ")),
    "transient": (disk(), disk("vdb", "/srv/vm/x.TRANSIENT-web1", "<transient/>")),
    "numbered-anew": (disk(source=f"<source file='{BASE}' index='7'/>"),),
    "commit-under-way": (disk(path=OVERLAY, more=MERGING),),
}


@pytest.mark.parametrize("disks", QUIET.values(), ids=QUIET)
def test_what_is_no_change_of_a_disk_or_about_to_be_undone_is_not_told(host, started, run, disks):
    run(*disks, DATA)
    assert monitor(host) == codes.SUCCESS


def test_a_definition_that_is_edited_for_the_next_start_is_not_told(host, started, run, capfd):
    host.files[CONFIG] = defined(disk(path=COPY), disk("vdb", OVERLAY))
    assert monitor(host) == codes.SUCCESS
    run(disk(), disk("vdc", COPY))
    assert monitor(host) == codes.DEGRADED
    assert reason(capfd).startswith(f"web1: vdc is {COPY}, the definition has no vdc")


def test_a_change_that_the_definition_follows_is_not_told_any_more(host, started, run):
    run(disk(path=COPY), DATA)
    assert monitor(host) == codes.DEGRADED
    host.files[CONFIG] = defined(disk(path=COPY), DATA)
    assert monitor(host) == codes.SUCCESS
    assert COPY in host.files[REMEMBERED].decode()


SPELLINGS = {
    "volume": (VOLUME, VOLUME),
    "volume-by-its-path": (VOLUME, disk()),
    "network": (disk(kind="network", source=RBD.format(1)), disk(kind="network", source=RBD.format(4))),
    "link": (disk(path="/dev/disk/by-id/web1"), disk(path=BASE)),
    "optional-and-not-there": (
        disk() + disk("vdb", source="<source file='/usb/x' startupPolicy='optional'/>"), disk()
    ),
}  # fmt: skip


@pytest.mark.parametrize(("wanted", "runs"), SPELLINGS.values(), ids=SPELLINGS)
def test_a_guest_that_came_with_other_spellings_of_its_disks_has_its_disks(host, run, wanted, runs):
    host.links["/dev/disk/by-id/web1"] = BASE
    host.files[CONFIG] = defined(wanted)
    run(runs)
    assert monitor(host) == codes.SUCCESS
    assert parse_disks(host.files[f"{STATUS_FOLDER}/web1.xml"].decode()) in host.files[REMEMBERED].decode()


@pytest.mark.parametrize("content", [None, HANGS, b"<domain", OSError(5, "Input/output error")])
def test_a_definition_that_cannot_be_read_says_nothing_of_the_disks(host, started, run, content):
    host.files.pop(CONFIG)
    if content is not None:
        host.files[CONFIG] = content
    run(disk(path=OVERLAY), DATA)
    assert monitor(host) == codes.SUCCESS
    host.files[CONFIG] = defined(disk(), DATA)
    assert monitor(host) == codes.DEGRADED


def test_a_healthy_guest_is_compared_once(host, started, run, monkeypatch):
    monkeypatch.setattr("kvmha.resources.virtual_domain.disks.running_disks.compare", lambda *_given: 1 / 0)
    assert monitor(host) == codes.SUCCESS


# --------------------------------------------------------------- before a start


def image(backing, *, is_written=True):
    """Return a qcow2 image with the first table behind its header."""
    name = backing.encode()
    table = 512
    numbers = [(3, 4), (112 if name else 0, 8), (len(name), 4), (16, 4), (1 << 26, 8), (0, 4), (1, 4), (table, 8)]
    head = b"QFI\xfb" + b"".join(number.to_bytes(size, "big") for number, size in numbers)
    return (head.ljust(112, b"\0") + name).ljust(table, b"\0") + (b"\x80" if is_written else b"\0").ljust(8, b"\0")


@pytest.mark.parametrize("backing", [BASE, "web1.qcow2"], ids=["absolute", "relative"])
def test_a_start_from_below_a_newer_image_is_refused_unless_it_is_meant(host, libvirt, capfd, backing):
    host.files[CONFIG] = defined(disk())
    host.files.update({BASE: b"", OVERLAY: image(backing)})
    host.written.update({BASE: 100.0, OVERLAY: 200.0})
    assert call(host, "start") == codes.ERR_GENERIC
    assert reason(capfd).startswith(f"disk {BASE}: the newer web1.backup1 is based on it")
    assert not host.processes
    assert call(host, "start", overlay_check="false") == codes.SUCCESS


OTHERS = {
    "merged-and-left": (image(BASE), 50.0),
    "merged-a-moment-ago": (image(BASE), 100.5),
    "never-written": (image(BASE, is_written=False), 200.0),
    "of-another-image": (image("/srv/vm/web2.qcow2"), 200.0),
    "no-backing-file": (image(""), 200.0),
    "raw": (b"\0" * 4096, 200.0),
    "short": (b"QFI\xfb", 200.0),
    "unreadable": (OSError(5, "Input/output error"), 200.0),
}


@pytest.mark.parametrize(("content", "written"), OTHERS.values(), ids=OTHERS)
def test_other_files_beside_a_disk_are_not_in_the_way(host, libvirt, content, written):
    host.files[CONFIG] = defined(disk())
    host.files.update({BASE: b"", OVERLAY: content})
    host.written.update({BASE: 100.0, OVERLAY: written})
    assert call(host, "start") == codes.SUCCESS


def test_a_disk_that_is_only_read_may_be_a_base_of_others(host, libvirt):
    host.files[CONFIG] = defined(disk(more="<readonly/>"))
    host.files.update({BASE: b"", OVERLAY: image(BASE)})
    host.written.update({BASE: 100.0, OVERLAY: 200.0})
    assert call(host, "start") == codes.SUCCESS
