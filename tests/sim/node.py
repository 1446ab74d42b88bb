"""A simulated machine: its power, files, processes, and the parts that played tools keep on it."""

from __future__ import annotations

import os

from kvmha.host import SIGKILL
from tests.sim import programs
from tests.sim.bystanders import Bystanders
from tests.sim.descriptors import OpenFile, PipeEnd, input_of
from tests.sim.files import File, Files, Folder, Link, Null, Volume
from tests.sim.host import NodeHost
from tests.sim.pace import Pace
from tests.sim.processes import Process

MEMORY_KIB = 64 << 20

OWN_PROGRAMS = "/usr/local/sbin"
"""Where a test puts a script in the place of a program that is not played."""


class Parts:
    """Something on which played tools keep their state."""

    def part(self, kind):
        """Return the one object of a class that is kept here; it is made as ``kind(self)``."""
        if kind not in self.parts:
            self.parts[kind] = kind(self)
        return self.parts[kind]

    def tell_parts(self, event, *arguments):
        for part in list(self.parts.values()):
            getattr(part, event, lambda *_: None)(*arguments)


class Node(Parts):
    """A machine. Its parts may have the methods ``boot``, ``power_off`` and ``network_changed``."""

    var_delay_s = 0.0
    """What a change of a file in /var takes."""

    def __init__(self, world, name, addresses=()):
        self.world = world
        self.name = name
        self.addresses = tuple(addresses)
        self.has_power = False
        self.is_up = False
        self.is_cut_off = False
        self.boots = 0
        self.booted_at = 0.0
        self.clock_ahead_s = 0.0
        self.is_broken = False
        """Whether its management controller cannot switch it on."""
        self.has_controller = True
        """Whether its management controller answers."""
        self.cables = ()
        """The addresses of the power strips that feed it; without any, the first strip does."""
        self.dead_outlets = set()
        """The strips whose outlet for it is off."""
        self.second_link = ()
        """Its address and its name on the cable of DRBD, where the cluster knows that as a link."""
        self.new_addresses = ()
        """Those that it has got beside its others."""
        self.has_uplink = True
        """Whether the address behind its name can be reached. corosync and DRBD have a second link."""
        self.site = ""
        """Where it stands, in a world with two sites."""
        self.processes = {}
        self._last_pid = 100
        self.parts = {}
        self.log = []
        """Time, identifier, text and fields of what was written to the system log."""
        self.missing_programs = set()
        self.host = NodeHost(self)
        self.logins = 0
        self.mounts = [("/", "ext4", "/dev/sda1", "rw")]
        self.unmounted = []
        self.files = Files(self, world.new_volume())
        for path in ("/etc", "/root", "/srv", "/sys", "/var/lib", "/var/log", "/var/tmp", "/var/cache"):
            self.files.make_folders(path)
        self.files.put("/dev/null", Null())
        self.files.put("/dev/kvm", Null())
        self.files.put("/var/run", Link("/run"))
        self.files.put("/proc", ProcessTable(self))
        self.files.put("/proc/sys/kernel/hostname", f"{name}\n")
        self._clear_memory()
        for part in programs.PARTS:
            self.part(part)

    def __repr__(self):
        return f"<{self.name}>"

    def wall_clock(self):
        """Return the time of day as this machine has it."""
        return self.world.wall_clock() + self.clock_ahead_s

    def next_pid(self):
        self._last_pid += 1
        return self._last_pid

    def list_addresses(self):
        """Return the addresses of its cards, the oldest first."""
        return (*self.addresses[:1], *self.second_link[:1], *self.new_addresses)

    def path_by(self, name, program):
        """Return the path of a program that calls this node by a name or address, for ``World.can_reach``."""
        return "drbd" if name in self.second_link else program

    def _clear_memory(self):
        for path in ("/run", "/tmp", "/dev/shm"):
            self.files.put(path, Folder(self.world.new_volume()))

    def mount(self, path, folder, kind, source, options="rw"):
        """Put a folder, which other nodes may have too, at a path."""
        self.files.put(path, folder)
        self.mounts.append((path, kind, source, options))

    def unmount_shares(self):
        """Leave an empty folder in the place of each share of NFS."""
        for mount in [each for each in self.mounts if each[1].startswith("nfs")]:
            path = mount[0]
            self.mounts.remove(mount)
            self.unmounted.append((path, self.files.get(path), *mount[1:]))
            self.files.put(path, Folder(self.files.get("/").volume))
            self.world.note(f"{self.name}: {path} is not mounted")
            self.world.note_fault("share", self.name)
            self.world.network_changed()

    def mount_shares(self):
        while self.unmounted:
            self.mount(*self.unmounted.pop())
            self.world.note(f"{self.name}: {self.mounts[-1][0]} is mounted")
            self.world.network_changed()

    # ------------------------------------------------------------------ power

    def power_on(self, seconds=None):
        """Switch the node on; it is up that much later."""
        if not self.has_power and not self.is_broken:
            self.has_power = True
            self.boots = self.boots + 1
            if len(self.dead_outlets) >= (len(self.cables) or 1):
                # Whoever switches on a host without a live cable switches its outlets on.
                self.dead_outlets.clear()
            self.world.note(f"{self.name}: power on")
            self.world.after(seconds or self.world.part(Pace).boot_s, self._boot, self.boots)

    def _boot(self, boot):
        if self.has_power and boot == self.boots:
            self.is_up = True
            self.booted_at = self.world.clock
            self._last_pid = 100
            self.tell_parts("boot")
            self.world.network_changed()

    def power_off(self):
        """Cut the power: all processes end at once, and what was in memory is gone."""
        if not self.has_power:
            return
        self.has_power = self.is_up = False
        self.world.note(f"{self.name}: power off")
        self.world.part(Bystanders).check_power_off(self)
        self.tell_parts("power_off")
        for process in list(self.processes.values()):
            process.end()
        self._clear_memory()
        self.world.network_changed()

    # -------------------------------------------------------------- processes

    def add_process(self, argv, *, on_signal=None):
        """Return a new process without threads."""
        return Process(self, argv, on_signal=on_signal)

    def find_program(self, name):
        """Return the function that plays a program, or None if the node lacks it."""
        base = os.path.basename(name)
        if base in self.missing_programs:
            return None
        entry = self.files.find(name) if "/" in name else None
        if isinstance(entry, File) and isinstance(entry.content, bytes) and entry.content.startswith(b"#!/bin/sh"):
            return programs.PROGRAMS["sh"]
        return programs.PROGRAMS.get(name) or programs.PROGRAMS.get(base)

    def find_own_program(self, name):
        """Return the path of a script that a story has put there, or None."""
        path = f"{OWN_PROGRAMS}/{name}"
        return path if "/" not in name and self.files.find(path) else None

    def spawn(self, argv, *, env=None, parent=None, given="", streams=None, play=None):
        """Start a program, and return its process; ``out`` and ``err`` of that collect what it prints."""
        assert self.is_up, f"{self.name} is off, and cannot run {argv}"
        if not (play or self.find_program(argv[0])) and (own := self.find_own_program(argv[0])):
            argv = (own, *argv[1:])
        start_s = 0.0 if play else self.world.part(Pace).program_s
        play = play or self.find_program(argv[0])
        if play is None:
            raise programs.NotPlayed(f"no such program in the simulation: {argv}")
        streams = streams or (input_of(self.world, given), PipeEnd(self.world), PipeEnd(self.world))
        process = Process(self, argv, env=env, parent=parent, streams=streams)
        process.out, process.err = streams[1:]
        process.execute(play, start_s)
        return process


class ProcessTable(Folder):
    """/proc: what is in it is made when it is read."""

    def __init__(self, node):
        super().__init__(Volume(0))
        self.node = node

    def names(self):
        return sorted([*self.entries, *map(str, self.node.processes)])

    def get(self, name):
        node = self.node
        if name.isdigit() or name == "self":
            process = node.world.process if name == "self" else node.processes.get(int(name))
            return process and self._folder(self._describe(process))
        text = self.entries.get(name) or getattr(self, f"_format_{name}", lambda: None)()
        return self._folder({name: text}).get(name) if isinstance(text, str) else text

    def _folder(self, contents):
        folder = Folder(self.volume)
        for name, content in contents.items():
            entry = self._folder(content) if isinstance(content, dict) else content
            entry = folder.entries[name] = File(entry) if isinstance(entry, (str, bytes)) else entry
            entry.volume = self.volume
        return folder

    def _describe(self, process):
        name = os.path.basename(process.argv[0])[:15]
        threads = max(len(process.threads), 1)
        parent = process.parent.pid if process.parent and process.parent.node is self.node else 1
        fields = [process.state, parent, *[0] * 48]
        fields[17], fields[19] = threads, int((process.started_at - self.node.booted_at) * 100)
        fields[28] = 1 << SIGKILL - 1 if getattr(process, "is_killed", False) else 0
        opened = {fd: (file.path, file.flags) for fd, file in process.fds.items() if isinstance(file, OpenFile)}
        opened |= dict(enumerate(process.open_files, 10))
        return {
            "cmdline": "".join(f"{word}\0" for word in process.argv),
            "comm": f"{name}\n",
            "environ": "".join(f"{key}={value}\0" for key, value in process.env.items()),
            "exe": Link(process.exe),
            "fd": {str(fd): Link(path) for fd, (path, _flags) in opened.items()},
            "fdinfo": {str(fd): f"pos:\t0\nflags:\t0{flags:o}\n" for fd, (_path, flags) in opened.items()},
            "mountinfo": self._format_mountinfo(),
            "stat": f"{process.pid} ({name}) {' '.join(map(str, fields))}\n",
            "status": f"Name:\t{name}\nState:\t{process.state}\nPPid:\t{parent}\nThreads:\t{threads}\n",
            **process.proc_files,
        }

    def _format_mountinfo(self):
        return "".join(
            f"{20 + index} 20 0:{self.node.files.get(path).volume.number} / {path} rw - {kind} {source} {options}\n"
            for index, (path, kind, source, options) in enumerate(self.node.mounts)
        )

    def _format_mounts(self):
        return "".join(f"{source} {path} {kind} {options} 0 0\n" for path, kind, source, options in self.node.mounts)

    def _format_uptime(self):
        return f"{self.node.world.clock - self.node.booted_at:.2f} 0.00\n"

    def _format_meminfo(self):
        sizes = {"MemTotal": MEMORY_KIB, "MemFree": MEMORY_KIB // 2, "MemAvailable": MEMORY_KIB * 3 // 4}
        return "".join(f"{name}: {kib} kB\n" for name, kib in {**sizes, "SwapTotal": 0, "SwapFree": 0}.items())

    def _format_cpuinfo(self):
        return "".join(f"processor\t: {number}\nflags\t\t: fpu vmx\n\n" for number in range(16))

    def _format_loadavg(self):
        return "0.00 0.00 0.00 1/100 100\n"

    def _format_stat(self):
        idle = int((self.node.world.clock - self.node.booted_at) * 100)
        return f"cpu  0 0 0 {idle} 0 0 0 0 0 0\nbtime {int(self.node.wall_clock() - idle / 100)}\n"
