"""The registers of a traced process, set as User Mode Linux 6.1 does it: as many of them as it knows."""

from __future__ import annotations

import os
import sys

import pytest

from kvmha.host import Host
from kvmha.lab import xstate

pytestmark = pytest.mark.system

TRACER = """\
import ctypes, os, signal
libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]
class Part(ctypes.Structure):
    _fields_ = [("base", ctypes.c_void_p), ("length", ctypes.c_ulong)]
pid = os.fork()
if not pid:
    libc.ptrace(0, 0, None, None)
    os.kill(os.getpid(), signal.SIGSTOP)
    os._exit(7)
os.waitpid(pid, 0)
state = ctypes.create_string_buffer(2696)
part = Part(ctypes.addressof(state), len(state))
assert libc.ptrace(0x4204, pid, 0x202, ctypes.byref(part)) == 0
part.length = len(state)
print(libc.ptrace(0x4205, pid, 0x202, ctypes.byref(part)), ctypes.get_errno())
libc.ptrace(7, pid, None, None)
print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"""


def test_a_state_of_known_registers_is_taken_though_the_processor_has_more(tmp_path):
    host = Host()
    if not xstate.is_needed(host):
        pytest.skip(f"this machine's processor has no {xstate.WIDE_REGISTERS}")
    if reason := xstate.compiler_error(host):
        pytest.skip(reason)
    argv = (sys.executable, "-IS", "-c", TRACER)
    assert host.run(*argv, timeout=30).out.split() == ["-1", "14", "7"], "Linux takes it now: the library can go"
    library = str(tmp_path / "xstate.so")
    xstate.build_library(host, library)
    made = os.stat(library).st_mtime_ns
    assert host.run(*argv, timeout=30, env={"LD_PRELOAD": library}).out.split() == ["0", "0", "7"]
    xstate.build_library(host, library)
    assert os.stat(library).st_mtime_ns == made, "it is made once"
