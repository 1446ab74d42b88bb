"""A pair with a pool of DRBD as the home of a guest, and then as the standby of the machine that had it."""

from __future__ import annotations

import subprocess

import pytest

from kvmha.host import Host
from tests.lab import machine_site
from tests.lab.cluster_backups import KEY, closed_window
from tests.lab.drbd.pair import Pair
from tests.lab.drbd.pool_pair import DESCRIPTION, age_unused_disks, list_disks, on_all, sums, with_pools
from tests.lab.machine_site import COPY, GUEST, RECORDER, REPLICAS, SECTOR, STANDBY, Sites, parse_records

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600), pytest.mark.covers("kvmha/features/site/")]

REPOSITORY = "/srv/guests"
BACKUP = f"backup: {{repository: 'sftp:root@n1:{REPOSITORY}', window: {closed_window()}}}\nsnapshots: {{every: 24h}}\n"
OTHER = f"hosts: [b1], repository: 'sftp:reader@b1:{COPY}'"

PREPARE = f"""\
set -e
echo password | install -D -m 600 /dev/stdin {KEY}
"""
CLEAN = f"rm -rf {KEY} {REPOSITORY} /var/lib/kvmha/site"


class PairSites(Sites):
    """The pair is the site a, whichever role it has."""

    def kvmha(self, *words, node="n1", code=0):
        done = self.cluster.run(node, "kvmha", *words, ok=None, timeout=1500)
        print(f"# kvmha {' '.join(words)}\n{done.out}{done.err}")
        assert done.rc == code
        return done.out + done.err

    def run_at_standby(self, *argv, **how):
        return super().run_at_standby(*argv, **{"timeout": 1500, **how})

    def describe(self, site):
        text = self.cluster.run("n1", "cat", DESCRIPTION).out.partition("backup:")[0]
        self.cluster.lab.write_file("n1", DESCRIPTION, f"{text}{BACKUP}site: {{{site}, {OTHER}}}\n")
        self.kvmha("cluster", "apply", DESCRIPTION, "--keep-host-files")

    def running(self):
        at_machine = self.run_at_standby("virsh", "list", "--name").out.split()
        return "a" * len(self.cluster.places(GUEST)) + "b" * (GUEST in at_machine)

    def records(self, site):
        if site == "b":
            return super().records(site)
        (name,) = (name for name, disk in list_disks(self.cluster).items() if not disk.unused_since)
        script = f"dd if=/dev/pools/{name} iflag=direct bs=1M count=8 status=none | gzip -1 | base64"
        packed = self.cluster.run("n2", "sh", "-c", script).out.encode()
        return parse_records(
            subprocess.run("base64 -d | gunzip", shell=True, input=packed, capture_output=True, check=True).stdout
        )


def set_up(sites):
    pair = sites.cluster
    on_all(pair, PREPARE)
    sites.run_at_standby("sh", "-c", PREPARE)
    pair.run("n1", "sh", "-c", "cat /root/.ssh/id_ed25519.pub >>/root/.ssh/authorized_keys")
    site = f"of: {pair.plan.name}, hosts: [a1, a2], repository: 'sftp:reader@a1:{REPOSITORY}', folder: {REPLICAS}"
    text = f"name: {STANDBY}\nbackup: {{repository: {COPY}}}\nsite: {{{site}}}\n"
    sites.run_at_standby("tee", "/etc/kvmha/site.yaml", given=text)
    sites.describe(f"standby: {STANDBY}")
    image = (RECORDER.ljust(SECTOR - 2, b"\0") + b"\x55\xaa").hex()
    pair.run(
        "n1",
        "python3",
        "-c",
        f"open('/var/tmp/rec.raw', 'wb').write(bytes.fromhex('{image}').ljust(1 << 20, bytes(1)))",
    )
    fields = ("memory=32M", "vcpu=1", "disk=64M", "network=none", "image=/var/tmp/rec.raw")
    sites.kvmha("guest", "create", GUEST, *fields, "--override")
    sites.kvmha("backup", "run", GUEST)
    sites.line.let_read("a", "n1", REPOSITORY)
    sites.at_standby("site", "pull")
    sites.line.let_read("b", sites.node, COPY)


def switch_and_return(sites):
    sites.at_standby("site", "switch", GUEST)
    sites.check_goes_on("b", sites.records("a"))
    sites.at_standby("site", "back", GUEST)
    sites.check_goes_on("a", sites.records("b"))


def stand_by(sites):
    """The machine's last backup of the guest is the newest that its repository has."""
    sites.kvmha("guest", "remove", GUEST, "--force", "--confirm", GUEST)
    sites.cluster.run("n1", "rm", "-rf", REPOSITORY)
    sites.cluster.run("n1", "cibadmin", "--delete", "--xml-text", '<cluster_property_set id="kvmha-absences"/>')
    sites.cluster.run("n1", "cibadmin", "--delete", "--xml-text", '<cluster_property_set id="kvmha-backups"/>')
    sites.describe(f"of: {STANDBY}")
    sites.kvmha("site", "pull")
    records = sites.records("b")
    assert sites.records("a") == records
    (name,) = (name for name, disk in list_disks(sites.cluster).items() if not disk.unused_since)
    assert sums(sites.cluster, name, 64)
    sites.kvmha("site", "rehearse", node="n2")
    assert sites.records("a") == records
    sites.line.cut()
    sites.kvmha("site", "switch", GUEST, "--lost", "--confirm", STANDBY)
    sites.check_goes_on("a", records)


def test_a_guest_on_drbd_leaves_and_returns_and_a_replica_on_drbd_is_started(uml_lab, request):
    with (
        uml_lab.without_timer("kvmha-site-pull.timer"),
        with_pools(Pair(uml_lab, Host())) as pair,
        machine_site.line_to_machine(uml_lab, request.config.rootpath) as line,
    ):
        sites = PairSites(pair, line, None)
        set_up(sites)
        switch_and_return(sites)
        stand_by(sites)
        sites.kvmha("guest", "remove", GUEST, "--force", "--confirm", GUEST)
        pair.run("n1", "cibadmin", "--delete", "--xml-text", '<cluster_property_set id="kvmha-site"/>')
        age_unused_disks(pair)
        sites.kvmha("pool", "prune")
        on_all(pair, CLEAN)
