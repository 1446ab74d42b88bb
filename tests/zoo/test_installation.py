"""Images and installations with the real virt-install, libvirt, QEMU and agent, and a web server on loopback."""

from __future__ import annotations

import base64
import contextlib
import http.server
import json
import shlex
import threading
from xml.etree import ElementTree

import pytest

from kvmha.actions.images import catalog
from kvmha.host import Host
from kvmha.store.files import IMAGE_FILES
from tests import installer_iso
from tests.zoo import keeper, one_node
from tests.zoo.animals import FOLDER, OPEN_VSWITCH

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_config/",
    "kvmha/actions/guest_data/",
    "kvmha/actions/images/",
    "kvmha/features/backup/",
    "kvmha/features/guests/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/firmware/",
    "kvmha/resources/virtual_domain/",
    "kvmha/tools/",
    "kvmha/tools/network/",
)

LOGIN = f"Basic {base64.b64encode(b'me:se/cret7').decode()}"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    missing = [name for name in ("libvirtd", "virt-install", "xorriso", "ovs-vsctl") if Host().which(name) is None]
    if missing:
        pytest.skip(f"{missing[0]} is not installed")
    with one_node.one_node(tmp_path_factory.mktemp("n1")) as started:
        yield started


def kvmha(node, line, rc=0):
    done = node.kvmha(shlex.split(line))
    assert done.rc == rc, done.out + done.err
    return done


def make_iso(node, name, ending=installer_iso.RESTART, volume="installer"):
    node.write(f"{FOLDER}/cd/boot.img", installer_iso.make_boot_image(ending))
    node.run(*installer_iso.xorriso_argv(f"{FOLDER}/cd", f"{FOLDER}/{name}"), "-V", volume, timeout=60)
    return f"{FOLDER}/{name}"


def create(node, name, words, network="br0"):
    fields = f"memory=128M vcpu=1 disk={FOLDER}/{name}.raw size=8M network={network} {shlex.join(keeper.FIELDS)}"
    return kvmha(node, f"guest create {name} {fields} {words} --timeout 10 --override")


def list_media(xml):
    drives = ElementTree.fromstring(xml).findall("devices/disk[@device='cdrom']")
    return ["".join(catalog.name_image(each.get("file", "")) for each in drive.findall("source")) for drive in drives]


def wait_for_boot(node, name):
    sectors = (node.read_bytes(f"{FOLDER}/{name}.raw", 1024) for _ in node.poll(300, 0.1))
    assert installer_iso.SYSTEM * 2 in sectors


@pytest.mark.slow(rare="a real BIOS takes a minute on some KVMs; the lab has the story of an installation")
def test_an_installer_restarts_into_its_system_and_a_node_without_the_drivers_starts_that(node):
    kvmha(node, f"image add {make_iso(node, 'win.iso')}")
    kvmha(node, f"image add {make_iso(node, 'drivers.iso', volume='virtio-win-0.1.240')}")
    done = create(node, "win1", "iso=win.iso drivers=drivers.iso os=win10")
    assert "the installation has ended with a restart" in done.out
    wait_for_boot(node, "win1")
    running = node.sh("virsh dumpxml win1")
    assert (list_media(running), "<target dev='vda' bus='virtio'/>" in running) == (["", "drivers.iso"], True)
    assert "is in a drive of win1" in kvmha(node, "image remove drivers.iso", rc=2).err
    kvmha(node, "image remove win.iso")
    node.stop("win1")
    node.sh(f"rm {IMAGE_FILES.path}/*-drivers.iso")
    node.start("win1")
    assert list_media(node.sh("virsh dumpxml win1")) == ["", ""]
    node.stop("win1")


@pytest.mark.slow(rare="the simulation has the other endings; this compares it with the real events")
def test_a_template_powers_off_and_has_not_booted(node):
    iso = make_iso(node, "off.iso", "b486 b96400 cd15" + installer_iso.POWER_OFF)
    assert "has ended with a power-off" in create(node, "base", f"iso={iso} os=debian11 --stopped").out
    assert node.read_bytes(f"{FOLDER}/base.raw", 1024) == installer_iso.SYSTEM + bytes(512)
    assert list_media(json.loads(kvmha(node, "guest show base --json").out)["xml"]) == [""]


@pytest.mark.slow(rare="the simulation has a VLAN on a Linux bridge")
def test_a_new_guest_runs_on_open_vswitch_with_a_tag_and_without(node):
    node.sh(OPEN_VSWITCH)
    node.write(f"{FOLDER}/plain.raw", installer_iso.SYSTEM * 2048)
    for name, network, tag in (("tagged", "ovs0,vlan=20", "20"), ("untagged", "ovs0", "[]")):
        create(node, name, f"image={FOLDER}/plain.raw", network)
        port = ElementTree.fromstring(node.sh(f"virsh dumpxml {name}")).find("devices/interface/target").get("dev")
        assert node.sh(f"ovs-vsctl get port {port} tag").strip() == tag
        node.stop(name)


@contextlib.contextmanager
def serve(content, logins, mirror=""):
    """Give the address of a server that notes each login; ``/moved`` leads to the mirror."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            logins.append(self.headers["Authorization"])
            self.send_response({"moved": 302, "none": 404}.get(self.path.split("/")[1], 200))
            self.send_header("Location", f"http://{mirror}/debian.qcow2")
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content[: len(content) // 2] if self.path.startswith("/half/") else content)

        def log_message(self, *_words):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_a_download_is_whole_or_gone_and_its_password_stays_with_its_server(node, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    node.write(f"{FOLDER}/system.raw", installer_iso.SYSTEM * 2048)
    node.sh("qemu-img convert -O qcow2 system.raw debian.qcow2; head -c 600000 debian.qcow2 > cut.qcow2")
    node.sh("qemu-img create -f qcow2 -F raw -b system.raw overlay.qcow2")
    content = node.read_bytes(f"{FOLDER}/debian.qcow2")
    logins = []
    before = node.list_names(IMAGE_FILES.path)
    with serve(content, logins) as mirror, serve(content, logins, mirror) as server:
        url = f"http://me:se%2Fcret7@{server}"
        texts = []
        for source, message in {
            f"{url}/half/a.qcow2": f"has {len(content) // 2} bytes (expected {len(content)}",
            f"{url}/none/a.qcow2?key=cret7": "cannot download: the server answers 404 Not Found",
            f"http://me:se/cret7@{server}/a.qcow2": "not a URL",
            f"{FOLDER}/cut.qcow2": "is damaged or truncated",
            f"{FOLDER}/overlay.qcow2": "keeps part of its data in 'system.raw' too",
        }.items():
            texts.append(kvmha(node, f"image add {source}", rc=2).err)
            assert (message in texts[-1], node.list_names(IMAGE_FILES.path)) == (True, before), texts[-1]
        logins.clear()
        node.write(f"{FOLDER}/url", f"{url}/moved/debian.qcow2\n")
        done = kvmha(node, f"image add --url-file {FOLDER}/url --json")
    assert (logins, json.loads(done.out)["image"]["kind"]) == ([LOGIN, None], "disk")
    assert "cret7" not in "".join(
        (*texts, done.out, done.err, node.sh("find /var/lib/kvmha/tasks -type f | xargs cat"))
    )
    create(node, "web4", "image=debian.qcow2 --stopped")
    assert node.read_bytes(f"{FOLDER}/web4.raw", 512) == installer_iso.SYSTEM
    assert (
        "debian.qcow2 is a disk image (expected an ISO image)"
        in node.kvmha(
            ["guest", "create", "web5", "memory=128M", "vcpu=1", "disk=1G", "network=none", "iso=debian.qcow2"]
        ).err
    )
