"""A fault during a migration on the pair of getting started costs that migration, and harms no other guest."""

from __future__ import annotations

import pytest

from tests.lab.drbd.pair import allows_two
from tests.lab.drbd.test_failed_migrations import BEGIN, CODE, LOG
from tests.lab.drbd.writing_pair import WAKE_LIBVIRT, writing, writing_lab
from tests.lab.story_lab import note_time

__all__ = ["writing", "writing_lab"]

pytestmark = [
    pytest.mark.slow(rare="a link or a host that fails while both replicas are Primary"),
    pytest.mark.covers("kvmha/features/migration/", "kvmha/resources/drbd/"),
]

LINK_AWAY_S = 25

SILENCE_S = 120
"""After so long, migrate_to gives up by itself, and no longer holds up a fencing."""


def begin_migration(pair):
    """Let web1's memory flow from n1 to n2, beside a bystander on each. Returns the guests as they were before."""
    pair.place(web1="n1", db1="n1", web2="n2")
    before = pair.look()
    pair.run("n2", *WAKE_LIBVIRT)
    pair.run("n1", "sh", "-c", BEGIN, "sh", "kvmha", "migrate", "web1", "n2", "--no-probe")

    def flows():
        assert not pair.ask("n1", "cat", CODE), pair.ask("n1", "cat", LOG)
        return "Iteration:" in pair.ask("n1", "virsh", "domjobinfo", "web1")

    pair.wait("memory flows", flows)
    assert pair.primaries("web1-vda") == ("n1", "n2")
    return before


def assert_migration_fails(pair):
    code = pair.wait("the command ends", lambda: pair.ask("n1", "cat", CODE))
    said = pair.type("n1", f"cat {LOG}")
    assert int(code) == 1, said


def assert_one_primary(pair):
    assert pair.primaries("web1-vda") == ("n1",)
    pair.wait("one primary is allowed", lambda: not any(allows_two(pair, node, "web1-vda") for node in pair.nodes))


def test_a_guest_migrates_over_its_link_and_back_over_the_other_while_that_is_dead(writing):
    """No guest on DRBD migrates without the second link. So the migration address is moved to the first."""
    pair = writing
    pair.place(web2="n2")
    before = pair.look()
    pair.place(web2="n1")
    moved = pair.assert_went_on(before, migrated=("web2",))

    pair.type("n1", "sed -i.usual 's/^10.77.1.12 n2-mig/10.77.0.12 n2-mig/' /etc/hosts")
    try:
        pair.lab.cut("n1", 0)
        pair.wait("corosync sees it", lambda: "disconnected" in pair.ask("n1", "corosync-cfgtool", "-s"))
        pair.place(web2="n2")
    finally:
        pair.lab.heal("n1")
        pair.type("n1", "mv /etc/hosts.usual /etc/hosts")
    pair.type("n1", "journalctl --quiet --boot --grep='migrating to tcp://10.77.1.12.*n2-mig is dead'")
    assert pair.assert_went_on(moved, migrated=("web2",))["web2"].node == "n2"


def test_the_replication_link_fails_and_both_hosts_keep_their_guests(writing):
    pair = writing
    before = begin_migration(pair)

    pair.lab.cut("n1", 1)
    pair.host.sleep(LINK_AWAY_S)
    pair.wait("the target steps down", lambda: pair.replica("n2", "web1-vda").role == "Secondary", limit=90)
    pair.lab.heal("n1")

    assert_migration_fails(pair)
    after = pair.assert_went_on(before)
    pair.assert_well()
    assert_one_primary(pair)
    pair.assert_went_on(after)


def test_the_target_dies_and_is_fenced_without_waiting_for_the_migration(writing):
    pair = writing
    # A new coordinator would not wait for the migration anyway.
    pair.make_n1_coordinator()
    before = begin_migration(pair)

    pair.lab.power("n2", "dead")
    died = pair.host.wall_clock()
    log = ("journalctl", "--quiet", f"--since=@{died:.0f}", "--identifier=pacemaker-fenced", "--grep=wants to fence")
    pair.wait("the fencing is requested", lambda: pair.ask("n1", *log), limit=SILENCE_S / 3)
    note_time("from the death to the request", pair.host.wall_clock() - died, 20)
    pair.type("n1", "grep cs: /proc/drbd && timeout 60 virsh domjobinfo web1")

    assert_migration_fails(pair)
    after = pair.assert_went_on(before, restarted=("web2",))
    # With DUnknown, these replicas would be only Consistent after their next start.
    disks = " ".join(volume.rpartition("/")[2] for volume in pair.find_volumes().values())
    assert set(pair.type("n1", f"drbdadm dstate {disks}").split()) == {"UpToDate/Outdated"}

    pair.back("n2")
    pair.assert_well()
    assert_one_primary(pair)
    pair.assert_went_on(after)
