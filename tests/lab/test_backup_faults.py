"""Backups over sftp of a guest that the cluster runs, through power cuts, crashes and migrations."""

from __future__ import annotations

import hashlib
import json
import random
import re
import shutil

import pytest

from kvmha.host import Host
from kvmha.lab.guest import domain_xml
from tests.lab.cluster_backups import KEY, backups_of, restart_guest
from tests.lab.conftest import Cluster
from tests.lab.drbd.writer import SAY, in_network
from tests.lab.shared_folder import share

# The guest runs on one of two nodes, and the third has the repositories.
GUEST = "web3"
HOMES = ("n3", "n2")
SERVER = "n1"

FILE = f"/etc/kvmha/guests/{GUEST}.xml"
STORAGE = "/srv/shared"
FOLDER = "/srv/kvmha-test"
FIRST, OFFSITE = (f"sftp:root@{SERVER}:{FOLDER}/{name}" for name in ("first", "offsite"))
SECTORS = 64 * 2048

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(3000),
    pytest.mark.covers(
        "kvmha/actions/backup_store/", "kvmha/actions/guest_data/", "kvmha/actions/sandbox/", "kvmha/features/backup/"
    ),
]


class BackedUpGuest:
    """The guest, whose disk is in a folder of this machine."""

    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.folder = folder

    @property
    def node(self):
        (node,) = self.cluster.settled()[GUEST]
        return node

    def write(self, chance):
        """Have it write some sectors, anywhere on its disk."""
        self.cluster.wait("the guest answers", lambda: self.cluster.boot_id(GUEST))
        for number in chance.sample(range(SECTORS), 4):
            line = f"write {number} {chance.random()}"
            argv = in_network(self.cluster, SAY, self.cluster.plan.guest(GUEST).address, "7000", line)
            assert self.cluster.host.run(*argv, timeout=90).out.split() == ["wrote", str(number)]

    def back_up(self):
        """Make a backup, compare it with the disk, and return the seconds that it took."""
        begun = self.cluster.host.now()
        self.cluster.run(self.node, "kvmha", "backup", "run", GUEST, timeout=300)
        seconds = self.cluster.host.now() - begun
        assert self.restored_sha256() == self.sha256()
        return seconds

    def sha256(self):
        disk = self.folder / "disk.qcow2"
        raw = self.folder / "disk.raw"
        self.cluster.host.run("qemu-img", "convert", "--force-share", str(disk), str(raw), timeout=60)
        return hashlib.sha256(raw.read_bytes()).hexdigest()

    def restored_sha256(self, *options):
        shutil.rmtree(self.folder / "restored", ignore_errors=True)
        restore = ("kvmha", "backup", "restore", GUEST, "--as", f"{STORAGE}/restored", *options)
        self.cluster.run(self.node, *restore, timeout=300)
        return hashlib.sha256((self.folder / "restored/vda.img").read_bytes()).hexdigest()


@pytest.fixture(scope="module")
def guest(lab, tmp_path_factory):
    cluster = Cluster(lab, Host())
    folder = tmp_path_factory.mktemp("shared")
    cluster.restore()
    before = cluster.run(SERVER, "cat", FILE).out
    resource = ("crm_resource", "--resource", GUEST)
    kvm = "<domain type='kvm'" in before
    xml = domain_xml(lab.plan.guest(GUEST), suite=lab.plan.suite, kvm=kvm, disk=f"{STORAGE}/disk.qcow2")
    cluster.host.run("qemu-img", "create", "-f", "qcow2", f"{folder}/disk.qcow2", str(SECTORS * 512), timeout=60)
    for node in HOMES:
        share(folder, lab.leader(node), STORAGE)
        lab.write_file(node, FILE, xml.replace("type='raw'", "type='qcow2'"))
    # libvirt does not know that both nodes have this folder.
    cluster.run(SERVER, *resource, "--set-parameter", "migrate_options", "--parameter-value=--unsafe")
    ban = f'<rsc_location id="no-storage" rsc="{GUEST}" node="{SERVER}" score="-INFINITY"/>'
    cluster.run(SERVER, "cibadmin", "--create", "--scope", "constraints", "--xml-text", ban)
    restart_guest(cluster, GUEST, HOMES[0])
    with backups_of(cluster, GUEST, SERVER, repository=FIRST, offsite=OFFSITE):
        yield BackedUpGuest(cluster, folder)
        cluster.restore()
    for node in HOMES:
        lab.write_file(node, FILE, before)
    cluster.run(SERVER, "cibadmin", "--delete", "--xml-text", ban)
    cluster.run(SERVER, *resource, "--delete-parameter", "migrate_options")
    restart_guest(cluster, GUEST, HOMES[0])
    cluster.run(SERVER, *resource, "--refresh")
    for node in cluster.nodes:
        cluster.run(node, "sh", "-c", f"umount --lazy {STORAGE}; rm -rf {FOLDER}")


@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.soak)])
def test_after_any_writes_crashes_and_migrations_the_restored_disk_is_the_guests(guest, seed):
    cluster = guest.cluster
    chance = random.Random(seed)
    steps = ["backup"] * 4 + ["migrate"] * 2 + ["crash"]
    chance.shuffle(steps)
    for step in [*steps, "backup"]:
        guest.write(chance)
        if step == "backup":
            guest.back_up()
        elif step == "migrate":
            boot = cluster.boot_id(GUEST)
            cluster.move(GUEST, next(node for node in HOMES if node != guest.node))
            assert cluster.boot_id(GUEST) == boot
        else:
            restart_guest(cluster, GUEST, guest.node)
            process = cluster.qemu_pids(guest.node, GUEST)
            # What kvmha status advises does not restart a guest that has migrated before.
            points = json.loads(cluster.run(SERVER, "kvmha", "status", "--json", ok=(0, 1)).out)["points"]
            (remedy,) = (point["remedy"] for point in points if point["name"] == "actions")
            cluster.run(SERVER, "sh", "-c", re.search(r"shows why; then ([^(]*)", remedy)[1], timeout=180)
            assert cluster.qemu_pids(guest.node, GUEST) == process


@pytest.mark.parametrize("count", [2, pytest.param(10, marks=pytest.mark.soak)])
def test_power_cuts_during_backups_spoil_no_backup_and_lose_no_guest(guest, build, count):
    cluster = guest.cluster
    lab = guest.cluster.lab
    chance = random.Random(3)
    cuts = []
    seconds = guest.back_up()
    while len(cuts) < count:
        older = guest.sha256()
        node = guest.node
        guest.write(chance)
        victim, boot, after = (node, SERVER)[len(cuts) % 2], cluster.boot_id(GUEST), chance.uniform(0.15, 1) * seconds
        pid = cluster.host.start(*lab.enter_argv(node, "kvmha", "backup", "run", GUEST), log="/dev/null")
        if (code := cluster.host.wait(pid, timeout=after)) is not None:
            assert code == 0
            continue
        lab.power(victim, "off")
        cuts.append({"node": victim, "after": round(after, 1), "of": round(seconds, 1)})
        cluster.wait("the node has power again", lambda victim=victim: lab.leader(victim))
        lab.wait_booted(victim)
        if victim != SERVER:
            share(guest.folder, lab.leader(victim), STORAGE)
        assert cluster.host.wait(pid, timeout=300) is not None, cuts
        cluster.wait("all guests answer", lambda: cluster.is_well() and all(map(cluster.boot_id, cluster.guests)))
        assert victim == node or cluster.boot_id(GUEST) == boot, cuts

        check = ("restic", "check", "--read-data", "--no-lock", "--repo", f"{FOLDER}/first", "--password-file", KEY)
        cluster.run(SERVER, *check, timeout=300)
        assert guest.restored_sha256() in (older, guest.sha256()), cuts
        seconds = guest.back_up()
    (build / "backup-power-cuts.json").write_text(json.dumps(cuts, indent=2))


def test_the_offsite_copy_is_restored_when_the_first_repository_is_gone(guest):
    guest.write(random.Random(4))
    guest.back_up()
    # The lock of a node that lost its power would keep old backups from being removed, for half an hour.
    guest.cluster.run(SERVER, "restic", "unlock", "--remove-all", "--repo", f"{FOLDER}/first", "--password-file", KEY)
    imports = "from kvmha.features.backup.maintenance import maintain_repositories; from kvmha.host import Host"
    maintenance = f"{imports}; print(maintain_repositories(Host()))"
    for node in guest.cluster.nodes:
        assert guest.cluster.run(node, "/usr/bin/python3", "-c", maintenance, timeout=600).out == "()\n"
    guest.cluster.run(SERVER, "rm", "-r", f"{FOLDER}/first")
    assert guest.restored_sha256("--repository", OFFSITE) == guest.sha256()
