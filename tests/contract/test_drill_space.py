"""What a drill takes of a disk is given back with the process that took it, whatever ends that: a power cut, too."""

from __future__ import annotations

import os

import pytest

from kvmha.features.drill.faults import load, storage
from kvmha.host import Host

HOST = Host()

pytestmark = [
    pytest.mark.skipif(
        os.geteuid() != 0 or HOST.which("unshare") is None,
        reason="needs root and unshare(1) for a file system of its own",
    ),
    pytest.mark.system,
]

MOUNTED = """\
free() { df --output=avail --block-size=1M "$1" | tail -1; }
mount -t tmpfs -o size=32m tmpfs "$1" && cd /
"""


def told(tmp_path, script, *words):
    """Return the words that a script prints, with a small file system of its own at its first argument."""
    argv = ("unshare", "--mount", "--pid", "--fork", "--mount-proc", "sh", "-ec", MOUNTED + script, "sh")
    done = HOST.run(*argv, str(tmp_path), *words, timeout=60.0, ok=None)
    assert done.rc == 0, done.err
    return done.out.split()


def test_a_full_file_system_is_empty_when_its_process_is_gone(tmp_path):
    script = 'sh -c "$2" fill "$1/fill" "$1" 50; free "$1"; ls -A "$1"; kill -9 -1 || true; sleep 0.5; free "$1"'
    assert told(tmp_path, script, storage.FILL) == ["0", "32"]


def test_what_is_written_again_and_again_has_no_name_either(tmp_path):
    script = """\
sh -c "$2" write "$1/io" 8 &
until [ "$(free "$1")" -lt 32 ]; do sleep 0.05; done
ls -A "$1"; kill -9 -1 || true; sleep 0.5; free "$1"
"""
    assert told(tmp_path, script, load.WRITE) == ["32"]
