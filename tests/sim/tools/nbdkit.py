"""nbdkit, as it shows the files of a mounted backup as one disk. It reads all of them when it starts."""

from __future__ import annotations

import os
import re

from kvmha.tools.nbd import nbdkit
from tests.sim.disk import Disk
from tests.sim.programs import Exit, NotPlayed, program, script
from tests.sim.tools import images, nbd


@program("nbdkit")
def other_plugin(process):
    raise NotPlayed(" ".join(process.argv))


def _find_file(process, path):
    for folder, root in getattr(process, "own_mounts", {}).items():
        if path.startswith(f"{folder}/"):
            for name in path.removeprefix(f"{folder}/").split("/"):
                root = root and root.get(name)
            return root
    return process.node.files.find(path)


@script(f"^{re.escape(nbdkit.START)}$")
def serve_files(process, _name, folder, path):
    paths = [os.path.join(folder, each) for each in process.read_input().split()]
    process.argv, disk = ("nbdkit", "--foreground", "--unix", path), Disk(0)
    for each in paths:
        file = _find_file(process, each)
        if file is None:
            raise Exit(1, f"nbdkit: error: realpath: {each}: No such file or directory")
        content = file.content
        records = images.split_records(content) if isinstance(content, bytes) else content.records
        disk.records |= {disk.size + at: record for at, record in records.items()}
        disk.size += file.size
    socket = nbd.Socket(process)
    socket.exports[""] = (nbd.make_scratch(process, disk), {})
    process.node.files.add(path, socket)
    process.world.wait_until(None)
