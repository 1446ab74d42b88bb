"""What the monitor asks outside of libvirt: the services of guests, and whether a storage can be read and written."""

from __future__ import annotations

import errno
import os

from kvmha.tools.network import service_probe
from tests.sim.files import Folder, error
from tests.sim.programs import Exit, NotPlayed, program, replace, script
from tests.sim.system_calls import current
from tests.sim.tools import fencing_levels, links, qemu

BOOT_S = 60.0

ARP_S = 3.0
"""For how long the kernel asks for an address that nobody has."""


class Services:
    """The services of guests; a part of the world. One answers when its guest has booted, and executes."""

    def __init__(self, world):
        # The names of guests by their addresses.
        self.world = world
        self.guests = {}
        # By name, the guest without which a service answers 503, and until when it refuses; the QEMUs in which it has
        # ended.
        self.needs = {}
        self.down_until = {}
        self.dead = set()
        self.read_errors = {}
        """By node, what its own read of any disk meets, whatever the volume does; 0 for success."""

    def find_qemu(self, name):
        found = (each for node in self.world.nodes.values() if node.is_up for each in qemu.running(node))
        return next((each for each in found if each.name == name and each.is_executing and each.is_live), None)

    def is_listening(self, name):
        guest = self.find_qemu(name)
        if guest is None or guest.is_hung or guest in self.dead:
            return False
        return self.world.clock >= max(guest.booted_at + BOOT_S, self.down_until.get(name, 0.0))


def _probe(service, address, timeout):
    if fencing_levels.has_device_at(current.process.world, address):
        raise error(errno.ECONNREFUSED, None)
    services = current.process.world.part(Services)
    name = services.guests.get(address)
    guest = services.find_qemu(name)
    if guest is None or not links.is_plugged(guest):
        services.world.sleep(min(timeout, ARP_S))
        raise error(errno.EHOSTUNREACH, None) if timeout > ARP_S else TimeoutError("timed out")
    if not services.world.wait_until(lambda: not guest.is_held, timeout):
        raise TimeoutError("timed out")
    if not services.is_listening(name):
        raise error(errno.ECONNREFUSED, None)
    is_whole = service.scheme == "tcp" or name not in services.needs or services.is_listening(services.needs[name])
    return None if is_whole else service_probe.http_error(b"HTTP/1.0 503 Service Unavailable\r\n")


replace(service_probe, "_probe", _probe)


@script(r'^dd if=/dev/urandom of="\$0" bs=1M count=1 ')
def try_write(process, path):
    folder = process.node.files.find(os.path.dirname(path))
    if folder is None:
        raise Exit(0, f"dd: failed to open '{path}': {os.strerror(errno.ENOENT)}")
    number = folder.volume.refusal
    raise Exit(0, f"dd: error writing '{path}': {os.strerror(number)}" if number else "")


@program("dd")
def read_first_block(process):
    words = dict(word.split("=", 1) for word in process.argv[1:])
    if (words.get("of"), words.get("count")) != ("/dev/null", "1"):
        raise NotPlayed(process.argv)
    entry = process.node.files.find(words["if"])
    number = errno.ENOENT if entry is None else errno.EIO if entry.volume.refusal == errno.EIO else 0
    number = process.world.part(Services).read_errors.get(process.node.name, number)
    if number:
        raise Exit(1, f"dd: failed to open '{words['if']}': {os.strerror(number)}")
    if isinstance(entry, Folder):
        raise Exit(1, f"dd: error reading '{words['if']}': {os.strerror(errno.EISDIR)}")
