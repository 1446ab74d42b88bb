"""The product's door to a simulated node. Each command and each write of a file is a step."""

from __future__ import annotations

import errno
import os
import shlex

from kvmha.host import (
    NOTE_LIMIT_S,
    UNREADABLE,
    CommandFailed,
    CommandMissing,
    CommandTimeout,
    Completed,
    Host,
)
from kvmha.host.processes import ARGUMENTS_LIMIT_S
from tests.sim.descriptors import OpenFile, PipeEnd, PipeReader, input_of
from tests.sim.files import Device, File, Folder, Link, error, is_scratch
from tests.sim.processes import Process, Thread
from tests.sim.programs import Exit, NotPlayed

USERS = {"root": 0, "nobody": 65534, "hacluster": 107, "haclient": 113, "libvirt-qemu": 64055, "kvm": 104}

NOT_INSTALLED = ("crmadmin",)


def fail(process):
    """Play a program that the driver makes fail before it has done anything."""
    code = 255 if process.argv[0] == "ssh" else 1
    raise Exit(code, f"{process.argv[0]}: Input/output error")


def describe(argv):
    """Return a command as one short line."""
    words = ("ssh", *argv[-2:]) if argv[0] == "ssh" else argv
    return " ".join(shlex.join(words).replace("'\"'\"'", "'").split())[:160]


class NodeHost(Host):
    """A node as the process that runs just now sees it."""

    def __init__(self, node):
        self.node = node
        self.world = node.world

    @property
    def files(self):
        self.world.check_alive()
        return self.node.files

    def now(self):
        return self.world.clock - self.node.booted_at + 100.0

    def wall_clock(self):
        return self.node.wall_clock()

    def sleep(self, seconds):
        self.world.sleep(seconds)

    def find_user(self, user, group=""):
        ids = [int(name) if name.isdigit() else USERS.get(name) for name in (user, group or user)]
        return None if None in ids else tuple(ids)

    # ---------------------------------------------------------------- commands

    def which(self, program):
        if self.node.find_program(program):
            return program if "/" in program else f"/usr/bin/{program}"
        return self.node.find_own_program(program)

    def _spawn(self, argv, env, streams):
        base = os.path.basename(argv[0])
        if base in (*NOT_INSTALLED, *self.node.missing_programs) or ("/" in argv[0] and not self.which(argv[0])):
            raise CommandMissing(argv, "is not installed")
        play = fail if self.world.step(describe(argv)) else None
        return self.node.spawn(argv, env=env, parent=self.world.process, streams=streams, play=play)

    def _start(self, argv, env, streams):
        child = self._spawn(argv, env, streams)
        self.world.process.__dict__.setdefault("children", {})[child.pid] = child
        return child.pid

    def _open_log(self, path):
        return OpenFile(self.node, path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)

    def run(self, *argv, timeout, ok=(0,), given="", env=None, on_output=None):
        child = self._spawn(argv, env, (input_of(self.world, given), PipeEnd(self.world), PipeEnd(self.world)))
        until = self.now() + timeout
        try:
            if on_output:
                self._pass_output(child, on_output, until)
                timeout = max(until - self.now(), 0)
            if not self.world.wait_until(lambda: not child.is_alive, timeout):
                raise CommandTimeout(argv, f"did not end within {timeout:g} s")
        finally:
            if child.is_alive and self.world.process.is_alive:
                self._kill_group(child)
        done = Completed(argv=argv, rc=child.rc, out=child.out.text(), err=child.err.text())
        if ok is not None and done.rc not in ok:
            raise CommandFailed(done)
        return done

    def _pass_output(self, child, on_output, until):
        passed = bytearray()
        while self.world.wait_until(lambda: child.out.data != passed or not child.is_alive, until - self.now()):
            chunk = bytes(child.out.data[len(passed) :])
            if not chunk:
                return
            passed.extend(chunk)
            on_output(chunk)

    def _kill_group(self, leader):
        for process in list(self.node.processes.values()):
            if getattr(process, "leader", process) is leader:
                process.end()

    def start(self, *argv, log, env=None):
        output = self._open_log(log)
        return self._start(argv, env, (input_of(self.world, ""), output, output))

    def start_streaming(self, *argv, env=None, given="", log=""):
        output = PipeEnd(self.world)
        output.is_streamed = True
        pid = self._start(argv, env, (input_of(self.world, given), output, self._open_log(log) if log else output))
        return pid, self.world.process.keep(PipeReader(output))

    def end(self, pid):
        self.world.check_alive()
        if pid in self.node.processes:
            self._kill_group(self.node.processes[pid])

    def wait(self, pid, *, timeout):
        children = getattr(self.world.process, "children", {})
        child = children.get(pid)
        if child and self.world.wait_until(lambda: not child.is_alive, timeout):
            return children.pop(pid).rc
        return None

    def run_interactive(self, *argv, env=None, stdio=None):
        own = self.world.process
        streams = tuple(own.fds[fd] for fd in ((0, 1, 2) if stdio is None else (stdio, stdio, 2)))
        child = self._spawn(argv, {**own.env, **(env or {})}, streams)
        self.world.wait_until(lambda: not child.is_alive)
        return child.rc

    def call_aside(self, call):
        Thread(self.world.process, call)

    def _call_aside(self, call, results, index):
        def body():
            try:
                results[index] = call()
            except AssertionError:
                raise
            except Exception as failure:
                results[index] = failure

        return Thread(self.world.process, body)

    def call_in_parallel(self, calls, *, what, timeout):
        results = [CommandTimeout((what,), f"did not answer within {timeout:.1f} s") for _ in calls]
        threads = [self._call_aside(call, results, index) for index, call in enumerate(calls)]
        self.world.wait_until(lambda: all(thread.is_done for thread in threads), max(timeout, 0.001))
        return list(results)

    def call_in_child(self, call, *, what, timeout=NOTE_LIMIT_S, lock=None):
        parent = self.world.process
        if parent is None:
            call()
            return
        self.world.check_alive()
        failures = []

        def play(_child):
            try:
                call()
            except OSError as failure:
                failures.append(failure)

        streams = (input_of(self.world, ""), PipeEnd(self.world), PipeEnd(self.world))
        child = Process(self.node, parent.argv, env=parent.env, parent=parent, streams=streams)
        child.action = getattr(parent, "action", None)
        child._last_fd = parent._last_fd
        # As the real child, it has /dev/null for all else that is open.
        for fd in parent.fds.keys() - child.fds.keys():
            child.keep(parent.fds[fd] if fd == lock else PipeEnd(self.world), fd)
        child.execute(play)
        if not self.world.wait_until(lambda: not child.is_alive, timeout):
            raise TimeoutError(errno.ETIMEDOUT, f"its disk has not answered for {timeout:.0f} s", what)
        if failures or child.rc:
            raise error(failures[0].errno if failures else errno.EINTR, what)

    def call_watched(self, call, watch, *, interval, what, timeout):
        until = self.now() + timeout
        results = [None]
        thread = self._call_aside(call, results, 0)
        while not self.world.wait_until(lambda: thread.is_done, max(min(interval, until - self.now()), 0.001)):
            if self.now() >= until:
                raise CommandTimeout((what,), f"did not answer within {timeout:.1f} s")
            watch()
        if isinstance(results[0], BaseException):
            raise results[0]
        return results[0]

    # ------------------------------------------------------------------- files

    def step(self, verb, path):
        """Make the step of a change of a file. Raises OSError if the driver makes it fail."""
        if not is_scratch(path) and self.world.step(f"{verb} {path}"):
            raise error(errno.ENOSPC if verb == "write" else errno.EROFS, path)
        if path.startswith("/var/") and self.node.var_delay_s and self.world.process:
            self.world.wait_until(lambda: not self.node.var_delay_s, self.node.var_delay_s)
        entry = self.files.find(path, follow=False)
        if entry and entry.volume and entry.volume.is_read_only:
            raise error(errno.EROFS, path)

    def read_bytes(self, path, limit=8 << 20):
        return OpenFile(self.node, path, os.O_RDONLY).read(limit)

    def size(self, path):
        entry = self.files.get(path)
        return 0 if isinstance(entry, Device) else entry.size

    def write(self, path, text, mode=0o644):
        self.step("write", path)
        self.files.check_room(path, is_empty_file=not text)
        self.files.put(path, text, mode)

    def overwrite(self, path, text):
        entry = self.files.get(path)
        self.step("write", path)
        if not entry.size:
            self.files.check_room(path, is_empty_file=not text)
        self.files.put(path, text.ljust(entry.size, "\n"), entry.mode)

    def make_private_folder(self, path):
        if not self.exists(path):
            self.files.check_room(path)
        self.files.make_folders(path).mode = 0o700
        return True

    def remove(self, path):
        entry = self.files.find(path, follow=False)
        if isinstance(entry, Folder):
            raise error(errno.EISDIR, path)
        if entry:
            self.step("remove", path)
            self.files.remove(path)

    def rename(self, path, new):
        self.step("rename", path)
        self.files.rename(path, new)

    def rewrite(self, path, text):
        self.write(self.files.real_path(path), text, self.files.get(path).mode)

    def exists(self, path):
        return self.files.find(path) is not None

    def kind(self, path):
        kinds = {File.kind: "file", Folder.kind: "folder", Device.kind: "block device"}
        return kinds.get(self.files.get(path).kind, "special file")

    def link(self, path):
        entry = self.files.find(path, follow=False)
        return entry.target if isinstance(entry, Link) else ""

    def is_same_file(self, path, other):
        return self.files.get(path) is self.files.get(other)

    def inode(self, path):
        entry = self.files.get(path)
        return entry.volume.number, entry.inode

    def mode_and_owner(self, path):
        entry = self.files.get(path)
        return entry.mode, entry.uid

    def set_owner(self, path, user, group):
        entry = self.files.get(path)
        entry.uid = user
        entry.gid = group

    def query_file_system(self, path):
        self.files.get(path)

    def changed_at(self, path):
        return self.files.get(path).changed_at

    def device_number(self, path):
        entry = self.files.get(path)
        return (entry.major, entry.minor) if isinstance(entry, Device) else (0, 0)

    def try_open(self, path, *, write, is_exclusive=False):
        OpenFile(self.node, path, os.O_RDWR if write else os.O_RDONLY)

    def open_to_read(self, path):
        return self.world.process.keep(OpenFile(self.node, path, os.O_RDONLY))

    def close(self, fd):
        self.world.check_alive()
        self.world.process.close(fd)

    def lock(self, path, *, timeout, is_shared=False):
        self.files.check_room(path, is_empty_file=True)
        self.files.make_folders(os.path.dirname(path))
        opened = OpenFile(self.node, path, os.O_RDWR | os.O_CREAT, 0o600)
        fd = self.world.process.keep(opened)
        if self.world.wait_until(lambda: opened.try_lock(is_shared), timeout):
            return fd
        self.close(fd)
        return None

    def unlock(self, lock):
        if lock is not None:
            self.close(lock)

    def list_names(self, path):
        try:
            return self.files.names(path)
        except (FileNotFoundError, NotADirectoryError):
            return []

    # --------------------------------------------------------------- processes

    def lower_priority(self, niceness):
        pass

    def pids(self):
        return iter(list(self.node.processes))

    def is_stuck(self, pid, *, wait=0.0):
        process = self.node.processes.get(pid)
        if process is None or process not in getattr(self.world.process, "given_up", ()):
            return False
        return not self.world.wait_until(lambda: not (process.is_stuck and process.is_alive), wait)

    def cmdline(self, pid):
        process = self.node.processes.get(pid)
        if process is not None and process.is_stuck and self.world.process:
            given_up = self.world.process.__dict__.setdefault("given_up", set())
            wait = 0.0 if process in given_up else ARGUMENTS_LIMIT_S
            given_up.add(process)
            if self.is_stuck(pid, wait=wait):
                return UNREADABLE
        argv = self.node.processes[pid].argv if pid in self.node.processes else ()
        # The kernel puts a script's interpreter first.
        return (
            ("/usr/bin/python3", "/usr/bin/kvmha", *argv[1:]) if argv and os.path.basename(argv[0]) == "kvmha" else argv
        )

    def exe(self, pid):
        return self.node.processes[pid].exe if pid in self.node.processes else ""

    def query_socket(self, path, request, *, is_complete, timeout):
        """Ask a socket: an entry of the files with the method ``answer(request)``."""
        entry = self.files.get(path)
        if not hasattr(entry, "answer"):
            raise NotPlayed(f"nobody serves the socket {path}")
        return entry.answer(request)

    def hold(self, pid):
        return pid if pid in self.node.processes else -1

    def is_over(self, held):
        return held not in self.node.processes

    def kill(self, pid, signal, *, still, wait):
        process = self.node.processes.get(pid)
        if process is None or not still():
            return True
        if self.world.step(f"kill -{int(signal)} {os.path.basename(process.argv[0])}"):
            raise error(errno.EPERM, str(pid))
        if process.is_alive:
            process.send_signal(signal)
        return self.world.wait_until(lambda: not process.is_alive, wait)
