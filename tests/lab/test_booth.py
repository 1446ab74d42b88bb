"""Two clusters and an arbitrator with real boothd, from the template stretched-pair and the manual."""

from __future__ import annotations

import contextlib
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from kvmha.lab import image, nodes, root_ssh
from tests.conftest import CHECKOUT
from tests.lab import small_guests, typed_page
from tests.lab.fresh_cluster import YAML, bare_nodes
from tests.lab.site_line import address, site_line

pytestmark = [pytest.mark.slow, pytest.mark.alone, pytest.mark.covers("kvmha/cluster/description/")]

PAGE = typed_page.section((CHECKOUT / "docs/between-sites.md").read_text(), "booth")
KEYGEN, GRANT, *RELEASE = re.findall(r"^ {4,}((?:booth|crm_).*)$", PAGE, re.MULTILINE)

NAMES = {"a": "paris", "b": "lyon"}
GUESTS = {"geo1": "n1", "geo2": "n2"}
"""One on each node, so that a site which loses the ticket has to fence both."""

TIMES = {"expire": 30, "acquire_after": 50, "timeout": 2, "retries": 3}

NO_IPV6 = "net.ipv6.conf.all.disable_ipv6=1"
"""From Linux 6.9 on, booth before 1.2 waits for ever for the end of a list of IPv6 addresses, unless that is empty."""

# As booth-arbitrator.service starts it, from the nodes' image.
ARBITRATOR = f"""\
set -e
sysctl {NO_IPV6}
mount --bind "$1" "$0/etc/booth"
mount -t tmpfs tmpfs "$0/run"
mount --rbind /dev "$0/dev"
exec chroot "$0" boothd daemon -S -c /etc/booth/booth.conf
"""


def describe(site):
    """Return the template for a site of the lab, which has no sbd and no third network, with short times."""
    text = (CHECKOUT / "cluster-templates/stretched-pair/cluster.yaml").read_text()
    wanted = yaml.safe_load(text)
    del wanted["sbd"], wanted["floating_ips"]
    for node in wanted["nodes"]:
        del node["migration_address"]
    booth = wanted["booth"]
    booth.update(here=NAMES[site], arbitrators=[address("c", 1)])
    booth["sites"] = [{"name": name, "address": address(each, 100)} for each, name in NAMES.items()]
    booth["tickets"][0].update(TIMES)
    fields = {"ticket": "ticket-paris", "options": {"force_stop": "true"}}
    guests = [{"name": name, "config": f"/srv/{name}.xml", "prefers": node, **fields} for name, node in GUESTS.items()]
    return yaml.safe_dump({**wanted, "cluster": NAMES[site], "migration": {"transport": "tcp"}, "guests": guests})


class Sites:
    """The two clusters, and a thread that notes at which of them each guest has a process."""

    def __init__(self, clusters, line):
        self.clusters = clusters
        self.line = line
        self.wait = clusters["b"].wait
        self.places = {guest: [""] for guest in GUESTS}

    def processes(self, site):
        """Return the process of each guest that has one at a site."""
        host = self.clusters[site].host
        pids = [pid for node in self.clusters[site].plan.nodes for pid in nodes.processes_in_network(host, node)]
        return {guest: pid for pid in pids for guest in GUESTS if small_guests.uuid_of(guest) in host.cmdline(pid)}

    def watch(self, ended):
        while not ended.wait(0.5):
            running = {site: self.processes(site) for site in NAMES}
            for guest, places in self.places.items():
                place = "".join(site for site in NAMES if guest in running[site])
                if place != places[-1]:
                    places.append(place)

    def wait_for_guests(self, site):
        self.wait(f"the guests run at {site}", lambda: all(places[-1] == site for places in self.places.values()))

    def assert_handed_over(self, first, then):
        """Wait for the guests at a site, and see that they ran nowhere in between."""
        self.clusters[first].lab.story.touch(*GUESTS)
        self.wait_for_guests(then)
        assert self.places == {guest: [first, "", then] for guest in GUESTS}
        self.places = {guest: [then] for guest in GUESTS}

    def booth_node(self, site):
        return self.wait("booth runs", lambda: self.clusters[site].guest_nodes().get("booth"))[0]

    def type(self, site, *commands):
        node = self.booth_node(site)
        return "".join(self.clusters[site].run(node, "sh", "-c", each, timeout=180).out for each in commands)

    def leaders(self):
        return [cluster.lab.leader(node) for cluster in self.clusters.values() for node in cluster.nodes]


def set_up(site, cluster, key):
    root_ssh.allow_root_ssh(cluster.lab, lambda _phase, text: pytest.fail(text))
    for node in cluster.nodes:
        cluster.run(node, "sh", "-c", f"echo {NO_IPV6} >/etc/sysctl.d/booth.conf && sysctl {NO_IPV6}")
        cluster.run(node, "sh", "-c", "umask 077; base64 -d >/etc/booth/booth.key", given=key)
        for guest in GUESTS:
            small_guests.make_image(cluster, node, f"/srv/{guest}.img")
            cluster.lab.write_file(node, f"/srv/{guest}.xml", small_guests.definition(guest, f"/srv/{guest}.img"))
    cluster.lab.write_file("n1", YAML, describe(site))
    cluster.kvmha("setup")


@contextlib.contextmanager
def arbitrator(cluster, line, folder):
    for name in ("booth.conf", "booth.key"):
        text = cluster.run("n1", "base64", f"/etc/booth/{name}").out
        cluster.host.run("sh", "-c", 'umask 077; base64 -d >"$0"', str(folder / name), given=text, timeout=30)
    inside = ("nsenter", f"--net=/run/netns/{line.third_namespace}", "unshare", "--mount", "sh", "-c", ARBITRATOR)
    pid = cluster.host.start(*inside, image.locate_image(cluster.plan.suite).root, str(folder), log=f"{folder}/log")
    try:
        yield
    finally:
        cluster.host.end(pid)


@pytest.fixture(scope="module")
def both(request, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        clusters = {site: stack.enter_context(bare_nodes(request, name)) for site, name in NAMES.items()}
        line = stack.enter_context(site_line(clusters["a"].lab, clusters["b"].lab))
        key = clusters["a"].run("n1", "sh", "-c", f"{KEYGEN} && base64 /etc/booth/booth.key").out
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda site: set_up(site, clusters[site], key), NAMES))
        stack.enter_context(arbitrator(clusters["a"], line, tmp_path_factory.mktemp("arbitrator")))
        yield clusters, line
        for cluster in clusters.values():
            cluster.lab.finish()


@pytest.fixture
def sites(both):
    """The guests run at the site a."""
    sites = Sites(*both)
    ended = threading.Event()
    watch = threading.Thread(target=sites.watch, args=(ended,))
    watch.start()
    try:
        if sites.processes("b"):
            sites.type("b", *RELEASE)
        if not sites.processes("a"):
            sites.type("a", GRANT)
        sites.wait_for_guests("a")
        sites.wait("the cluster is well", sites.clusters["a"].is_well)
        sites.places = {guest: ["a"] for guest in GUESTS}
        yield sites
    finally:
        sites.line.heal()
        ended.set()
        watch.join()
    for site, cluster in sites.clusters.items():
        if not sites.processes(site):
            cluster.lab.story.decision = "grant the ticket"


def test_a_ticket_is_moved_as_the_manual_says_and_nobody_is_fenced(sites):
    assert (
        "the ticket ticket-paris is not granted here" in sites.clusters["b"].run("n1", "kvmha", "status", ok=None).out
    )
    leaders = sites.leaders()
    sites.type("a", *RELEASE)
    sites.type("b", GRANT)
    sites.assert_handed_over("a", "b")
    assert sites.leaders() == leaders


def test_guests_run_on_while_booth_moves_and_the_arbitrator_is_away(sites):
    cluster = sites.clusters["a"]
    before = sites.processes("a")
    cluster.move("booth-ip", next(node for node in cluster.nodes if node != sites.booth_node("a")))
    sites.line.cut("c")
    cluster.host.sleep(TIMES["expire"] + 10)
    assert (sites.processes("a"), sites.processes("b")) == (before, {})


def test_a_site_without_booth_stops_its_guests_before_the_other_starts_them(sites):
    cluster = sites.clusters["a"]
    role = ("crm_resource", "--resource", "booth", "--meta")
    leaders = sites.leaders()
    cluster.run("n1", *role, "--set-parameter", "target-role", "--parameter-value", "Stopped")
    try:
        sites.wait("the guests run at b", lambda: len(sites.processes("b")) == len(GUESTS))
        assert sites.processes("a") == {}
        sites.assert_handed_over("a", "b")
    finally:
        cluster.run("n1", *role, "--delete-parameter", "target-role")
    sites.wait("a knows of the loss", lambda: f"leader: {address('b', 100)}" in sites.type("a", "booth list || true"))
    cluster.settled("n1")
    assert (sites.places, sites.leaders()) == ({guest: ["b"] for guest in GUESTS}, leaders)


def test_a_site_that_is_cut_off_stops_its_guests_before_the_other_starts_them(sites):
    cluster = sites.clusters["a"]
    cluster.lab.story.touch(*cluster.nodes)
    sites.line.cut("a")
    sites.assert_handed_over("a", "b")
    sites.line.heal()
    sites.wait("the fenced nodes are back", lambda: all(map(cluster.lab.leader, cluster.nodes)))
    sites.wait("a knows of the loss", lambda: f"leader: {address('b', 100)}" in sites.type("a", "booth list || true"))
    cluster.settled("n1")
    assert sites.places == {guest: ["b"] for guest in GUESTS}
