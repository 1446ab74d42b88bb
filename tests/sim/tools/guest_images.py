"""The tools that prepare a new guest's system: xorriso, and libguestfs, which no simulated node has."""

from __future__ import annotations

from tests.sim.programs import Exit, library, program

library("guestfs", None)


@program("xorriso")
def xorriso(process):
    """Write the files one after the other: no guest reads them."""
    files, argv = process.node.files, process.argv
    try:
        content = b"".join(files.read(word.partition("=")[2]) for word in argv[argv.index("-graft-points") + 1 :])
        files.get(argv[argv.index("-o") + 1]).content = content
    except OSError as error:
        raise Exit(5, f"xorriso : FAILURE : {error}") from None
