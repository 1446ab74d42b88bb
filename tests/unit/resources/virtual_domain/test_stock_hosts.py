"""The agent on hosts as people have them: a file server, AppArmor, QEMU without root. The messages are recorded."""

from __future__ import annotations

import json

import pytest

from kvmha.host import CommandTimeout
from kvmha.ocf import codes
from kvmha.ocf.report import KEPT_LENGTH
from kvmha.resources.virtual_domain.starting import start_locks
from kvmha.storage import guest_user
from kvmha.tools.domain import error_policy
from kvmha.tools.libvirt import LibvirtError, qemu_conf
from kvmha.tools.libvirt.connection import parse_qemu_cause
from kvmha.tools.linux import security_modules
from kvmha.tools.qemu import qemu_img, qemu_process
from tests.fakes import HANGS
from tests.nfs_recordings import mount_nfs
from tests.unit.resources.virtual_domain.calls import CONFIG, call, definition, reason

IMAGE = "/srv/shared/web1.img"
QEMU = 64055

LOCKED = (
    "internal error: qemu unexpectedly closed the monitor: 2026-12-26T06:42:01.433715Z qemu-system-x86_64: -device "
    '{"driver":"virtio-blk-pci","bus":"pci.0","addr":"0x3","drive":"libvirt-1-format","id":"virtio-disk0"}: '
    f'Failed to get "write" lock\nIs another process using the image [{IMAGE}]?'
)


def define(host, path=IMAGE, image_format="raw", source="", content=b""):
    disk = (
        f"<disk type='file'><driver type='{image_format}'/><source file='{path}'>{source}</source><target dev='vda'/>"
    )
    host.files.update({CONFIG: definition(more=f"<devices>{disk}</disk></devices>").encode(), path: content})


@pytest.fixture(autouse=True)
def stock(host):
    mount_nfs(host)
    host.users["libvirt-qemu"] = (QEMU, QEMU)
    define(host)


def refuse_until(host, libvirt, seconds, message=LOCKED, before=lambda: None):
    until = host.now() + seconds
    create = libvirt.create

    def locked(xml, **more):
        if host.now() < until:
            before()
            raise LibvirtError(f"says: {message}")
        return create(xml, **more)

    libvirt.create = locked


def test_a_start_waits_for_the_lease_of_a_dead_node(host, libvirt, log):
    refuse_until(host, libvirt, 85)
    assert call(host, "start", timeout=150) == codes.SUCCESS
    assert sum("keeps the locks of a lost node for 90 s" in line for line in log) == 1


def test_a_lock_that_stays_fails_the_start_in_time_and_leaves_nothing_to_stop(host, libvirt, capfd, log):
    refuse_until(host, libvirt, 10_000)
    assert call(host, "start", timeout=150) == codes.ERR_GENERIC
    assert "web1: disk still locked on its storage server after 13" in reason(capfd)[:KEPT_LENGTH]
    assert IMAGE in log[-1]
    assert call(host, "monitor") == codes.NOT_RUNNING


@pytest.mark.parametrize(("path", "message"), [("/var/lib/web1.img", LOCKED), (IMAGE, "Cannot allocate memory")])
def test_nothing_else_is_waited_for(host, libvirt, path, message):
    define(host, path)
    begun = host.now()
    refuse_until(host, libvirt, 30, message)
    assert call(host, "start", timeout=150) == codes.ERR_GENERIC
    assert host.now() - begun < start_locks.PAUSE


def test_the_lock_of_swtpm_is_known_by_what_its_log_has_gained(host, libvirt):
    path = start_locks.TPM_LOG.format("web1")
    line = b"SWTPM_NVRAM_Lock_Dir: Could not lock access to lockfile\n"
    host.files[path] = line
    refuse_until(host, libvirt, 30, "TPM result for CMD_INIT: 0x9 operation failed")
    assert call(host, "start", timeout=150) == codes.ERR_GENERIC
    refuse_until(host, libvirt, 30, "TPM result", before=lambda: host.files.update({path: host.files[path] + line}))
    assert call(host, "start", timeout=150) == codes.SUCCESS


@pytest.mark.parametrize(("silent", "code"), [(set(), codes.SUCCESS), ({"/srv/shared"}, codes.ERR_GENERIC)])
def test_a_file_that_waits_for_a_delegation_is_waited_for_and_a_lost_server_is_not(host, libvirt, silent, code):
    host.files[IMAGE] = HANGS
    host.silent_servers = silent
    begun = host.now()
    if not silent:
        host.after(3.0, lambda: host.files.update({IMAGE: b""}))
    assert call(host, "start", timeout=150) == code
    assert host.now() - begun < 15


def test_a_file_of_a_server_is_qemus_for_good(host, libvirt):
    assert call(host, "start") == codes.SUCCESS
    assert host.owners == {IMAGE: QEMU}
    assert '<seclabel model="dac" relabel="no"/></source>' in libvirt.guests[0].xml


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda host: define(host, "/var/lib/web1.img"), id="local"),
        pytest.param(lambda host: define(host, source="<seclabel model='dac' relabel='yes'/>"), id="own-rule"),
        pytest.param(lambda host: host.write(qemu_conf.PATH, "dynamic_ownership = 0\n"), id="no-dynamic-ownership"),
        pytest.param(lambda host: host.users.clear(), id="qemu-as-root"),
    ],
)
def test_other_owners_are_left_to_libvirt(host, libvirt, change):
    change(host)
    assert call(host, "start") == codes.SUCCESS
    assert (host.owners, libvirt.guests[0].xml) == ({}, error_policy.with_stop(host.read(CONFIG)))


@pytest.mark.parametrize(("stated", "is_named"), [({"backing-filename-format": "raw"}, True), ({}, False)])
def test_the_images_below_an_overlay_are_named_if_their_formats_are_stated(host, libvirt, stated, is_named):
    header = b"QFI\xfb\0\0\0\3" + (20).to_bytes(8, "big") + (5).to_bytes(4, "big") + b"b.img"
    define(host, "/data/b.snap2", "qcow2", content=header)
    top = {"backing-filename": "b.img", "full-backing-filename": "/data/b.img", **stated}
    host.commands[qemu_img.chain_argv("/data/b.snap2")] = json.dumps([top, {}])
    assert call(host, "start") == codes.SUCCESS
    below = '<backingStore type="file"><format type="raw"/><source file="/data/b.img"/><backingStore/></backingStore>'
    assert (below in libvirt.guests[0].xml) if is_named else ("backingStore" not in libvirt.guests[0].xml)


@pytest.mark.parametrize(("image_format", "is_ended"), [("raw", True), ("qcow2", True), ("vmdk", False)])
def test_apparmors_helper_need_not_read_an_image_that_is_refused_to_root(host, libvirt, mocker, image_format, is_ended):
    define(host, image_format=image_format)
    mocker.patch.object(guest_user, "is_refused_to_root", return_value=True)
    host.commands[(*guest_user.find_guest_user(host).server_launcher, *qemu_img.chain_argv(IMAGE))] = "[{}]"
    assert call(host, "start") == codes.SUCCESS
    assert ("</source><backingStore/>" in libvirt.guests[0].xml) is is_ended


def test_apparmor_allows_no_overlay_below_etc(host, libvirt, capfd):
    host.files.update({"/data/x.qcow2": b"", security_modules.APPARMOR_PROFILES: b""})
    assert call(host, "validate-all", backingfile="/data/x.qcow2") == codes.SUCCESS
    assert "AppArmor allows no image below /etc" in capfd.readouterr().err
    assert call(host, "start", backingfile="/data/x.qcow2") == codes.ERR_INSTALLED
    assert reason(capfd).endswith("/var/lib/libvirt/images)")


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        (LOCKED, f'Failed to get "write" lock Is another process using the image [{IMAGE}]?'),
        (
            "internal error: process exited while connecting to monitor: 2026-12-26T06:34:53.1Z qemu-kvm: warning: x\n"
            '2026-12-26T06:34:53.266284Z qemu-kvm: -blockdev {"file":{"a":"b"}}: Image is not in qcow2 format',
            "Image is not in qcow2 format",
        ),
        ("Cannot access storage file '/x': No such file or directory", ""),
    ],
)
def test_qemus_own_cause_is_found_in_libvirts_message(message, cause):
    assert parse_qemu_cause(message) == cause


# ------------------------------------------------------------ storage that stands still


def run_with(host, libvirt, disk, *arguments):
    guest = libvirt.run_guest()
    path = f"{qemu_process.STATUS_FOLDER}/web1.xml"
    kind = "block" if " dev=" in disk else "network" if " protocol=" in disk else "file"
    inner = f"<devices><disk type='{kind}' device='disk'>{disk}<target dev='vda'/></disk></devices>"
    head = host.read(path).partition("<domstatus ")[2].partition(">")[0]
    host.write(path, f"<domstatus {head}>{definition(more=inner)}</domstatus>")
    host.write(CONFIG, definition(more=inner))
    host.processes[guest.pid] += arguments
    assert call(host, "monitor", interval=10.0) == codes.SUCCESS


def test_a_guest_whose_server_is_away_is_reduced_until_it_is_back(host, libvirt, capfd):
    run_with(host, libvirt, f"<source file='{IMAGE}'/>")
    host.silent_servers.add("/srv/shared")
    assert call(host, "monitor", interval=10.0) == codes.DEGRADED
    assert reason(capfd).startswith("web1: the storage of vda stands still: /srv/shared has not answered")
    host.silent_servers.clear()
    assert call(host, "monitor", interval=10.0) == codes.SUCCESS


@pytest.mark.parametrize(
    ("later", "code"), [("9 0 0 0 8 0 0 0 3", codes.SUCCESS), ("9 0 0 0 7 0 0 0 4", codes.DEGRADED)]
)
def test_a_device_stands_still_if_it_has_requests_and_ends_none(host, libvirt, later, code):
    host.devices["/dev/vg/web1"] = (253, 3)
    host.links["/sys/dev/block/253:3"] = "../../devices/virtual/block/dm-3"
    host.write("/sys/class/block/dm-3/stat", "9 0 0 0 7 0 0 0 0")
    run_with(host, libvirt, "<source dev='/dev/vg/web1'/>")
    host.write("/sys/class/block/dm-3/stat", "9 0 0 0 7 0 0 0 3")
    host.after(4.0, lambda: host.write("/sys/class/block/dm-3/stat", later))
    assert call(host, "monitor", interval=10.0) == code
    assert host.opened == []


def test_an_rbd_image_is_read_with_the_login_of_its_qemu(host, libvirt):
    answers = []

    def run(*argv, timeout, **_more):
        answers.append(argv)
        if len(answers) > 1:
            raise CommandTimeout(argv, "did not end")

    host.run = run
    node = {"driver": "rbd", "pool": "vms", "image": "web1", "user": "kvmha", "key-secret": "k", "node-name": "n"}
    secrets = [{"qom-type": "secret", "id": "masterKey0"}, {"qom-type": "secret", "id": "k", "keyid": "masterKey0"}]
    objects = [word for secret in secrets for word in ("-object", json.dumps(secret))]
    run_with(host, libvirt, "<source protocol='rbd' name='vms/web1'/>", *objects, "-blockdev", json.dumps(node))
    assert answers[0][:3] == ("qemu-io", *(f"--object={json.dumps(secret)}" for secret in secrets))
    assert call(host, "monitor", interval=10.0) == codes.DEGRADED
