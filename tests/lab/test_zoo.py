"""Each guest of the zoo through each operation, on a real cluster. One power cut is the failover of a group."""

from __future__ import annotations

import os
import traceback

import pytest

from tests.backup_workplace import Workplace
from tests.lab.cluster_backups import backups_of
from tests.lab.node_packages import unpack_packages
from tests.lab.shared_folder import gluster_folder, share
from tests.private_ceph import running_ceph
from tests.zoo.animals import ANIMALS, FOLDER, OPERATIONS, POOLS
from tests.zoo.keeper import Keeper, clear_away, furnish
from tests.zoo.one_node import ADDRESS, loop_device

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600), pytest.mark.covers("kvmha/resources/virtual_domain/")]

GROUP_SIZE = 3
"""So many guests run at a time: all of them together keep two processors busy, and the commands starve."""


class InLab:
    """The place of a keeper. Guests start on the first node, and migrate to the one that loses its power."""

    program = "kvmha"
    python = "python3"

    def __init__(self, cluster, folder, ceph):
        self.cluster = cluster
        self.folder = folder
        self.nodes = cluster.nodes
        self.doomed = cluster.nodes[1]
        self.ceph = ceph
        self.is_cut = False

    def connect_storage(self, node):
        """Give a node the folder, Ceph's files and the block device, until it loses its power."""
        device = os.readlink(self.folder / "lun")
        number = os.stat(device).st_rdev
        share(self.folder, self.cluster.lab.leader(node), FOLDER)
        share(self.ceph, self.cluster.lab.leader(node), f"{FOLDER}/ceph")
        self.sh(f"[ -e {device} ] || mknod {device} b {os.major(number)} {os.minor(number)}", node)

    def fields(self, animal):
        home = self.doomed if "migrate" in animal.refused else self.nodes[0]
        return f"prefers={home}", "options.migration_transport=tls"

    def sh(self, script, node=None):
        return self.cluster.run(node or self.nodes[0], "sh", "-ec", f"cd {FOLDER}\n{script}", timeout=300).out

    def kvmha(self, argv, node, env):
        words = (f"{name}={value}" for name, value in env.items())
        return self.cluster.run(node or self.nodes[0], "env", *words, "kvmha", *argv, timeout=600, ok=None)

    def where(self, guest):
        status = self.cluster.wait("the cluster answers", lambda: self.cluster.status(self.nodes[0]))
        seen = status.resource(guest)
        return seen.nodes[0] if seen is not None and seen.nodes and not seen.pending else ""

    def stop(self, guest):
        self._set_role(guest, "Stopped")
        self.cluster.wait(f"{guest} is stopped", lambda: not self.where(guest))

    def start(self, guest):
        self._set_role(guest, "Started")
        self.cluster.wait(f"{guest} runs", lambda: self.where(guest))

    def _set_role(self, guest, role):
        self.sh(f"crm_resource -r {guest} --meta -p target-role -v {role}; crm_resource --wait --timeout 240s")

    def monitor(self, guest):
        """Pacemaker does."""

    def fail_over(self, guest):
        if not self.is_cut:
            self.is_cut = True
            self.cluster.lab.power(self.doomed, "off")
            # Its fencing switches it on again, without the shared folder, in which kvmha looks for new disks there too.
            self.cluster.wait(f"{self.doomed} is on", lambda: self.cluster.lab.leader(self.doomed), limit=600)
            # Only now: a node in standby would stay off.
            self.sh(f"crm_attribute --node {self.doomed} --name standby --update on")
            self.cluster.wait(f"{self.doomed} is back", lambda: self.cluster.status(self.doomed), limit=600)
            self.connect_storage(self.doomed)
        self.sh(next(animal.on_nodes for animal in ANIMALS if animal.name == guest), self.doomed)
        self.cluster.wait(f"{guest} runs elsewhere", lambda: self.where(guest) not in ("", self.doomed), limit=600)
        self.sh("crm_resource --wait --timeout 280s")


def list_groups():
    """KVMHA_ZOO="luks vnc" chooses some guests."""
    names = os.environ.get("KVMHA_ZOO", "").split()
    chosen = [animal for animal in ANIMALS if animal.name in names or not names]
    return [chosen[at : at + GROUP_SIZE] for at in range(0, len(chosen), GROUP_SIZE)]


@pytest.fixture(params=list_groups(), ids=lambda group: "+".join(animal.name for animal in group))
def group(request):
    return request.param


@pytest.fixture
def folder(cluster, tmp_path):
    if not all(map(cluster.host.which, ("ceph-osd", "glusterfs"))):
        pytest.skip("Ceph or GlusterFS is not installed")
    with gluster_folder(tmp_path) as folder:
        yield folder
        for node in cluster.nodes:
            cluster.run(node, "umount", "--lazy", FOLDER, ok=None)


@pytest.fixture
def place(cluster, folder, group, tmp_path):
    """The lab with the zoo's folder, a Ceph, a block device, a pool and backups; its own guests are stopped."""
    unpack_packages(cluster.lab, cluster.nodes, "openvswitch-switch", "qemu-block-extra")
    furnish(folder)
    Workplace(folder)
    lab = InLab(cluster, folder, tmp_path / "ceph")
    first = cluster.nodes[0]
    settings = {"repository": f"{FOLDER}/repository", "password_file": f"{FOLDER}/password"}
    with (
        loop_device(tmp_path) as device,
        running_ceph(lab.ceph, ADDRESS, "nsenter", f"--net=/run/netns/{cluster.plan.netns}"),
        backups_of(cluster, "", first, more=POOLS, **settings),
    ):
        (folder / "lun").symlink_to(device)
        (folder / "lun.img").symlink_to(tmp_path / "lun.img")
        (folder / "ceph").mkdir()
        for node in cluster.nodes:
            lab.connect_storage(node)
        try:
            for guest in cluster.guests:
                lab.stop(guest)
            yield lab
        finally:
            for animal in group:
                clear_away(lab, animal)
            for node in cluster.nodes:
                cluster.run(node, "sh", "-c", "[ ! -e /sys/bus/zoo ] || umount /sys/bus", ok=None)
            lab.sh(f"crm_attribute --node {lab.doomed} --name standby --delete")
            for guest in cluster.guests:
                lab.start(guest)
            cluster.restore()


def test_every_guest_goes_through_every_operation(place, group):
    keepers = [Keeper(place, animal) for animal in group]
    failures = []
    for operation in OPERATIONS:
        for keeper in list(keepers):
            try:
                keeper.run(operation)
                print(f"{keeper.name}: {operation}: right", flush=True)
            except Exception:
                failures.append(f"{keeper.name}: {operation}: {traceback.format_exc(limit=-2)}")
                print(failures[-1], flush=True)
                keepers.remove(keeper)
    assert not failures, "\n".join(failures)
