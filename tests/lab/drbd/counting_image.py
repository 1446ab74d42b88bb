"""A disk image of one sector of code, whose guest counts on its disk, and goes on from there after each boot."""

from __future__ import annotations

import struct

from kvmha.record import Record
from tests.lab.new_hosts import WRITE_IMAGE
from tests.lab.test_guest_create import POWER_OFF_ONCE

CLEAR_SEGMENTS = bytes.fromhex("31c0 8ed8 8ec0")
STAND_STILL = bytes.fromhex("f4 ebfd")

COUNT = bytes.fromhex(
    "fa c7062000007d 8c1e2200 c706c001307d 8c1ec201"  # The PIT's interrupt goes to SLEEP, the APIC's to WAKE.
    "6766c7052003e0fe70000200 6766c7058003e0fe0065cd1d"  # The APIC's timer ticks twice a second.
    "ba0206 b80001 ef"  # Enable the power button.
    "66bb00001000 67c60301 6681c300100000 663b1e507d 72ee"  # Write to each page from 1 MiB to the limit at 7d50h.
    "bb007e be407d b280 b442 cd13 72fe"  # Read the second sector to 7e00h.
    "ff07 8b4704 894702"  # Its first word counts the boots; the second keeps what this boot has found in the third.
    "ff4704 8b4704 40 e81a00"  # Add one to the third, and write a copy so many sectors further: a record.
    "b80100 e81400 fb f4 fa"  # Write the second sector, and sleep.
    "ba0006 ed f6c401 74e4"  # Repeat until the power button is pressed.
    "ba0406 b80020 ef f4"  # Power off.
    "894408 b280 b80043 cd13 7301 f4 c3"  # The subroutine that writes. After an error, it never returns.
)
"""For QEMU's emulator, which does not check the limits of segments."""

SLEEP = bytes.fromhex(
    "50 b0ff e621 b020 e620 fb f4 fa"  # Wait for the APIC's next tick.
    "b0fe e621 b00c e620 e420 b020 e620"  # Drop what the PIT has sent meanwhile, or it would never do more than sleep.
    "b030 e643 b000 e640 e640 58 cf"  # Have the PIT fire once more, in 55 ms.
)
"""The BIOS polls while a write waits. Without this, a guest on a suspended disk would take its node's processor."""

WAKE = bytes.fromhex("6766c705b000e0fe00000000 cf")

DISK_PACKET = struct.pack("<HHIQ", 16, 1, 0x7E00, 1)
"""For INT 13h: one sector, its place in memory, and its number."""

READ_RECORDS = """\
import mmap, os, struct, sys
def read(path, sectors):
    data = mmap.mmap(-1, (sectors // 8 + 1) * 4096)
    os.preadv(os.open(path, os.O_RDONLY | os.O_DIRECT), [data], 0)
    return list(struct.iter_unpack("<H2xH506x", data))[1:sectors]
for path in sys.argv[1:]:
    ((_, count),) = read(path, 2)
    records = enumerate(read(path, count + 2)[1:], 1)
    print(*(boot if number == expected else 0 for expected, (boot, number) in records))
"""

READ = 'dd if="$0" bs=4096 count=1 iflag=direct | od --address-radix=n --skip-bytes=512 --read-bytes=6 --format=u2'


class Count(Record):
    """What a guest has written last. ``boots`` is without the first one, at which it only powers off."""

    boots: int
    at_boot: int
    now: int


def make_sector(*, has_first_boot, used_mib):
    """Return the boot sector of a guest that fills so much of its memory."""
    start = POWER_OFF_ONCE.removesuffix(STAND_STILL) if has_first_boot else CLEAR_SEGMENTS
    sector = start + COUNT
    limit = struct.pack("<I", used_mib << 20)
    for offset, part in {0x100: SLEEP, 0x130: WAKE, 0x140: DISK_PACKET, 0x150: limit, 0x1FE: b"\x55\xaa"}.items():
        sector = sector.ljust(offset, b"\0") + part
    return sector


def write_image(lab, node, *, has_first_boot, used_mib=0):
    """Put the image on a node, in the place of the cloud image of getting started."""
    sector = make_sector(has_first_boot=has_first_boot, used_mib=used_mib)
    lab.run(node, "python3", "-c", WRITE_IMAGE, given=f"{sector.hex()}\n", timeout=120)


def read_records(lab, node, volumes):
    """Return for each volume its acknowledged records: the boot that has written each one, or 0 if it is missing."""
    lines = lab.observe(node, "python3", "-IS", "-c", READ_RECORDS, *volumes, timeout=120).out.splitlines()
    return [tuple(map(int, line.split())) for line in lines]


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
