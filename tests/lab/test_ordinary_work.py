"""A reboot, a restart of the network, a late share and a kernel panic. Nobody types a command of kvmha to mend them."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from kvmha.features.reconcile import retries
from kvmha.lab import guest
from tests.lab import invariants, small_guests
from tests.lab.new_guests import FOLDER, QUICK, kvmha, pool, remove_guests  # noqa: F401
from tests.lab.shared_folder import share
from tests.lab.small_installer import make_boot_disk
from tests.lab.story_lab import note_time

pytestmark = [
    pytest.mark.slow(rare="ordinary mishaps, each with a guest of its own; the simulation has them too"),
    pytest.mark.covers("kvmha/features/guests/", "kvmha/features/reconcile/"),
]

GUEST = "new1"
ON_BR0 = "10.77.0.61"
ON_BR1 = "10.78.0.61"

WATCH_S = 15

# QEMU reads its console only once it has noticed a reader.
PANIC = """\
console=$(virsh ttyconsole "$0")
timeout 6 cat "$console" &
sleep 3
echo 'echo c > /proc/sysrq-trigger' > "$console"
wait
"""

FIREWALL = """\
table inet site {
    chain input {
        type filter hook input priority 0
        tcp dport 49152-49215 reject with icmpx admin-prohibited
    }
}
"""

VIRTIOFS = """\
<memoryBacking><source type='memfd'/><access mode='shared'/></memoryBacking>
<devices><filesystem type='mount'><driver type='virtiofs'/><source dir='/srv'/><target dir='spool'/></filesystem>"""

INTERFACES = "/etc/network/interfaces.d/br1"
BRIDGE = """\
auto br1
iface br1 inet static
  bridge_ports eth9
  bridge_fd 0
  address 10.78.0.1{number}/24
"""


@pytest.fixture
def undo(cluster):
    """What is called when the test has ended, and its guest is removed."""
    with contextlib.ExitStack() as stack:
        yield stack
        remove_guests(cluster, GUEST)


def define_linux(cluster, address):
    """Return the definition of one more of the lab's guests. It never migrates, so Debian 12's QEMU needs no help."""
    plan = cluster.plan.guests[0].replace(
        name=GUEST, uuid=small_guests.uuid_of(GUEST), mac="52:54:00:77:00:61", address=address, cores=1
    )
    has_kvm = "type='kvm'" in cluster.run("n1", "cat", f"{guest.CONFIG_FOLDER}/web1.xml").out
    return guest.domain_xml(plan, suite="trixie", kvm=has_kvm)


def add_guest(cluster, node, xml, *fields):
    cluster.lab.write_file(node, "/run/new1.xml", xml)
    kvmha(cluster, node, "guest", "add", "/run/new1.xml", f"prefers={node}", *fields)
    assert cluster.settled()[GUEST] == (node,)


def wait_for_answer(cluster, address):
    return cluster.wait(f"{address} answers", lambda: cluster.boot_id_at(address))


def read_journal(cluster, since, *matches):
    """Return the lines of all nodes."""
    argv = ("journalctl", "--quiet", "--output=cat", f"--since=@{since:.0f}", *matches)
    return "".join(cluster.run(node, *argv).out for node in cluster.nodes)


def test_a_host_reboots_with_guests_that_cannot_migrate(cluster, undo):
    """web3 meets a firewall; of the other guest it is known beforehand."""
    add_guest(cluster, "n3", define_linux(cluster, ON_BR0).replace("<devices>", VIRTIOFS))
    addresses = {GUEST: ON_BR0, "web3": cluster.plan.guest("web3").address}
    boots = {name: wait_for_answer(cluster, address) for name, address in addresses.items()}
    for node in ("n1", "n2"):
        cluster.run(node, "nft", "--file", "-", given=FIREWALL)
        undo.callback(cluster.run, node, "nft", "delete table inet site")
    fencings = cluster.status("n1").losses_of_power("n3")
    leader = cluster.lab.leader("n3")
    since = cluster.host.wall_clock()
    cluster.run("n3", "systemctl", "reboot", "--no-wall")
    watch = ("pgrep", "--full", "cluster watch --stopping")
    cluster.wait("n3 watches its own shutdown", lambda: cluster.run("n3", *watch, ok=None).out, limit=30)
    cluster.wait("n3 has gone down", lambda: cluster.lab.leader("n3") != leader)
    note_time("the shutdown", cluster.host.wall_clock() - since, 90)
    cluster.wait("n3 is back", lambda: cluster.lab.leader("n3") and cluster.status("n3"))
    invariants.check_recovery(cluster.lab)
    for name, address in addresses.items():
        assert cluster.settled()[name] in (("n1",), ("n2",))
        assert wait_for_answer(cluster, address) != boots[name]
        log = cluster.run("n3", "cat", f"/var/log/libvirt/qemu/{name}.log").out
        assert log.rstrip().endswith("shutting down, reason=shutdown"), log[-500:]
    actions = read_journal(cluster, since, "--identifier=pacemaker-controld")
    assert [actions.count(f"Result of migrate_to operation for {name} ") for name in addresses] == [0, 1]
    assert len(cluster.status("n1").losses_of_power("n3")) == len(fencings)


def add_second_bridge(cluster, undo):
    """Give each node a card on a new switch, and have ifupdown make br1 of it as in getting started."""

    def ip(line):
        cluster.host.run("ip", "-netns", cluster.plan.netns, *line.split(), timeout=20)

    ip("link add guests address 02:00:00:00:78:01 up type bridge")
    undo.callback(ip, "link delete guests")
    ip("address add 10.78.0.1/24 dev guests")
    for node in cluster.plan.nodes:
        ip(f"link add {node.name}-guests up master guests type veth peer name eth9 netns {node.netns}")
        undo.callback(ip, f"link delete {node.name}-guests")
        cluster.lab.write_file(node.name, INTERFACES, BRIDGE.format(number=node.number))
        undo.callback(cluster.run, node.name, "sh", "-c", f"systemctl stop networking && rm {INTERFACES}")
        cluster.run(node.name, "systemctl", "start", "networking")


def test_the_network_of_a_host_is_restarted(cluster, undo):
    add_second_bridge(cluster, undo)
    service = (f"service.probe=tcp://{ON_BR1}:7000", "service.interval=10", "service.timeout=30")
    add_guest(cluster, "n2", define_linux(cluster, ON_BR1).replace("'br0'", "'br1'"), *service)
    boot = wait_for_answer(cluster, ON_BR1)
    since = cluster.host.wall_clock()
    cluster.run("n2", "systemctl", "restart", "networking")
    assert wait_for_answer(cluster, ON_BR1) == boot
    note_time("the guest is reached again", cluster.host.wall_clock() - since, 30)
    alerts = cluster.wait("an alert", lambda: read_journal(cluster, since, "KVMHA_ALERT_KIND=network-port"))
    assert alerts.count("has left br1 on n2 (a restart") == 1
    invariants.check_silence(cluster.lab)
    assert cluster.boot_id_at(ON_BR1) == boot


def test_a_share_comes_late(cluster, pool, undo):  # noqa: F811
    """The share is a mounted folder of this machine, which counts as local: so the guest has one node."""
    path = f"{FOLDER}/{GUEST}.qcow2"
    small_guests.make_image(cluster, "n1", path)
    add_guest(cluster, "n1", small_guests.definition(GUEST, path), "nodes=n1", QUICK, "--override")
    cluster.run("n1", "pcs", "alert", "create", "path=/usr/lib/kvmha/pacemaker-alert", "id=kvmha")
    undo.callback(cluster.run, "n1", "cibadmin", "--delete", "--xml-text", '<alert id="kvmha"/>')
    since = cluster.host.wall_clock()
    cluster.run("n1", "umount", "--lazy", FOLDER)
    try:
        cluster.run("n1", "virsh", "destroy", GUEST)
        line = f"start of {GUEST}: is tried again when this is over: n1 lacks"
        cluster.wait("its starts have failed", lambda: line in read_journal(cluster, since, "--unit=kvmha-watch"))
        cluster.settled()
        waiting_since = cluster.host.wall_clock() + 1
        cluster.host.sleep(retries.PATIENCE_S + WATCH_S)
        assert f"operation for {GUEST}" not in read_journal(cluster, waiting_since, "--identifier=pacemaker-controld")
        assert cluster.settled()[GUEST] == ()
    finally:
        share(pool, cluster.lab.leader("n1"), FOLDER)
    back_at = cluster.host.now()
    cluster.wait("the guest runs", lambda: cluster.guest_nodes().get(GUEST), limit=60)
    note_time("the start", cluster.host.now() - back_at, 60)
    invariants.check_recovery(cluster.lab)
    assert f"{path}: No such file" in read_journal(cluster, since, "KVMHA_ALERT_KIND=operation-failed")


def make_linux_image(cluster, folder):
    """Return a disk with the lab's guest. As a stock Debian does, it stays where it is after a panic."""
    own = Path(f"/proc/{cluster.lab.leader('n1')}/root{guest.FOLDER}")
    options = f"{guest.COMMAND_LINE} panic=0 no_timer_check kvmha.address={ON_BR0}/24"
    files = {name: (own / name).read_bytes() for name in ("vmlinuz", "initrd")}
    return make_boot_disk(folder, {"syslinux.cfg": f"default vmlinuz initrd=initrd {options}\n".encode(), **files})


def test_the_kernel_of_a_new_guest_panics(cluster, pool, tmp_path_factory):  # noqa: F811
    (pool / "linux.raw").write_bytes(make_linux_image(cluster, tmp_path_factory.mktemp("linux")))
    fields = ("memory=256", "vcpu=1", "disk=128M", "network=br0", f"image={FOLDER}/linux.raw", "nodes=n1")
    kvmha(cluster, "n1", "guest", "create", GUEST, *fields, "--override")
    boot = wait_for_answer(cluster, ON_BR0)
    cluster.run("n1", "sh", "-c", PANIC, GUEST)
    cluster.wait("the guest has booted again", lambda: cluster.boot_id_at(ON_BR0) not in ("", boot), limit=60)
    assert "its kernel or its QEMU has crashed" in cluster.run("n1", "kvmha", "status", "--json", ok=None).out
