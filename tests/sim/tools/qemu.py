"""QEMU and the system in it: a process without code that has disks open, executes or not, and obeys a power button."""

from __future__ import annotations

import errno
import functools
import json
import signal
from xml.etree.ElementTree import SubElement

from tests.sim.files import File, Folder
from tests.sim.guests import END
from tests.sim.pace import Pace
from tests.sim.programs import NotPlayed
from tests.sim.tools import images, libvirt_xml, nbd
from tests.sim.tools.libvirt_xml import find_path, find_target

FIRMWARE_S = 1.0
"""What a system takes to begin after a reset."""

FIRST_BOOT_S = 10.0
"""What the work of an installer or of cloud-init takes."""

THAW_S = 0.5
"""Between two looks at a frozen disk."""

PLAIN = "needs the main thread"
OF_DISKS = "needs the threads that submit writes too"
DRAIN = "needs the end of all writes"
"""The kinds of questions to a QEMU."""

AGENT_CHANNEL = "devices/channel/target[@name='org.qemu.guest_agent.0']"

MONITOR_COMMANDS = {}
"""By name, ``play(qemu, arguments)``; it returns the answer, or raises ImageError."""


def monitor_command(name):
    def register(play):
        MONITOR_COMMANDS[name] = play
        return play

    return register


class Habits:
    """How the systems of guests differ from a well-behaved one, by the names of the guests; a part of the world."""

    def __init__(self, _world):
        self.ignore_power_button = set()
        self.lack_agent = set()
        self.keep_disks = set()
        self.migrate_slowly = set()
        self.lock_trays = set()
        self.keep_interfaces = set()


class QemuDisk:
    """A disk of a QEMU; ``element`` is its part of the running definition."""

    def __init__(self, element, image, index):
        self.element = element
        self.image = image
        self.index = index
        self.mirror = None
        """The copy that is being made of it."""

    @property
    def is_waiting(self):
        """Whether a write would wait, as on a device of DRBD that is frozen."""
        holders = (self, self.mirror) if self.mirror else (self,)
        return any(getattr(holder.image.entry.content, "is_waiting", False) for holder in holders)

    def holds_up(self, question):
        """Tell whether a write that waits on this disk keeps QEMU 7.2 from answering such a question."""
        driver = self.element.find("driver")
        if driver.get("io") != "native":
            return question == DRAIN
        return question != PLAIN or not driver.get("iothread")


class Threads(Folder):
    """/proc/PID/task, with one virtual processor. It has run since the last look if it executes at this one."""

    NS_PER_S = 10**7

    def __init__(self, qemu):
        super().__init__()
        self.qemu = qemu
        self.used_ns = 0
        self.seen_at = qemu.world.clock

    def names(self):
        return [str(self.qemu.process.pid)]

    def get(self, name):
        clock = self.qemu.world.clock
        thread = Folder()
        self.used_ns += round((clock - self.seen_at) * self.NS_PER_S) * self.qemu.is_executing
        self.seen_at = clock
        thread.entries = {"comm": File(b"CPU 0/KVM\n"), "schedstat": File(f"{self.used_ns} 0 0\n".encode())}
        return thread if name in self.names() else None


class Qemu:
    """One QEMU. Its ``observer`` has the methods ``qemu_changed``, ``qemu_powered_off``, ``qemu_met_error`` and
    ``qemu_ended``.
    """

    has_hung_loop = False
    """Whether its main loop waits for something that only a signal interrupts."""

    signal_sender = None
    """The id and the program of the process whose signal has ended it."""

    def __init__(self, node, definition, observer, *, is_incoming=False):
        """Start it paused, without disks."""
        self.node = node
        self.world = node.world
        self.definition = definition
        self.observer = observer
        self.name = definition.findtext("name")
        self.uuid = definition.findtext("uuid")
        self.run_state = "inmigrate" if is_incoming else "prelaunch"
        self.is_live = False
        """Whether it holds a guest's system that has begun."""
        self.disks = {}
        self.failed_disks = {}
        self.events = []
        self.is_frozen = False
        self._failed_write = None
        self.booted_at = self.world.clock
        self._job = None
        self._last_index = 0
        self._next = None
        self.end_reason = ""
        self.is_hung = False
        """Whether its kernel has panicked."""
        self.resets = 0
        self.asked_at = None
        """Since when libvirt waits for an answer of its monitor."""
        # What qom-set has given to devices, by their aliases; and the one that had 0 at the last reset.
        self.boot_indexes = {}
        self.first_boot_device = ""
        for number, interface in enumerate(definition.findall("devices/interface")):
            libvirt_xml.ensure(interface, "alias", name=f"net{number}")
        self.process = node.add_process(format_argv(definition), on_signal=self._on_signal)
        self.process.qemu = self
        self.process.on_kill = self._kill
        self.process.proc_files["task"] = Threads(self)
        self.process.on_end.append(self._on_end)

    def __repr__(self):
        return f"<QEMU of {self.name} on {self.node.name}>"

    @property
    def is_executing(self):
        return self.process.is_alive and self.run_state == "running" and self.process.state != "T"

    @property
    def is_busy(self):
        """Whether its system is about to boot or to power off."""
        return self._next is not None and self.is_executing and not self.is_held

    @property
    def is_held(self):
        """Whether a write of it waits in the kernel, so that it can neither pause nor end. A system always writes."""
        has_written = self.run_state == "killed" or (self.run_state == "running" and self.is_live)
        return has_written and self.process.is_alive and any(disk.is_waiting for disk in self.disks.values())

    def is_silent(self, question=PLAIN):
        """Tell whether that holds up a question to its monitor or its guest agent."""
        if self.has_hung_loop and self.process.is_alive:
            return True
        return self.is_held and any(disk.is_waiting and disk.holds_up(question) for disk in self.disks.values())

    def when_thawed(self, function, *arguments):
        """Call a function as soon as no write waits: as a rule, at once."""
        if self.is_held:
            self.world.after(THAW_S, self.when_thawed, function, *arguments)
        else:
            function(*arguments)

    def when_answering(self, function, *arguments):
        """Call a function as soon as no write waits, and the main loop runs."""
        if self.has_hung_loop and self.process.is_alive:
            self.world.after(THAW_S, self.when_answering, function, *arguments)
        else:
            self.when_thawed(function, *arguments)

    @property
    def job(self):
        """Its long job in libvirt, or None: ``operation`` is a name of JOBS, and ``abort()`` ends it."""
        return self._job

    @job.setter
    def job(self, job):
        self._job = job
        self.observer.qemu_changed(self)

    @property
    def has_agent(self):
        lacks = self.name in self.world.part(Habits).lack_agent
        return self.is_live and not lacks and self.definition.find(AGENT_CHANNEL) is not None

    # ------------------------------------------------------------------- disks

    def open_image(self, holder, image_format, *, write=True):
        """Return the image of a disk or a mirror, and its new index. Raises ImageError."""
        if holder.get("type") not in libvirt_xml.PATH_ATTRIBUTES or holder.find("transient") is not None:
            raise NotPlayed(f"such a disk: {libvirt_xml.write(holder)}")
        share = self.run_state == "inmigrate" or holder.find("shareable") is not None
        self._last_index += 1
        backing = _read_chain(holder)
        image = images.open_image(
            self.process, find_path(holder), image_format, write=write, share=share, backing=backing
        )
        holder.find("source").set("index", str(self._last_index))
        libvirt_xml.remove_all(holder, "backingStore")
        index = self._last_index
        for layer in images.list_layers(image.backing):
            self._last_index += 1
            holder = SubElement(holder, "backingStore", type="file", index=str(self._last_index))
            SubElement(holder, "format", type=layer.format)
            SubElement(holder, "source", file=layer.path)
        SubElement(holder, "backingStore")
        return image, index

    def add_disk(self, element):
        """Open a disk of the running definition. Raises ImageError."""
        target = find_target(element)
        bus = element.find("target").get("bus")
        if find_path(element):
            write = element.find("readonly") is None
            image, index = self.open_image(element, element.find("driver").get("type"), write=write)
            self.disks[target] = QemuDisk(element, image, index)
        for server in element.findall("source[@protocol='nbd']/host[@transport='unix']"):
            self._last_index += 1
            element.find("source").attrib.update(tls="no", tlsFromConfig="1")
            image = nbd.ServedImage(self.process, server.get("socket"))
            self.disks[target] = QemuDisk(element, image, self._last_index)
        number = ord(target[-1]) - ord("a")
        libvirt_xml.ensure(element, "alias", name=f"virtio-disk{number}" if bus == "virtio" else f"{bus}0-0-{number}")

    def remove_disk(self, target):
        disk = self.disks.pop(target)
        self.failed_disks.pop(target, None)
        if disk.mirror:
            disk.mirror.cancel()
        disk.image.close()
        self.definition.find("devices").remove(disk.element)
        self.observer.qemu_changed(self)

    def read_disks(self):
        """Return the records of the disks that the guest may write, by target."""
        return {target: dict(disk.image.records) for target, disk in self.disks.items() if disk.image.can_write}

    def write(self, target, offset, data):
        """Write as the guest does, and flush; tell whether the guest has seen that succeed."""
        disk = self.disks.get(target)
        if disk is None or not self.is_executing or not self.is_live or self.is_frozen or disk.is_waiting:
            return False
        if self._failed_write or self.has_hung_loop:
            # The request that failed comes first.
            return False
        refusal = disk.image.entry.volume.refusal
        if refusal == errno.EIO or (refusal and offset // images.CLUSTER not in disk.image.data_clusters):
            return self._fail_write(refusal, target, offset, data)
        try:
            disk.image.write(offset, data)
        except images.ImageError:
            if offset + len(data) > disk.image.size:
                # The device refuses that itself, and asks no error policy (virtio_blk_sect_range_ok).
                return False
            return self._fail_write(errno.EIO, target, offset, data)
        if disk.mirror:
            disk.mirror.write(offset, data)
        return True

    def _fail_write(self, number, target, offset, data):
        """By default only ENOSPC pauses the guest. A write that the volume has refused is repeated at the resume."""
        disk = self.disks[target]
        policy = disk.element.find("driver").get("error_policy", "enospace")
        if policy == "stop" or (policy, number) == ("enospace", errno.ENOSPC):
            # A disk keeps its first error: a resume clears only those of -drive, which libvirt does not use.
            self.failed_disks.setdefault(target, number)
            self._failed_write = (target, offset, data) if disk.image.entry.volume.refusal else None
            self.pause("io-error")
            self.observer.qemu_met_error(self)
        return False

    def _flush(self):
        for disk in self.disks.values():
            if disk.mirror:
                disk.mirror.flush()

    def release_disks(self):
        """Leave the images to the target of a migration."""
        for disk in self.disks.values():
            disk.image.unlock()

    # -------------------------------------------------------------- processors

    def pause(self, run_state="paused"):
        self.run_state = run_state
        self._flush()
        self.world.changed()

    def resume(self):
        """Have the processors execute. Raises ImageError if another process has an image."""
        for disk in self.disks.values():
            if disk.element.find("shareable") is None:
                disk.image.lock()
        before = self.run_state
        self.run_state = "running"
        self.world.changed()
        if self._failed_write:
            self.world.after(0.01, self._repeat_write)
        if before == "prelaunch":
            self._boot()
        elif self._next:
            self._do_later(*self._next)

    def _repeat_write(self):
        if self._failed_write and self.is_executing:
            request = self._failed_write
            self._failed_write = None
            if self.write(*request):
                self.world.guests.repeated(self, *request)

    def _do_later(self, seconds, action):
        """Have the system do something after it has executed for so long."""
        self._next = plan = [seconds, action]
        self.world.after(seconds, self.when_thawed, self._do, plan)

    def _do(self, plan):
        if self._next is plan and self.is_executing:
            self._next = None
            getattr(self, plan[1])()

    def _boot(self):
        self.is_live = True
        self.booted_at = self.world.clock
        self.world.guests.booted(self)
        self.observer.qemu_changed(self)
        boots_from_drive = self.definition.find("os/boot[@dev='cdrom']") is not None
        for disk in self.disks.values():
            if disk.image.path.endswith(".iso") and (disk.element.get("device") == "disk" or boots_from_drive):
                self._do_later(FIRST_BOOT_S, "_power_off")

    def take_system(self, source):
        """Go on with the system of the source of a migration."""
        self.is_live = source.is_live
        self.is_frozen = source.is_frozen
        self._next = source._next
        self.booted_at = source.booted_at
        self.is_hung = source.is_hung
        self.run_state = "prelaunch" if source.run_state == "prelaunch" else "paused"

    def press_power_button(self):
        if self.name not in self.world.part(Habits).ignore_power_button:
            self.shut_down()

    def shut_down(self):
        if self.is_live and not self.is_frozen and not self.is_hung and self._next is None:
            self._do_later(self.world.part(Pace).shutdown_s, "_power_off")

    def _power_off(self):
        self.pause("shutdown")
        self._end_system("shutdown")
        self.events.append("SHUTDOWN")
        self.observer.qemu_powered_off(self)

    def reset(self):
        """Boot again, after the system has powered off."""
        self.events.append("RESET")
        self.resets += 1
        self.run_state = "running"
        self._do_later(FIRMWARE_S, "_boot")

    def reboot(self):
        """Reboot from inside: QEMU stays, and tells libvirt of a reset."""
        self.events.append("RESET")
        self.resets += 1
        self.is_hung = False
        self.booted_at = self.world.clock
        self.observer.qemu_changed(self)
        self.world.changed()

    def panic(self):
        """Have its kernel panic. libvirt hears of that only through a panic device, and then ends the guest."""
        if not self.is_live or not self.is_executing:
            return
        self.world.note(f"{self.name}: kernel panic")
        self.is_hung = True
        self.world.changed()
        if self.definition.find("devices/panic") is None:
            return
        if self.definition.findtext("on_crash") != "destroy":
            raise NotPlayed("a panic with another on_crash than destroy")
        self.world.guests.allow(self.name, END)
        self.quit("crashed")

    def show_agent_socket(self, path):
        """Write /proc/PID/net/unix: libvirt is connected while the agent is, and anew after each reset."""
        lines = ["Num       RefCount Protocol Flags    Type St Inode Path"]
        lines.append(f"0000000000000000: 00000002 00000000 00010000 0001 01 20000 {path}")
        if self.has_agent:
            lines.append(f"0000000000000000: 00000003 00000000 00000000 0001 03 {20001 + self.resets} {path}")
        self.process.proc_files["net"] = {"unix": "\n".join(lines) + "\n"}

    def _end_system(self, reason):
        if self.is_live:
            self.world.guests.ended(self, reason)
        self.is_live = self.is_frozen = False

    # --------------------------------------------------------------------- end

    def quit(self, reason):
        """End in good order, as at SIGTERM."""
        self.when_thawed(self._quit, reason)

    def _kill(self):
        if self.is_held:
            self.run_state = "killed"
            self.process.state = "D"
            self.process.is_killed = True
            self._end_system("killed on a frozen disk")
            self.world.changed()
        self.when_thawed(self.process.end)

    def _quit(self, reason):
        if not self.process.is_alive:
            return
        self.end_reason = reason
        self._flush()
        for disk in self.disks.values():
            disk.image.close()
        self.process.end(0)

    def _on_signal(self, process, number):
        if number in (signal.SIGSTOP, signal.SIGCONT):
            process.state = "T" if number == signal.SIGSTOP else "S"
            self.world.changed()
        else:
            sender = self.world.process
            self.signal_sender = sender and (sender.pid, sender.argv[0])
            self.quit("terminated")

    def _on_end(self, _process):
        if self.node.has_power:
            self._flush()
        self.end_reason = self.end_reason or ("crashed" if self.node.has_power else "power off")
        self._end_system(self.end_reason)
        job = self._job
        self._job = None
        if job:
            job.abort()
        self.observer.qemu_ended(self)
        self.world.changed()

    # ------------------------------------------------------- monitor and agent

    def ask_monitor(self, request):
        """Return the answer to a command of QMP, as JSON."""
        command = json.loads(request)
        if command["execute"] not in MONITOR_COMMANDS:
            raise NotPlayed(f"QEMU's monitor: {request}")
        try:
            answer = MONITOR_COMMANDS[command["execute"]](self, command.get("arguments", {}))
        except images.ImageError as error:
            return json.dumps({"error": {"class": "GenericError", "desc": str(error)}})
        return json.dumps({"return": {} if answer is None else answer})

    def ask_agent(self, request):
        """Return the answer of the guest agent, as JSON; None where it gives none."""
        name = json.loads(request)["execute"]
        if self.is_hung or self.is_silent(DRAIN if name == "guest-fsfreeze-freeze" else PLAIN):
            return None
        if name == "guest-shutdown":
            self.shut_down()
            return None
        if name in ("guest-fsfreeze-freeze", "guest-fsfreeze-thaw"):
            was_frozen = self.is_frozen
            self.is_frozen = name.endswith("-freeze")
            self.world.changed()
            return json.dumps({"return": int(was_frozen or self.is_frozen)})
        if name not in ("guest-ping", "guest-get-time"):
            raise NotPlayed(f"the guest agent: {request}")
        return json.dumps({"return": {} if name == "guest-ping" else int(self.world.wall_clock()) * 10**9})

    def list_nodes(self):
        """Return the images that QEMU has, copies too, by the names of their format nodes."""
        holders = [each for disk in self.disks.values() for each in (disk, disk.mirror) if each]
        return {f"libvirt-{holder.index}-format": holder.image for holder in holders}


class MonitorSocket(File):
    """QEMU's monitor, for whoever connects while libvirt's daemon is down."""

    def __init__(self, qemu):
        super().__init__()
        self.qemu = qemu

    def answer(self, requests):
        return "".join(f"{self.qemu.ask_monitor(line)}\n" for line in requests.splitlines())


monitor_command("qmp_capabilities")(lambda _qemu, _arguments: None)
monitor_command("system_powerdown")(lambda qemu, _arguments: qemu.press_power_button())
monitor_command("query-status")(lambda qemu, _arguments: {"status": qemu.run_state, "running": qemu.is_executing})


@monitor_command("query-named-block-nodes")
def _query_nodes(qemu, _arguments):
    nodes = []
    for name, image in qemu.list_nodes().items():
        node = {"cache": {"direct": False, "no-flush": False}, "file": image.path}
        bitmaps = [{"name": each, "persistent": bitmap.is_persistent} for each, bitmap in image.bitmaps.items()]
        nodes.append({**node, "node-name": name, "drv": image.format} | ({"dirty-bitmaps": bitmaps} if bitmaps else {}))
        storage = "host_device" if image.is_device else "file"
        nodes.append({**node, "node-name": name.replace("format", "storage"), "drv": storage})
    return nodes


@monitor_command("blockdev-reopen")
def _reopen(qemu, arguments):
    """A disk of records has no zeros that could take room."""
    for options in arguments["options"]:
        if options["node-name"] not in qemu.list_nodes():
            raise images.ImageError(f"Failed to find node with node-name='{options['node-name']}'")


def _read_chain(holder):
    below = holder.find("backingStore")
    if below is None:
        return images.FROM_HEADER
    return (find_path(below), below.find("format").get("type"), _read_chain(below)) if len(below) else None


def format_argv(definition):
    name = definition.findtext("name").replace(",", ",,")
    cards = definition.findall("devices/interface/mac")
    devices = [f'{{"driver":"virtio-net-pci","mac":"{card.get("address")}"}}' for card in cards]
    return (
        libvirt_xml.EMULATOR, "-name", f"guest={name},debug-threads=on", "-S",
        "-machine", definition.find("os/type").get("machine"), "-m", str(int(definition.findtext("memory")) // 1024),
        "-uuid", definition.findtext("uuid"), "-no-shutdown", *(word for each in devices for word in ("-device", each)),
    )  # fmt: skip


def running(node):
    """Return the QEMUs of a node."""
    return [process.qemu for process in node.processes.values() if hasattr(process, "qemu")]


def read_disks(node, xml):
    """Return by target the records that a start of a definition would find on a node; None for a disk that it lacks."""
    return {target: images.read_records(node, *image) for target, image in _list_written_disks(xml).items()}


@functools.lru_cache(maxsize=200)
def _list_written_disks(xml):
    disks = [libvirt_xml.complete_disk(disk) for disk in libvirt_xml.parse(xml).findall("devices/disk")]
    return {
        find_target(disk): (find_path(disk), disk.find("driver").get("type"))
        for disk in disks
        if disk.find("readonly") is None and disk.find("source") is not None
    }
