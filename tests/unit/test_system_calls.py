"""A Python without pidfd_open and memfd_create runs commands and ends processes all the same."""

from __future__ import annotations

import subprocess
import sys

PROGRAM = """\
import _signal, posix
for module, name in ((posix, "pidfd_open"), (posix, "memfd_create"), (_signal, "pidfd_send_signal")):
    vars(module).pop(name, None)
from kvmha.host import Host
host = Host()
pid = host.start("sleep", "60", log="/dev/null")
print(host.run("cat", given="text", timeout=60).out, host.kill(pid, 9, still=lambda: True, wait=60))
print(host.hold(2**22 + 1))
"""


def test_the_system_calls_are_made_by_another_way(checkout):
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=checkout, capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("text True\n-1\n", "")
