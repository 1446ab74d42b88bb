"""One real cluster for all lab tests: three nodes, fencing, three guests and a floating IP.

It is made once per session, and removed at the end. After each test it is compared with its first state and put back
into it. Each test, also one with a lab of its own, is held to invariants.py.
A test that fails leaves the logs of all nodes under build/lab/.
"""

from __future__ import annotations

import os
import re

import pytest

from kvmha.host import Host
from kvmha.lab.lab import Lab
from kvmha.lab.plan import make_plan
from kvmha.store import blocks
from kvmha.tools.pacemaker import cib, crm_mon
from tests.lab import invariants, lab_state, stories
from tests.lab.guest_migration import census, unmanaged
from tests.lab.judge import JUDGE
from tests.lab.node_logs import collect_logs
from tests.lab.story_lab import LONG_TOKEN_MS, PATIENCE, StoryLab, query_at_rest

__all__ = ["census", "unmanaged"]

StoryLab.before_down.append(JUDGE.end_lab)

BACK_LIMIT = 240.0
"""Seconds until a cluster that was hurt has all its nodes and resources back; far above what it takes."""


def pytest_collection_modifyitems(config, items):
    """Mark everything in this folder, and let it run last: what is quick to fail should fail first.

    What needs the session's lab comes at the very end, so that it does not run beside other labs.
    """
    here = os.path.dirname(__file__)
    for item in items:
        if str(item.path).startswith(here):
            item.add_marker(pytest.mark.lab)
            own = item.get_closest_marker("timeout")
            limit = float(own.args[0] if own else config.getini("timeout"))
            item.add_marker(pytest.mark.timeout(limit * PATIENCE), append=False)
    items.sort(key=lambda item: (item.get_closest_marker("lab") is not None, "lab" in item.fixturenames))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """Collect the nodes' logs at once after a failure."""
    result = yield
    report = result.get_result()
    JUDGE.has_failed |= not report.passed
    lab = item.session.stash.get(LAB, None)
    if report.failed and lab is not None:
        folder = f"{item.config.rootpath}/build/lab/{re.sub(r'[^A-Za-z0-9._-]+', '-', item.name)}"
        collect_logs(lab, folder)
        report.sections.append(("logs of all nodes", folder))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Fail a test that has not typed the verbs whose story it is said to be."""
    with JUDGE.watch_bystanders():
        result = yield
    if untyped := stories.find_untyped(item.nodeid, StoryLab.commands):
        pytest.fail(f"not typed: {', '.join(untyped)} (tests/lab/stories.py says so)", pytrace=False)
    return result


@pytest.fixture(autouse=True)
def at_rest(request):
    """Check Recovery and Silence when all other fixtures of a test have ended."""
    yield
    JUDGE.end_fixtures(request.node)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown():
    """Fail a test that has violated an invariant."""
    result = yield
    JUDGE.report()
    return result


# The lab whose logs a failure leaves, the state of the session's lab before any test, and the mark of this test.
LAB = pytest.StashKey()
FIRST_STATE = pytest.StashKey()
IS_SLOW = pytest.StashKey()

ASK = """\
import socket, sys
client = socket.create_connection((sys.argv[1], 7000), 2)
client.settimeout(2)
print(client.recv(200).decode())
"""


class Cluster:
    """What tests do with the lab."""

    def __init__(self, lab: Lab, host: Host) -> None:
        self.lab = lab
        self.host = host
        self.plan = lab.plan
        self.nodes = tuple(node.name for node in lab.plan.nodes)
        self.guests = tuple(guest.name for guest in lab.plan.guests)

    def run(self, node, *argv, timeout=60, ok=(0,), given=""):
        """Run a command in a node."""
        return self.lab.run(node, *argv, timeout=timeout, ok=ok, given=given)

    def status(self, node=None):
        """Return what a node's crm_mon says, or None."""
        node = node or next(name for name in self.nodes if self.lab.leader(name))
        return crm_mon.parse(self.run(node, *crm_mon.ARGV, ok=None).out)

    def guest_nodes(self, node=None):
        """Return the nodes of every resource, by name, as one node sees them now: to wait for, not to assert."""
        status = self.status(node)
        return {resource.name: resource.nodes for resource in status.resources} if status else {}

    def settled(self, node=None):
        """Wait until the cluster has nothing left to do, and return the nodes of every resource, by name."""
        node = node or next(name for name in self.nodes if self.lab.leader(name))
        status = self.wait("the cluster settles", lambda: query_at_rest(self.lab, node))
        return {resource.name: resource.nodes for resource in status.resources}

    def wait(self, what, condition, limit=BACK_LIMIT):
        """Wait until a condition holds and return what it returned; fail with ``what`` when it never does."""
        limit *= PATIENCE
        until = self.host.now() + limit
        while True:
            found = condition()
            if found:
                return found
            if self.host.now() > until:
                pytest.fail(f"{what}: not within {limit:.0f} s; the cluster says: {self.status()}")
            self.host.sleep(0.5)

    def agent(self, node, name, action, *, instance="test", ok=None, timeout=120, meta=(), env=(), **params):
        """Run an agent as Pacemaker's executor does, and return the finished command."""
        words = [f"OCF_RESKEY_{key}={value}" for key, value in params.items()]
        words += [f"OCF_RESKEY_CRM_meta_{key}={value}" for key, value in meta]
        words += [f"{key}={value}" for key, value in env]
        return self.run(
            node, "env", "-i", "PATH=/usr/bin:/usr/sbin:/bin:/sbin", "OCF_ROOT=/usr/lib/ocf",
            f"OCF_RESOURCE_INSTANCE={instance}", *words,
            f"/usr/lib/ocf/resource.d/kvmha/{name}", action, timeout=timeout, ok=ok,
        )  # fmt: skip

    def qemu_pids(self, node, guest):
        """Return the ids, in the node, of a guest's QEMU processes."""
        uuid = self.plan.guest(guest).uuid
        return self.run(node, "pgrep", "--full", f"[-]uuid {uuid}", ok=(0, 1)).out.split()

    def boot_id(self, guest):
        """Return the boot id that a guest tells a client, or nothing when it does not answer."""
        return self.boot_id_at(self.plan.guest(guest).address)

    def boot_id_at(self, address):
        """Return the same for an address."""
        done = self.host.run(
            "nsenter", f"--net=/run/netns/{self.plan.netns}", "/usr/bin/python3", "-IS", "-c",
            ASK, address, timeout=10, ok=None,
        )  # fmt: skip
        return next((word[5:] for word in done.out.split() if word.startswith("boot=")), "")

    def pause_management(self, resource, node):
        """Put a resource into maintenance, in which the cluster does not even monitor it."""
        asked = ("crm_resource", "--resource", resource, "--meta", "--get-parameter", "maintenance", "--quiet")
        if self.run(node, *asked, ok=None).out.strip() != "true":
            self._maintenance(resource, node, "--set-parameter", "maintenance", "--parameter-value", "true")

    def resume_management(self, resource, node):
        """Let the cluster have a resource back; what it knows of it is asked anew before it acts again."""
        self.run(node, "crm_resource", "--cleanup", "--resource", resource)
        self.settled(node)
        self._maintenance(resource, node, "--delete-parameter", "maintenance")
        self.wait("the cluster is well", self.is_well)

    def _maintenance(self, resource, node, *change):
        self.run(node, "crm_resource", "--resource", resource, "--meta", *change)
        self.settled(node)

    def is_at_home(self):
        """Tell whether the cluster is well, and every guest runs on the node that it prefers."""
        status = self.status()
        return (
            status is not None
            and self.is_well(status)
            and all(status.resource(guest.name).nodes == (guest.prefers,) for guest in self.plan.guests)
        )

    def is_well(self, status=None):
        """Tell whether all nodes are online and clean, and every resource runs once, unfailed, with nothing pending."""
        status = status or self.status()
        return (
            status is not None
            and status.is_quorate
            and {node.name for node in status.nodes if node.is_online and not node.is_unclean and not node.is_standby}
            == set(self.nodes)
            and all(len(r.nodes) == 1 and not r.is_failed and not r.pending for r in status.resources)
        )

    def bring_home(self):
        """Restore the cluster unless it is well, remembers no failure, and has every guest at home."""
        if not self.is_at_home() or self.list_failed():
            self.restore()

    def list_failed(self):
        """Return the resources that have a fail count. The -1 with which the watch clears stale history is none."""
        history = self.run(self.nodes[0], "cibadmin", "--query", "--scope", "status").out
        return sorted(set(re.findall(r'name="fail-count-([^#"]+)[^"]*"(?! value="-1")', history)))

    def bring_nodes_back(self):
        """Give back power and cables, and wait until all nodes are online."""
        for node in self.nodes:
            self.lab.heal(node)
            self.lab.power(node, "on")
        self.wait("a node answers", lambda: self.status() is not None)
        self.wait("all nodes are online", self._all_online)
        for node in self.nodes:
            self.lab.wait_booted(node)

    def clear_moves(self):
        """Remove the constraints that crm_resource --move and --ban have made."""
        constraints = self.run(self.nodes[0], "cibadmin", "--query", "--scope", "constraints").out
        for resource in (*self.guests, "vip"):
            if re.search(rf'id="cli-\w+-{resource}\b', constraints):
                self.run(self.nodes[0], "crm_resource", "--clear", "--resource", resource, ok=None)

    def restore(self):
        """Give back power and cables, clear failures and constraints of tests, and bring every guest home."""
        node = self.nodes[0]
        self.bring_nodes_back()
        self.clear_moves()
        JUDGE.before_repair(self.lab)
        # While a node that has just joined is probed, crm_resource 2.1.5 may wait for a reply that never comes.
        cleanup = ("timeout", "20", "crm_resource", "--cleanup")
        self.wait("the cleanup ends", lambda: self.run(node, *cleanup, ok=None).rc != 124)
        self.wait("the cluster is well", self.is_well)
        places = self.settled()
        for guest in self.plan.guests:
            if places.get(guest.name) != (guest.prefers,):
                self.move(guest.name, guest.prefers)

    def move(self, resource, node):
        """Move a resource and take the constraint away again."""
        self.run(node, "crm_resource", "--move", "--resource", resource, "--node", node)
        try:
            self.wait(f"{resource} is on {node}", lambda: self.guest_nodes().get(resource) == (node,))
            self.wait("the cluster is well", self.is_well)
        finally:
            self.run(node, "crm_resource", "--clear", "--resource", resource, ok=None)

    def read_epoch(self):
        """Return the version of the configuration."""
        return cib.parse(self.run(self.nodes[0], "cibadmin", "--query").out).attributes["epoch"]

    def settle_epoch(self):
        """Return that version when the timers have nothing left to write of earlier migrations and fencings."""
        self.run(self.nodes[0], "kvmha", "fence", "prove", "--here", "--count", "1", timeout=120)
        invariants.check_silence(self.lab)
        return self.read_epoch()

    def _all_online(self):
        status = self.status()
        # A node that is back before its fencing joins, and then loses its power again.
        if status is None or any(fencing.takes_power and fencing.status == "pending" for fencing in status.fencings):
            return False
        return {node.name for node in status.nodes if node.is_online and not node.is_unclean} == set(self.nodes)


def compare_and_put_back(request, lab, first):
    """Bring the lab into an earlier state, and fail if that took more than power, cables, failures and places.

    A slow test fails only for what cannot be put back; the rest is in its output.
    """
    cluster = Cluster(lab, Host())
    if not all(map(lab.leader, cluster.nodes)) or not cluster.is_well():
        cluster.bring_nodes_back()
    cluster.clear_moves()
    state = lab_state.read_state(lab)
    if f'id="{blocks.PLACES.place}"' in state.configuration:
        # The next test has other disks at the same paths.
        block = f'<cluster_property_set id="{blocks.PLACES.place}"/>'
        cluster.run(cluster.nodes[0], "cibadmin", "--delete", "--xml-text", block)
    left = lab_state.find_differences(first, state)
    if not left:
        return
    print("left in the lab, and put back:", *left, sep="\n  ")
    lab_state.put_back(lab, first, state)
    cluster.settled()
    cluster.restore()
    if request.session.stash[IS_SLOW]:
        left = lab_state.find_differences(first, lab_state.read_state(lab))
    if left:
        pytest.fail("\n  ".join(("left in the lab:", *left)), pytrace=False)


def pytest_runtest_setup(item):
    """Tell the fixtures of a module, which do not know their test, whether it is slow."""
    StoryLab.commands.clear()
    JUDGE.forget()
    item.session.stash[IS_SLOW] = item.get_closest_marker("slow") is not None


@pytest.fixture(scope="session")
def session_lab(request):
    """The lab of this session. KVMHA_TEST_LAB names one that is up already, and stays so."""
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    name = os.environ.get("KVMHA_TEST_LAB")
    plan = make_plan(f"test-{os.getpid()}", suite=os.environ.get("KVMHA_TEST_SUITE", "bookworm"))
    lab = StoryLab.find(host, name) if name else StoryLab(host, plan.replace(token_ms=LONG_TOKEN_MS))
    request.session.stash[LAB] = lab
    try:
        if not name:
            lab.up(lambda _phase, _text: None)
        request.session.stash[FIRST_STATE] = lab_state.read_state(lab)
        yield lab
    finally:
        if not name:
            lab.down()
        del request.session.stash[LAB]


@pytest.fixture(scope="module")
def lab(request, session_lab):
    """The session's lab, with every guest at home; it is compared when all fixtures of a file have ended."""
    Cluster(session_lab, Host()).bring_home()
    yield session_lab
    compare_and_put_back(request, session_lab, request.session.stash[FIRST_STATE])


@pytest.fixture
def cluster(request, lab):
    """The lab's cluster, well and with every guest at home; it is compared after the test.

    Where a fixture of the file has changed the lab, its tests build on that together, and ``lab`` compares.
    """
    cluster = Cluster(lab, Host())
    cluster.bring_home()
    before = lab_state.read_state(lab)
    yield cluster
    if not lab_state.find_differences(request.session.stash[FIRST_STATE], before):
        compare_and_put_back(request, lab, before)


@pytest.fixture
def without_watch(cluster):
    """Stop the timer of kvmha cluster watch, for a test that runs the watch itself."""
    with cluster.lab.without_timer("kvmha-watch.timer"):
        yield
