"""The definitions that create, clone and import write, under KVM: the agent, the preflight, a migration and a backup.

virt-install and both libvirts are real. A guest's firmware and serial port are replaced by those that count.
"""

from __future__ import annotations

import contextlib
import json
import re
import subprocess
from unittest import mock
from xml.etree import ElementTree

import pytest

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.actions.pools.folder_storage import FolderStorage
from kvmha.cluster.description import stored_description
from kvmha.features.migration import preflight
from kvmha.features.migration.context import MigrationContext
from kvmha.host import Host
from kvmha.policy.migration import migration_devices
from kvmha.policy.migration_preflight import judge_migration
from kvmha.tools.domain import hyperv, sizes
from kvmha.tools.libvirt.capabilities import Capabilities, Offer
from kvmha.tools.linux import stat
from tests import backup_workplace, foreign_guests, kvm
from tests.zoo import keeper, one_node
from tests.zoo.animals import FOLDER, POOLS

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_config/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/guests/",
    "kvmha/features/imports/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/firmware/",
    "kvmha/resources/virtual_domain/",
    "kvmha/tools/",
    "kvmha/tools/network/",
)

SECOND = """\
mount -t sysfs sysfs /sys
ip link set lo up
ip link add br0 up type bridge
ip address add 10.77.0.12/24 dev br0
printf '%s\\n' listen_tls=0 listen_tcp=1 'auth_tcp="none"' >> etc/libvirtd.conf
listens=yes
"""

CABLE = """\
ip link add n2 up master br0 type veth peer name n1 netns {pid}
nsenter --net=/proc/{pid}/ns/net ip link set n1 up master br0
echo 10.77.0.12 n2 >> /etc/hosts
"""
"""It is run on n1, whose network and /etc are the test's own."""

HIDE = 'until [ -s "$0" ]; do sleep 0.1; done; mount -t tmpfs none "/proc/$(cat "$0")"'
"""n1 must not find the QEMU of n2 among its processes."""

IMAGE = f"image={FOLDER}/boot.raw"


def with_n2_online():
    """Have the cluster count n2 in for a while. It has no ssh, which the commands on pools would need."""
    return mock.patch.object(one_node, "STATUS", one_node.STATUS.replace('online="false"', 'online="true"'))


class Pair:
    """The zoo's node as n1, and a second libvirt with the same files as n2."""

    def __init__(self, node, second):
        self.node = node
        self.second = second
        # libvirt does not know that both have the same folder.
        self.fields = (*keeper.FIELDS, "options.migrate_options=--unsafe", "options.migration_transport=tcp")

    def kvmha(self, *argv):
        done = self.node.kvmha(argv)
        assert done.rc == 0, done.out + done.err
        return done

    def create(self, name, *fields):
        return self.kvmha("guest", "create", name, "vcpu=2", "network=br0", *fields, *self.fields, "--stopped")

    def read_xml(self, name):
        return json.loads(self.kvmha("guest", "show", name, "--json").out)["xml"]

    def take_through(self, name):
        """Start a guest, back it up, migrate it, and stop it; return its QEMU's arguments."""
        node = self.node
        pacemaker = self.node.pacemaker
        counter = kvm.Counter(FOLDER, name)
        (node.folder / "counting.xml").write_text(counter.put_into(self.read_xml(name)))
        self.kvmha("guest", "edit", name, f"{FOLDER}/counting.xml")
        node.start(name)
        try:
            counter.wait()
            node.monitor(name)
            assert "kvm support: enabled" in node.sh(f"virsh qemu-monitor-command --hmp {name} info kvm")
            arguments = node.sh(f"cat /proc/$(cat /run/libvirt/qemu/{name}.pid)/cmdline")
            self.kvmha("backup", "run", name)
            self.kvmha("backup", "restore", name, "--as", f"{FOLDER}/{name}-restored")
            (disk,) = (node.folder / f"{name}-restored").glob("?da.*")
            node.sh(f"qemu-img compare boot.raw {disk}")
            with with_n2_online():
                context = MigrationContext(node)
            view = preflight.gather_preflight(context, GuestResource(context, name), "n2")
            judged = judge_migration(view)
            assert (judged.verdict, view.there.silence) == (migration_devices.LIVE, ""), judged.reasons
            pacemaker.running[name] |= {"CRM_meta_migrate_source": "n1", "CRM_meta_migrate_target": "n2"}
            with subprocess.Popen(["sh", "-c", HIDE, f"{self.second.folder}/run/libvirt/qemu/{name}.pid"]) as hiding:
                try:
                    pacemaker.call_agent(name, "migrate_to")
                finally:
                    hiding.kill()
            assert self.second.virsh("domstate", name) == "running"
            counter.wait()
            with self.second:
                for action in ("migrate_from", "monitor", "stop"):
                    pacemaker.call_agent(name, action, node="n2")
            assert name not in self.second.virsh("list", "--all")
        finally:
            self.second.virsh("destroy", name, ok=False)
            node.stop(name)
        return arguments


@contextlib.contextmanager
def start_pair(tmp_path_factory, lacks=()):
    """Give both hosts; the processor of n2 ``lacks`` these features."""
    missing = [kvm.missing(), *backup_workplace.missing_parts()]
    missing += [f"{name} is not installed" for name in ("virt-install", "xorriso") if Host().which(name) is None]
    if any(missing):
        pytest.skip(", ".join(filter(None, missing)))
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(one_node.one_node(tmp_path_factory.mktemp("n1")))
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        # n2 is off, so it cannot show that it has the pool's folder too.
        patch.setattr(FolderStorage, "_refuse_unshared", lambda *_: None)
        patch.setattr(stat, "local_file_system", lambda *_args, **_more: "")
        stored_description.write(node.pacemaker.root, one_node.DESCRIPTION + POOLS)
        keeper.furnish(node.folder)
        backup_workplace.Workplace(node.folder)
        second = kvm.KvmHost(tmp_path_factory.mktemp("n2"), 2, lacks, prepare=SECOND)
        stack.callback(second.end)
        node.sh(CABLE.format(pid=second.daemon.pid))
        # A new libvirt probes its QEMU at the first question, for longer than a preflight waits.
        node.sh("virsh domcapabilities; virsh -c qemu+tcp://n2/system domcapabilities")
        yield Pair(node, second)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with start_pair(tmp_path_factory) as started:
        yield started


def list_hyperv(xml):
    return [each.tag for each in ElementTree.fromstring(xml).findall("features/hyperv/*")]


def list_offered(pair):
    capabilities = ElementTree.fromstring(pair.second.virsh("domcapabilities", "--virttype", "kvm"))
    return [each.text for each in capabilities.findall("features/hyperv/enum[@name='features']/value")]


def test_a_created_guest_on_a_device(pair):
    with one_node.loop_device(pair.node.folder) as device:
        done = pair.create("kvm1", "memory=128M", f"disk={device}", IMAGE)
        try:
            assert "emulated" not in done.err
            arguments = pair.take_through("kvm1")
            assert ('"driver":"host_device"' in arguments, '"aio":"native"' in arguments) == (True, False)
        finally:
            pair.kvmha("guest", "remove", "kvm1", "--force", "--confirm", "kvm1")


@pytest.mark.slow(rare="tests/disks moves disks without native I/O")
def test_a_disk_with_native_io_moves_to_a_file_while_its_guest_runs(pair):
    with one_node.loop_device(pair.node.folder) as device:
        pair.create("kvm7", "memory=128M", f"disk={device}", IMAGE)
        try:
            pair.kvmha("guest", "set", "kvm7", "--", "--edit", "target=vda", "--disk", "driver.io=native")
            assert "native" in pair.read_xml("kvm7")
            pair.node.start("kvm7")
            pair.kvmha("disk", "move", "kvm7", "vda", "nas")
            pair.node.sh("qemu-img compare -U boot.raw nas/kvm7-vda.*.qcow2")
            assert "native" not in pair.read_xml("kvm7")
        finally:
            pair.node.stop("kvm7")


def test_libvirt_tells_what_a_node_offers(pair):
    offer = Capabilities(pair.node, pair.second.uri, lambda: 60.0).query_offer()
    (bits,) = set(re.findall(r"(\d+) bits physical", pair.node.read("/proc/cpuinfo")))
    assert offer == Offer(hyperv=tuple(list_offered(pair)), address_bits=int(bits))


@pytest.mark.slow(rare="a clone has the machine of its origin")
def test_a_clone_of_a_created_windows(pair):
    with with_n2_online():
        assert (
            "whose features could not be checked"
            not in pair.create("kvm2", "memory=128M", f"disk={FOLDER}/kvm2.qcow2", IMAGE, "os=win10").err
        )
    pair.kvmha("guest", "clone", "kvm2", "kvm3", "--keep-identity", *pair.fields, "--stopped")
    xml = pair.read_xml("kvm3")
    assert set(hyperv.choose_features(hyperv.FEATURES, list_offered(pair))) <= set(list_hyperv(xml))
    arguments = pair.take_through("kvm3")
    assert ("hv-spinlocks" in arguments, "org.qemu.guest_agent.0" in arguments) == (True, True)


@pytest.mark.slow(rare="the labs import emulated guests")
@pytest.mark.parametrize(("name", "system"), [("kvm4", "l26"), ("kvm5", "win10")])
def test_an_imported_guest_with_four_cores(pair, name, system):
    folder = pair.node.folder / f"{name}-dump"
    folder.mkdir()
    conf = foreign_guests.CONF.replace("cores: 1", "cores: 4").replace("l26", system).replace("new1", name)
    conf = conf.replace("size=2G", "size=8M")
    (folder / "qemu-server.conf").write_text(re.sub("(BC:24:11:5A:10:0|3d1e0c7b8a2)1", rf"\g<1>{name[-1]}", conf))
    (folder / "drive-scsi0.img").write_bytes((pair.node.folder / "boot.raw").read_bytes())
    # A KVM without the processor's own virtualisation lacks features of x86-64-v2-AES.
    pair.kvmha("guest", "import", str(folder), "network=br0", "cpu=cluster", *pair.fields)
    expected = hyperv.choose_features(hyperv.FEATURES, list_offered(pair)) if system == "win10" else []
    assert list_hyperv(pair.read_xml(name)) == expected
    pair.take_through(name)


@pytest.mark.slow(rare="tests/unit/tools/domain/test_sizes.py has the sums")
@pytest.mark.parametrize("mib", [512, 2560, 4096, 8192, 20480])
def test_qemu_takes_the_room_with_36_address_bits(pair, mib):
    xml = kvm.DOMAIN.format(name="room", uuid="", vcpus=1, cpu="").replace("'MiB'>32<", f"'MiB'>{mib}<")
    most = ElementTree.fromstring(sizes.with_addressable_room(sizes.with_room(xml), 36)).find("maxMemory")
    pair.node.sh(
        "echo quit | qemu-system-x86_64 -S -nodefaults -display none -monitor stdio -cpu qemu64,phys-bits=36 "
        f"-M q35,memory-backend=ram -object memory-backend-ram,id=ram,size={mib}M,reserve=off "
        f"-m {mib}M,slots={most.get('slots')},maxmem={most.text}M"
    )


@pytest.mark.slow(rare="tests/sim/test_fast_guests.py has the guess")
@pytest.mark.parametrize(
    ("options", "file", "system", "bus"),
    [
        ("-V 'Debian 11.6.0 amd64 n'", "boot", "debian.org/debian/11", "virtio"),
        ("-V 'Newest Linux'", "boot", "libosinfo.org/linux/2022", "virtio"),
        ("-V 'My own'", "bootmgr", "microsoft.com/win/10", "sata"),
        ("-V SSS_X64FRE_EN-US_DV9 -publisher 'MICROSOFT CORPORATION'", "boot", "microsoft.com/win/", "sata"),
    ],
    ids=["known", "newer", "windows-made-anew", "windows"],
)
def test_an_installer_gets_a_disk_that_it_finds_and_the_agents_channel(pair, options, file, system, bus):
    pair.node.sh(
        f"rm -rf cd; mkdir cd; head -c 2048 boot.raw > cd/{file}; "
        f"xorriso -as mkisofs -quiet -o installer.iso {options} -b {file} -no-emul-boot cd"
    )
    name = f"kvm-{len(pair.node.pacemaker.configuration.primitives())}"
    pair.create(name, "memory=128M", "disk=8M", f"iso={FOLDER}/installer.iso", "--no-wait")
    xml = pair.read_xml(name)
    assert (system in xml, "org.qemu.guest_agent.0" in xml, "q35" in xml) == (True, True, True)
    assert ElementTree.fromstring(xml).find("devices/disk[@device='disk']/target").get("bus") == bus
    assert "zoo" not in pair.node.sh("virsh -q pool-list --all || true")


@pytest.mark.slow(rare="a remedy that is typed once")
def test_the_remedy_gives_an_emulated_guest_kvm(pair):
    pair.create("kvm6", "memory=128M", "disk=8M", IMAGE)
    assert "kvm6: is emulated" in pair.kvmha("guest", "set", "kvm6", "--", "--edit", "--xml", "./@type=qemu").err
    assert "emulated" not in pair.kvmha("guest", "set", "kvm6", "--", "--edit", "--xml", "./@type=kvm").err
    assert ElementTree.fromstring(pair.read_xml("kvm6")).get("type") == "kvm"
