"""The pair of getting started with a second pool, and three small guests that write numbered records.

The files test_pair_*.py share it, in the order of their names. KVMHA_TEST_PAIR names such a lab that is up already,
and stays so.
"""

from __future__ import annotations

import contextlib
import os

import pytest

from kvmha.host import Host
from kvmha.record import Record
from tests.lab import invariants, new_hosts, node_views, typed_page
from tests.lab.drbd import counting_image, getting_started, pool_pair
from tests.lab.drbd.pair import Pair
from tests.lab.story_lab import StoryLab

GUESTS = ("web1", "db1", "web2")

USED_MIB = 90
"""Of web1's memory. Its migration takes a second for each."""

SECOND_POOL = "  - {name: slow, drbd: pools/other, ports: 7900-7909}\n"

# A libvirt that has ended for idleness takes longer to start here than kvmha migrate waits.
WAKE_LIBVIRT = ("virsh", "domcapabilities")

SHARED = pytest.StashKey()
"""The lab, and the ExitStack that removes it."""


class Guest(Record):
    """A running guest, and the records on its host's replica."""

    node: str
    pid: str
    records: tuple


class WritingPair(Pair):
    """What the stories do with that pair. ``log`` gets what is typed and printed."""

    def __init__(self, lab, log):
        super().__init__(lab, lab.host)
        self.log = log

    def type(self, node, line, ok=(0,)):
        """Type a line into root's shell, and return what it prints."""
        print(f"{node}# {line}", file=self.log, flush=True)
        begun = self.host.now()
        done = self.run(node, "bash", "-c", f"cd /root && {{ {line}; }} 2>&1", timeout=900, ok=None)
        print(f"{done.out}[{done.rc}, {self.host.now() - begun:.0f} s]\n", file=self.log, flush=True)
        assert ok is None or done.rc in ok, f"{node}# {line}: exited with {done.rc}: {done.out}"
        return done.out

    def type_page(self, text):
        """Type the commands of a text of the manual, and assert that they print what it says."""
        wrong = new_hosts.type_in(self.lab, text, self.log)
        assert not wrong, "\n".join(wrong)

    def wait(self, what, condition, limit=None):
        """Wait as a Pair does, but fail at once if a host goes off that no fault has hit."""
        story = self.lab.story
        leaders = {node: self.lab.leader(node) for node in self.nodes if node not in story.hit and not story.splits}

        def check():
            for node, leader in leaders.items():
                assert self.lab.leader(node) == leader, f"{what}: {node} went off"
            return condition()

        begun = self.host.now()
        found = super().wait(what, check, limit)
        print(f"[{what}: {self.host.now() - begun:.0f} s]\n", file=self.log, flush=True)
        return found

    def find_processes(self):
        """Return the id of each guest's process, by guest and node."""
        views = node_views.gather_views(self.lab)
        return {
            guest: {node: view.processes[guest] for node, view in views.items() if guest in view.processes}
            for guest in GUESTS
        }

    def find_coordinator(self):
        return next((node.name for node in self.status().nodes if node.is_dc), "")

    def make_n1_coordinator(self):
        if self.find_coordinator() != "n1":
            self.lab.story.empty("n2")
            self.run("n1", *WAKE_LIBVIRT)
            self.type("n2", "systemctl restart pacemaker")
            invariants.check_recovery(self.lab)

    def host_of(self, guest):
        (node,) = self.find_processes()[guest]
        return node

    def place(self, **nodes):
        """Migrate those of these guests that run elsewhere. They are bystanders again afterwards."""
        for guest, node in nodes.items():
            if self.host_of(guest) != node:
                self.run(node, *WAKE_LIBVIRT)
                self.type(self.host_of(guest), f"kvmha migrate {guest} {node} --no-probe")
        invariants.check_bystanders(self.lab)

    def spread(self):
        """Have web2 run apart from db1. Returns the hosts of db1 and of web2."""
        here = self.host_of("db1")
        (other,) = set(self.nodes) - {here}
        self.place(web2=other)
        return here, other

    def find_volumes(self):
        """Return the volume below each guest's first disk."""
        disks = pool_pair.list_disks(self, next(filter(self.lab.leader, self.nodes))).values()
        first = (disk for disk in disks if disk.target == "vda" and not disk.unused_since)
        return {disk.guest: f"/dev/{disk.place.partition('/')[0]}/{disk.name}" for disk in first}

    def look(self):
        """Wait until each guest has one process, and writes. Returns the guests by name."""
        self.wait("each guest runs once", lambda: all(len(each) == 1 for each in self.find_processes().values()))
        processes = self.find_processes()
        volumes = self.find_volumes()
        first = self._read_guests(processes, volumes)

        def read_later():
            later = self._read_guests(processes, volumes)
            return later if all(len(later[name].records) > len(first[name].records) for name in GUESTS) else None

        return self.wait("all guests write", read_later, limit=120)

    def _read_guests(self, processes, volumes):
        guests = {}
        for node in filter(self.lab.leader, self.nodes):
            names = [name for name in GUESTS if node in processes[name]]
            for name, records in zip(names, counting_image.read_records(self.lab, node, map(volumes.get, names))):
                guests[name] = Guest(node=node, pid=processes[name][node], records=records)
        return guests

    def assert_went_on(self, before, *, restarted=(), migrated=()):
        """Assert that all guests write, have lost no record, and have kept their processes but for these.

        Returns the new look.
        """
        after = self.look()
        for name, new in after.items():
            old = before[name]
            assert all(new.records), f"{name}: records are missing"
            assert new.records[: len(old.records)] == old.records, f"{name}: went on from older data"
            boots = new.records[-1] - old.records[-1]
            assert boots == (1 if name in restarted else 0), f"{name}: has booted {boots} times"
            if name not in (*restarted, *migrated):
                assert (new.node, new.pid) == (old.node, old.pid), f"{name}: has another process"
        return after

    def assert_well(self):
        """Assert that the pair recovers by itself, that its replicas are equal, and that AppArmor denied nothing."""
        invariants.check_recovery(self.lab)
        said = "".join(self.type(node, "kvmha drbd verify --all") for node in self.nodes)
        for volume in self.find_volumes().values():
            assert os.path.basename(volume) in said
        assert self.new_denials() == []


def set_up_cluster(pair, page):
    """Type steps 2 to 4 of the page, with the second pool. n1 becomes the coordinator."""
    pool_pair.on_all(pair, pool_pair.MAKE)
    getting_started.write_files(pair.lab, page.replace("n2: /dev/ubdb}\n", f"n2: /dev/ubdb}}\n{SECOND_POOL}", 1))
    pair.type_page(typed_page.section(page, "3. Prepare the hosts"))
    pair.type_page(typed_page.section(page, "4. Set up the cluster"))
    pair.make_n1_coordinator()


def create_guest(pair, name, node, fields, used_mib=0):
    counting_image.write_image(pair.lab, node, has_first_boot=False, used_mib=used_mib)
    common = "vcpu=1 disk=16M network=br0 image=debian-12.raw"
    pair.type(node, f"kvmha guest create {name} {common} prefers={node} {fields} --override")


@contextlib.contextmanager
def bring_up(request):
    if name := os.environ.get("KVMHA_TEST_PAIR"):
        yield StoryLab.find(Host(), name)
        return
    with getting_started.bare_hosts(request) as lab:
        with new_hosts.open_log(request.config, "writing-pair") as log:
            pair = WritingPair(lab, log)
            set_up_cluster(pair, getting_started.read_page(request.config.rootpath))
            create_guest(pair, "web1", "n1", "memory=96M options.migration_bandwidth=1", USED_MIB)
            create_guest(pair, "db1", "n1", "memory=64M")
            create_guest(pair, "web2", "n2", "memory=64M")
        yield lab


@pytest.fixture(scope="module")
def writing_lab(request):
    """The lab, at first with web1 and db1 on n1, and web2 on n2. It stays if the next file needs it too."""
    session = request.session
    if SHARED not in session.stash:
        stack = contextlib.ExitStack()
        session.addfinalizer(stack.close)
        session.stash[SHARED] = (stack.enter_context(bring_up(request)), stack)
    lab, stack = session.stash[SHARED]
    failures = session.testsfailed
    yield lab
    last = max(index for index, item in enumerate(session.items) if item.path == request.path)
    is_needed = any("writing_lab" in item.fixturenames for item in session.items[last + 1 : last + 2])
    is_usable = session.testsfailed == failures and lab in StoryLab.running
    if not (is_needed and is_usable):
        del session.stash[SHARED]
        stack.close()


@pytest.fixture
def writing(writing_lab, request):
    """The pair, well. Its guests are where the last test has left them."""
    with new_hosts.open_log(request.config, request.node.name) as log:
        pair = WritingPair(writing_lab, log)
        writing_lab.end_faults()
        pair.back(*pair.nodes)
        invariants.check_recovery(writing_lab)
        yield pair
