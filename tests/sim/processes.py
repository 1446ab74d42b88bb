"""Simulated processes. Their threads are greenlets, of which one runs at a time, until it waits."""

from __future__ import annotations

import errno
import io
import signal
import sys
import traceback

import greenlet

from kvmha.remedy import Advice
from tests.sim.descriptors import RawStream, TextOutput
from tests.sim.programs import Exit, NotPlayed

ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C"}

FIRST_FD = 1000
"""Above the descriptors of the real process, so that a mistake cannot hit one of those."""


class Killed(BaseException):
    """Raised in a thread whose process is dead, by all that it tries to do; so its ``finally`` has no effect."""


class Process:
    """A process of a node. One without threads, such as a QEMU, is only an entry in the table."""

    is_background = False
    """Whether a timer or a path unit has started it."""

    is_stuck = False
    """Whether a read of its arguments waits."""

    has_terminal = False
    """Whether a person sits at its input, who confirms what it asks."""

    def __init__(self, node, argv, *, env=None, parent=None, streams=(), on_signal=None):
        self.node = node
        self.world = node.world
        self.argv = tuple(argv)
        self.parent = parent
        self.pid = node.next_pid()
        self.env = {**ENVIRONMENT, **(env or {})}
        self.origin = parent.origin if parent else self
        """The process without a parent from which this one comes, also through ssh."""
        self.started_at = self.world.clock
        self.rc = None
        self.state = "S"
        self.exe = self.argv[0]
        self.on_signal = on_signal
        """For a process without threads: called with the process and a signal other than SIGKILL."""
        self.on_kill = None
        """For one that may be waiting in the kernel: called at SIGKILL, in place of its end."""
        self.on_end = []
        """Each is called with the process when it has ended."""
        self.handlers = {}
        self.open_files = []
        """Path and flags of what a played program has open, for /proc."""
        self.proc_files = {}
        """More files of its folder in /proc, by name."""
        self.fds = {}
        self._last_fd = FIRST_FD
        for fd, opened in enumerate(streams):
            self.keep(opened, fd)
        self.threads = []
        self.draws = 0
        self.remedies = {1: [], 2: []}
        """Those that it has printed, by descriptor."""
        self.all_remedies = []
        """Of an origin: also those that its descendants have printed, as on another node."""
        node.processes[self.pid] = self

    def __repr__(self):
        return f"<{self.node.name}: {' '.join(self.argv)[:80]}>"

    @property
    def is_alive(self):
        return self.rc is None

    def is_patient(self):
        """Tell whether the process waits without an end, as it should: the world may then be at rest."""
        return False

    def keep(self, opened, fd=None):
        """Return a new descriptor for something that is open."""
        if fd is None:
            fd = self._last_fd = self._last_fd + 1
        opened.holders += 1
        self.fds[fd] = opened
        return fd

    def close(self, fd):
        opened = self.fds.pop(fd)
        opened.holders -= 1
        if not opened.holders:
            opened.closed()

    def read_output(self, fd):
        """Return what a command has printed, with its own remedies and those that it has passed on."""
        text = (self.out if fd == 1 else self.err).text()
        relayed = (remedy for remedy in self.all_remedies if str(remedy) in text)
        return Advice(text, (*self.remedies[fd], *relayed))

    def read_input(self):
        """Return the standard input to its end, as text."""
        return b"".join(iter(lambda: self.fds[0].read(1 << 30), b"")).decode("utf-8", "replace")

    def execute(self, play, start_s=0.0):
        """Run ``play(process)`` as the main thread, after the time that the program takes to start."""
        self.streams = (io.TextIOWrapper(RawStream(self, 0, 0, closes=False)), TextOutput(self, 1), TextOutput(self, 2))
        Thread(self, lambda: self.end(self._exit_code(play, start_s)))

    def _exit_code(self, play, start_s):
        try:
            if start_s:
                self.world.sleep(start_s)
            result = play(self)
        except Exit as ending:
            if ending.message:
                write_output(f"{ending.message}\n", sys.stderr)
            return ending.code
        except SystemExit as ending:
            return ending.code or 0
        except KeyboardInterrupt:
            return -signal.SIGINT
        if isinstance(result, str):
            return write_output(result, sys.stdout)
        return result or 0

    def send_signal(self, number):
        handler = self.handlers.get(number)
        if number != signal.SIGKILL and self.on_signal:
            self.on_signal(self, number)
        elif number == signal.SIGKILL and self.on_kill:
            self.on_kill()
        elif callable(handler):
            self.threads[0].interrupt(lambda: handler(number, None))
        elif number == signal.SIGINT and handler != signal.SIG_IGN and self.threads:
            self.threads[0].interrupt(lambda: signal.default_int_handler(number, None))
        elif handler != signal.SIG_IGN and number != signal.SIGCONT:
            self.end(-number)

    def end(self, rc=-signal.SIGKILL):
        """End the process at once. Its children go on."""
        if not self.is_alive:
            return
        self.rc = rc
        del self.node.processes[self.pid]
        for fd in list(self.fds):
            self.close(fd)
        callbacks = self.on_end
        self.on_end = []
        for callback in callbacks:
            callback(self)

    def __getstate__(self):
        assert not (self.is_alive and self.threads), f"a world in which {self} runs cannot be stored"
        return {**self.__dict__, "threads": [], "handlers": {}, "streams": (), "parent": None}


class Thread:
    """A thread of a simulated process."""

    def __init__(self, process, function):
        self.process = process
        self.function = function
        # What it waits for: a predicate, or a time.
        self.is_ready = None
        self.until = 0.0
        self.is_done = False
        self.pending = []
        self.greenlet = greenlet.greenlet(self._run, parent=process.world.scheduler)
        process.threads.append(self)
        process.world.threads.append(self)

    def _run(self):
        try:
            if self.process.is_alive:
                self.function()
        except Killed:
            pass
        except (NotPlayed, AssertionError) as failure:
            self.process.world.fail(failure)
        except Exception:
            if self.process.is_alive:
                self.process.world.note_traceback(self.process, traceback.format_exc())
                self.process.end(1)
        finally:
            self.is_done = True

    def interrupt(self, handler):
        """Have the thread call a signal's handler as soon as it waits or makes a step."""
        self.pending.append(handler)

    def can_run(self, clock):
        is_due = self.until <= clock or self.pending or not self.process.is_alive
        return is_due or (self.is_ready is not None and self.is_ready())


def write_output(text, stream):
    """Write what a program prints, and return its exit code: it may go to a full file system."""
    try:
        stream.write(text)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        return 1
    return 0
