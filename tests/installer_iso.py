"""An installer of two sectors: it writes a system of one sector to the first disk, and restarts or powers off."""

from __future__ import annotations

WRITE = "31c0 8ec0 bb00{address:02x} b80103 b9{sector:02x}00 ba8000 cd13"
"""The BIOS writes the 512 bytes at that address to a sector of the first disk."""

RESTART = "b0fe e664"
POWER_OFF = "ba0406 b80020 ef"
STAND_STILL = "f4 ebfd"

SYSTEM = bytes.fromhex(WRITE.format(address=0x7C, sector=2) + STAND_STILL).ljust(510, b"\0") + b"\x55\xaa"
"""When it boots, it writes itself to the second sector too."""


def make_boot_image(ending=RESTART):
    """Return the file that ``xorriso_argv`` needs as boot.img in its folder."""
    code = bytes.fromhex(WRITE.format(address=0x7E, sector=1) + ending + STAND_STILL)
    return (code.ljust(512, b"\0") + SYSTEM).ljust(2048, b"\0")


def xorriso_argv(folder, iso):
    options = ("-quiet", "-b", "boot.img", "-no-emul-boot", "-boot-load-size", "4")
    return ("xorriso", "-as", "mkisofs", *options, "-o", str(iso), str(folder))
