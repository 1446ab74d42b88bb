"""The played binding beside libvirt 9.0 with QEMU: the same calls, and their answers, errors, files and disks.

The real guests have no system, so what a system does is not compared: its shutdown, its agent, the release of a disk.
"""

from __future__ import annotations

import itertools
import os
import re
import signal
import subprocess
import sys
import threading

import pytest

from kvmha.features.drill.node_observer import NodeObserver
from kvmha.host import Host
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.hosts.processors import Cpu
from kvmha.tools.domain import boot_order, disk_elements, drives, interfaces, parse_tree, rate_limits
from kvmha.tools.domain.disk_elements import find_mirror
from kvmha.tools.libvirt import Libvirt, connection, domain_log, guest_events
from kvmha.tools.libvirt.device_changes import DeviceChanges
from kvmha.tools.libvirt.disk_changes import DiskChanges
from kvmha.tools.libvirt.limit_changes import LimitChanges
from kvmha.tools.libvirt.states import guest_state
from kvmha.tools.qemu import qemu_nbd, qemu_process
from tests import private_libvirt
from tests.sim.contract.test_qemu_img import Images
from tests.sim.contract.two_hosts import assert_same, attempt, run_played
from tests.sim.tools import images, libvirt_processors, qemu
from tests.sim.tools.libvirt_constants import CONSTANTS
from tests.sim.tools.links import Links
from tests.sim.tools.shell_agent import PATH as SHELL_AGENT
from tests.sim.tools.shell_agent import SETTINGS
from tests.sim.world import World

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

MIB = 1 << 20
URI = "qemu:///system"

WEB1 = GuestIdentity(name="web1", uuid="6a1f5c1e-0000-4000-8000-000000000001")
OTHER_UUID = "6a1f5c1e-0000-4000-8000-000000000002"

AGENT = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"

SERVED_DISK = """<disk type='network'><driver name='qemu' type='raw'/><target dev='vda' bus='virtio'/>
<source protocol='nbd'><host transport='unix' socket='{}'/></source></disk>"""

CLIENT = "import libvirt, time; held = {}; time.sleep(600)"

BALLAST = """<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'><arg value='-device'/>
<arg value='loader,file={},addr=0x200000,force-raw=on'/></commandline></domain>"""
"""Memory that is not zeros, so that a migration takes its time."""


class Bench:
    """A node with its binding, and the second node's URI. The subclasses do what the binding cannot."""

    def __init__(self, host, folder, peer_uri):
        self.host = host
        self.folder = folder
        self.peer_uri = peer_uri
        self.libvirt = connection.binding()
        self.connection = self.libvirt.open(URI)
        self.product = DiskChanges(host, URI, lambda: 60.0)

    def ask(self, call, *arguments):
        """Return the name of a call with its answer, or with code, origin and the first words of its error."""
        try:
            answer = call(*arguments)
        except self.libvirt.libvirtError as error:
            # libvirt's words for a QEMU that has ended depend on the moment; those after :1: are libxml2's.
            words = re.sub(r"(?s) \(as uid.*?\)|(process exited|qemu unexpectedly|:1: ).*", "", str(error))
            return error.get_error_code(), error.get_error_domain(), words, connection.parse_qemu_cause(str(error))
        return answer if isinstance(answer, (int, str, list, dict)) else type(answer).__name__

    def disk(self, name, target="vda"):
        """Return the element of an image, which is made unless it is there or called missing."""
        path = f"{self.folder}/{name}"
        image_format = name.rpartition(".")[2]
        if not self.host.exists(path) and not name.startswith("missing"):
            self.host.run("qemu-img", "create", "-q", "-f", image_format, path, "64M", timeout=60)
        return private_libvirt.DISK.format(format=image_format, path=path, target=target)

    def xml(self, devices="", name=WEB1.name, uuid=WEB1.uuid):
        return private_libvirt.DOMAIN.format(name=name, uuid=uuid, disks=devices)

    def wait(self, predicate):
        assert any(predicate() for _ in self.host.poll(120.0, 0.05)), "it does not happen"

    def read_files(self):
        """Return what the product reads of a guest without the daemon."""
        status = qemu_process.read_operation(self.host, WEB1)
        text = qemu_process.read_status_xml(self.host, WEB1)
        return (
            status and (status[0].state, status[0].reason, status[1]), qemu_process.parse_disks(text),
            qemu_process.parse_agent_channel(text), qemu_process.find_marked_guest(self.host, "resource"),
            re.sub(r"domain-\d+", "domain", qemu_process.monitor_path(self.host, WEB1)),
            status and qemu_process.parse_cmdline(self.host.cmdline(status[0].pid)),
            self.host.list_names("/etc/libvirt/qemu/autostart"), self.host.exists("/etc/libvirt/qemu/web1.xml"),
        )  # fmt: skip

    def read_end(self, other=None):
        """Return why the last run has ended, and whether the product takes it to have run, by the log."""
        reader = Libvirt(self.host, other or URI, lambda: 60.0)
        tail = reader.read_file_tail(domain_log.log_path(WEB1.name), domain_log.TAIL_BYTES, limit=60.0)
        return domain_log.parse_end_reason(tail), domain_log.may_have_run(tail)

    def find_state(self, daemon):
        try:
            return guest_state(*daemon.lookupByName(WEB1.name).state())
        except self.libvirt.libvirtError:
            return None


class Real(Bench):
    def write(self, byte, mib):
        command = f'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -P {byte} {mib}M 512"'
        self.host.run("virsh", "qemu-monitor-command", "--hmp", WEB1.name, command, timeout=60)

    def read(self, name):
        copy = f"{self.folder}/copy"
        # QEMU lets nobody open the target of a copy.
        self.host.run("cp", f"{self.folder}/{name}", copy, timeout=60)
        self.host.run("qemu-img", "convert", "-O", "raw", copy, f"{copy}.raw", timeout=60)
        return images.split_records(self.host.read_bytes(f"{copy}.raw", limit=8 * MIB))

    def reboot(self):
        self.host.run("virsh", "qemu-monitor-command", "--hmp", WEB1.name, "system_reset", timeout=60)

    def power_off(self):
        """Write ACPI's S5 to the port, which is there once the BIOS has run."""
        argv = ("virsh", "qemu-monitor-command", "--hmp", WEB1.name, "o/h 0x604 0x2000")
        self.wait(lambda: self.host.run(*argv, timeout=60, ok=None).rc)

    def start_client(self, code):
        """Run code in another process, and return what kills that."""
        process = subprocess.Popen([sys.executable, "-c", CLIENT.format(code)])
        return lambda: (process.kill(), process.wait())


class Played(Bench):
    def write(self, byte, mib):
        (guest,) = qemu.running(self.host.node)
        assert guest.write("vda", mib * MIB, bytes([byte]) * 512)

    def read(self, name):
        return images.read_records(self.host.node, f"{self.folder}/{name}", name.rpartition(".")[2])

    def reboot(self):
        qemu.running(self.host.node)[0].reboot()

    def power_off(self):
        qemu.running(self.host.node)[0].shut_down()

    def start_client(self, code):
        return self.host.node.spawn(("client",), play=lambda _process: exec(CLIENT.format(code), {})).end


def starts_and_ends(bench):
    ask = bench.ask
    daemon = bench.connection
    xml = bench.xml(bench.disk("a.qcow2") + AGENT)
    yield "unknown", ask(daemon.lookupByName, "web1"), ask(daemon.lookupByUUIDString, WEB1.uuid)
    for wrong in ("<domain", "<domain type='qemu'/>", xml.replace("'pc'", "'pc-q35-99'"),
                  bench.xml(bench.disk("missing.raw")),
                  bench.xml("<interface type='bridge'><source bridge='br9'/></interface>"),
                  bench.xml("<interface type='network'><source network='net9'/></interface>")):  # fmt: skip
        yield "refused", ask(daemon.createXML, wrong, 0), bench.find_state(daemon)
    domain = daemon.createXML(xml, bench.libvirt.VIR_DOMAIN_START_PAUSED)
    yield "paused", domain.info()[:4], bench.product.has_run(WEB1), bench.read_files()
    for twin in (
        xml,
        bench.xml(name="web2"),
        bench.xml(uuid=OTHER_UUID),
        bench.xml(bench.disk("a.qcow2"), "web2", OTHER_UUID),
    ):
        yield "twin", ask(daemon.createXML, twin, 0)
    calls = (
        ("jobStats",), ("abortJob",), ("controlInfo",), ("diskErrors",), ("shutdownFlags", 1), ("undefineFlags", 0),
        ("create",), ("setAutostart", 1), ("autostart",), ("isPersistent",), ("metadata", 2, "urn:x", 1),
        ("setMetadata", 2, "<a b='c'>d</a>", "x", "urn:x", 1), ("metadata", 2, "urn:x", 1),
        ("setMetadata", 2, None, None, "urn:x", 1), ("metadata", 2, "urn:x", 1), ("suspend",), ("resume",), ("resume",),
        ("shutdownFlags", 2), ("shutdownFlags", 1), ("setVcpusFlags", 2, 1), ("suspend",),
    )  # fmt: skip
    for name, *arguments in calls:
        yield name, ask(getattr(domain, name), *arguments), domain.state()
    bench.product.mark_resource(WEB1, "resource")
    bench.product.disable_restart(WEB1)
    yield "marked", bench.product.has_run(WEB1), bench.read_files(), re.findall(r"<on_.*", domain.XMLDesc(0))
    for values in ({"pool": "vg0/pool", "part": "data", "free": "7"}, {}):
        bench.product.mark_no_room(WEB1, **values)
        assert qemu_process.parse_no_room_mark(qemu_process.read_status_xml(bench.host, WEB1)) == values
    yield (
        "defined",
        ask(daemon.defineXML, xml),
        domain.setAutostart(1),
        domain.destroy(),
        bench.read_files(),
        bench.read_end(),
    )
    for name, *arguments in (("state",), ("destroy",), ("resume",), ("jobStats",), ("shutdownFlags", 1)):
        yield f"off: {name}", ask(getattr(domain, name), *arguments)
    for number in (signal.SIGTERM, signal.SIGKILL):
        yield "started", domain.create(), domain.state()
        bench.host.kill(qemu_process.read_status(bench.host, WEB1).pid, number, still=lambda: True, wait=60.0)
        bench.wait(lambda: not domain.isActive())
        yield number.name, domain.state(), bench.read_end()
    yield "undefined", domain.undefineFlags(0), ask(domain.state), bench.read_files()
    kill = bench.start_client(f"libvirt.open({URI!r}).createXML({xml!r}, libvirt.VIR_DOMAIN_START_AUTODESTROY)")
    bench.wait(lambda: bench.find_state(daemon) == guest_state(1, 1))
    kill()
    bench.wait(lambda: not bench.find_state(daemon))
    yield "ends with its client", bench.read_end()


def nodes_and_files(bench):
    ask = bench.ask
    daemon = bench.connection
    product = bench.product
    path = f"{bench.folder}/new/file"
    for xml in (bench.xml(bench.disk("missing.raw")), bench.xml().replace("'pc'", "'pc-q35-99'")):
        yield (
            "machine",
            product.missing_machine_type(xml),
            attempt(product.exact_machine_type, xml),
            product.judge_definition(xml),
        )
    for name in ("networkLookupByName", "storagePoolLookupByName", "nwfilterLookupByName"):
        yield name, ask(getattr(daemon, name), "none")
    yield "node", daemon.getLibVersion(), "lo" in product.links(), product.free_pages_mib((2048,))
    yield "models", {name: sorted(product.list_model_features(name)) for name in libvirt_processors.MODELS}
    own = product.processor("qemu")
    yield "processor", own.machines, set(libvirt_processors.MODELS) <= set(own.models), "sse2" in own.features
    older = Cpu(model="Nehalem", vendor="Intel", required=("hypervisor",))
    yield "baseline", product.baseline("qemu", (older.replace(model="Westmere"), older))
    yield "two vendors", attempt(product.baseline, "qemu", (older, Cpu(model="qemu64", vendor="AMD")))
    yield "no folder", product.read_folder(os.path.dirname(path)), product.read_file(path, limit=10.0)
    product.write_secret_file(path, b"secret", limit=60.0)
    yield (
        "written",
        product.read_file(path, limit=10.0),
        bench.host.mode_and_owner(path),
        product.read_file_tail(path, 2, limit=10.0),
    )
    fd = bench.host.open_to_read(path)
    quiet = {"on_progress": lambda _at: None, "watch": lambda: None}
    for _ in range(2):
        yield "sent", attempt(product.send_file, fd, f"{path}2", owner=(0o640, 0, 0), on_created=lambda: None, **quiet)
    bench.host.close(fd)
    yield "fetched", product.digest_file(f"{path}2", **quiet), product.read_folder(os.path.dirname(path)).names
    product.remove_file(path)
    yield "removed", product.read_file(path, limit=10.0), ask(daemon.listAllStoragePools, 0)


def disks(bench):
    ask = bench.ask
    product = bench.product
    domain = bench.connection.createXML(bench.xml(bench.disk("a.qcow2")), 0)
    bench.write(1, 1)
    for name, target in (("b.raw", "vda"), ("missing.raw", "vdb"), ("a.qcow2", "vdb"), ("b.raw", "vdb")):
        yield "attach", ask(domain.attachDeviceFlags, bench.disk(name, target), 1), bench.read_files()
    yield "resize", product.resize(WEB1, "vdb", 65 * MIB), product.query_size(WEB1, "vdb"), ask(domain.blockInfo, "vdx")
    yield (
        "no job",
        ask(domain.blockJobInfo, "vda", 0),
        ask(domain.blockJobInfo, "vdx", 0),
        ask(domain.blockJobAbort, "vda", 0),
    )
    yield "no alias", ask(domain.detachDeviceAlias, "none", 1)
    yield "no copy", attempt(product.start_copy, WEB1, "vda", bench.disk("missing.raw"))
    yield "other size", attempt(product.start_copy, WEB1, "vdb", bench.disk("small.raw"))
    bench.wait(lambda: not find_mirror(domain.XMLDesc(0), "vdb"))

    def mirror():
        return find_mirror(domain.XMLDesc(0), "vda")

    for name, end in (("c.raw", product.cancel_copy), ("d.raw", product.pivot), ("e.qcow2", product.pivot)):
        product.start_copy(WEB1, "vda", bench.disk(name))
        yield "copying", mirror().source, mirror().is_ready, product.migration_blockers(WEB1), bench.read_files()
        yield "early", ask(domain.blockJobAbort, "vda", 2)[:2], ask(domain.blockResize, "vda", 65 * MIB, 1)
        yield (
            "busy",
            ask(domain.blockCopy, "vda", bench.disk("small.raw"), {}, 14),
            ask(domain.detachDeviceAlias, "virtio-disk0", 1),
        )
        product.keep_holes(WEB1, mirror().index)
        product.set_copy_speed(WEB1, "vda", 0)
        bench.wait(lambda: mirror().is_ready)
        bench.write(ord(name[0]), 2)
        product.pause_for_switch(WEB1)
        yield "paused", domain.state(), product.query_progress(WEB1, "vda")[0] >= 64 * MIB, bench.read(name)
        end(WEB1, "vda")
        product.resume_after_switch(WEB1)
        bench.write(ord(name[0]), 3)
        yield "ended", domain.state(), mirror(), bench.read_files()
    domain.destroy()
    for name in ("a.qcow2", "c.raw", "d.raw", "e.qcow2"):
        yield name, bench.read(name)


def migrations(bench):
    libvirt = bench.libvirt
    here = bench.connection
    there = bench.libvirt.open(bench.peer_uri)
    bench.host.write(f"{bench.folder}/ballast", "x" * 13 * MIB)
    xml = bench.xml(bench.disk("a.qcow2")).replace("</domain>", BALLAST.format(f"{bench.folder}/ballast"))
    domain = here.createXML(xml, 0)
    flags = libvirt.VIR_MIGRATE_LIVE | libvirt.VIR_MIGRATE_UNSAFE
    fast = {"migrate_uri": f"unix://{bench.folder}/memory", "bandwidth": 1000}

    slow = {**fast, "bandwidth": 1}

    def migrate_slowly():
        return libvirt.open(URI).lookupByName("web1").migrate3(libvirt.open(bench.peer_uri), slow, flags)

    def states():
        return bench.find_state(here), bench.find_state(there)

    def is_over():
        return not bench.find_state(there) and not bench.product.job(WEB1)

    yield "not shared", bench.ask(domain.migrate3, there, fast, libvirt.VIR_MIGRATE_LIVE)
    errors = []
    thread = threading.Thread(target=lambda: errors.append(bench.ask(migrate_slowly)))
    thread.start()
    bench.wait(lambda: bench.product.progress(WEB1))
    yield "under way", states(), bench.read_files(), bench.product.migration_blockers(WEB1), domain.abortJob()
    thread.join()
    # The copy ends as failed or as crashed, whichever libvirt notices first.
    yield "aborted", errors, states(), bench.product.job(WEB1), bench.read_end(bench.peer_uri)[1]
    kill = bench.start_client(
        f"libvirt.open({URI!r}).lookupByName('web1').migrate3(libvirt.open({bench.peer_uri!r}), {slow}, {flags})"
    )
    bench.wait(lambda: bench.product.progress(WEB1))
    kill()
    bench.wait(is_over)
    yield "client killed", states(), bench.read_end(bench.peer_uri)
    bench.write(1, 1)
    bench.product.mark_resource(WEB1, "resource")
    yield "arrived", bench.ask(domain.migrate3, there, fast, flags), states(), bench.read_end(), bench.read("a.qcow2")
    yield "locked there", bench.ask(here.createXML, xml, 0)
    arrived = there.lookupByName(WEB1.name)
    arrived.suspend()
    yield "back, paused", bench.ask(arrived.migrate3, here, fast, flags | libvirt.VIR_MIGRATE_PERSIST_DEST), states()
    yield "kept", bench.read_files(), domain.destroy(), domain.undefineFlags(0)


def copies(bench):
    """A guest on a server that throws its writes away; and its processor, as a drill watches it."""
    images = Images(bench.host, bench.folder)
    socket = f"{bench.folder}/socket"
    images.create("a.qcow2", 8, one=1)
    xml = bench.xml(SERVED_DISK.format(socket))
    yield "no server", bench.ask(bench.connection.createXML, xml, 0)
    with qemu_nbd.serve_scratch(bench.host, images.access("a.qcow2"), socket, owner=0):
        domain = bench.connection.createXML(xml, bench.libvirt.VIR_DOMAIN_START_PAUSED)
        observer = NodeObserver(bench.host)

        def executes():
            bench.host.sleep(0.25)
            return observer.observe()["guests"][WEB1.uuid]["executes"]

        yield "paused", executes(), executes()
        domain.resume()
        bench.wait(executes)
        bench.write(2, 2)
        served = qemu_nbd.OpenImage(f"nbd+unix:///?socket={socket}")
        yield "served", served.read(3, MIB), served.read(3, 2 * MIB), bench.read_files()
        served.disconnect()
        yield "locked", bench.ask(bench.connection.createXML, bench.xml(bench.disk("a.qcow2"), "web2", OTHER_UUID), 0)
        domain.destroy()
    yield "thrown away", bench.host.exists(socket), bench.read("a.qcow2")


def shell_agent(bench):
    host = bench.host
    config = f"{bench.folder}/web1.xml"
    values = {"config": config, "hypervisor": URI, "CRM_meta_timeout": "7000", "CRM_meta_interval": "0", **SETTINGS}
    env = {"OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": "web1", "HA_RSCTMP": bench.folder}
    env |= {f"OCF_RESKEY_{name}": value for name, value in values.items()}

    def call(*tasks):
        return [
            (host.run(SHELL_AGENT, task, env=env, timeout=60, ok=None).rc, bench.find_state(bench.connection))
            for task in tasks
        ]

    def write(disk):
        host.write(config, bench.xml(bench.disk(disk)).replace("</name>", "</name>\n"))

    metadata = host.run(SHELL_AGENT, "meta-data", env=env, timeout=60).out
    yield "parameters", re.findall(r'<parameter name="(\w+)"', metadata)
    yield "no definition", call("validate-all", "monitor", "start", "stop")
    write("missing.raw")
    yield "no disk", call("validate-all", "monitor", "start", "stop")
    write("a.qcow2")
    bench.connection.defineXML(host.read(config))
    yield "started", call("monitor", "start", "monitor", "start"), bench.read_files()
    bench.connection.lookupByName(WEB1.name).suspend()
    yield "paused", call("monitor", "stop", "monitor"), bench.read_end()


def list_media(xml):
    """Without their trays: just after a change, libvirt may still show one as open."""
    return [drive.replace(is_open=False) for drive in drives.list_drives(xml)]


def devices(bench):
    """Change a medium and an interface, and migrate; a guest without a system releases nothing."""
    product = DeviceChanges(bench.host, URI, lambda: 60.0)
    mac = "52:54:00:00:00:01"
    iso = f"{bench.folder}/a.raw"

    def read(uri=URI):
        xml = Libvirt(bench.host, uri, lambda: 60.0).live_definition(WEB1)
        aliases = [alias.get("name") for alias in parse_tree(xml).findall("devices/interface/alias")]
        return list_media(xml), interfaces.list_interfaces(xml), aliases

    def insert(path):
        xml = drives.with_medium(product.query_running(WEB1), "hda", path)
        return attempt(product.update, WEB1, disk_elements.find_element(xml, "hda")), read()

    def connect(bridge):
        xml = interfaces.connect(product.query_running(WEB1), mac, interfaces.Port(bridge=bridge))
        return product.update(WEB1, interfaces.find_element(xml, mac)), read()

    bench.disk("a.raw")
    domain = bench.connection.createXML(drives.add_drive(bench.xml())[0], bench.libvirt.VIR_DOMAIN_START_PAUSED)
    yield "once", product.boot_once(WEB1, "hda"), product.has_run(WEB1)
    for path in (iso, f"{bench.folder}/missing.raw", "", iso):
        yield "medium", insert(path)[1]
    xml = interfaces.add_interface(bench.xml(), interfaces.Port(bridge="br0"), mac=mac, model="virtio")
    yield "plug", product.attach(WEB1, disk_elements.format_element(interfaces.find_element(xml, mac))), read()
    yield "bridge", connect("br7"), product.query_addresses(WEB1, product.query_running(WEB1))
    yield "release", product.request_release(WEB1, interfaces.find_element(product.query_running(WEB1), mac)), read()
    there = bench.libvirt.open(bench.peer_uri)
    flags = bench.libvirt.VIR_MIGRATE_LIVE | bench.libvirt.VIR_MIGRATE_UNSAFE
    domain.migrate3(there, {"migrate_uri": f"unix://{bench.folder}/memory"}, flags)
    yield "arrived", read(bench.peer_uri)
    there.lookupByName(WEB1.name).destroy()


def limits(bench):
    """A disk's limits through a copy and a migration. The real libvirt has no cgroups here."""
    product = LimitChanges(bench.host, URI, lambda: 60.0)
    xml = rate_limits.with_limits(bench.xml(bench.disk("a.raw") + bench.disk("b.raw", "vdb")), {"iops.vdb": 300})

    def read(uri=URI):
        return rate_limits.read_limits(Libvirt(bench.host, uri, lambda: 60.0).live_definition(WEB1))

    domain = bench.connection.createXML(xml, 0)
    yield "started", read()
    for wanted in ({"iops.vda": 200, "throughput.vda": MIB}, {"iops.vda": 0, "iops.vdb": 0}, {"iops.vda": 10}):
        product.set_limits(WEB1, wanted)
        yield "set", read(), domain.XMLDesc(0).count("<iotune")
    yield "no controller", bench.ask(domain.setSchedulerParametersFlags, {"vcpu_quota": 50_000}, 1)
    product.start_copy(WEB1, "vda", bench.disk("c.raw"))
    product.set_copy_speed(WEB1, "vda", 1000)
    bench.wait(lambda: find_mirror(product.query_running(WEB1), "vda").is_ready)
    product.pivot(WEB1, "vda")
    yield "copied", read()
    there = bench.libvirt.open(bench.peer_uri)
    flags = bench.libvirt.VIR_MIGRATE_LIVE | bench.libvirt.VIR_MIGRATE_UNSAFE
    domain.migrate3(there, {"migrate_uri": f"unix://{bench.folder}/memory"}, flags)
    yield "arrived", read(bench.peer_uri)
    there.lookupByName(WEB1.name).destroy()


def installations(bench):
    """An image that a node lacks at a start or at a migration, and the events that end an installation."""
    host = bench.host
    iso = f"{bench.folder}/installer.raw"
    log = f"{bench.folder}/events"
    product = DeviceChanges(host, URI, lambda: 60.0)
    there = bench.libvirt.open(bench.peer_uri)
    empty = drives.add_drive(bench.xml().replace("<devices>", "<features><acpi/></features><devices>"))[0]
    xml = boot_order.with_installer(drives.with_medium(empty, "hda", iso, is_optional=True), iso)

    def read(uri=URI):
        status = qemu_process.parse_definition(qemu_process.read_status_xml(host, WEB1))
        running = Libvirt(host, uri, lambda: 60.0).live_definition(WEB1)
        return list_media(running), uri == URI and boot_order.has_installer(status)

    def read_endings(last):
        """SeaBIOS answers a reset with further ones."""
        bench.wait(lambda: last in guest_events.parse_endings(host.read(log), WEB1.name))
        return list(dict.fromkeys(guest_events.parse_endings(host.read(log), WEB1.name)))

    listener = host.start(*guest_events.listen_argv(URI), log=log)
    try:
        bench.wait(lambda: host.read(log).startswith(guest_events.READY))
        domain = bench.connection.createXML(xml, 0)
        yield "without its image", read()
        bench.disk("installer.raw")
        loaded = drives.with_medium(product.query_running(WEB1), "hda", iso, is_optional=True)
        yield "inserted", product.update(WEB1, disk_elements.find_element(loaded, "hda")), read()
        host.remove(iso)
        flags = bench.libvirt.VIR_MIGRATE_LIVE | bench.libvirt.VIR_MIGRATE_UNSAFE
        domain.migrate3(there, {"migrate_uri": f"unix://{bench.folder}/memory"}, flags)
        yield "arrived without it", read(bench.peer_uri)
        there.lookupByName(WEB1.name).destroy()
        bench.connection.createXML(empty, 0).destroy()
        bench.connection.createXML(empty, 0)
        bench.reboot()
        yield "restart", read_endings(guest_events.RESTART)
        bench.power_off()
        yield "power-off", read_endings(guest_events.POWER_OFF)
    finally:
        host.end(listener)


@pytest.fixture(scope="module")
def daemons(tmp_path_factory):
    if reason := private_libvirt.missing():
        pytest.skip(reason)
    started = []
    try:
        for number in (1, 2):
            own_uuid = f"""echo 'host_uuid = "00000000-0000-4000-8000-00000000000{number}"' >> etc/libvirtd.conf"""
            bridges = "\nip link add br0 type bridge; ip link add br7 type bridge"
            started.append(private_libvirt.PrivateLibvirt(tmp_path_factory.mktemp("libvirt"), own_uuid + bridges))
        yield started
    finally:
        for daemon in started:
            daemon.end()


def two_nodes(folder):
    """Return a world whose nodes see one folder, as the two daemons of this machine do."""
    world = World()
    for number in (1, 2):
        world.add_node(f"n{number}", (f"10.77.0.1{number}",)).power_on()
    world.nodes["n2"].files.put(folder, world.nodes["n1"].files.make_folders(folder))
    habits = world.part(qemu.Habits)
    habits.ignore_power_button = habits.lack_agent = {WEB1.name}
    world.settle()
    return world


@pytest.mark.parametrize(
    "scenario",
    [starts_and_ends, nodes_and_files, disks, migrations, copies, shell_agent, devices, limits, installations],
)
def test_the_played_libvirt_answers_as_the_real_one(scenario, daemons, tmp_path_factory):
    folder = str(tmp_path_factory.mktemp("images"))
    world = two_nodes(folder)
    for node, bridge in itertools.product(world.nodes.values(), ("br0", "br7") * (scenario is devices)):
        node.part(Links).add_bridge(bridge)
    if scenario is limits:
        world.nodes["n1"].files.put("/etc/libvirt/qemu.conf", "cgroup_controllers = []\n")
    played = run_played(lambda host, _folder: scenario(Played(host, folder, "qemu+tcp://n2/system")), folder, world)
    with daemons[0]:
        real = list(scenario(Real(Host(), folder, f"{URI}?socket={daemons[1].folder}/run/libvirt/libvirt-sock")))
    assert_same(played, real)


def test_the_played_constants_are_the_bindings():
    libvirt = pytest.importorskip("libvirt")
    assert {name: getattr(libvirt, name) for name in CONSTANTS} == CONSTANTS
