"""Record format 1 or 2, whose releases had no simulation: their commands run in that of format 3, beside its agents.

In the checkout that record.py names for format 3, run: python -m tests.sim.formats.record_early FORMAT FOLDER RELEASE
RELEASE is a checkout of d10af15 or 064374f5 within that one. Its package gets another name, and the host of format 3.
With FORMAT 3 and 064374f5 it makes the pair, which record.py then has to convert in 57d848e8.
The backups of format 2 are not played; backups/old_repository.py has made real ones.
"""

from __future__ import annotations

import importlib
import re
import shutil
import sys
from pathlib import Path

from kvmha.host import Host
from tests.sim import clusters, invariants, programs
from tests.sim.files import File
from tests.sim.formats import record
from tests.sim.tools import images
from tests.sim.tools.cib import FOLDER as CIB_FOLDER
from tests.sim.world import World

HOST_METHODS = {"bounded": "call_with_timeout", "together": "call_in_parallel", "names": "list_names"}

GUESTS = """\
guests:
  - {name: db1, config: /etc/kvmha/guests/db1.xml, memory: 1024, prefers: n2}
  - name: web1
    config: /etc/kvmha/guests/web1.xml
    memory: 1024
    prefers: n1
    service: {probe: "http://10.77.0.51/health"}
"""

BACKUP = f"backup: {{repository: {clusters.SHARED}/repository, password_file: /etc/kvmha/backup.key}}\n"


def install(release):
    """Have the program kvmha be that of a release."""
    package = shutil.copytree(release / "kvmha", release / "earlier", dirs_exist_ok=True)
    for path in package.rglob("*.py"):
        path.write_text(re.sub(r"""(from |import |["'])kvmha(?=\.[a-z_{]| import)""", r"\1earlier", path.read_text()))
    (package / "host.py").write_text("import sys, kvmha.host\nsys.modules[__name__] = kvmha.host\n")
    for old, new in HOST_METHODS.items():
        setattr(Host, old, lambda host, *words, new=new, **more: getattr(host, new)(*words, **more))
    sys.path.append(str(release))
    main = importlib.import_module("earlier.cli.main").main
    programs.load()
    programs.PROGRAMS["kvmha"] = lambda process: main(list(process.argv[1:]), process.node.host)
    programs.PROGRAMS[record.PROBE] = lambda _process: 0
    return main


def define(world, name):
    path = f"{clusters.SHARED}/{name}-vda.qcow2"
    images.create(world.nodes["n1"], path, "qcow2", 16 << 20)
    disk = clusters.DISK.format(image_format="qcow2", path=path, target="vda")
    return clusters.DOMAIN.format(name=name, uuid=record.make_uuid(name), disks=disk)


def use_cluster(number, release):
    main = install(release)
    world = World()
    text = f"cluster: demo\n{clusters.add_hosts(world, ['n1', 'n2'])}{GUESTS}{BACKUP * (number > 1)}"
    clusters.share_folder(world, list(world.nodes))
    (release / "cluster.yaml").write_text(text)
    assert main(["cluster", "render", str(release / "cluster.yaml"), "--out", str(release / "out")]) == 0
    rendered = {"/etc/corosync/corosync.conf": "corosync.conf", f"{CIB_FOLDER}/cib.xml": "cib.xml"}
    files = {path: (release / "out" / name).read_text() for path, name in rendered.items()}
    files |= {f"/etc/kvmha/guests/{name}.xml": define(world, name) for name in ("db1", "web1")}
    files |= {"/root/cluster.yaml": text, "/etc/corosync/authkey": "demo" * 32, "/etc/kvmha/backup.key": "secret\n"}
    for node in world.nodes.values():
        for path, content in files.items():
            node.files.put(path, content)
        node.files.put(record.PROBE, File((release / "out/probes/web1").read_text()), 0o755)
        node.power_on()
    invariants.watch(world)
    world.settle()
    record.run(world, "n1", "cluster apply /root/cluster.yaml")
    record.run(world, "n1", "fence prove")
    if number > 1:
        world.nodes["n1"].files.put("/root/mail.xml", define(world, "mail"))
        record.run(world, "n1", "guest add /root/mail.xml")
    record.run(world, "n1", "migrate web1 n2")
    return world


def use_pair(release):
    """Return the pair of format 3, where format 2 has made a snapshot too."""
    world = record.use_pair(3)
    own = programs.PROGRAMS["kvmha"]
    install(release)
    # In this simulation it makes one on n1 alone.
    world.kvmha("n1", "snapshot create web1", rc=1)
    programs.PROGRAMS["kvmha"] = own
    return world


if __name__ == "__main__":
    number = int(sys.argv[1])
    folder, checkout = map(Path, sys.argv[2:])
    if number == 3:
        record.keep(use_pair(checkout), number, "pair", folder)
    else:
        record.keep(use_cluster(number, checkout), number, "cluster", folder)
