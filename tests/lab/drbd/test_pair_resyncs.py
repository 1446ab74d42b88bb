"""One host of the pair of getting started crashes, and the other one is rebooted while the replicas catch up."""

from __future__ import annotations

import contextlib
import re

import pytest

from tests.lab import invariants
from tests.lab.drbd.writing_pair import GUESTS, WAKE_LIBVIRT, writing, writing_lab

__all__ = ["writing", "writing_lab"]

pytestmark = [pytest.mark.slow(rare="a reboot during a resynchronisation"), pytest.mark.covers("kvmha/resources/drbd/")]

COMMON = "/etc/drbd.d/global_common.conf"

PRIORITIES = {"web2": 20, "web1": 10}
ORDER = ("web2", "web1", "db1")
"""Neither by name nor by minor number."""

# At DRBD's least rate, what FILL writes to a disk takes 200 s.
SLOW_DOWN = f"sed -i.fast -E 's/resync-rate .*;/resync-rate 40k;/; s/c-plan-ahead .*;/c-plan-ahead 0;/' {COMMON}"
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
    for guest, priority in PRIORITIES.items():
        pair.type("n1", f"kvmha guest set {guest} priority={priority}")
    pair.place(web1="n1", db1="n1", web2="n2")
    before = pair.look()

    with slow_resyncs(pair):
        pair.lab.power("n2", "dead")
        alone = pair.assert_went_on(before, restarted=("web2",))
        volumes = pair.find_volumes()
        disks = [volumes[guest].rpartition("/")[2] for guest in ORDER]
        minors = [pair.run("n1", "drbdadm", "sh-minor", disk).out.strip() for disk in disks]
        for disk in disks:
            pair.type("n1", FILL.format(disk=disk))
        pair.back("n2")
        pair.wait("the first disk catches up, and the others wait", lambda: is_in_order(pair, minors))
        invariants.check_bystanders(pair.lab)

        boot = read_boot(pair, "n1")
        pair.run("n1", "systemctl", "--no-block", "reboot")
        stop = ("journalctl", "--quiet", "--boot", "--grep=the stop waits")
        pair.wait("n1 waits for the replicas", lambda: pair.ask("n1", *stop))
        pair.type("n2", "grep cs:SyncTarget /proc/drbd")
        pair.assert_went_on(alone)
        pair.run("n2", *WAKE_LIBVIRT)
        assert finish_resyncs(pair, minors) == minors

    leader = pair.lab.leader("n1")
    pair.wait("n1 boots again", lambda: read_boot(pair, "n1") not in ("", boot))
    assert pair.lab.leader("n1") == leader, "n1 was fenced"
    pair.back("n1")
    pair.assert_well()
    after = pair.assert_went_on(alone, migrated=GUESTS)
    assert {guest.node for guest in after.values()} == {"n2"}


def is_in_order(pair, minors):
    states = dict(re.findall(r"(\d+): cs:(\w+)", pair.ask("n2", "cat", "/proc/drbd")))
    return [states.get(minor) for minor in minors] == ["SyncTarget", "PausedSyncT", "PausedSyncT"]


def finish_resyncs(pair, minors):
    """Raise the rate, the last disk's first, and return the minor numbers in the order in which they are done."""
    for minor in reversed(minors):
        pair.type("n2", f"drbdsetup disk-options {minor} --resync-rate=2M")
    pair.wait("all disks have caught up", lambda: "Inconsistent" not in pair.run("n2", "cat", "/proc/drbd").out)
    done = re.findall(r"drbd(\d+)[^:]*: Resync done", pair.type("n2", "dmesg | grep 'Resync done'"))
    return [minor for minor in done if minor in minors]


def read_boot(pair, node):
    return pair.ask(node, "cat", "/proc/sys/kernel/random/boot_id")
