"""Two nodes on kernels of their own, with DRBD between them: made once for all drills, and removed at the end.

They are nodes on User Mode Linux, or virtual machines where KVMHA_TEST_KERNEL says vagrant. Those fence themselves by a
shared disk, or by their watchdogs alone where KVMHA_TEST_SBD says diskless: a quorum device then has the third vote.
"""

from __future__ import annotations

import glob
import os
import re

import pytest

from kvmha.host import Host
from kvmha.lab import image, uml
from kvmha.lab.plan import DISK, DISKLESS, UML, VAGRANT, make_plan
from tests.lab.drbd.idle_pair import IdlePair, give_linux, make_idle
from tests.lab.drbd.pair import GUEST, NFS_GUEST, Pair
from tests.lab.node_logs import collect_logs
from tests.lab.story_lab import StoryLab

KERNEL = os.environ.get("KVMHA_TEST_KERNEL", "uml")
SBD = os.environ.get("KVMHA_TEST_SBD", DISK) if KERNEL == VAGRANT else ""
SUITE = os.environ.get("KVMHA_TEST_SUITE", "bookworm")
MODULES = os.environ.get("KVMHA_TEST_DRBD_MODULE", "")
"""A folder with DRBD 9, as kvmha lab up --drbd-module takes it."""

NODES = int(os.environ.get("KVMHA_TEST_NODES", "2"))
LAB, MADE = pytest.StashKey(), pytest.StashKey()
"""The lab, and the lab if this session has made it."""


FIRST = ("untouched_pair", "guests_pair", "nfs_pair")

ALARM = re.compile(r"will be fenced|[Pp]rocessor failed|timed out after|Kernel panic|Out of memory|softdog: Init")


def new_lab(host):
    """Return the lab of this session, which is still to be made."""
    name, has_device = f"drbd-{os.getpid()}", SBD == DISKLESS
    plan = make_plan(
        name, nodes=NODES, suite=SUITE, kernel=KERNEL, sbd=SBD, quorum_device=has_device,
        nfs=KERNEL == UML and NODES == 2, drbd_modules=MODULES,
    )  # fmt: skip
    return StoryLab(host, plan)


def pytest_collection_modifyitems(items):
    """Mark everything in this folder, and begin with what needs the guest, which runs when the lab has come up.

    A node boots in half a minute, and a drill waits for several boots. The guest takes longer still, and all other
    drills have it idle or stopped.
    """
    here = os.path.dirname(__file__)
    places = [index for index, item in enumerate(items) if str(item.path).startswith(here)]
    ours = [items[index] for index in places]
    for item in ours:
        item.add_marker(pytest.mark.drbd)
        # The processors of virtual machines may be emulated, ten times slower.
        item.add_marker(pytest.mark.timeout(3000 if KERNEL == UML else 7200))
        if KERNEL == VAGRANT and "uml_lab" in item.fixturenames:
            item.add_marker(pytest.mark.vagrant)
    # What makes a lab of its own comes before all, so that it has the machine alone.
    ours.sort(key=lambda item: ("uml_lab" in item.fixturenames, *(name not in item.fixturenames for name in FIRST)))
    for index, item in zip(places, ours):
        items[index] = item


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """Collect the nodes' logs at once after a failure."""
    result = yield
    report = result.get_result()
    lab = item.session.stash.get(LAB, None)
    if report.failed and lab is not None:
        folder = f"{item.config.rootpath}/build/lab/{re.sub(r'[^A-Za-z0-9._-]+', '-', item.name)}"
        collect_logs(lab, folder)
        report.sections.append(("logs of all nodes", "\n".join((folder, *find_alarms(folder)))))


def find_alarms(folder):
    """Yield the last lines of each log that tell why a node went away: CI keeps no folder."""
    for path in sorted(glob.glob(f"{folder}/*/journal.txt") + glob.glob(f"{folder}/*/console.log")):
        with open(path, encoding="utf-8", errors="replace") as log:
            yield from [line.rstrip()[:200] for line in log if ALARM.search(line)][-5:]


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item, nextitem):
    """Remove the lab after the last drill: two kernels would take their part of the machine from all tests after it."""
    is_last = nextitem is None or not str(nextitem.path).startswith(os.path.dirname(__file__))
    if is_last and MADE in item.session.stash:
        item.session.stash[MADE].down()
        del item.session.stash[MADE]


@pytest.fixture(scope="session")
def uml_lab(request):
    """The lab of this session: a pair on kernels of their own, with a guest on DRBD.

    KVMHA_TEST_LAB names one that is up already, and stays so: making one takes longer than most drills.
    """
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    host = Host()
    if name := os.environ.get("KVMHA_TEST_LAB"):
        request.session.stash[LAB] = StoryLab.find(host, name)
        yield request.session.stash[LAB]
        return
    if KERNEL == UML and (reason := uml.uml_error(host, image.ensure_image(host, SUITE, lambda _phase, _text: None))):
        pytest.skip(reason)
    lab = new_lab(host)
    request.session.stash[LAB] = request.session.stash[MADE] = lab
    try:
        lab.up(lambda _phase, _text: None)
        yield lab
    finally:
        if MADE in request.session.stash:
            lab.down()
            del request.session.stash[MADE]
        del request.session.stash[LAB]


@pytest.fixture(autouse=True)
def no_denials(request):
    """Fail a test during which AppArmor has denied something in a node; the first one counts from the boot."""
    yield
    if "uml_lab" in request.fixturenames and LAB in request.session.stash:
        assert Pair(request.session.stash[LAB], Host()).new_denials() == []


@pytest.fixture
def untouched_pair(uml_lab):
    """The pair as kvmha lab up leaves it: its test is the first."""
    return Pair(uml_lab, Host())


@pytest.fixture
def guests_pair(uml_lab, request):
    """The pair with its guest running; the one on NFS too if the test has ``nfs_pair``."""
    pair = Pair(uml_lab, Host())
    if "nfs_pair" not in request.fixturenames and pair.places(NFS_GUEST):
        pair.guest("Stopped", NFS_GUEST)
    if not pair.is_well():
        pair.restore()
    give_linux(pair)
    pair.guest("Started")
    # A start that failed on the other node, for want of time, would keep the guest from there for all of the test.
    pair.run(pair.nodes[0], "crm_resource", "--cleanup", "--resource", GUEST)
    pair.wait("the guest is known on both nodes", lambda: pair.settled()[GUEST])
    return pair


@pytest.fixture
def nfs_pair(uml_lab):
    """The pair with its NFS server; its guests are as the last test has left them."""
    if not uml_lab.plan.servers:
        pytest.skip("this lab has no NFS server")
    return Pair(uml_lab, Host())


def stop_guests(pair, *guests):
    """Have these guests stopped, and the pair well."""
    status = pair.status()
    for guest in guests:
        if pair.places(guest, status):
            pair.guest("Stopped", guest)
    if not pair.is_well():
        pair.restore()


@pytest.fixture
def empty_pair(uml_lab):
    """The pair, well, without its guests."""
    pair = Pair(uml_lab, Host())
    stop_guests(pair, GUEST, NFS_GUEST)
    return pair


@pytest.fixture
def pair(uml_lab):
    """The pair, well, with a guest that only holds its disk: for a writer in the node, which needs no boot."""
    stop_guests(Pair(uml_lab, Host()), NFS_GUEST)
    pair = IdlePair(uml_lab, Host())
    make_idle(pair)
    pair.guest("Started")
    pair.wait("the pair is well", pair.is_well)
    return pair
