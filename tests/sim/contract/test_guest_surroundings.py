"""What a played guest meets beside what a real one does: a storage that refuses, a bridge without a carrier, virsh."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import struct

import pytest

from kvmha.cluster.state.node_bridges import gather_bridges
from kvmha.host import Host
from kvmha.storage import full_storage
from kvmha.tools.domain import differences, error_policy
from kvmha.tools.network import guest_networks, guest_ports, rtnetlink
from kvmha.tools.qemu import qemu_process
from tests.sim.contract import test_libvirt
from tests.sim.contract.test_libvirt import MIB, URI, WEB1, daemons, two_nodes
from tests.sim.contract.two_hosts import assert_same, run_played
from tests.sim.files import Folder
from tests.sim.system_calls import current
from tests.sim.tools import images, qemu
from tests.sim.tools.links import Links

__all__ = ["daemons"]

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

OFFSET = 2 * MIB

BOOT_SECTOR = (
    bytes.fromhex(
        "31c08ed88ec0fb"  # segments 0, interrupts on
        "be407cb80043b281cd13"  # write this sector to the second disk, as the packet at byte 64 says
        "b0011400a2007e"  # 1 for success, and 2 for an error
        "b80103bb007eb90200ba8000cd13"  # write that to the second sector of the first disk
        "f4ebfd"  # halt
    ).ljust(64, b"\0")
    + struct.pack("<4HQ", 16, 1, 0x7C00, 0, OFFSET // 512)
).ljust(510, b"\0") + bytes.fromhex("55aa")

WAITS, WRITTEN, FAILED = range(3)
"""What the guest knows of its one write."""

OF_A_START = "that a start adds"


class Real(test_libvirt.Real):
    """Its small storage is a tmpfs, which a file fills. Other errors come from QEMU's blkdebug."""

    def make_storage(self, path, stack):
        os.mkdir(path)
        self.run("mount", "-t", "tmpfs", "-o", "size=4M", "none", path)
        stack.callback(self.run, "umount", "--lazy", path)

    def run(self, *argv, ok=(0,)):
        return self.host.run(*argv, timeout=60, ok=ok).out

    def make_boot_disk(self):
        self.host.write(f"{self.folder}/boot.raw", BOOT_SECTOR.ljust(MIB, b"\0"))

    def allocate(self, path):
        self.run("qemu-io", "-f", "raw", "-c", f"write -P 7 {OFFSET} 512", path)

    def ask_monitor(self, name, arguments):
        request = json.dumps({"execute": name, "arguments": arguments})
        assert "error" not in (answer := json.loads(self.run("virsh", "qemu-monitor-command", "web1", request))), answer

    def lay_below_disk(self, node):
        self.ask_monitor(
            "blockdev-reopen", {"options": [{"driver": "raw", "node-name": "libvirt-1-format", "file": node}]}
        )

    def refuse(self, number):
        if number == errno.ENOSPC:
            self.run("dd", "if=/dev/zero", f"of={self.folder}/small/filler", "bs=4k", ok=(1,))
            return
        rule = {"event": "write_aio", "iotype": "write", "errno": number}
        fault = {"driver": "blkdebug", "node-name": "fault", "image": "libvirt-1-storage", "inject-error": [rule]}
        self.ask_monitor("blockdev-add", fault)
        self.lay_below_disk("fault")

    def stop_refusing(self, number):
        if number == errno.ENOSPC:
            os.remove(f"{self.folder}/small/filler")
        else:
            self.lay_below_disk("libvirt-1-storage")

    def boot(self, domain):
        domain.resume()

    def read_outcome(self, _name):
        return self.host.read_bytes(f"{self.folder}/boot.raw")[512]

    def add_bridge(self, name, *, has_uplink):
        self.run("ip", "link", "add", name, "up", "type", "bridge")
        if has_uplink:
            self.run("ip", "link", "add", "eth1", "up", "master", name, "type", "veth", "peer", "name", "switch")

    def set_carrier(self, _name, is_on):
        self.run("ip", "link", "set", "switch", "up" if is_on else "down")

    def restart_network(self):
        for name in ("br1", "br2"):
            self.run("ip", "link", "delete", name)
            self.add_bridge(name, has_uplink=False)
        self.run("ip", "link", "set", "eth1", "master", "br1")

    def start_spanning_tree(self, name):
        self.run("ip", "link", "set", name, "type", "bridge", "stp_state", "1")

    def lose_uplinks(self):
        self.run("ip", "link", "set", "eth1", "nomaster")


class Played(test_libvirt.Played):
    def make_storage(self, path, _stack):
        self.volume = self.host.world.new_volume()
        self.host.node.mount(path, Folder(self.volume), "tmpfs", "none")

    def make_boot_disk(self):
        self.disk("boot.raw")

    def allocate(self, path):
        image = images.open_image(current.process, path, "raw", write=True)
        image.write(OFFSET, b"\7" * 512)
        image.close()

    def refuse(self, number):
        self.volume.refusal = number

    def stop_refusing(self, _number):
        self.volume.refusal = 0

    def boot(self, domain):
        domain.resume()
        qemu.running(self.host.node)[0].write("vdb", OFFSET, BOOT_SECTOR)

    def read_outcome(self, name):
        (guest,) = qemu.running(self.host.node)
        if BOOT_SECTOR in self.read(name).values():
            return WRITTEN
        return WAITS if guest._failed_write else FAILED

    def add_bridge(self, name, *, has_uplink):
        self.host.node.part(Links).add_bridge(name, has_uplink=has_uplink)

    def set_carrier(self, name, is_on):
        self.host.node.part(Links).set_carrier(name, is_on)

    def restart_network(self):
        self.host.node.part(Links).restart()

    def start_spanning_tree(self, name):
        self.host.node.part(Links).start_spanning_tree(name)

    def lose_uplinks(self):
        self.host.node.part(Links).lose_uplinks()


def write_once(bench, number, name, policy="", *, is_allocated=False, then=0):
    """Boot a guest whose one write meets an error; if that pauses it, resume it too early, and then in time.

    ``then`` is another error, which it meets in between.
    """
    path = f"{bench.folder}/{name}"
    bench.make_boot_disk()
    disks = [bench.disk("boot.raw"), bench.disk(name, "vdb")]
    if policy and policy != OF_A_START:
        disks[1] = disks[1].replace("<driver ", f"<driver error_policy='{policy}' ")
    if is_allocated:
        bench.allocate(path)
    # The BIOS knows only the disks that it may boot from.
    devices = "".join(disk.replace("</disk>", f"<boot order='{at}'/></disk>") for at, disk in enumerate(disks, 1))
    xml = error_policy.with_stop(bench.xml(devices)) if policy == OF_A_START else bench.xml(devices)
    domain = bench.connection.createXML(xml, bench.libvirt.VIR_DOMAIN_START_PAUSED)

    def look(when):
        bench.wait(lambda: bench.read_outcome(name) or domain.state()[0] == bench.libvirt.VIR_DOMAIN_PAUSED)
        label = f"{errno.errorcode[number]} in {name}, policy {policy or 'default'}: {when}"
        return label, bench.read_outcome(name), domain.state(), bench.product.disk_errors(WEB1), bench.read_files()[0]

    try:
        bench.refuse(number)
        bench.boot(domain)
        yield look("refused")
        is_waiting = bench.read_outcome(name) == WAITS
        if is_waiting:
            domain.resume()
            yield look("resumed too early")
        bench.stop_refusing(number)
        if is_waiting:
            yield look("there is room")
            if then:
                bench.refuse(then)
                domain.resume()
                yield look(errno.errorcode[then])
                bench.stop_refusing(then)
            domain.resume()
            yield look("resumed")
    finally:
        domain.destroy()
    yield "on the disk", BOOT_SECTOR in bench.read(name).values()
    bench.host.remove(path)


def full_storage_and_guests(bench):
    with contextlib.ExitStack() as stack:
        bench.make_storage(f"{bench.folder}/small", stack)
        yield from write_once(bench, errno.ENOSPC, "small/a.qcow2")
        yield from write_once(bench, errno.ENOSPC, "small/a.raw", "report")
        yield from write_once(bench, errno.ENOSPC, "small/a.raw", is_allocated=True)
        yield from write_once(bench, errno.ENOSPC, "small/a.raw", "stop", then=errno.EIO)
        yield from write_once(bench, errno.EDQUOT, "small/a.raw")
        yield from write_once(bench, errno.EDQUOT, "small/a.raw", OF_A_START, then=errno.ENOSPC)


def full_storage_and_dd(bench):
    host = bench.host
    folder = f"{bench.folder}/small"

    def try_all():
        for path in (f"{folder}/probe", f"{folder}/missing/probe"):
            done = host.run("sh", "-c", full_storage.TRY_WRITE, path, timeout=60, ok=None)
            yield "write", done.rc, done.err, host.exists(path)
        for path in (f"{folder}/a.raw", f"{folder}/missing.raw", folder):
            done = host.run(
                "dd", f"if={path}", "of=/dev/null", "bs=4096", "count=1", "status=none", timeout=60, ok=None
            )
            yield "read", done.rc, done.err

    with contextlib.ExitStack() as stack:
        bench.make_storage(folder, stack)
        bench.disk("small/a.raw")
        yield from try_all()
        bench.refuse(errno.ENOSPC)
        yield from try_all()


def bridges(bench):
    def read_links():
        names = {link.index: link.name for link in rtnetlink.links()}
        return {
            link.name: (link.is_up, link.has_carrier, link.gathers, names.get(link.master))
            for link in rtnetlink.links()
            if link.name in ("br1", "eth1")
        }

    def judge():
        links = rtnetlink.links()
        return [guest_networks.why_cut(bench.host, name, links, timeout=60.0) for name in ("br1", "br2", "br9")]

    def judge_ports():
        reasons = [guest_ports.why_detached(bench.host, port, rtnetlink.links()) for port in ports]
        return reasons, sorted(bench.host.list_names("/sys/class/net/br1/brif"))

    def set_carrier(is_on, *names):
        bench.set_carrier("br1", is_on)
        bench.wait(lambda: all(read_links()[name][1] == is_on for name in names))

    bench.add_bridge("br1", has_uplink=True)
    bench.add_bridge("br2", has_uplink=False)
    for is_on in (True, False):
        set_carrier(is_on, "eth1", "br1")
        yield "without guests", read_links(), judge()
    cards = "".join(f"<interface type='bridge'><source bridge='{name}'/></interface>" for name in ("br1", "br2"))
    domain = bench.connection.createXML(bench.xml(cards), 0)
    for is_on in (False, True):
        set_carrier(is_on, "eth1")
        yield "with a guest", read_links()["eth1"], judge()
    ports = guest_ports.parse_ports(qemu_process.read_status_xml(bench.host, WEB1))
    yield "its ports", [(port.name, port.bridge) for port in ports], judge_ports()
    bench.restart_network()
    yield "restarted", judge_ports(), judge()
    yield "put back", [guest_ports.put_back(bench.host, port) for port in ports], judge_ports()
    bench.start_spanning_tree("br1")
    yield "spanning tree", gather_bridges(bench.host, ("br1", "br2"))
    bench.lose_uplinks()
    yield "no uplink", gather_bridges(bench.host, ("br1", "br2")), judge()
    domain.destroy()


def virsh(bench):
    """Its errors are libvirt's, in other words."""
    path = f"{bench.folder}/web1.xml"
    bench.host.write(path, bench.xml())
    state = "domstate --reason web1"
    for line in (
        state, f"create {path}", "list --uuid", f"domstate --reason {WEB1.uuid}", "resume web1", "suspend web1", state,
        "shutdown web1", "resume web1", state, "domjobabort web1", "backup-dumpxml web1", "autostart web1",
        f"define {path}", "autostart web1", "start web1", "destroy web1", state, "list --uuid", "start web1", state,
        "destroy web1", "undefine --keep-nvram --keep-tpm web1", "destroy web1",
    ):  # fmt: skip
        done = bench.host.run("virsh", "--quiet", "--connect", URI, *line.split(), timeout=60, ok=None)
        yield line, done.rc, done.out.strip(), done.err.startswith("error: ")


@pytest.mark.parametrize("scenario", [full_storage_and_guests, full_storage_and_dd, bridges, virsh])
def test_a_played_guest_meets_what_a_real_one_does(scenario, daemons, tmp_path_factory):
    folder = str(tmp_path_factory.mktemp("images"))
    played = run_played(lambda host, _folder: scenario(Played(host, folder, "")), folder, two_nodes(folder))
    with daemons[0], daemons[0].in_network(), contextlib.ExitStack() as stack:
        if scenario is bridges:
            # That of the daemon's network.
            Host().run("mount", "-t", "sysfs", "sysfs", "/sys", timeout=60)
            stack.callback(Host().run, "umount", "/sys", timeout=60)
        real = list(scenario(Real(Host(), folder, "")))
    assert_same(played, real)


def test_qemu_pauses_for_reads_and_writes_on_each_bus_and_the_guest_is_the_same(daemons, tmp_path):
    targets = ("dev='vda'", "dev='hda'", "dev='sda' bus='sata'", "dev='sdb' bus='scsi'", "dev='sdc' bus='usb'")
    devices = "<controller type='scsi' model='virtio-scsi'/><controller type='usb' model='qemu-xhci'/>"
    for number, target in enumerate(targets):
        (tmp_path / f"{number}.raw").write_bytes(bytes(MIB))
        devices += f"<disk type='file'><source file='{tmp_path}/{number}.raw'/><target {target}/></disk>"
    with daemons[0], daemons[0].in_network():
        bench = Real(Host(), str(tmp_path), "")
        plain = bench.connection.createXML(bench.xml(devices), bench.libvirt.VIR_DOMAIN_START_PAUSED)
        before = plain.XMLDesc()
        plain.destroy()
        started = error_policy.with_stop(bench.xml(devices))
        arguments = bench.connection.domainXMLToNative("qemu-argv", started)
        domain = bench.connection.createXML(started, bench.libvirt.VIR_DOMAIN_START_PAUSED)
        after = domain.XMLDesc()
        domain.destroy()
    assert arguments.count('"werror":"stop","rerror":"stop"') == len(targets)
    assert differences.describe_differences(before, after) == []
