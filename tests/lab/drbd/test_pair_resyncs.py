"""One host of the pair of getting started crashes, and the other one is rebooted while the replicas catch up."""

from __future__ import annotations

import contextlib

import pytest

from tests.lab import invariants
from tests.lab.drbd.writing_pair import GUESTS, WAKE_LIBVIRT, writing, writing_lab

__all__ = ["writing", "writing_lab"]

pytestmark = pytest.mark.slow(rare="a reboot during a resynchronisation")

COMMON = "/etc/drbd.d/global_common.conf"

# At this rate, what FILL writes to a disk takes 100 s.
SLOW_DOWN = f"sed -i.fast -E 's/resync-rate .*;/resync-rate 80k;/; s/c-plan-ahead .*;/c-plan-ahead 0;/' {COMMON}"
SPEED_UP = f"mv {COMMON}.fast {COMMON}"

FILL = 'dd if=/dev/urandom of="$(drbdadm sh-dev {disk})" bs=1M seek=8 count=8 iflag=fullblock oflag=direct status=none'
"""The second half of a disk, which its guest's records reach only after two hours."""


@contextlib.contextmanager
def slow_resyncs(pair):
    """Lower the rate on both nodes: DRBD 8.4 takes that of its peer when it connects (receive_SyncParam)."""
    for node in pair.nodes:
        pair.type(node, f"{SLOW_DOWN} && sync && drbdadm adjust all")
    try:
        yield
    finally:
        pair.type("n1", SPEED_UP)
        pair.back("n2")
        pair.type("n2", f"{SPEED_UP} && drbdadm adjust all")


def test_a_host_is_rebooted_while_the_other_catches_up_and_its_guests_migrate(writing):
    """With three disks: after the loss of the peer, their monitors and handlers take all of such a node's processor."""
    pair = writing
    pair.place(web1="n1", db1="n1", web2="n2")
    before = pair.look()

    with slow_resyncs(pair):
        pair.lab.power("n2", "dead")
        alone = pair.assert_went_on(before, restarted=("web2",))
        for volume in pair.find_volumes().values():
            pair.type("n1", FILL.format(disk=volume.rpartition("/")[2]))
        pair.back("n2")
        pair.wait("one disk catches up, and others wait", lambda: is_in_order(pair.ask("n2", "cat", "/proc/drbd")))
        invariants.check_bystanders(pair.lab)

        boot = read_boot(pair, "n1")
        pair.run("n1", "systemctl", "--no-block", "reboot")
        stop = ("journalctl", "--quiet", "--boot", "--grep=the stop waits")
        pair.wait("n1 waits for the replicas", lambda: pair.ask("n1", *stop))
        pair.type("n2", "grep cs:SyncTarget /proc/drbd")
        pair.assert_went_on(alone)
        pair.run("n2", *WAKE_LIBVIRT)

    leader = pair.lab.leader("n1")
    pair.wait("n1 boots again", lambda: read_boot(pair, "n1") not in ("", boot))
    assert pair.lab.leader("n1") == leader, "n1 was fenced"
    pair.back("n1")
    pair.assert_well()
    after = pair.assert_went_on(alone, migrated=GUESTS)
    assert {guest.node for guest in after.values()} == {"n2"}


def is_in_order(states):
    return states.count("cs:SyncTarget") == 1 and "cs:PausedSyncT" in states


def read_boot(pair, node):
    return pair.ask(node, "cat", "/proc/sys/kernel/random/boot_id")
