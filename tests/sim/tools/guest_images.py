"""The tools that prepare a new guest's system: xorriso, openssl, and what kvmha has libguestfs do in a clone."""

from __future__ import annotations

import hashlib
import sys

from kvmha.tools.guest_images import system_identity
from kvmha.tools.guest_images.guest_cloud_init import CloudInit
from tests.sim.programs import Exit, NotPlayed, library, program, replace


class Binding:
    """libguestfs is installed, but a simulated disk has no file system."""

    @staticmethod
    def GuestFS(**_options):
        raise NotPlayed("libguestfs")


def renew_identity(_host, _sockets, _name, *, has_seed):
    """Find a Linux with cloud-init, which has not had a seed before."""
    return system_identity.System(cloud_init=CloudInit(is_installed=True), takes_seed=has_seed)


library("guestfs", Binding)
replace(system_identity, "renew", renew_identity)


@program("xorriso")
def xorriso(process):
    """Write the files one after the other: no guest reads them."""
    files = process.node.files
    argv = process.argv
    try:
        content = b"".join(files.read(word.partition("=")[2]) for word in argv[argv.index("-graft-points") + 1 :])
        files.get(argv[argv.index("-o") + 1]).content = content
    except OSError as error:
        raise Exit(5, f"xorriso : FAILURE : {error}") from None


@program("openssl")
def openssl(process):
    """Print a hash in the form of /etc/shadow: no guest checks it."""
    if process.argv[1:] != ("passwd", "-6", "-stdin"):
        raise NotPlayed(" ".join(process.argv))
    salt = process.world.draw(process, 8).hex()
    return f"$6${salt}${hashlib.sha512((salt + sys.stdin.read()).encode()).hexdigest()[:86]}\n"
