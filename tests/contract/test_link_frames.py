"""Frames that the kernel hands over from a link, in a network namespace of their own."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest

pytestmark = [
    pytest.mark.skipif(
        os.geteuid() != 0 or not shutil.which("ip") or not shutil.which("unshare"),
        reason="needs root, ip(8) and unshare(1) for a network namespace of its own",
    ),
    pytest.mark.system,
]

UP = 'ip link add here type veth peer name there && ip link set here up && ip link set there up && exec "$@"'

SEND = """
import socket, sys
from kvmha.tools.network.link_frames import RECEIVER, FrameCapture

guest = bytes.fromhex("525400000007")
capture = FrameCapture("here", guest, RECEIVER)
for link, number in (("here", 5000), ("there", 3)):
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as port:
        port.bind((link, 0))
        for _ in range(number):
            port.send(guest + bytes(6) + b"\\x08\\x00" + bytes(46))
print(capture.count())
"""


def test_what_the_node_sends_to_a_guest_does_not_hide_what_still_comes_for_it(checkout):
    argv = ("unshare", "--net", "sh", "-c", UP, "sh", sys.executable, "-c", SEND)
    done = subprocess.run(argv, cwd=checkout, capture_output=True, text=True, timeout=120, check=True)
    assert done.stdout == "3\n"
