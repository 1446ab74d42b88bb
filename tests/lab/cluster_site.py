"""Two clusters of two nodes on a line with a delay: the home of some guests, and its standby with a pool."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from kvmha.host import Host
from kvmha.lab import cluster_setup, root_ssh
from kvmha.lab.plan import make_plan
from tests.lab import small_guests
from tests.lab.cluster_backups import KEY, closed_window
from tests.lab.conftest import Cluster
from tests.lab.machine_site import RECORDER, SECTOR, parse_records
from tests.lab.shared_folder import share
from tests.lab.site_line import site_line
from tests.lab.story_lab import StoryLab

NAMES = {"a": "paris", "b": "lyon"}
SHARED, YAML = "/srv/shared", "/root/cluster.yaml"
REPOSITORY = f"{SHARED}/backups"
RECORDS_MIB = 8

SECTIONS = {
    "a": f"site: {{standby: lyon, hosts: [b1, b2], repository: 'sftp:reader@b1:{REPOSITORY}'}}\n",
    "b": f"site: {{of: paris, hosts: [a1, a2], repository: 'sftp:reader@a1:{REPOSITORY}'}}\n",
}
COMMON = f"backup: {{repository: {REPOSITORY}, window: {closed_window()}}}\npools: [{{name: nas, folder: {SHARED}}}]\n"

# The tests say when backups are made and pulled. The home's watch runs as it does everywhere.
PREPARE = f"install -D -m 600 /dev/stdin {KEY}"


class ClusterSites:
    """What tests and the bench do with both; a site is a or b."""

    def __init__(self, line, folder):
        self.line, self.folders = line, {site: folder / site for site in NAMES}
        self.clusters = {site: Cluster(line.labs[site], Host()) for site in NAMES}
        self.wait = self.clusters["a"].wait

    def kvmha(self, site, *words, code=0, node="n1"):
        """Run a command, and show what it has said."""
        begun, done = time.monotonic(), self.clusters[site].run(node, "kvmha", *words, ok=None, timeout=3000)
        print(f"{site}# kvmha {' '.join(words)}\n{done.out}{done.err}[{done.rc}, {time.monotonic() - begun:.0f} s]")
        assert code in (None, done.rc), done.out + done.err
        return done

    def result(self, site, *words, code=0):
        return json.loads(self.kvmha(site, *words, "--json", code=code).out)

    def set_up(self, site):
        cluster = self.clusters[site]
        root_ssh.allow_root_ssh(cluster.lab, lambda _phase, _text: None)
        self.folders[site].mkdir()
        for node in cluster.nodes:
            share(self.folders[site], cluster.lab.leader(node), SHARED)
            cluster.run(node, "sh", "-c", PREPARE, given="password\n")
        text = cluster_setup.describe_cluster(cluster.plan).partition("guests:\n")[0].partition("\n")[2]
        cluster.lab.write_file("n1", YAML, f"cluster: {NAMES[site]}\n{text}{COMMON}{SECTIONS[site]}")
        self.kvmha(site, "cluster", "setup", YAML)

    def add_recorder(self, name, *fields, size_mib=RECORDS_MIB, data_mib=0):
        """Give the home a guest that writes numbered records; ``data_mib`` of the rest of its disk are in use."""
        image = self.folders["a"] / f"{name}.img"
        with image.open("wb") as file:
            file.write(RECORDER.ljust(SECTOR - 2, b"\0") + b"\x55\xaa")
            file.truncate(size_mib << 20)
            file.seek(RECORDS_MIB << 20)
            block = os.urandom(1 << 20)
            for _ in range(data_mib):
                file.write(block)
        self.add(small_guests.definition(name, f"{SHARED}/{image.name}"), *fields)

    def add(self, xml, *fields):
        (self.folders["a"] / "guest.xml").write_text(xml)
        self.kvmha("a", "guest", "add", f"{SHARED}/guest.xml", *fields)

    def replicate(self):
        """Back up all guests at home, and pull them."""
        self.kvmha("a", "backup", "run", "--all")
        self.line.let_read("a", "n1", REPOSITORY)
        self.kvmha("b", "site", "pull")
        self.line.let_read("b", "n1", REPOSITORY)

    def running(self, name):
        """Return the sites at which a guest has a process."""
        words = ("pgrep", "--full", f"[-]uuid {small_guests.uuid_of(name)}")
        return "".join(
            site for site, cluster in self.clusters.items() for node in cluster.nodes
            if cluster.lab.leader(node) and cluster.run(node, *words, ok=None).out
        )  # fmt: skip

    def records(self, site, name):
        """Return the records on a guest's disk at a site."""
        if site == "a":
            with (self.folders["a"] / f"{name}.img").open("rb") as file:
                return parse_records(file.read(RECORDS_MIB << 20))
        (image,) = self.folders["b"].glob(f"{name}-vda.*.qcow2")
        raw = self.folders["b"].parent / "records.img"
        argv = ["qemu-img", "dd", "-U", "bs=1M", f"count={RECORDS_MIB}", f"if={image}", f"of={raw}"]
        subprocess.run(argv, check=True, timeout=60)
        return parse_records(raw.read_bytes())

    def check_goes_on(self, site, name, records):
        """Check that a guest runs at that site alone, and writes on after exactly these records."""
        assert self.running(name) == site
        self.wait("the guest writes", lambda: len(self.records(site, name)) > len(records), limit=300)
        assert self.records(site, name)[: len(records)] == records

    def cut_power(self):
        """Switch the home off, all nodes at once."""
        home = self.clusters["a"]
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda node: home.lab.power(node, "dead"), home.nodes))

    def give_power(self):
        """Switch the home on, and wait for its cluster."""
        home = self.clusters["a"]
        for node in home.nodes:
            home.lab.power(node, "on")
        for node in home.nodes:
            home.lab.wait_booted(node)
            share(self.folders["a"], home.lab.leader(node), SHARED)
        self.wait("all nodes are online", home._all_online)

    @contextlib.contextmanager
    def watch(self, look):
        """Give a list that gets the time and the result of a function, several times a second."""
        seen, is_over = [], threading.Event()

        def run():
            while not is_over.wait(0.1):
                seen.append((time.time(), look()))

        with ThreadPoolExecutor() as threads:
            watching = threads.submit(run)
            try:
                yield seen
            finally:
                is_over.set()
            watching.result()


@contextlib.contextmanager
def two_clusters(folder, package, *, suite="bookworm"):
    """Bring both up, with logins that are restricted as the manual says, and remove them."""
    labs = [StoryLab(Host(), make_plan(f"{name}-{os.getpid()}", nodes=2, suite=suite)) for name in NAMES.values()]
    with contextlib.ExitStack() as stack:
        for lab in labs:
            stack.callback(lab.down)
            lab.up(lambda _phase, _text: None, package=package, bare=True)
            stack.enter_context(lab.without_timer("kvmha-site-pull.timer"))
        line = stack.enter_context(site_line(*labs))
        sites = ClusterSites(line, folder)
        with ThreadPoolExecutor() as threads:
            list(threads.map(sites.set_up, NAMES))
        for site in NAMES:
            stack.enter_context(line.reader_login(at=site))
            stack.enter_context(line.root_login(at=site, command="kvmha site answer"))
        yield sites
        for lab in labs:
            lab.finish()
