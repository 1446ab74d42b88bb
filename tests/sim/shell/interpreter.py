"""Run a parsed script. The commands of a pipeline run one after the other."""

from __future__ import annotations

import contextlib
import copy
import errno
import fnmatch
import io
import os

from tests.sim.shell import builtins, utilities
from tests.sim.shell.builtins import Leave
from tests.sim.shell.streams import Call, FileWriter, read_text
from tests.sim.shell.syntax import parse
from tests.sim.shell.words import Unset, expand_fields, expand_pattern, expand_text


class Shell:
    """One shell. ``system`` has ``which(name)``, and ``run(call, replaces=...)`` for the exit code of a program."""

    def __init__(self, system, call):
        self.system = system
        self.folder = call.folder
        self.umask = call.umask
        self.streams = {0: call.input, 1: call.output, 2: call.errors}
        self.variables = dict(call.env)
        self.exported = set(call.env)
        self.name = "sh"
        self.arguments = []
        self.functions = {}
        self.traps = {}
        self.options = set()
        self.signals = []
        self.status = 0
        self.substituted = 0
        self.is_tested = False
        self.is_subshell = False

    def run_arguments(self, arguments):
        """Run what ``sh`` is called with, and return the exit code."""
        if arguments[0] == "-c":
            script = arguments[1]
            self.name = (*arguments, "sh")[2]
            self.arguments = list(arguments[3:])
        else:
            self.name, *self.arguments = arguments
            script = read_text(os.path.join(self.folder, self.name))
        return self.run_to_exit(parse(script))

    def run_to_exit(self, command):
        try:
            self.run(command)
        except Leave as leave:
            self.status = leave.status
        except Unset as name:
            self.streams[2].write(f"{self.name}: {name}: parameter not set\n")
            self.status = 2
        status = self.status
        return self.run_to_exit(parse(f"{self.traps.pop('EXIT')}\nexit {status}")) if "EXIT" in self.traps else status

    def fork(self, streams):
        child = copy.copy(self)
        for name in ("variables", "exported", "functions", "options"):
            setattr(child, name, getattr(self, name).copy())
        child.streams = self.streams | streams
        child.traps = {}
        child.signals = []
        child.is_subshell = True
        return child

    def capture(self, command):
        """Return what a command prints."""
        output = io.StringIO()
        self.substituted = self.fork({1: output}).run_to_exit(command)
        return output.getvalue()

    def read_parameter(self, name):
        """Return the value of a parameter; None if it is not set."""
        if name.isdecimal():
            return dict(enumerate((self.name, *self.arguments))).get(int(name))
        if name in ("@", "*"):
            return " ".join(self.arguments)
        if name in ("$", "PPID"):
            return str(os.getpid() if name == "$" else os.getppid())
        return {"#": str(len(self.arguments)), "?": str(self.status)}.get(name) or self.variables.get(name)

    def make_call(self, argv, assigned=()):
        env = {name: value for name, value in self.variables.items() if name in self.exported} | dict(assigned)
        streams = (self.streams[number] for number in range(3))
        return Call(argv, *streams, env=env, folder=self.folder, umask=self.umask)

    # ---------------------------------------------------------------- commands

    def run(self, command):
        kind, *details = command
        self.status = getattr(self, f"run_{kind}")(*details)
        while self.signals:
            self.run(parse(self.traps[self.signals.pop(0)]))
        if self.status and kind in ("simple", "pipeline", "subshell") and "e" in self.options and not self.is_tested:
            raise Leave("exit", self.status)
        return self.status

    def test(self, command):
        """Tell whether a command succeeds; its failure does not end a script under ``set -e``."""
        before = self.is_tested
        self.is_tested = True
        try:
            return self.run(command) == 0
        finally:
            self.is_tested = before

    def run_list(self, *commands):
        return [0, *map(self.run, commands)][-1]

    def run_and_or(self, left, operator, right):
        return self.run(right) if self.test(left) == (operator == "&&") else self.status

    def run_not(self, command):
        return int(self.test(command))

    def run_pipeline(self, *commands):
        given = self.streams[0]
        for command in commands[:-1]:
            output = io.StringIO()
            self.fork({0: given, 1: output}).run_to_exit(command)
            given = io.StringIO(output.getvalue())
        return self.fork({0: given}).run_to_exit(commands[-1])

    def run_subshell(self, command):
        return self.fork({}).run_to_exit(command)

    def run_function(self, name, body):
        self.functions[name] = body
        return 0

    def run_if(self, condition, body, other):
        return self.run(body if self.test(condition) else other)

    def run_case(self, word, branches):
        text = expand_text(self, word)
        for patterns, body in branches:
            if any(fnmatch.fnmatchcase(text, expand_pattern(self, pattern)) for pattern in patterns):
                return self.run(body)
        return 0

    def run_while(self, wanted, condition, body):
        return self._loop(iter(lambda: self.test(condition) == wanted, False), body)

    def run_for(self, name, words, body):
        return self._loop((self.variables.update({name: value}) for value in expand_fields(self, words)), body)

    def _loop(self, rounds, body):
        status = 0
        for _ in rounds:
            try:
                status = self.run(body)
            except Leave as leave:
                if leave.kind not in ("break", "continue"):
                    raise
                status = 0
                if leave.kind == "break":
                    break
        return status

    def run_redirected(self, command, redirections):
        with self._redirected(redirections) as is_open:
            return self.run(command) if is_open else 2

    def run_simple(self, assignments, words, redirections):
        self.substituted = 0
        argv = expand_fields(self, words)
        if argv == ["exec"]:
            if not self._redirect(redirections):
                raise Leave("exit", 2)
            return 0
        assigned = {}
        for name, word in assignments:
            (assigned if argv else self.variables)[name] = expand_text(self, word)
        with self._redirected(redirections) as is_open:
            if not is_open:
                return 2
            try:
                return self.execute(self.make_call(argv, assigned)) if argv else self.substituted
            except OSError as error:
                # Its output has found no room.
                if error.errno != errno.ENOSPC:
                    raise
                return 1

    def execute(self, call, *, replaces=False):
        """Run a function, a builtin, a utility or a program, and return its exit code."""
        name = call.argv[0]
        if name in self.functions:
            return self._call_function(self.functions[name], call.argv[1:])
        if name in builtins.BUILTINS:
            return builtins.BUILTINS[name](self, call) or 0
        if name in utilities.UTILITIES:
            return utilities.run(call)
        if name == "sh":
            return Shell(self.system, call).run_arguments(call.argv[1:])
        return self.run_program(call, replaces=replaces)

    def run_program(self, call, *, replaces=False):
        if not self.system.which(call.argv[0]):
            call.errors.write(f"{self.name}: 1: {call.argv[0]}: not found\n")
            return 127
        return self.system.run(call, replaces=replaces and not self.is_subshell)

    def _call_function(self, body, arguments):
        before = self.arguments
        self.arguments = arguments
        try:
            return self.run(body)
        except Leave as leave:
            if leave.kind != "return":
                raise
            return leave.status
        finally:
            self.arguments = before

    # ------------------------------------------------------------ redirections

    @contextlib.contextmanager
    def _redirected(self, redirections):
        before = {number: self.streams.get(number) for number, _, _ in redirections}
        try:
            yield self._redirect(redirections)
        finally:
            self.streams.update(before)

    def _redirect(self, redirections):
        """Change the streams, and tell whether all files could be opened."""
        for number, operator, word in redirections:
            target = expand_text(self, word)
            path = os.path.join(self.folder, target)
            try:
                if operator.endswith("&"):
                    self.streams[number] = None if target == "-" else self.streams[int(target)]
                elif target == "/dev/null":
                    self.streams[number] = io.StringIO()
                elif operator == "<":
                    self.streams[number] = io.StringIO(read_text(path))
                else:
                    self.streams[number] = FileWriter(path, self.umask, appends=operator == ">>")
            except OSError as error:
                verb = "open" if operator == "<" else "create"
                self.streams[2].write(f"{self.name}: 1: cannot {verb} {target}: {error.strerror}\n")
                return False
        return True
