"""Migrations that fail, of a guest that holds two disks in two pools: it runs on, and loses nothing."""

from __future__ import annotations

import contextlib
import re

import pytest

from kvmha.host import Host
from tests.lab.drbd.pair import Pair, allows_two
from tests.lab.drbd.pool_pair import kvmha, with_pools
from tests.lab.drbd.recorder import DISKS, RECORDER, add_recorder, find_qemus, wait_for_records
from tests.lab.drbd.test_pools import create, remove_with_disks

pytestmark = [
    pytest.mark.slow(rare="a migration on DRBD that fails; the simulation fails it at each step"),
    pytest.mark.covers("kvmha/features/migration/", "kvmha/resources/drbd/"),
]

ENDLESS = ("options.migration_bandwidth=1", "options.migration_schedule=gentle", "options.migration_downtime=100")
"""The guest writes faster than that, and needs a pause of 500 ms."""

SHORT_S = 130
"""The timeout of a migration that is to reach it: on such nodes over a minute can pass until memory flows."""

LOG = "/run/migrate.log"
CODE = "/run/migrate.code"

# A shell without job control has its children in the background ignore SIGINT.
BEGIN = (
    f'rm -f {CODE}; setsid --fork sh -c \'"$@" > {LOG} 2>&1; echo $? > {CODE}\' sh "$@" < /dev/null > /dev/null 2>&1'
)


@pytest.fixture(scope="module")
def recording(uml_lab):
    with with_pools(Pair(uml_lab, Host())) as pair:
        add_recorder(pair, *ENDLESS)
        yield pair
        remove_with_disks(pair, RECORDER)


class Migration:
    """A migration of the guest that does not end by itself."""

    def __init__(self, pair):
        self.pair = pair
        self.boot = wait_for_records(pair)
        self.qemus = find_qemus(pair)
        (self.source,) = self.qemus
        self.target = next(node for node in pair.nodes if node != self.source)

    def limit(self, seconds):
        """Set the timeout of migrate_to."""
        where = f"//primitive[@id='{RECORDER}']/operations/op[@name='migrate_to']"
        operation = self.pair.run(self.source, "cibadmin", "--query", "--xpath", where).out
        changed = re.sub(r'timeout="\w+"', f'timeout="{seconds}s"', operation)
        self.pair.run(self.source, "cibadmin", "--modify", "--xml-text", changed)

    def begin(self, limit_s=600):
        """Type kvmha migrate, and wait until memory flows, with two primaries."""
        self.limit(limit_s)
        # A libvirt that has ended for idleness takes longer to start here than the command waits.
        self.pair.run(self.target, "virsh", "domcapabilities")
        command = ("kvmha", "migrate", RECORDER, self.target, "--no-probe")
        self.pair.run(self.source, "sh", "-c", BEGIN, "sh", *command)
        self.wait_for_memory()

    @contextlib.contextmanager
    def by_pacemaker(self, limit_s=600):
        """The same by a constraint, which lasts as long as the context."""
        self.limit(limit_s)
        self.pair.run(self.source, "crm_resource", "--move", "--resource", RECORDER, "--node", self.target)
        try:
            self.wait_for_memory()
            yield
        finally:
            self.pair.run(self.source, "crm_resource", "--clear", "--resource", RECORDER)

    def wait_for_memory(self):
        def flows():
            assert not self.pair.ask(self.source, "cat", CODE), self.pair.ask(self.source, "cat", LOG)
            return "Iteration:" in self.pair.ask(self.source, "virsh", "domjobinfo", RECORDER)

        self.pair.wait("memory flows", flows)
        assert [self.pair.primaries(disk) for disk in DISKS] == [self.pair.nodes] * 2

    def end(self):
        """Wait for the command's end, and return its exit code and output."""
        code = self.pair.wait("the command ends", lambda: self.pair.ask(self.source, "cat", CODE))
        said = self.pair.run(self.source, "sh", "-c", f"cat {LOG}; rm {CODE}").out
        print(said)
        return int(code), said

    def assert_stayed(self):
        assert_well(self.pair, self.source, self.boot)
        assert find_qemus(self.pair) == self.qemus


def assert_well(pair, node, boot):
    """Assert that the guest writes on a node since that boot, that only this node may, and that nothing is lost."""
    pair.wait("the replicas are in step", lambda: all(pair.is_in_step(disk) for disk in DISKS))
    pair.wait("one primary is left", lambda: all(pair.primaries(disk) == (node,) for disk in DISKS))
    pair.wait("one is allowed", lambda: not any(allows_two(pair, n, disk) for n in pair.nodes for disk in DISKS))
    assert pair.settled()[RECORDER] == (node,)
    assert wait_for_records(pair) == boot
    for disk in DISKS:
        kvmha(pair, node, "drbd", "verify", disk)
    pair.wait("no constraint of a handler is left", lambda: not pair.constraints())


def test_a_migration_that_is_given_up(recording):
    migration = Migration(recording)
    migration.begin(limit_s=SHORT_S)
    code, said = migration.end()
    assert (code, f"runs on {migration.source}" in said) == (1, True)
    migration.assert_stayed()


def test_a_migration_that_is_ended_by_ctrl_c(recording):
    migration = Migration(recording)
    migration.begin()
    recording.run(migration.source, "pkill", "-INT", "--full", f"^[^ ]*python3.* migrate {RECORDER}")
    code, said = migration.end()
    assert (code, "aborted by the operator" in said) == (130, True)
    migration.assert_stayed()


def test_a_migration_of_pacemakers_own_whose_path_is_cut(recording):
    """Corosync and DRBD have the other link."""
    pair = recording
    migration = Migration(recording)
    with migration.by_pacemaker(limit_s=SHORT_S):
        pair.lab.cut(migration.target, 0)
        try:
            pair.wait("it fails", lambda: pair.status().resource(RECORDER).is_failed)
            assert wait_for_records(pair) == migration.boot
            pair.wait(
                "the target is demoted", lambda: {pair.primaries(disk) for disk in DISKS} == {(migration.source,)}
            )
        finally:
            pair.lab.heal(migration.target)
    pair.wait("the target's copy has ended", lambda: find_qemus(pair) == migration.qemus)
    pair.run(migration.source, "crm_resource", "--cleanup", "--resource", RECORDER)
    migration.assert_stayed()


def test_a_migration_during_which_the_cluster_changes(recording):
    """Each change aborts Pacemaker's transition, also between the target's promotion and the guest's arrival."""
    pair = recording
    migration = Migration(recording)
    source = migration.source
    changes = "for n in $(seq 1000); do crm_attribute --node $0 --name changing --update $n; sleep 5; done"
    pair.run(source, "systemd-run", "--quiet", "--unit=changing", "sh", "-c", changes, source)
    try:
        with migration.by_pacemaker():
            (incoming,) = find_qemus(pair, nodes=[migration.target]).values()
            pair.run(source, "virsh", "migrate-setmaxdowntime", RECORDER, "3000")
            pair.wait("it has arrived", lambda: pair.places(RECORDER) == (migration.target,))
    finally:
        pair.run(source, "systemctl", "stop", "changing")
        pair.run(source, "crm_attribute", "--node", source, "--name", "changing", "--delete")
    assert_well(pair, migration.target, migration.boot)
    assert find_qemus(pair) == {migration.target: incoming}


def test_a_migration_whose_replication_link_is_cut(recording):
    """Both are primary, and the one without the guest steps down."""
    pair = recording
    migration = Migration(recording)
    migration.begin()
    leader = pair.lab.leader(migration.target)
    pair.lab.cut(migration.target, 1)
    try:
        pair.wait("the target has stepped down", lambda: pair.primaries(f"{RECORDER}-vda") == (migration.source,))
        assert wait_for_records(pair, [migration.source]) == migration.boot
    finally:
        pair.lab.heal(migration.target)
    assert migration.end()[0] == 1
    assert pair.lab.leader(migration.target) == leader
    migration.assert_stayed()


def test_a_standby_moves_four_guests_live_two_of_them_with_after(recording):
    pair = recording
    others = ("one", "two", "three")
    boot = wait_for_records(pair)
    (source,) = find_qemus(pair)
    target = next(node for node in pair.nodes if node != source)
    for name, order in zip(others, ([f"after={RECORDER}"], [f"after={RECORDER}"], [])):
        kvmha(pair, source, *create(pair, source, name, "8M"), f"prefers={source}", "options.force_stop=true", *order)
    kvmha(pair, source, "guest", "set", RECORDER, "options.migration_bandwidth=0", "options.migration_downtime=2000")
    guests = (RECORDER, *others)
    assert {pair.settled()[name] for name in guests} == {(source,)}

    pair.run(source, "pcs", "node", "standby", source, timeout=300)
    try:
        pair.wait("all have left", lambda: not pair.ask(source, "pgrep", "qemu-system"))
        assert {pair.settled()[name] for name in guests} == {(target,)}
    finally:
        pair.run(target, "crm_standby", "--node", source, "--delete")
    for name in guests:
        assert pair.run(target, "virsh", "domstate", "--reason", name).out.strip() == "running (migrated)"
    assert_well(pair, target, boot)
    assert [pair.primaries(f"{name}-vda") for name in others] == [(target,)] * 3
    kvmha(pair, target, "guest", "set", RECORDER, *ENDLESS)
    for name in others:
        kvmha(pair, target, "guest", "remove", name, "--confirm", name)
