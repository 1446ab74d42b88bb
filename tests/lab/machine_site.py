"""The lab's cluster as the home of a guest that writes numbered records, and one more node as its standby."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import subprocess

from kvmha.lab.plan import make_plan
from kvmha.store import blocks
from kvmha.store.files import SITE_WATCH
from tests.lab import small_guests
from tests.lab.cluster_backups import KEY, STORE, closed_window
from tests.lab.fresh_cluster import newest
from tests.lab.shared_folder import share
from tests.lab.site_line import site_line
from tests.lab.story_lab import StoryLab

GUEST = "rec1"
STANDBY = "lyon"
SECTOR = 512
SHARED = "/srv/home"
COPY = "/srv/copy"
REPLICAS = "/srv/replicas"
HOOK = "/etc/kvmha/hook"
HOOK_LOG = "/run/hook.log"

RECORDER = bytes.fromhex(
    "31c08ed88ed0bc007cfbba0206b80001ef66ff06657cb442e83a0066833e00800075ee66a1657c66a300800f3166a30480b80043e81e"
    "00b486b90300cd1566ff06657cba0006edf6c40174d7b204b80020eff4ebfdbe5d7cb280cd13c31000010000800000"
)
"""A boot sector that finds the first empty sector, and from there on writes five a second: each with its number, and
the processor's cycle counter, so that no two runs write the same. It polls ACPI's power button, and switches off."""

HOME_YAML = f"""\
backup: {{repository: {SHARED}/guests, window: {closed_window()}}}
site: {{standby: {STANDBY}, hosts: [STANDBY_HOST], repository: 'sftp:reader@STANDBY_HOST:{COPY}', hook: {HOOK}}}
"""
SITE_YAML = f"""\
name: {STANDBY}
backup: {{repository: {COPY}}}
site: {{of: HOME, hosts: [a1, a2, a3], repository: 'sftp:reader@a1:{SHARED}/guests', folder: {REPLICAS}, hook: {HOOK}}}
"""
PREPARE = f"""\
set -e
install -D -m 600 /dev/stdin {KEY}
printf '#!/bin/sh\\necho $KVMHA_GUEST $KVMHA_REASON $KVMHA_FROM $KVMHA_SITE >>{HOOK_LOG}\\n' >{HOOK}
chmod +x {HOOK}
"""
CLEAN = f"""\
rm -rf {KEY} {HOOK} {HOOK_LOG} {COPY} {REPLICAS} /etc/kvmha/site.yaml {os.path.dirname(SITE_WATCH.path)}
umount --lazy {SHARED} && rmdir {SHARED}
"""


@contextlib.contextmanager
def line_to_machine(lab, checkout):
    """Bring up a node that has kvmha and no cluster; give the line to it, on which all logins are restricted."""
    plan = make_plan(f"site-{os.getpid()}", nodes=2, suite=lab.plan.suite)
    other = StoryLab(lab.host, plan.replace(nodes=plan.nodes[:1]))
    with contextlib.ExitStack() as stack:
        stack.callback(other.down)
        other.up(lambda _phase, _text: None, package=newest(checkout), bare=True)
        stack.enter_context(other.without_timer("kvmha-site-pull.timer"))
        line = stack.enter_context(site_line(lab, other))
        for site in "ab":
            stack.enter_context(line.reader_login(at=site))
            stack.enter_context(line.root_login(at=site, command="kvmha site answer"))
        yield line


class Sites:
    """What a test does with both."""

    def __init__(self, cluster, line, folder):
        self.cluster = cluster
        self.line = line
        self.folder = folder
        self.standby = line.labs["b"]
        self.node = line.labs["b"].plan.nodes[-1].name

    def run_at_standby(self, *argv, **how):
        return self.standby.run(self.node, *argv, **{"timeout": 400, **how})

    def at_standby(self, *words, code=0):
        """Run kvmha there, and return all that it has said."""
        return _check(self.run_at_standby("kvmha", *words, ok=None), code)

    def at_home(self, *words, code=0, node="n2"):
        return _check(self.cluster.run(node, "kvmha", *words, ok=None, timeout=400), code)

    def running(self):
        """Return the sites at which the guest has a process."""
        words = ("pgrep", "--full", f"[-]uuid {small_guests.uuid_of(GUEST)}")
        at_home = ["a" for node in self.cluster.nodes if self.cluster.run(node, *words, ok=(0, 1)).out]
        return "".join(at_home) + "b" * bool(self.run_at_standby(*words, ok=(0, 1)).out)

    def records(self, site):
        """Return the records on the guest's disk at a site."""
        if site == "a":
            return parse_records((self.folder / f"{GUEST}.img").read_bytes())
        script = f"qemu-img convert -U -O raw {REPLICAS}/{GUEST}-vda.1.qcow2 /run/{GUEST}.img"
        self.run_at_standby("sh", "-c", script)
        argv = self.standby.enter_argv(self.node, "sh", "-c", f"cat /run/{GUEST}.img && rm /run/{GUEST}.img")
        return parse_records(subprocess.run(argv, check=True, capture_output=True, timeout=60).stdout)

    def check_goes_on(self, site, records):
        """Check that the guest runs at that site alone, and writes on after exactly these records."""
        assert self.running() == site
        self.cluster.wait("the guest writes", lambda: len(self.records(site)) > len(records), limit=300)
        assert self.records(site)[: len(records)] == records

    def hooks(self):
        """Return what the hooks have been told, the standby's first."""
        at_home = (self.cluster.run(node, "cat", HOOK_LOG, ok=None) for node in self.cluster.nodes)
        return "".join(done.out for done in (self.run_at_standby("cat", HOOK_LOG, ok=None), *at_home)).splitlines()

    def backups_at_home(self):
        return json.loads(self.at_home("backup", "list", GUEST, "--json"))


def _check(done, code):
    print(f"# {' '.join(done.argv[-6:])}\n{done.out}{done.err}")
    assert done.rc == code
    return done.out + done.err


def parse_records(image):
    sectors = (image[at : at + 8] for at in range(SECTOR, len(image), SECTOR))
    return list(itertools.takewhile(any, sectors))


@contextlib.contextmanager
def two_sites(cluster, line, folder):
    """Give both sites with their settings; the guest runs at home, and the standby has its replica."""
    sites = Sites(cluster, line, folder)
    name = cluster.plan.name
    runs = [*(lambda *argv, node=node, **how: cluster.run(node, *argv, **how) for node in cluster.nodes)]
    with contextlib.ExitStack() as stack:
        stack.enter_context(cluster.lab.without_timer("kvmha-site-watch.timer"))
        for run in (*runs, sites.run_at_standby):
            stack.callback(run, "sh", "-c", CLEAN, ok=None)
            run("sh", "-c", PREPARE, given="password\n")
        stack.callback(sites.run_at_standby, "sh", "-c", f"virsh destroy {GUEST}; virsh undefine {GUEST}", ok=None)
        for node in cluster.nodes:
            share(folder, cluster.lab.leader(node), SHARED)
        text = cluster.run("n1", "cat", "/root/kvmha-cluster/cluster.yaml").out
        text += HOME_YAML.replace("STANDBY_HOST", line.hosts("b")[sites.node])
        stack.callback(cluster.run, "n1", "/usr/bin/python3", "-c", STORE)
        cluster.run("n1", "/usr/bin/python3", "-c", STORE, name, given=text.replace("{", "{{").replace("}", "}}"))
        sites.run_at_standby("tee", "/etc/kvmha/site.yaml", given=SITE_YAML.replace("HOME", name))

        image = folder / f"{GUEST}.img"
        image.write_bytes((RECORDER.ljust(SECTOR - 2, b"\0") + b"\x55\xaa").ljust(8 << 20, b"\0"))
        (folder / "guest.xml").write_text(small_guests.definition(GUEST, f"{SHARED}/{image.name}"))
        block = f'<cluster_property_set id="{blocks.ABSENCES.place}"/>'
        stack.callback(cluster.run, "n1", "cibadmin", "--delete", "--xml-text", block, ok=None)
        stack.callback(
            cluster.run, "n1", "kvmha", "guest", "remove", GUEST, "--force", "--confirm", GUEST, ok=None, timeout=200
        )
        stack.callback(line.heal)
        sites.at_home("guest", "add", f"{SHARED}/guest.xml")
        sites.at_home("backup", "run", GUEST)
        line.let_read("a", "n1", f"{SHARED}/guests")
        sites.at_standby("site", "pull")
        line.let_read("b", sites.node, COPY)
        yield sites
