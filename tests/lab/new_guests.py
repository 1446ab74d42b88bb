"""A folder as a pool for the guests new1 to new3, and commands that are killed while they make one."""

from __future__ import annotations

import contextlib
import itertools

import pytest

from kvmha.store import blocks
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import pool_disks
from tests.lab.shared_folder import gluster_folder, share

FOLDER = "/srv/new-pool"
DESCRIPTION = "/etc/kvmha/cluster.yaml"

QUICK = "options.force_stop=true"
"""These guests do not hear their power button."""

KILLED = """\
import os, sys
from kvmha.cli.main import main
from kvmha.host import Host

class Dying(Host):
    left = int(sys.argv[1])

    def run(self, *argv, **how):
        done = super().run(*argv, **how)
        self.left -= "--patch" in argv or ("qemu-img" in argv and ("create" in argv or "convert" in argv))
        return done if self.left else os._exit(137)

sys.exit(main(sys.argv[2:], Dying()))
"""

FORGET_DISKS = ("cibadmin", "--delete", "--xml-text", f'<cluster_property_set id="{blocks.DISKS.place}"/>')


@pytest.fixture
def pool(cluster, tmp_path, request):
    """The folder of the pool nas, as this machine sees it; with the parameter gluster, guests can migrate."""
    text = cluster.run("n1", "cat", "/root/kvmha-cluster/cluster.yaml").out
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(gluster_folder(tmp_path)) if hasattr(request, "param") else tmp_path
        for node in cluster.nodes:
            share(folder, cluster.lab.leader(node), FOLDER)
            forget = f"rm -rf {DESCRIPTION} /var/lib/kvmha/pools; umount --lazy {FOLDER}; rmdir {FOLDER}"
            stack.callback(cluster.run, node, "sh", "-c", forget)
            cluster.run(node, "tee", DESCRIPTION, given=f"{text}pools:\n  - {{name: nas, folder: {FOLDER}}}\n")
        stack.callback(cluster.run, "n1", *FORGET_DISKS)
        stack.callback(remove_guests, cluster, "new1", "new2", "new3")
        yield folder


def kvmha(cluster, node, *words, code=0):
    """Run a command, and show all that it has said if its exit code is another."""
    done = cluster.run(node, "kvmha", *words, ok=None, timeout=400)
    assert done.rc == code, done.out + done.err
    return done


def remove_guests(cluster, *names):
    """Remove those of these guests that the cluster has."""
    for name in sorted(cluster.guest_nodes().keys() & set(names)):
        kvmha(cluster, "n1", "guest", "remove", name, "--force", "--confirm", name)


def read_disks(cluster):
    """Return the records of all disks."""
    return list(pool_disks.read(cib.parse(cluster.run("n1", *cib.query_argv()).out)).values())


def run_killed(cluster, node, steps, command):
    """Run a command that dies after so many transactions and runs of qemu-img that write."""
    done = cluster.run(node, "python3", "-c", KILLED, str(steps), *command, ok=None, timeout=400)
    assert done.rc in (0, 137), done.out + done.err
    return done


def kill_at_each_step(cluster, command, name="new1"):
    """Yield after each run on n1, which dies one step later than the last; its guest and disks are removed then."""
    for steps in itertools.count(1):
        if run_killed(cluster, "n1", steps, command).rc == 0:
            assert steps > 4, "reservation, file, copy and addition are steps"
            return
        yield
        remove_guests(cluster, name)
        for disk in (disk for disk in read_disks(cluster) if disk.guest == name):
            pair = f'<nvpair name="{blocks.DISKS.name}{disk.name}"/>'
            cluster.run("n1", "cibadmin", "--delete", "--xml-text", pair)
            cluster.run("n1", "rm", disk.source)
