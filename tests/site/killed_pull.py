"""kvmha in a process that is killed before its Nth step, or the first one with a name: python -m ... STEP WORDS."""

from __future__ import annotations

import functools
import os
import signal
import sys

from kvmha.cli.main import main
from kvmha.features.site.machine_standby import MachineStandby
from kvmha.host import Host
from kvmha.tools.qemu.qemu_nbd import OpenImage
from kvmha.tools.restic import Restic

STEPS = {
    Restic: ("copy_snapshot", "add_note", "compare"),
    MachineStandby: ("change_state", "make_disk", "grow_disk", "delete_disk"),
    OpenImage: ("write_if_other", "write_zeros", "close"),
}


def run(fatal, words):
    count = 0

    def step(self, method, *args, **how):
        nonlocal count
        count += 1
        if fatal in (str(count), method.__name__):
            print(method.__name__, file=sys.stderr, flush=True)
            os.kill(os.getpid(), signal.SIGKILL)
        return method(self, *args, **how)

    for kind, names in STEPS.items():
        for name in names:
            setattr(kind, name, functools.partialmethod(step, getattr(kind, name)))
    return main(words, Host())


if __name__ == "__main__":
    sys.exit(run(sys.argv[1], sys.argv[2:]))
