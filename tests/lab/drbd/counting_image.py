"""A disk image of one sector of code, whose guest counts on its disk, and goes on from there after each boot."""

from __future__ import annotations

from kvmha.record import Record
from tests.lab.new_hosts import WRITE_IMAGE
from tests.lab.test_guest_create import POWER_OFF_ONCE

CLEAR_SEGMENTS = bytes.fromhex("31c0 8ed8 8ec0")
STAND_STILL = bytes.fromhex("f4 ebfd")

COUNT = bytes.fromhex(
    "bb007e b90200 ba8000 b80102 cd13"  # Read the second sector to 7e00h.
    "ff07 8b4704 894702"  # Its first word counts the boots; the second keeps what this boot has found in the third.
    "ff4704 b90200 b80103 cd13"  # Add one to the third, and write the sector.
    "72fe"  # After an error, never write again.
    "fb b90900 f4 e2fd ebea"  # Wait for nine ticks of the timer, half a second, and repeat.
)

READ = 'dd if="$0" bs=4096 count=1 iflag=direct | od --address-radix=n --skip-bytes=512 --read-bytes=6 --format=u2'


class Count(Record):
    """What a guest has written last. ``boots`` is without the first one, at which it only powers off."""

    boots: int
    at_boot: int
    now: int


def write_image(lab, node, *, has_first_boot):
    """Put the image on a node, in the place of the cloud image of getting started."""
    start = POWER_OFF_ONCE.removesuffix(STAND_STILL) if has_first_boot else CLEAR_SEGMENTS
    sector = (start + COUNT).ljust(510, b"\0") + b"\x55\xaa"
    lab.run(node, "python3", "-c", WRITE_IMAGE, given=f"{sector.hex()}\n", timeout=120)


def read_count(pair, node, guest):
    """Return a guest's count from the volume below a node's replica, which answers while DRBD's I/O is suspended."""
    words = pair.lab.observe(node, "sh", "-c", READ, f"/dev/vg0/{guest}-vda", timeout=120).out.split()
    boots, at_boot, now = map(int, words)
    return Count(boots=boots, at_boot=at_boot, now=now)


def wait_for_writes(pair, node, guest):
    """Wait until a node's replica has two more writes, so that one was acknowledged, and return the count."""
    before = read_count(pair, node, guest)
    pair.wait(f"{guest} writes to {node}", lambda: read_count(pair, node, guest).now >= before.now + 2)
    return read_count(pair, node, guest)
