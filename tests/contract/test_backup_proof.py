"""A guest is started from its backup: real libvirt, QEMU, nbdkit and restic; only the cluster is played."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import socket
import threading
import time

import pytest

from kvmha.actions.backup_store.store import store_view
from kvmha.actions.guest_data.guest_view import DiskView, GuestView
from kvmha.actions.sandbox import copy_boot
from kvmha.cluster.state import cluster_source
from kvmha.features.backup import proof
from kvmha.host import Host
from kvmha.lab import guest as lab_guest
from kvmha.lab import image, initramfs
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.policy.backups.backup_records import ANSWERS, BOOTED, FAILED
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.store.files import RESERVED_MEMORY
from kvmha.tools.libvirt import Libvirt
from kvmha.tools.network import dnsmasq, netns
from tests import backup_workplace, private_libvirt
from tests.backup_workplace import Workplace, leftovers
from tests.places import relocate

pytestmark = [
    pytest.mark.system,
    pytest.mark.covers(
        "kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/actions/sandbox/", "kvmha/features/backup/"
    ),
]

WRITER = bytes.fromhex(
    "31c0 8ed8 8ec0 fb"  # ds = es = 0, interrupts on
    "b80103 bb007c b90200 ba8000 cd13"  # write this sector to the second one (int 13h, ah=3)
    "b90500 f4 e2fd"  # wait for 5 ticks of the clock
    "ebea"  # and again
)
"""A system that does nothing but write to its disk."""

RESTARTER = WRITER[:-2] + bytes.fromhex("b0fe e664 ebfe")
"""One that writes once, and then resets the machine by its keyboard controller."""

DOMAIN = """\
<domain type='qemu'>
  <name>web1</name><uuid>8f1c1e2c-52a4-4d0e-9a56-0d2f5b2b7a10</uuid><memory unit='MiB'>16</memory><vcpu>2</vcpu>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><acpi/><tcg><tb-cache unit='MiB'>8</tb-cache></tcg></features>
  <devices>
    <disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='/srv/web1.qcow2'/>
      <target dev='vda' bus='virtio'/></disk>
    <interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><model type='virtio'/></interface>
    <graphics type='vnc' listen='0.0.0.0'/>
  </devices>
</domain>
"""

WEB_SERVER = """\
#!/bin/busybox sh
export PATH=/bin
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod $module; done
for link in lo eth0 eth1; do ip link set $link up; done
{network}
exec httpd -f -h /www
"""

LEASE = """\
#!/bin/sh
[ "$1" != bound ] || ip address add $ip/$mask dev $interface
"""


class NodeOfLibvirt(Host):
    """This machine without the guests of others, which a lab may have here."""

    def __init__(self, libvirt):
        self.network = os.readlink(f"/proc/{libvirt.daemon.pid}/ns/net")

    def pids(self):
        for pid in super().pids():
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{pid}/ns/net") == self.network:
                    yield pid


@pytest.fixture(scope="module")
def libvirt(tmp_path_factory):
    missing = [*backup_workplace.missing_parts(), *(name for name in ("nbdkit", "dnsmasq") if not Host().which(name))]
    why = private_libvirt.missing() or ", ".join(missing)
    if why:
        pytest.skip(f"missing: {why}")
    daemon = private_libvirt.PrivateLibvirt(tmp_path_factory.mktemp("libvirt"))
    own = os.open("/proc/self/ns/net", os.O_RDONLY)
    try:
        with daemon:
            # As on a node, the links that libvirt makes are those of this process.
            netns.enter(f"/proc/{daemon.daemon.pid}/ns/net")
            yield daemon
    finally:
        netns.enter(f"/proc/self/fd/{own}")
        os.close(own)
        daemon.end()


@pytest.fixture
def place(libvirt, tmp_path, monkeypatch):
    snapshot = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    monkeypatch.setattr("kvmha.actions.sandbox.copy_watch.own_name", lambda _host: "n1")
    workplace = Workplace(tmp_path)
    workplace.host = NodeOfLibvirt(libvirt)
    return workplace


def wait_until(is_so):
    until = time.monotonic() + 60
    while not is_so():
        assert time.monotonic() < until
        time.sleep(0.2)


def list_links():
    """Return the links of the node that a proof has made."""
    return [name for _index, name in socket.if_nameindex() if "proof" in name]


def find_dhcp_servers(parent):
    return Host().run("pgrep", "--parent", str(parent), "--exact", "dnsmasq", timeout=10, ok=(0, 1)).out.split()


def back_up(place, boot_sector, definition=DOMAIN, **fields):
    place.write(0, boot_sector.ljust(510, b"\0") + b"\x55\xaa" if boot_sector else bytes(512))
    disk = DiskView(target="vda", size=place.size, source=str(place.disk))
    files = {"domain.xml": definition.encode()}
    backup, _cost = store_view(
        place.host, place.restic, GuestView(guest="web1", uuid="5a1c", disks=(disk,), files=files, **fields)
    )
    return backup


def prove(place, probe="", **how):
    settings = BackupSettings(repository=place.restic.repository, password_file=place.restic.password_file)
    return proof.prove_backup(place.host, settings, "web1", probe, **how)


def test_a_guest_that_goes_on_writing_has_booted(libvirt, place, monkeypatch):
    monkeypatch.setattr(copy_boot, "STEADY_S", 5.0)
    backup = back_up(place, WRITER)
    digest = place.digest()
    record = prove(place, limit_s=200)
    assert (record.state, record.id, record.said) == (BOOTED, backup.id, "")
    assert libvirt.virsh("list", "--all", "--name") == ""
    assert leftovers(place.folder) == []
    assert place.digest() == digest


def test_a_disk_without_a_boot_sector_fails(libvirt, place):
    back_up(place, b"")
    record = prove(place, limit_s=10)
    assert record.state == FAILED
    assert record.said.startswith("no system started within 10 s (")
    assert libvirt.virsh("list", "--all", "--name") == ""


@pytest.mark.slow(rare="a backup of a guest in a boot loop")
def test_a_guest_that_restarts_again_and_again_fails(libvirt, place, monkeypatch):
    monkeypatch.setattr(copy_boot, "STEADY_S", 5.0)
    back_up(place, RESTARTER)
    record = prove(place, limit_s=300)
    assert record.state == FAILED
    assert record.said.startswith("it restarted or ended 3 times within")
    assert libvirt.virsh("list", "--all", "--name") == ""


@pytest.mark.slow(rare="a proof that is killed")
def test_nothing_is_left_of_a_proof_whose_process_was_killed(libvirt, place):
    back_up(place, b"")
    pid = os.fork()
    if not pid:
        try:
            prove(place, "tcp://192.0.2.1:7000", limit_s=300)
        finally:
            os._exit(1)
    wait_until(lambda: libvirt.virsh("list", "--state-running", "--name") == "web1-proof")
    links, servers = list_links(), find_dhcp_servers(pid)
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    assert (links, len(servers)) == ([], 1)
    wait_until(lambda: not Host().exists(f"/proc/{servers[0]}/ns/net"))
    wait_until(lambda: libvirt.virsh("list", "--all", "--name") == "" and leftovers(place.folder) == [])


def test_a_guest_ends_when_another_one_starts_on_its_node(libvirt, place, monkeypatch, tmp_path):
    back_up(place, b"")
    relocate(monkeypatch, RESERVED_MEMORY, str(tmp_path / "claims"))
    (tmp_path / "claims").mkdir()
    create = Libvirt.create

    def create_and_claim(*words, **how):
        create(*words, **how)
        threading.Timer(1, (tmp_path / "claims" / "db1").write_text, ["pid=1"]).start()

    monkeypatch.setattr(Libvirt, "create", create_and_claim)
    with pytest.raises(proof.ProofInterruptedError, match="a guest of the cluster starts on this node"):
        prove(place, limit_s=60)
    assert libvirt.virsh("list", "--all", "--name") == ""


@pytest.mark.slow(rare="a guest that no agent has announced arrives during a proof")
def test_a_guest_ends_when_another_one_arrives_without_a_claim(libvirt, place, monkeypatch):
    back_up(place, b"")
    create = Libvirt.create

    def create_beside(*words, **how):
        create(*words, **how)
        libvirt.guest("db1", vda="raw")

    monkeypatch.setattr(Libvirt, "create", create_beside)
    with pytest.raises(proof.ProofInterruptedError, match="another guest has started on this node"):
        prove(place, limit_s=60)
    assert libvirt.virsh("list", "--all", "--name") == "db1"
    libvirt.virsh("destroy", "db1")


def back_up_linux(place, network="", *, has_agent=False, cards=1):
    """Back up the lab's guest at 192.0.2.1; or one that sets its network up by these commands, and serves a page."""
    host, silent = Host(), lambda _phase, _text: None
    folder = lab_guest.ensure_guest_files(host, image.ensure_image(host, "bookworm", silent), silent).folder
    for name in ("vmlinuz", "initrd"):
        shutil.copy(f"{folder}/{name}", place.folder)
    if network:
        files = {"init": WEB_SERVER.format(network=network), "lease": LEASE, "www/index.html": ""}
        with open(f"{place.folder}/initrd", "ab") as file:
            file.write(initramfs.cpio(initramfs.file_entry(name, files[name].encode(), mode=0o755) for name in files))
    start = (
        f"<kernel>{place.folder}/vmlinuz</kernel><initrd>{place.folder}/initrd</initrd>"
        f"<cmdline>{lab_guest.COMMAND_LINE} kvmha.name=web1 kvmha.address=192.0.2.1/24</cmdline></os>"
        f"<cpu mode='custom' match='exact' check='none'><model fallback='forbid'>{lab_guest.CPU_MODEL}</model></cpu>"
    )
    devices = "<console type='pty'/>" + "<interface type='bridge'><model type='virtio'/></interface>" * (cards - 1)
    if has_agent:
        devices += "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"
    definition = DOMAIN.replace("</os>", start).replace(">16<", ">128<").replace("<graphics", f"{devices}<graphics")
    back_up(place, b"", definition, frozen=has_agent)


def test_a_linux_whose_agent_answers_has_started(libvirt, place):
    back_up_linux(place, has_agent=True)
    record = prove(place, limit_s=200)
    assert (record.state, record.said, record.service) == (ANSWERS, "", "")


RARE_NETWORK = pytest.mark.slow(rare="a service that is probed on a second card, or by IPv6")


@pytest.mark.parametrize(
    ("network", "probe"),
    [
        pytest.param("", "tcp://192.0.2.1:7000", id="static"),
        pytest.param(
            "ip address add 192.0.2.254/29 dev eth1", "http://192.0.2.254/", id="second card", marks=RARE_NETWORK
        ),
        pytest.param("udhcpc -i eth0 -s /lease", "http://192.0.2.9/", id="DHCP"),
        pytest.param("ip address add 2001:db8::7/64 dev eth0", "http://[2001:db8::7]/", id="IPv6", marks=RARE_NETWORK),
        pytest.param("true", "http://[2001:db8::5054:ff:fe00:1]/", id="SLAAC", marks=RARE_NETWORK),
    ],
)
def test_a_linux_whose_service_answers_has_started(libvirt, place, network, probe):
    back_up_linux(place, network, cards=2)
    record = prove(place, probe, limit_s=120)
    assert (record.state, record.said, record.service) == (ANSWERS, "", probe)
    assert (list_links(), find_dhcp_servers(os.getpid())) == ([], [])


@pytest.mark.slow(rare="a guest that boots, and whose service never answers")
def test_a_service_is_waited_for_although_the_agent_answers(libvirt, place):
    back_up_linux(place, has_agent=True)
    record = prove(place, "tcp://192.0.2.1:81", limit_s=45)
    message = "its service did not answer within 45 s: 192.0.2.1:81: Connection refused"
    assert (record.state, record.said, record.service) == (ANSWERS, message, "")


@pytest.mark.slow(rare="a node without dnsmasq")
def test_a_static_address_needs_no_dnsmasq(libvirt, place, monkeypatch):
    monkeypatch.setattr(dnsmasq, "PROGRAM", "no-dnsmasq")
    back_up_linux(place)
    assert prove(place, "tcp://192.0.2.1:7000", limit_s=120).service == "tcp://192.0.2.1:7000"
    assert "no DHCP: no-dnsmasq is not installed" in prove(place, "tcp://192.0.2.9:7000", limit_s=3).said


@pytest.mark.slow(rare="the node itself answers at the guest's address")
def test_the_guest_itself_does_not_answer_for_its_backup(libvirt, place):
    back_up(place, b"")
    for words in ("link set lo up", "address add 192.0.2.1/24 dev lo"):
        Host().run("ip", *words.split(), timeout=10)
    try:
        with socket.create_server(("192.0.2.1", 7000)):
            socket.create_connection(("192.0.2.1", 7000)).close()
            record = prove(place, "tcp://192.0.2.1:7000", limit_s=5)
    finally:
        Host().run("ip", "address", "del", "192.0.2.1/24", "dev", "lo", timeout=10)
    assert record.state == FAILED
    assert "its service did not answer within 5 s" in record.said


@pytest.mark.parametrize(
    ("probe", "reason"),
    [("/bin/true", "its probe is a command"), ("tcp://127.0.0.1:22", "127.0.0.1: not an address of a guest")],
)
def test_a_probe_that_cannot_reach_the_second_guest_is_not_used(libvirt, place, monkeypatch, probe, reason):
    monkeypatch.setattr(copy_boot, "STEADY_S", 1.0)
    back_up(place, WRITER)
    record = prove(place, probe, limit_s=200)
    assert (record.state, record.said) == (BOOTED, f"its service was not checked: {reason}")
