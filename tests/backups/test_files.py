"""Single files out of a backup, by a real libguestfs. Without KVM each of its machines takes half a minute to boot."""

from __future__ import annotations

import base64
import io
import json
import os
import subprocess
import time
from pathlib import Path

import psutil
import pytest

from tests.zoo.animals import FOLDER

guestfs = pytest.importorskip("guestfs", reason="python3-guestfs is not installed")

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/restore/",
        "kvmha/tools/restic/",
    ),
]

FSTAB = "/dev/vg/root / ext4 defaults 0 1\n/dev/sda2 /var xfs defaults 0 2\n/dev/sdz1 /left-out ext4 defaults 0 2\n"


def make_disks(guest):
    """Write a Debian on LVM with /var on XFS, whose journals need a replay; and a disk with NTFS and with LUKS."""
    guest.sh("qemu-img create -q -f qcow2 a.qcow2 100G; truncate -s 128M b.raw")
    disks = guestfs.GuestFS(python_return_dict=True)
    for name, kind in (("a.qcow2", "qcow2"), ("b.raw", "raw")):
        disks.add_drive_opts(f"{FOLDER}/{name}", format=kind)
    disks.launch()
    for device, parts in (
        ("/dev/sda", ((2048, 2 << 20), (3 << 20, 4 << 20))),
        ("/dev/sdb", ((2048, 99_999), (100_000, -2048))),
    ):
        disks.part_init(device, "gpt")
        for first, last in parts:
            disks.part_add(device, "p", first, last)
    disks.pvcreate("/dev/sda1")
    disks.vgcreate("vg", ["/dev/sda1"])
    disks.lvcreate("root", "vg", 512)
    disks.debug(
        "sh", ["echo -n example | cryptsetup -q luksFormat --type luks1 --pbkdf-force-iterations 1000 /dev/sdb2 -"]
    )
    disks.cryptsetup_open("/dev/sdb2", "example", "open")
    for kind, device, path in (("ntfs", "/dev/sdb1", "/Report.txt"), ("ext4", "/dev/mapper/open", "/secret")):
        disks.mkfs(kind, device)
        disks.mount(device, "/")
        disks.write(path, kind)
        disks.umount_all()
    for kind, device, folder in (("ext4", "/dev/vg/root", "/"), ("xfs", "/dev/sda2", "/var")):
        disks.mkfs(kind, device)
        disks.mount(device, folder)
        disks.mkdir_p("/var")
    for folder in ("/bin", "/etc/nginx/sites", "/var/www"):
        disks.mkdir_p(folder)
    for path, text in (("/etc/fstab", FSTAB), ("/etc/debian_version", "12.0"), ("/etc/nginx/sites/a\x1b", "a")):
        disks.write(path, text)
    disks.write("/var/www/index.html", "hello")
    disks.chmod(0o4755, "/var/www/index.html")
    disks.ln_s("/var/www", "/etc/nginx/www")
    disks.mknod_b(0o666, 8, 0, "/etc/nginx/disk")
    disks.debug("sh", ["touch $root/etc/nginx/$(printf 'n\\344me')"])
    disks.sync()
    os.kill(disks.get_pid(), 9)
    disks.close()


def test_files_come_out_of_ext4_xfs_lvm_ntfs_and_luks(guest, monkeypatch):
    # /dev/kvm may be there, and not run a kernel.
    monkeypatch.setenv("LIBGUESTFS_BACKEND_SETTINGS", "force_tcg")
    monkeypatch.setattr("sys.stdin", io.StringIO())
    make_disks(guest)
    guest.define(vda="a.qcow2", vdb="b.raw")
    guest.back_up()
    out = guest.folder / "out"
    entries = json.loads(guest.kvmha("files web1 /etc/nginx --json"))
    assert [(each["name"], each["mode"][0]) for each in entries] == [
        ("disk", "b"), ("n\udce4me", "?"), ("sites", "d"), ("www", "l"),
    ]  # fmt: skip
    output = guest.kvmha(f"files web1 /etc/nginx --to {out}")
    assert f"web1: 3 files, 1 KiB, written to {out}/nginx; 1 special file left out" in output
    assert ((out / "nginx/sites/a\x1b").read_text(), os.readlink(out / "nginx/www")) == ("a", "/var/www")
    assert "exists already" in guest.kvmha(f"files web1 /etc/nginx --to {out}", code=2)
    guest.kvmha(f"files web1 /etc/nginx/www/index.html --to {out}")
    assert ((out / "index.html").read_text(), (out / "index.html").stat().st_mode & 0o7777) == ("hello", 0o700)
    guest.kvmha(f"files web1 'c:\\report.TXT' --from /dev/sdb1 --to {out}")
    assert (out / "report.TXT").read_text() == "ntfs"
    monkeypatch.setattr("sys.stdin", io.StringIO("example\n"))
    assert "secret" in guest.kvmha("files web1 / --from /dev/mapper/unlocked0")


SMALL_DISKS = """\
mkdir -p plain/etc hidden
head -c 2500000 /dev/urandom > plain/etc/large; ln -s etc/large plain/link; mkfifo plain/pipe; echo 42 > hidden/secret
mke2fs -q -t ext4 -d plain a.raw 16M; mke2fs -q -t ext4 -d hidden open.raw 8M
qemu-img convert -O luks --object secret,id=key,data=example -o key-secret=key,iter-time=10 open.raw b.raw
"""


@pytest.fixture
def session(guest):
    """Give the command that the page starts, and its appliance while that boots."""
    guest.sh(SMALL_DISKS)
    guest.define(vda="a.raw", vdb="b.raw")
    guest.back_up()
    options = f"--repository {FOLDER}/repository --password-file {FOLDER}/password --id {guest.backups()[0]['id']}"
    environment = {**os.environ, "LIBGUESTFS_BACKEND_SETTINGS": "force_tcg"}
    with subprocess.Popen(
        ["sh", "-c", f"exec {guest.node.program} backup files web1 / --stdio {options}"], stdin=subprocess.PIPE,
        stdout=subprocess.PIPE, env=environment,
    ) as command:  # fmt: skip
        while not (appliances := list_appliances(command)):
            assert command.poll() is None
            time.sleep(0.5)
        children = psutil.Process(command.pid).children()
        yield command, appliances[0]
    assert [child for child in psutil.wait_procs(children, timeout=10)[1] if child.status() != "zombie"] == []
    assert [*(guest.folder / "repository/locks").iterdir(), *Path("/run").glob("kvmha-files-*")] == []


def list_appliances(command):
    children = (child.as_dict(("pid", "cmdline")) for child in psutil.Process(command.pid).children())
    return [child for child in children if "-kernel" in (child["cmdline"] or ())]


def test_one_appliance_answers_all_requests_of_the_page(guest, session):
    command, appliance = session

    def ask(do, **request):
        command.stdin.write(json.dumps({"do": do, **request}).encode() + b"\n")
        command.stdin.flush()
        return json.loads(command.stdout.readline())

    first = {"system": "", "device": "/dev/sda", "file_systems": {"/dev/sda": "ext4"}, "locked": ["/dev/sdb"]}
    assert json.loads(command.stdout.readline()) == first
    # libguestfs keeps no writes of its own, and only one user reaches the disks.
    assert not [word for word in appliance["cmdline"] if "overlay" in word]
    sockets = [word.split(",")[0].removeprefix("file=nbd:unix:") for word in appliance["cmdline"] if "nbd:" in word]
    assert [Path(socket).parent.stat().st_mode & 0o077 for socket in sockets] == [0, 0]
    assert [each["name"] for each in ask("list", path="/")["entries"]] == ["etc", "link", "lost+found", "pipe"]
    typed = ask("list", path="/link")
    assert (typed["folder"], [(each["name"], each["size"]) for each in typed["entries"]]) == (
        "/etc", [("large", 2_500_000)],
    )  # fmt: skip
    data = b""
    while piece := base64.b64decode(ask("read", path=typed["path"], offset=len(data))["data"]):
        data += piece
    assert data == (guest.folder / "plain/etc/large").read_bytes()
    assert "neither a file nor a folder" in ask("read", path="/pipe", offset=0)["error"]
    assert "no such file" in ask("list", path="/none")["error"]
    assert "not valid" in ask("list", path="/\udce4")["error"]
    assert "wrong one" not in ask("unlock", device="/dev/sdb", key="wrong one")["error"]
    unlocked = ask("unlock", device="/dev/sdb", key="example")
    assert (unlocked["locked"], unlocked["device"], len(unlocked["file_systems"])) == ([], "", 2)
    ask("mount", device="/dev/mapper/unlocked0")
    assert base64.b64decode(ask("read", path="/secret", offset=0)["data"]) == b"42\n"
    assert list_appliances(command) == [appliance]
    command.stdin.close()
    assert command.wait(120) == 0


def test_a_dialog_that_is_closed_while_the_appliance_boots_ends_it(session):
    command, _appliance = session
    # As Cockpit does it.
    command.stdin.close()
    command.terminate()
    assert command.stdout.read() == b""
    assert command.wait(120) in (0, 130)
