"""Parts of a host that hang, or are slow, while the host lives: a process, QEMU's main loop, the disk of /var."""

from __future__ import annotations

from tests.sim.tools import qemu

SLOW_VAR_S = 25.0


def stick_process(process):
    """Have each read of a process's arguments wait, as on a dead file server. A signal still ends it."""
    process.world.note(f"{process} is stuck")
    process.is_stuck = True
    process.world.changed()


def add_stuck_process(node, program="/usr/bin/rsync"):
    """Return a new process that is stuck, and has nothing to do with the cluster."""
    process = node.add_process([program])
    stick_process(process)
    return process


def hang_main_loop(guest):
    """Have the main loop of a QEMU wait for a pipe, until a signal comes. Its system stands still."""
    guest.world.note(f"{guest.name}: its QEMU hangs")
    guest.has_hung_loop = True
    guest.world.note_fault("guest", guest.name)
    guest.process.proc_files["wchan"] = "wait_for_partner"
    guest.world.changed()


def slow_down_var(node, seconds=SLOW_VAR_S):
    """Have each change that kvmha makes to a file in /var take so long."""
    node.world.note(f"{node.name}: /var is slow")
    node.var_delay_s = seconds


def end_all(world):
    """End all of these faults."""
    for node in world.nodes.values():
        node.var_delay_s = 0.0
        for process in node.processes.values():
            if process.is_stuck:
                process.is_stuck = False
                world.changed()
        for guest in qemu.running(node):
            if guest.has_hung_loop:
                guest.has_hung_loop = False
                del guest.process.proc_files["wchan"]
                world.changed()
