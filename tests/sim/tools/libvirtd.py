"""libvirt's daemon on a node: its domains, their starts and ends, and the files that it writes of them."""

from __future__ import annotations

import copy
import os
import time

from tests.sim import programs
from tests.sim.files import Link
from tests.sim.tools import images, libvirt_hooks, libvirt_xml
from tests.sim.tools.libvirt_constants import libvirtError, refused_by_qemu
from tests.sim.tools.links import Links
from tests.sim.tools.qemu import AGENT_CHANNEL, PLAIN, MonitorSocket, Qemu

STATUS_FOLDER = "/run/libvirt/qemu"
DEFINITIONS_FOLDER = "/etc/libvirt/qemu"
LOG_FOLDER = "/var/log/libvirt/qemu"

CHANNEL_FOLDER = "/var/lib/libvirt/qemu/channel/target"

SOCKET = "/run/libvirt/libvirt-sock"

START_S = 0.5
JOB_WAIT_S = 30.0

WARNING = "<!--\nWARNING: THIS IS AN AUTO-GENERATED FILE.\n-->\n\n"


def not_running(origin="DOMAIN"):
    return libvirtError("OPERATION_INVALID", "domain is not running", origin)


class Domain:
    """A domain of a daemon. ``state`` and ``reason`` are words of the status file."""

    def __init__(self, daemon, name, uuid):
        self.daemon = daemon
        self.node = daemon.node
        self.world = daemon.world
        self.name = name
        self.uuid = uuid
        self.config = None
        self.qemu = None
        self.number = -1
        self.state = "shutoff"
        self.reason = "unknown"
        self.client = None
        """The process whose end destroys the guest, or ends its migration."""
        self.ends_with_client = self.reboots = self.is_starting = False
        self.completed_job = self.dirty_rate_at = None

    @property
    def definition(self):
        return self.qemu.definition if self.qemu else self.config

    @property
    def folder(self):
        return f"/var/lib/libvirt/qemu/domain-{self.number}-{self.name[:20]}"

    @property
    def autostart_path(self):
        return f"{DEFINITIONS_FOLDER}/autostart/{self.name}.xml"

    def running(self):
        """Return its QEMU. Raises libvirtError."""
        if self.qemu is None:
            raise not_running()
        return self.qemu

    def wait_for_job(self, allowed=("backup",), *, asks_qemu=True):
        """Wait until no start and no long job but these is under way; return its QEMU. Raises libvirtError."""

        def is_free():
            return not self.is_starting and not (self.qemu and self.qemu.job and self.qemu.job.operation not in allowed)

        self.wait_for_lock(is_free)
        return self.wait_for_monitor() if asks_qemu else self.running()

    def wait_for_monitor(self, question=PLAIN):
        """Return its QEMU when that answers such a question. Raises libvirtError.

        The first question waits for ever and keeps the lock, whatever becomes of its client.
        """
        self.wait_for_lock()
        qemu = self.running()
        if qemu.is_silent(question):
            qemu.asked_at = self.world.clock
            qemu.when_answering(setattr, qemu, "asked_at", None)
            self.world.wait_until(lambda: qemu.asked_at is None)
        return self.running()

    def wait_for_lock(self, is_free=lambda: True):
        if not self.world.wait_until(lambda: is_free() and not (self.qemu and self.qemu.asked_at), JOB_WAIT_S):
            raise libvirtError("OPERATION_TIMEOUT", "cannot acquire state change lock", "NONE")

    # ------------------------------------------------------------------- files

    def log(self, text):
        path = f"{LOG_FOLDER}/{self.name}.log"
        files = self.node.files
        stamp = time.strftime("%Y-%m-%d %H:%M:%S.000+0000", time.gmtime(self.node.wall_clock()))
        log = files.find(path) or files.put(path, b"", 0o600)
        log.write(log.size, f"{stamp}: {text}\n".encode())

    def set_state(self, state, reason):
        self.state = state
        self.reason = reason
        self.write_status()

    def write_status(self):
        qemu = self.qemu
        if qemu is None or not self.daemon.is_running:
            return
        for channel in qemu.definition.findall(AGENT_CHANNEL):
            channel.set("state", "connected" if qemu.has_agent else "disconnected")
        definition = self.node.part(Links).plug(self.name, qemu.definition)
        if definition.find(AGENT_CHANNEL) is not None:
            definition = copy.deepcopy(definition)
            path = f"{CHANNEL_FOLDER}/domain-{self.number}-{self.name[:20]}/org.qemu.guest_agent.0"
            source = libvirt_xml.ensure(definition.find(f"{AGENT_CHANNEL}/.."), "source", mode="bind", path=path)
            qemu.show_agent_socket(source.get("path"))
        operation = qemu.job.operation if qemu.job else "start" if self.is_starting else ""
        phase = f" phase='{qemu.job.phase}'" if hasattr(qemu.job, "phase") else ""
        job = f"  <job type='none' async='{operation}'{phase}/>\n" if operation else ""
        status = (
            f"{WARNING}<domstatus state='{self.state}' reason='{self.reason}' pid='{qemu.process.pid}'>\n"
            f"  <monitor path='{self.folder}/monitor.sock' type='unix'/>\n{job}  <libDir path='{self.folder}'/>\n"
            f"{libvirt_xml.write(definition, '  ')}</domstatus>\n"
        )
        self.node.files.put(f"{STATUS_FOLDER}/{self.name}.xml", status, 0o600)

    def define(self, definition):
        self.config = definition
        self.node.files.put(f"{DEFINITIONS_FOLDER}/{self.name}.xml", WARNING + libvirt_xml.write(definition), 0o600)

    def undefine(self):
        self.config = None
        self.set_autostart(False)
        self.node.files.remove(f"{DEFINITIONS_FOLDER}/{self.name}.xml")
        self.forget_if_unused()

    def set_autostart(self, is_on):
        self.node.files.remove(self.autostart_path)
        if is_on:
            self.node.files.put(self.autostart_path, Link(f"{DEFINITIONS_FOLDER}/{self.name}.xml"))

    def forget_if_unused(self):
        if self.config is None and self.qemu is None:
            self.daemon.domains.pop(self.uuid, None)

    # ------------------------------------------------------------------- start

    def launch(self, definition, *, is_incoming=False):
        """Start a QEMU that is paused. Raises libvirtError."""
        self.number = self.daemon.last_number = self.daemon.last_number + 1
        try:
            self.daemon.check_definition(definition)
            self.daemon.check_devices(definition)
        except libvirtError:
            self.number = -1
            self.forget_if_unused()
            libvirt_hooks.release(self.node, definition)
            raise
        definition = copy.deepcopy(definition)
        definition.set("id", str(self.number))
        self.log("starting up libvirt version: 9.0.0, qemu version: 7.2.0")
        qemu = self.qemu = Qemu(self.node, definition, self, is_incoming=is_incoming)
        try:
            for disk in reversed(definition.findall("devices/disk")):
                if not self.node.files.find(libvirt_xml.find_path(disk) or "/"):
                    for source in disk.findall("source[@startupPolicy='optional']"):
                        del source.attrib["file"]
                qemu.add_disk(disk)
        except images.ImageError as error:
            qemu.quit("failed")
            message = f"process exited while connecting to monitor: qemu-system-x86_64: -blockdev {{}}: {error}"
            raise libvirtError("INTERNAL_ERROR", message) from None
        qemu.disks = dict(reversed(qemu.disks.items()))
        self.node.files.put(f"{self.folder}/monitor.sock", MonitorSocket(qemu))
        self.node.files.put(f"{STATUS_FOLDER}/{self.name}.pid", str(qemu.process.pid))
        qemu.process.open_files.insert(0, (f"{STATUS_FOLDER}/{self.name}.pid", os.O_WRONLY))
        self.is_starting = not is_incoming
        self.set_state("paused", "migration" if is_incoming else "starting up")
        return qemu

    def start(self, definition, *, is_paused=False):
        """Begin a start, which goes on whatever becomes of the caller. Raises libvirtError."""
        self.world.after(START_S, self._finish_start, self.launch(definition), is_paused)

    def _finish_start(self, qemu, is_paused):
        if self.qemu is not qemu or not self.daemon.is_running:
            return
        self.is_starting = False
        if not is_paused:
            qemu.resume()
        self.set_state(*(("paused", "user") if is_paused else ("running", "booted")))

    def resume(self, reason="unpaused"):
        """Raises libvirtError."""
        try:
            self.qemu.resume()
        except images.ImageError as error:
            raise refused_by_qemu("cont", error) from None
        self.set_state("running", reason)

    def bind_to_client(self, process, *, ends_with_client, path="libvirt"):
        self.client_path = path
        self.client = process
        self.ends_with_client = ends_with_client
        process.on_end.append(self.daemon.notice_lost_clients)

    # ---------------------------------------------------------- what QEMU tells

    def qemu_changed(self, qemu):
        if qemu is self.qemu:
            self.write_status()

    def qemu_met_error(self, _qemu):
        self.set_state("paused", "ioerror")

    def qemu_powered_off(self, qemu):
        if not self.daemon.is_running:
            return
        reboots = self.reboots
        self.reboots = False
        if qemu.definition.findtext("on_reboot" if reboots else "on_poweroff") == "restart":
            qemu.reset()
            self.set_state("running", "booted")
        else:
            qemu.quit("shutdown")

    def qemu_ended(self, qemu):
        if self.daemon.is_running and qemu is self.qemu:
            reason = {"terminated": "shutdown"}.get(qemu.end_reason, qemu.end_reason)
            if qemu.signal_sender:
                self.log("qemu-system-x86_64: terminating on signal 15 from pid {} ({})".format(*qemu.signal_sender))
            self.log(f"shutting down, reason={reason}")
            self.clean_up(reason)
            libvirt_hooks.release(self.node, qemu.definition)

    def clean_up(self, reason):
        self.node.part(Links).unplug(self.name)
        for path in (f"{STATUS_FOLDER}/{self.name}.xml", f"{STATUS_FOLDER}/{self.name}.pid", self.folder):
            self.node.files.remove(path)
        self.qemu = None
        self.number = -1
        self.state = "shutoff"
        self.reason = reason
        self.client = None
        self.reboots = False
        self.is_starting = False
        self.completed_job = None
        self.forget_if_unused()


class StartRequest:
    """A start that the daemon has accepted. The guest is listed only once its definition is read, whoever waits."""

    def __init__(self, daemon, xml, client, *, is_paused):
        """The guest ends with the process ``client``, if there is one."""
        self.daemon = daemon
        self.xml = xml
        self.client = client
        self.is_paused = is_paused
        self.domain = self.error = None
        daemon.requests.append(self)
        daemon.world.after(daemon.read_s, self._begin)

    def _begin(self):
        daemon = self.daemon
        if self not in daemon.requests:
            return
        daemon.requests.remove(self)
        try:
            definition = daemon.read_definition(self.xml)
            self.domain = daemon.add_domain(definition, must_be_inactive=True)
            self.domain.start(definition, is_paused=self.is_paused)
        except libvirtError as error:
            self.error = error
        if self.client and not self.error:
            self.domain.bind_to_client(self.client, ends_with_client=True)
            daemon.notice_lost_clients()


@programs.installed
class Libvirtd:
    """The daemon. Guests outlive its ``stop``; ``is_stuck`` makes it take calls, and answer none."""

    def __init__(self, node):
        self.node = node
        self.world = node.world
        self.domains = {}
        self.pools = {}
        self.is_running = False
        self.is_stuck = False
        self.starts = 0
        self.last_number = 0
        self.requests = []
        self.read_s = 0.05
        for folder in (DEFINITIONS_FOLDER, LOG_FOLDER, "/var/lib/libvirt/images", "/var/lib/libvirt/qemu"):
            node.files.make_folders(folder)
        node.files.put("/etc/libvirt/qemu.conf", "", 0o600)
        node.files.put(libvirt_xml.EMULATOR, "", 0o755)

    def boot(self):
        self.last_number = 0
        self.is_stuck = False
        self.start()
        for domain in list(self.domains.values()):
            if self.node.files.find(domain.autostart_path):
                try:
                    domain.start(domain.config)
                except libvirtError as error:
                    self.world.note(f"{domain.name}: no autostart on {self.node.name}: {error}")

    def power_off(self):
        self.stop()
        for domain in list(self.domains.values()):
            domain.clean_up("unknown")

    def start(self):
        """Start the daemon, which finds what has become of its guests."""
        self.is_running = True
        self.starts = self.starts + 1
        self.node.files.put(SOCKET, b"")
        self.node.files.make_folders(STATUS_FOLDER)
        for domain in list(self.domains.values()):
            if domain.qemu and not domain.qemu.process.is_alive:
                domain.clean_up("unknown")
            elif domain.is_starting:
                domain.qemu.quit("failed")
            elif domain.qemu and domain.qemu.run_state == "shutdown":
                domain.qemu_powered_off(domain.qemu)

    def stop(self):
        self.is_running = False
        self.pools = {}
        self.requests = []
        self.node.files.remove(SOCKET)

    def is_busy(self):
        guests = [domain for domain in self.domains.values() if domain.qemu]
        is_starting = self.is_running and (self.requests or any(domain.is_starting for domain in guests))
        return bool(is_starting) or any(domain.qemu.is_busy for domain in guests)

    def hears(self, client, path="libvirt"):
        return self.world.can_reach(client.node, self.node, path)

    def notice_lost_clients(self, _process=None):
        """Do what is due at the end of a connection. Over a dead link no end is seen: the client has no keepalive."""
        for domain in list(self.domains.values()):
            client = domain.client
            if client and not client.is_alive and self.is_running and self.hears(client, domain.client_path):
                domain.client = None
                if domain.ends_with_client:
                    domain.qemu.quit("destroyed")
                elif domain.qemu.job:
                    domain.qemu.job.client_lost()

    network_changed = notice_lost_clients

    def read_definition(self, xml):
        return libvirt_xml.read_domain(xml, f"{self.node.name} {self.world.clock} {xml}")

    def add_domain(self, definition, *, must_be_inactive):
        """Return the domain of a definition, a new one if need be. Raises libvirtError."""
        name = definition.findtext("name")
        uuid = definition.findtext("uuid")
        for other in self.domains.values():
            if (other.uuid == uuid) != (other.name == name):
                verb = "is already defined" if other.uuid == uuid else "already exists"
                raise libvirtError("OPERATION_FAILED", f"domain '{other.name}' {verb} with uuid {other.uuid}", "DOMAIN")
        domain = self.domains.setdefault(uuid, Domain(self, name, uuid))
        if must_be_inactive and domain.qemu:
            raise libvirtError("OPERATION_INVALID", f"domain '{name}' is already active", "DOMAIN")
        return domain

    def check_definition(self, definition):
        """Raise libvirtError for a machine that QEMU cannot be, or a network that is not there."""
        machine = definition.find("os/type").get("machine")
        if not libvirt_xml.find_machine(machine):
            message = f"Emulator '{libvirt_xml.EMULATOR}' does not support machine type '{machine}'"
            raise libvirtError("CONFIG_UNSUPPORTED", message)
        for source in definition.findall("devices/interface[@type='network']/source"):
            raise libvirtError("NO_NETWORK", f"no network with matching name '{source.get('network')}'", "NETWORK")
        if definition.find("os/nvram") is not None or definition.find("devices/tpm") is not None:
            raise programs.NotPlayed("a guest with UEFI variables or a TPM")

    def check_devices(self, definition):
        """Raise libvirtError for a disk or a bridge that the node lacks."""
        for disk in definition.findall("devices/disk"):
            if disk.find("source[@startupPolicy='optional']") is None:
                self.check_disk(disk)
        for source in definition.findall("devices/interface[@type='bridge']/source"):
            if not self.node.files.find(f"/sys/class/net/{source.get('bridge')}"):
                message = f"Cannot get interface MTU on '{source.get('bridge')}': No such device"
                raise libvirtError("SYSTEM_ERROR", message, "NONE")

    def check_disk(self, disk):
        path = libvirt_xml.find_path(disk)
        if path and not self.node.files.find(path):
            message = f"Cannot access storage file '{path}': No such file or directory"
            raise libvirtError("SYSTEM_ERROR", message, "STORAGE")
