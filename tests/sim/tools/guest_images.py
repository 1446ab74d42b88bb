"""The tools that prepare a new guest's system: xorriso, openssl, and libguestfs, which no simulated node has."""

from __future__ import annotations

import hashlib
import sys

from tests.sim.programs import Exit, NotPlayed, library, program

library("guestfs", None)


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
