"""Run kvmha in a node, and interrupt it after each step that changes something, until it comes to its end."""

from __future__ import annotations

import contextlib
import json
import subprocess

# A step is a change by the command's own node, told apart from others by its words. It is printed if it is new, and
# the command stands still until it reads a line. The end of its input kills it.
RUNNER = """\
import json, os, re, sys, threading
from kvmha.cli.main import main
from kvmha.host import Host
from kvmha.tools.libvirt.disk_changes import DiskChanges
CHANGES = re.compile("--patch|config-to-test|lv(create|extend|remove)|create-md|adjust|current-uuid|resize| down "
                     "|convert|lkbd")
seen, turn = set(json.loads(sys.argv[1])), threading.Lock()
def stand_still(step):
    with turn:
        if step not in seen:
            seen.add(step)
            print("STEP", step, flush=True)
            if not sys.stdin.readline():
                os.kill(os.getpid(), 9)
def run_and_wait(self, *argv, given="", run=Host.run, **options):
    done = run(self, *argv, given=given, **options)
    words = " ".join(argv)
    if argv[0] != "ssh" and CHANGES.search(words):
        paths = re.findall(r'<change operation="(\\w+)" path="([^"]*)"', given)
        states = re.findall(r"(?:state|work)(?:&quot;|.):(?:&quot;|.)(\\w+)|(work_size)", given)
        step = " ".join((*words.split(), str(sorted(set(paths))), *sorted(set(map("".join, states)))))
        stand_still(re.sub(r"=[0-9a-f]{12}|[\\w-]*-[sv]d[a-z](-[0-9]+)?|[0-9]+|pools/(fast|other)", "", step))
    return done
def watch(name, call):
    def call_and_wait(*args):
        answer = call(*args)
        stand_still(name)
        return answer
    setattr(DiskChanges, name, call_and_wait)
for name in ("attach", "request_detach", "resize", "start_copy", "pause_for_switch", "pivot"):
    watch(name, getattr(DiskChanges, name))
Host.run = run_and_wait
sys.exit(main(sys.argv[2:]))
"""

MOST_RUNS = 40


class SteppedCommand:
    """One run of a command. ``seen`` has the steps after which it does not stand still, and gets the others."""

    def __init__(self, pair, node, words, seen):
        self.seen = seen
        self.lines = []
        argv = ("timeout", "1500", "/usr/bin/python3", "-c", RUNNER, json.dumps(sorted(seen)), *words)
        self.process = subprocess.Popen(
            pair.lab.enter_argv(node, *argv), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            text=True, env={"HOME": "/root", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
        )  # fmt: skip

    @property
    def output(self):
        return "".join(self.lines)

    def wait_for_step(self):
        """Return the step after which the command stands still; nothing if it has ended."""
        for line in self.process.stdout:
            if line.startswith("STEP "):
                self.seen.add(step := line[len("STEP ") :].strip())
                return step
            self.lines.append(line)
        self.process.wait()
        assert "Traceback" not in self.output, self.output
        return ""

    def go_on(self):
        print(file=self.process.stdin, flush=True)

    def close(self):
        """Let go of a command whose node may be dead."""
        self.process.kill()
        with contextlib.suppress(BrokenPipeError), self.process:
            pass


def run_with_kills(pair, node, *words, seen, is_done=lambda: False):
    """Run a command until it is not killed, and return how often it was. The steps in ``seen`` are passed.

    ``is_done`` is for a command that would begin again after its last step.
    """
    for count in range(MOST_RUNS):
        with contextlib.closing(SteppedCommand(pair, node, words, seen)) as command:
            if not command.wait_for_step():
                assert command.process.returncode == 0, command.output
                return count
            command.process.communicate()
        if is_done():
            return count + 1
    raise AssertionError(f"{words}: does not come to its end")
