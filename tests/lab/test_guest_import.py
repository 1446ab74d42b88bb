"""kvmha guest import on a real cluster. n3 stands in for the old host: it has its files, qm and pvesm."""

from __future__ import annotations

import functools
import json
import subprocess
import tempfile
from pathlib import Path

import pytest

from kvmha.firmware import copies
from kvmha.lab.guest import CPU_MODEL, ODD_KIB, ODD_MEMORY
from kvmha.policy.hosts.processors import Cpu
from kvmha.store.files import FIRMWARE_COPIES
from kvmha.tools.domain.processor import set_cpu
from kvmha.tools.domain.slot_numbers import NAMESPACE
from tests import boot_disks, foreign_guests
from tests.foreign_guests import CONF, FIRMWARE, MAC, OVF, UUID, VMX, qemu_img, to_vmdk, write_ova, write_raw
from tests.lab import installed_debian
from tests.lab.conftest import ASK
from tests.lab.new_guests import FOLDER, QUICK, kvmha, pool, read_disks, remove_guests  # noqa: F401
from tests.lab.shared_folder import share
from tests.lab.small_guests import BOOT_SECTOR

pytestmark = pytest.mark.covers("kvmha/actions/guest_config/", "kvmha/features/guests/", "kvmha/features/imports/")

OLD = "n3"
IMAGES = "/var/lib/vz/images/101"
GIB = 1 << 30

NOT_OVERRIDDEN = ("guest", "import", f"ssh://root@{OLD}/101", "network=vmbr0:br0", QUICK)
FROM_PROXMOX = (*NOT_OVERRIDDEN, "--override")

KILLED = """\
import os, signal, sys
from kvmha.cli.main import main
from kvmha.host import Host
from kvmha.features.imports import imported_disks

class Dying(Host):
    left = 2

    def run(self, *argv, **how):
        done = super().run(*argv, **how)
        self.left -= "--target-is-zero" in argv
        return done if self.left else os.kill(os.getpid(), signal.SIGKILL)

imported_disks.FIRST_RECORD_S = 0
main(sys.argv[1:], Dying())
"""
"""It dies after its second slice, of which the cluster knows nothing."""


@pytest.fixture
def old_host(cluster, tmp_path_factory):
    """The folder with the volumes of guest 101, as this machine sees it."""
    folder = tmp_path_factory.mktemp("images")
    share(folder, cluster.lab.leader(OLD), IMAGES)
    for name, text in foreign_guests.PROXMOX_COMMANDS.items():
        cluster.run(OLD, "sh", "-c", 'cat > "$0" && chmod 755 "$0"', f"/usr/local/bin/{name}", given=text)
    configure(cluster, CONF)
    yield folder
    forget = f"rm -rf /etc/pve /usr/local/bin/qm /usr/local/bin/pvesm; umount --lazy {IMAGES}; rm -rf /var/lib/vz"
    cluster.run(OLD, "sh", "-c", forget)


def configure(cluster, conf, status="stopped"):
    script = 'mkdir -p /etc/pve/qemu-server; cat > /etc/pve/qemu-server/101.conf; echo "$0" > /etc/pve/status'
    cluster.run(OLD, "sh", "-c", script, status, given=conf)


def run_killed(cluster, command):
    done = cluster.run("n1", "python3", "-c", KILLED, *command, ok=None, timeout=400)
    assert "copying sda" in done.out, done.out + done.err
    assert [(disk.work, disk.origin.rpartition(":")[2]) for disk in read_disks(cluster)] == [("import", str(GIB))]


def assert_copied(cluster, folder, raw, most=2 << 20):
    (disk,) = read_disks(cluster)
    copy = folder / Path(disk.source).name
    assert (disk.name, disk.state, disk.work, disk.origin) == ("new1-sda", "ready", "", "")
    qemu_img("compare", "-f", "raw", "-F", "qcow2", raw, copy)
    assert copy.stat().st_blocks * 512 < most
    assert list(folder.glob("new1-*")) == [copy]


def test_a_guest_of_proxmox_comes_with_all_that_it_knows(cluster, pool, old_host):  # noqa: F811
    system = boot_disks.uefi_disk(old_host / "raw", "system").read_bytes()
    raw = write_raw(old_host / "raw", 3 * GIB, {0: system, GIB + 512: b"second", 3 * GIB - 4: b"last"})
    qemu_img("convert", "-f", "raw", "-O", "qcow2", raw, old_host / "vm-101-disk-0.qcow2")
    variables = Path("/usr/share/OVMF/OVMF_VARS_4M.ms.fd").read_bytes()[:-4] + b"mark"
    write_raw(old_host / "vm-101-disk-2.raw", 1 << 20, {0: variables})
    write_raw(old_host / "vm-101-disk-3.raw", 4 << 20, {})
    cluster.run(OLD, "swtpm_setup", "--tpm2", "--runas", "0", "--tpmstate", f"file://{IMAGES}/vm-101-disk-3.raw")
    before = {path: path.stat().st_mtime_ns for path in old_host.iterdir()}
    configure(cluster, CONF + FIRMWARE, "running")
    assert "it is running, and must be off" in kvmha(cluster, "n1", *FROM_PROXMOX, code=2).err
    configure(cluster, CONF + FIRMWARE + "hostpci0: 01:00\n")
    foretold = json.loads(kvmha(cluster, "n1", *FROM_PROXMOX, "--dry-run", "--json").out)
    assert {"hostpci0 (a device of that host)", "firewall of net0"} <= set(foretold["left_out"])
    assert not read_disks(cluster)
    run_killed(cluster, FROM_PROXMOX)
    cluster.wait("its server ends", lambda: cluster.run(OLD, "pgrep", "-f", "kvmha-import-", ok=(0, 1)).rc, limit=60)
    assert "copying sda: continues after 1.0 GiB" in kvmha(cluster, "n2", *FROM_PROXMOX, "prefers=n1").out
    assert cluster.settled()["new1"] == ()
    assert_copied(cluster, pool, raw)
    assert before == {path: path.stat().st_mtime_ns for path in old_host.iterdir()}
    (name,) = cluster.run("n3", "sh", "-c", f"ls {FIRMWARE_COPIES.path}/{UUID}/*.tar.gz").out.split()
    state = copies.unpack(Path(f"/proc/{cluster.lab.leader('n3')}/root{name}").read_bytes())
    assert state["nvram"] == variables
    assert state["tpm2-00.permall"] in (old_host / "vm-101-disk-3.raw").read_bytes()
    kvmha(cluster, "n1", "guest", "start", "new1")
    running = cluster.run("n1", "virsh", "dumpxml", "new1").out
    assert all(part in running for part in (UUID, MAC, "bus='0x06' slot='0x12'", "secure='yes'", "<tpm"))
    assert cluster.run("n1", "tail", "--bytes=4", "/var/lib/libvirt/qemu/nvram/new1_VARS.fd").out == "mark"


@pytest.mark.slow
def test_a_source_that_has_changed_is_copied_again_from_esxi(cluster, pool, old_host):  # noqa: F811
    raw = write_raw(old_host / "raw", 2 * GIB, {0: BOOT_SECTOR, 1 << 20: b"old", 2 * GIB - 4: b"last"})
    to_vmdk(raw, old_host / "new1.vmdk", "monolithicFlat")
    (old_host / "new1.vmx").write_text(VMX)
    command = ("guest", "import", f"ssh://root@{OLD}{IMAGES}/new1.vmx", "network=br0", QUICK, "--as-is", "--override")
    run_killed(cluster, command)
    write_raw(old_host / "raw", 2 * GIB, {0: BOOT_SECTOR, 2 * GIB - 4: b"last"})
    to_vmdk(raw, old_host / "new1.vmdk", "monolithicFlat")
    assert "new1-sda is deleted: the source may have changed" in kvmha(cluster, "n1", *command).out
    assert_copied(cluster, pool, raw)
    assert json.loads(kvmha(cluster, "n1", *command, "--json").out)["result"] == "unchanged"


@pytest.mark.slow
def test_what_is_refused_leaves_nothing(cluster, pool, old_host):  # noqa: F811
    qemu_img("create", "-f", "qcow2", old_host / "base.qcow2", "1M")
    qemu_img("create", "-f", "qcow2", "-F", "qcow2", "-b", "base.qcow2", old_host / "vm-101-disk-0.qcow2")
    before = cluster.run("n1", "cibadmin", "--query", "--scope", "configuration").out
    for conf, message in (
        (CONF, "points outside of itself, to the backing file base.qcow2"),
        (CONF + "[before-upgrade]\nmemory: 128\n", "has snapshots: before-upgrade"),
        (CONF.replace("firewall=1", "tag=20,trunks=30"), "give network=vmbr0.20:br20 if you have a bridge"),
        (CONF.replace("vm-101-disk-0.qcow2", "vm-101-disk-9.raw"), "vm-101-disk-9.raw"),
        (CONF.replace("new1", "web1"), "web1: the cluster has it already"),
    ):
        configure(cluster, conf)
        assert message in kvmha(cluster, "n1", *NOT_OVERRIDDEN, code=2).err
    assert cluster.run("n1", "cibadmin", "--query", "--scope", "configuration").out == before
    assert not list(pool.glob("new1*"))


def query_boot(cluster, address):
    """Return the id of its boot that Debian tells a client; nothing while it does not answer."""
    argv = ["nsenter", f"--net=/run/netns/{cluster.plan.netns}", "/usr/bin/python3", "-IS", "-c", ASK, address]
    return subprocess.run(argv, capture_output=True, text=True, timeout=30, check=False).stdout.strip()


def fit_for_emulation(cluster, folder, name):
    """Where the lab has no KVM, give the guest the lab's processor, and the memory that QEMU 7.2 migrates intact."""
    xml = kvmha(cluster, "n1", "guest", "show", name, "--xml").out
    if 'type="kvm"' in xml:
        return
    xml = set_cpu(xml, Cpu(model=CPU_MODEL))
    odd = ODD_MEMORY.format(kib=256 * 1024 + ODD_KIB)
    if NAMESPACE in xml:
        xml = xml.replace("</qemu:commandline>", odd.replace("<qemu:commandline>", ""))
    else:
        xml = xml.replace("<domain ", f"<domain xmlns:qemu='{NAMESPACE}' ").replace("</domain>", f"{odd}</domain>")
    (folder / f"{name}.xml").write_text(xml)
    kvmha(cluster, "n1", "guest", "edit", name, f"{FOLDER}/{name}.xml")


def from_ova(cluster, folder):
    """Its disk is not compressed, which would take minutes; tests/contract has one that is."""
    with tempfile.NamedTemporaryFile() as file:
        disk = to_vmdk(installed_debian.ensure_debian(cluster.host), Path(file.name), "monolithicSparse").read_bytes()
    write_ova(folder / "new1.ova", {"new1.ovf": OVF.encode(), "new1.vmdk": disk})
    return ("guest", "import", f"{FOLDER}/new1.ova", "network=VM Network:br0", QUICK, "--as-is", "--override")


@pytest.mark.slow
@pytest.mark.timeout(3000)
def test_a_copy_of_debian_is_tried_without_an_uplink(cluster, pool):  # noqa: F811
    probe = f"tcp://{installed_debian.ADDRESSES['ens192']}:{installed_debian.PORT}"
    command = (*from_ova(cluster, pool), f"service.probe={probe}", "--try", "--timeout=15")
    done = cluster.run("n1", "kvmha", *command, ok=None, timeout=1500)
    assert (done.rc, f"its service {probe} answered" in done.out) == (0, True), done.out + done.err
    raw = Path(installed_debian.ensure_debian(cluster.host))
    assert_copied(cluster, pool, raw, most=raw.stat().st_blocks * 512 + (32 << 20))


@pytest.mark.slow
@pytest.mark.timeout(3000)
@pytest.mark.parametrize("pool", ["gluster"], indirect=True)
def test_debian_answers_at_its_old_address_migrates_and_survives_a_power_cut(cluster, pool, old_host):  # noqa: F811
    addresses = dict(zip(("new2", "new3", "new1"), installed_debian.ADDRESSES.values()))
    raw = installed_debian.ensure_debian(cluster.host)
    subprocess.run(["cp", "--sparse=always", raw, old_host / "vm-101-disk-0.raw"], check=True)
    conf = CONF.replace("disk-0.qcow2", "disk-0.raw")
    for name, text in (
        ("new2", conf),
        ("new3", conf.replace(UUID, f"0{UUID[1:]}").replace("10:01", "10:03") + "machine: q35\n"),
    ):
        configure(cluster, text)
        print(kvmha(cluster, "n1", *FROM_PROXMOX, f"name={name}", "prefers=n2").out)
    print(kvmha(cluster, "n1", *from_ova(cluster, pool), "prefers=n2").out)
    for name in addresses:
        fit_for_emulation(cluster, pool, name)
        kvmha(cluster, "n1", "guest", "start", name)

    def wait_for_boots():
        return {
            name: cluster.wait(f"{name} answers", functools.partial(query_boot, cluster, address), limit=900)
            for name, address in addresses.items()
        }

    boots = wait_for_boots()
    print("booted:", boots)
    for name in addresses:
        print(kvmha(cluster, "n1", "migrate", name, "n3").out)
        assert cluster.settled()[name] == ("n3",)
    assert wait_for_boots() == boots
    try:
        cluster.lab.power("n3", "off")
        print("migrated; power cut")
        again = wait_for_boots()
        print("booted:", again)
        assert not {*again.values()} & {*boots.values()}
    finally:
        remove_guests(cluster, *addresses)
        cluster.restore()
        share(pool, cluster.lab.leader("n3"), FOLDER)
