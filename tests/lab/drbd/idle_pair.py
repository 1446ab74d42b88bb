"""The pair while its guest only holds the disk, for a writer in the node: such a guest is there in a moment."""

from __future__ import annotations

import re

from kvmha.lab.guest import CONFIG_FOLDER, FOLDER
from tests.lab.drbd.pair import GUEST, Pair

DEFINITION = f"{CONFIG_FOLDER}/{GUEST}.xml"
KEPT = f"{FOLDER}/{GUEST}.xml"
"""The definition with Linux, while the guest is idle."""

KERNEL = f"{FOLDER}/idle"

CODE = bytes.fromhex(
    "ba0206 b80001 ef"  # Enable the power button, in ACPI's registers at port 600h.
    "fb f4 ba0006 ed f6c401 74f5"  # Sleep from one tick of the timer to the next, until it is pressed,
    "ba0406 b80020 ef ebec"  # and switch off.
)
"""For real mode, as a kernel of Linux's oldest boot protocol, which QEMU starts at its second sector."""

MAKE_IDLE = f"""\
set -e
python3 -IS -c "open('{KERNEL}', 'wb').write((bytes(512) + bytes.fromhex('{CODE.hex()}')).ljust(16384, bytes(1)))"
cp {DEFINITION} {KEPT}
cat > {DEFINITION}
sync
"""


class IdlePair(Pair):
    """A pair whose guest is to run at all times."""

    def is_well(self):
        return super().is_well() and bool(self.places(GUEST))


def is_idle(pair):
    return KERNEL in pair.run(pair.nodes[0], "cat", DEFINITION).out


def make_idle(pair):
    """Give the guest the kernel that does nothing. A change stops it."""
    if is_idle(pair):
        return
    pair.guest("Stopped")
    with_linux = pair.run(pair.nodes[0], "cat", DEFINITION).out
    idle = re.sub("<kernel>.*</cmdline>", f"<kernel>{KERNEL}</kernel>", with_linux, flags=re.DOTALL)
    for node in pair.members:
        pair.run(node, "sh", "-c", MAKE_IDLE, given=idle)


def give_linux(pair):
    """Give the guest its Linux back. A change stops it."""
    if not is_idle(pair):
        return
    pair.guest("Stopped")
    for node in pair.members:
        pair.run(node, "sh", "-c", f"cat {KEPT} > {DEFINITION} && sync")
