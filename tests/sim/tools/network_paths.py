"""What a migration asks about the path to another node: its address, whether it answers, and what is left on it."""

from __future__ import annotations

from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools import qemu


@program("getent")
def getent(process):
    if process.argv[1] != "ahosts":
        raise NotPlayed(" ".join(process.argv))
    if process.argv[2].startswith("10.77.9."):
        # A fence device.
        return f"{process.argv[2]:15} STREAM {process.argv[2]}\n"
    node = process.world.find_node(process.argv[2])
    if node is None or not node.addresses:
        raise Exit(2)
    address = node.second_link[0] if process.argv[2] in node.second_link else node.addresses[0]
    return f"{address:15} STREAM {process.argv[2]}\n"


@program("ping")
def ping(process):
    """Packets of any size come through."""
    world = process.world
    node = process.world.find_node(process.argv[-1])
    if node is None or not world.can_reach(process.node, node, node.path_by(process.argv[-1], "ssh")):
        world.sleep(1.3)
        raise Exit(1)
    return "rtt min/avg/max/mdev = 0.200/0.200/0.200/0.000 ms\n"


@program("ss")
def ss(process):
    """List the connections over which copies of guests get their memory.

    No other is left: what a dead process has sent over a cut link is lost here, and does not arrive late.
    """
    if "fin-wait-1" in process.argv:
        return ""
    if "established" not in process.argv:
        raise NotPlayed(" ".join(process.argv))
    copies = [each for each in qemu.running(process.node) if each.job and each.job.operation == "migration in"]
    return "".join(format_stream(each.process.pid, each.job.migration.silence_s) for each in copies)


def format_stream(pid, silence_s):
    """Return the line of a connection, of whose columns only the process and one clock are true."""
    clock = f" lastrcv:{round(silence_s * 1000)}" if silence_s else ""
    return f'0 0 0.0.0.0:49152 0.0.0.0:55754 users:(("qemu-system-x86",pid={pid},fd=13)){clock} minrtt:0.037\n'
