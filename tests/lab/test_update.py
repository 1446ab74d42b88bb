"""Rolling updates of a real cluster from an archive in the lab, with clients outside that never stop asking."""

from __future__ import annotations

import json
import random

import pytest

from kvmha.lab.failover_observer import FailoverObserver
from kvmha.policy.recovery.failover_timeline import longest_gap
from tests.lab.package_archive import Archive, served
from tests.lab.story_lab import note_time

RUNNER = "n1"
FIRST = "n2"
"""The nodes are updated in the order n2, n3, n1."""

PACKAGE, KERNEL = "kvmha-dummy", "linux-image-dummy"

# A lab that was used before has newer versions, and the lists of another archive.
INSTALL = f"""\
set -e
dpkg --purge {PACKAGE} {KERNEL}
rm -rf /var/lib/apt/lists/*
apt-get --quiet update
apt-get --quiet --yes install {PACKAGE} {KERNEL}
"""

FILL_BOOT = 'mount -t tmpfs -o size=8M tmpfs /boot && head -c 6M /dev/zero > "/boot/initrd.img-$(uname -r)"'

# The command itself, but for the twenty minutes in which a server may test its memory.
IMPATIENT = """\
import sys
from kvmha.cli.main import main
from kvmha.features.update import node_boot
node_boot.BOOT_LIMIT_S = 60.0
sys.exit(main())
"""

RUN_LIMIT = 1200

pytestmark = [pytest.mark.timeout(3000), pytest.mark.covers("kvmha/features/update/")]


@pytest.fixture(scope="module")
def archive(lab, tmp_path_factory):
    """An archive from which all nodes have an old package and an old kernel."""
    archive = Archive(lab.host, tmp_path_factory.mktemp("archive"))
    for name in (PACKAGE, KERNEL):
        archive.add(name, "1.0")
    with served(lab, archive.folder):
        for node in lab.plan.nodes:
            lab.run(node.name, "sh", "-c", INSTALL, timeout=120)
            lab.run(node.name, "kvmha", "fence", "prove", "--here", "--count", "1", timeout=120)
        yield archive


class Updates:
    """The command, as it is typed on a node, and what is known of the nodes."""

    def __init__(self, cluster, archive):
        self.cluster = cluster
        self.archive = archive

    def __call__(self, *words, node=RUNNER, ok=(0,), timeout=RUN_LIMIT):
        return self.cluster.run(node, "kvmha", "update", *words, ok=ok, timeout=timeout)

    def run_observed(self, observer, *words, log, kill_after=None):
        """Run it on the runner while an observer reads; return its exit code, or -1 if it was killed."""
        killer = ("timeout", "--signal=KILL", f"{kill_after:.1f}") if kill_after else ()
        argv = self.cluster.lab.enter_argv(RUNNER, *killer, "kvmha", "update", "run", *words)
        pid = self.cluster.host.start(*argv, log=str(log))
        until = self.cluster.host.now() + RUN_LIMIT
        while (code := self.cluster.host.wait(pid, timeout=0.0)) is None:
            assert self.cluster.host.now() < until, log.read_text()
            observer.read(0.5)
        return code

    def publish(self, *names, **scripts):
        """Put a newer version of packages into the archive, and return it."""
        version = f"{len(list(self.archive.folder.glob('*.deb')))}.0"
        for name in names or (PACKAGE,):
            self.archive.add(name, version, **scripts)
        return version

    def versions(self, name=PACKAGE):
        """Return the installed version of a package on each node."""
        query = ("dpkg-query", "--show", "--showformat=${Version} ${db:Status-Status}", name)
        return {node: self.cluster.run(node, *query).out.split()[0] for node in self.cluster.nodes}

    def boots(self):
        """Return what tells the boot of each node."""
        mark = ("systemctl", "show", "--property=UserspaceTimestampMonotonic", "--value")
        return {node: self.cluster.run(node, *mark).out.strip() for node in self.cluster.nodes}

    def status(self, node):
        """Return the record of the last update as a node has it; None while it cannot say."""
        done = self.cluster.run(node, "kvmha", "update", "status", "--json", ok=None, timeout=120)
        return json.loads(done.out) if done.rc == 0 else None

    def guest_boots(self):
        """Return the boot of each guest, once all answer."""
        cluster = self.cluster
        cluster.wait("all guests answer", lambda: all(map(cluster.boot_id, cluster.guests)))
        return {guest: cluster.boot_id(guest) for guest in cluster.guests}


@pytest.fixture
def update(cluster, archive):
    """The command, on a cluster that is well; every guest is at home and never restarts."""
    updates = Updates(cluster, archive)
    before = updates.guest_boots()
    yield updates
    assert updates.guest_boots() == before
    assert cluster.settled()["web1"] == (cluster.plan.guest("web1").prefers,)


@pytest.mark.slow
def test_the_plan_names_packages_reboots_and_where_the_guests_go(update):
    version = update.publish()
    done = update("plan", "--node", FIRST, ok=(0, 1))
    guest = next(guest.name for guest in update.cluster.plan.guests if guest.prefers == FIRST)
    assert f"{FIRST}: 1 package, no reboot" in done.out
    assert f"{PACKAGE} 1.0 -> {version}" in done.out
    assert f"    {guest} to " in done.out


def test_a_node_is_drained_updated_rebooted_and_used_again(update):
    boots, version = update.boots(), update.publish(PACKAGE, KERNEL)
    assert f"{PACKAGE} 1.0 -> {version}" in update("plan", "--node", FIRST, ok=(0, 1)).out
    planned = json.loads(update("run", "--node", FIRST, "--dry-run", "--json").out)
    assert (planned["dry_run"], update.versions()[FIRST] == version) == (True, False)
    update("run", "--node", FIRST)
    assert update.status(RUNNER)["state"] == "finished"
    assert [node for node, installed in update.versions().items() if installed == version] == [FIRST]
    assert [node for node, boot in update.boots().items() if boot != boots[node]] == [FIRST]
    assert update.cluster.is_well()


@pytest.mark.slow
def test_all_nodes_are_updated_and_no_client_waits_longer_than_in_a_single_move(update, build):
    cluster, boots = update.cluster, update.boots()
    version = update.publish(PACKAGE, KERNEL)
    guest = next(guest for guest in cluster.plan.guests if guest.prefers == RUNNER)
    with FailoverObserver(cluster.host, cluster.lab, reads_journals=False) as observer:
        observer.read(3.0)
        begun = cluster.host.wall_clock()
        for target in (FIRST, RUNNER) * 3:
            cluster.run(RUNNER, "kvmha", "migrate", guest.name, target, timeout=240)
            observer.read(1.0)
        moved = cluster.host.wall_clock()
        single = longest_gap(observer.answers[guest.name], begun, moved)
        code = update.run_observed(observer, log=build / "update-run.txt")
        said = (build / "update-run.txt").read_text()
        assert code == 0, said
        assert f"{RUNNER}: is updated by {FIRST}, which now continues the update" in said
        until = cluster.host.now() + RUN_LIMIT
        while (found := update.status(FIRST)) is None or found["state"] == "running":
            assert cluster.host.now() < until, found
            observer.read(5.0)
        ended = cluster.host.wall_clock()
        observer.read(1.0)
        gaps = {name: longest_gap(answers, moved, ended) for name, answers in observer.answers.items()}
        double_runs = observer.process_watch.double_runs
    (build / "update.json").write_text(json.dumps({"single": single, "gaps": gaps, "run": found}, indent=2))
    cluster.run(FIRST, "kvmha", "update", "status", "--html", "/root/update.html")
    (build / "update.html").write_text(cluster.run(FIRST, "cat", "/root/update.html").out)
    assert found["state"] == "finished", found["said"]
    assert set(update.versions().values()) == {version}
    assert all(boot != boots[node] for node, boot in update.boots().items())
    assert double_runs == []
    note_time("the longest wait", max(gaps[guest] for guest in cluster.guests), max(2 * single, single + 0.5))


@pytest.mark.slow
def test_a_package_that_fails_stops_it_and_a_mended_one_goes_on(update):
    update.publish(postinst="echo it is broken; exit 1")
    done = update("run", "--node", FIRST, ok=(1,))
    assert f"{FIRST}: {PACKAGE} could not be installed or configured" in done.err
    assert f"{FIRST} is out of use, and its guests run on the other nodes" in done.err
    status = update.cluster.status(RUNNER)
    assert status.node(FIRST).is_online
    assert all(status.resource(guest).nodes for guest in update.cluster.guests)
    assert f"{FIRST} is out of use" in update("run", ok=(2,)).err
    version = update.publish()
    assert "finished" in update("run", "--continue", node="n3").out
    assert update.versions()[FIRST] == version


@pytest.mark.slow
def test_a_node_that_loses_a_link_by_its_reboot_is_not_followed_by_the_next(update):
    cluster, lab = update.cluster, update.cluster.lab
    before = update.versions()
    version = update.publish(PACKAGE, KERNEL)
    pid = cluster.host.start(*lab.enter_argv(RUNNER, "kvmha", "update", "run"), log="/dev/null")
    cluster.wait("it reboots", lambda: '"phase": "rebooting"' in json.dumps(update.status("n3")), limit=600)
    lab.cut(FIRST, 1)
    try:
        assert cluster.wait("it stops", lambda: cluster.host.wait(pid, timeout=1.0), limit=900) == 1
        found = update.status(RUNNER)
        assert found["state"] == "stopped"
        assert "link" in found["said"] or "carrier" in found["said"], found["said"]
        assert [node["phase"] for node in found["nodes"]] == ["returning", "waiting", "waiting"]
    finally:
        lab.heal(FIRST)
    update("run", "--continue", "--pause")
    assert update.versions() == {**before, FIRST: version}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "repair", "reason"),
    [
        (FILL_BOOT, "umount /boot", "/boot: 2 MiB free, and a kernel takes 6"),
        ("sed -i s/:8080/:8081/ /etc/apt/sources.list", "sed -i s/:8081/:8080/ /etc/apt/sources.list", ":8081"),
    ],
    ids=["full /boot", "repository away"],
)
def test_a_node_that_cannot_get_its_packages_is_not_drained(update, fault, repair, reason):
    before = update.versions()
    update.publish(PACKAGE, KERNEL)
    update.cluster.run(FIRST, "sh", "-c", fault)
    try:
        done = update("run", ok=(1, 2))
    finally:
        update.cluster.run(FIRST, "sh", "-c", repair)
    assert reason in done.out + done.err
    assert update.cluster.is_at_home()
    assert update.versions() == before


@pytest.mark.slow
def test_a_guest_that_cannot_move_keeps_its_node_from_being_updated(update):
    before, change = update.versions(), ("crm_resource", "--resource", "web2", "--meta", "-p", "allow-migrate", "-v")
    update.publish()
    update.cluster.run(RUNNER, *change, "false")
    try:
        done = update("run", ok=(1, 2))
    finally:
        update.cluster.run(RUNNER, *change, "true")
    assert any("web2" in line and "allow-migrate" in line for line in (done.out + done.err).splitlines()), done
    assert update.cluster.is_at_home()
    assert update.versions() == before


@pytest.mark.slow
def test_a_node_that_does_not_come_back_stops_it_and_no_second_run_begins(update, tmp_path):
    cluster, lab, log = update.cluster, update.cluster.lab, tmp_path / "run.txt"
    before = update.versions()
    version = update.publish(PACKAGE, KERNEL)
    argv = lab.enter_argv(RUNNER, "/usr/bin/python3", "-c", IMPATIENT, "update", "run")
    pid = cluster.host.start(*argv, log=str(log))
    cluster.wait("it reboots", lambda: f"{FIRST}: rebooting" in log.read_text(), limit=600)
    lab.power(FIRST, "off")
    try:
        assert RUNNER in update("run", "--continue", node="n3", ok=(2,)).err
        assert cluster.wait("it stops", lambda: cluster.host.wait(pid, timeout=1.0)) == 1
        assert "after its reboot (look at its console)" in log.read_text()
        assert [node["phase"] for node in update.status("n3")["nodes"]] == ["rebooting", "waiting", "waiting"]
    finally:
        lab.power(FIRST, "on")
    lab.wait_booted(FIRST)
    update("run", "--continue", "--pause")
    assert update.versions() == {**before, FIRST: version}


@pytest.mark.slow
@pytest.mark.soak
def test_updates_that_are_killed_at_random_moments_are_finished_by_continue(update, build):
    cluster, log = update.cluster, build / "update-killed.txt"
    seed = random.randrange(1_000_000)
    chance = random.Random(seed)
    begun_at = cluster.host.wall_clock()
    kills, versions = [], []

    def next_words():
        found = update.status(RUNNER)
        if found and found["began_at"] > begun_at and found["state"] != "finished":
            return ("--continue",)
        versions.append(update.publish(PACKAGE, KERNEL))
        return ("--node", FIRST)

    with FailoverObserver(cluster.host, cluster.lab, reads_journals=False) as observer:
        # A run may end before its moment has come.
        while sum(code < 0 for _, _, code, _ in kills) < 10:
            words, after = next_words(), chance.uniform(3, 40)
            code = update.run_observed(observer, *words, log=log, kill_after=after)
            kills.append((words[0], round(after, 1), code, update.status(RUNNER)["nodes"][0]["phase"]))
            assert code <= 0, (seed, kills)
            assert all(cluster.boot_id(guest) for guest in cluster.guests), (seed, kills)
        assert update.run_observed(observer, *next_words(), log=log) == 0, (seed, kills)
        assert observer.process_watch.double_runs == [], (seed, kills)
    (build / "update-kills.json").write_text(json.dumps({"seed": seed, "kills": kills}, indent=2))
    assert update.versions()[FIRST] == versions[-1], (seed, kills)
