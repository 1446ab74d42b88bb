"""Both sides written, of which DRBD sees one only: it would copy that one over the guest's data."""

from __future__ import annotations

import pytest

from tests.lab.drbd.conftest import MODULES
from tests.lab.drbd.pair import GUEST, RESOURCE

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(MODULES), reason="DRBD 8.4 only: the moment is found in its /proc/drbd"),
    pytest.mark.covers("kvmha/actions/replication/"),
]

WRITE = "dd if=/dev/urandom of=/dev/drbd0 bs=16k count={count} seek={block} oflag=direct conv=notrunc,fsync"
SUM = "dd if=/dev/mapper/data bs=16k count=1 skip={block} iflag=direct | sha256sum"
# Blocks of 16 KiB that the one side writes and the other one.
GUESTS = 4000
OTHERS = 4100

ATTEMPTS = 100

LEAVE = """\
drbdadm connect {0}
seen=
while :; do
    {{ read -r _; read -r _; read -r state; }} </proc/drbd
    case $state in
        *SyncTarget*) seen=1 ;;
        *ds:UpToDate/UpToDate*) [ -z "$seen" ] || break ;;
    esac
done
{1}
"""
"""Ends the connection in the moment in which the resynchronisation ends: its source then begins no new generation."""


def test_the_guests_side_is_not_overwritten_and_people_decide(pair):
    here, there = pair.sides()
    written = write_apart(pair, here, there)

    # Both lose their power, and the one without the guest is back first.
    for node in pair.nodes:
        pair.run(node, "sync")
    for node in pair.nodes:
        pair.lab.power(node, "off")
    pair.back(there)
    # One of two waits for the other before it starts anything.
    pair.back(here)
    pair.wait("people are told", lambda: f"kvmha drbd heal {RESOURCE}" in alerts(pair, there))
    pair.wait("the other one is up", lambda: pair.replica(here).disk)
    # Nor by hand: DRBD asks before it copies.
    for node in (here, there):
        pair.run(node, "drbdadm", "adjust", RESOURCE)
    pair.wait(
        "DRBD gives the connection up", lambda: "StandAlone" in {pair.replica(node).connection for node in pair.nodes}
    )
    assert data(pair, here, GUESTS) == written

    # Somebody decides for the guest's side.
    heal = ("kvmha", "drbd", "heal", RESOURCE, "--discard", there, "--confirm", RESOURCE)
    for node in (here, there):
        pair.run(node, *heal, "--here", timeout=300)
    pair.wait("the pair is well again", pair.is_well)
    assert data(pair, here, GUESTS) == data(pair, there, GUESTS) == written


def test_the_guests_side_refuses_by_itself_through_a_restart_and_can_be_kept(pair):
    here, there = pair.sides()
    written = write_apart(pair, here, there)
    clone = f"drbd-{RESOURCE}-clone"
    pair.guest("Stopped")
    try:
        for refusals in (1, 2):
            set_role(pair, clone, "Stopped")
            pair.wait("both are down", lambda: not pair.places(f"drbd-{RESOURCE}"), limit=60)
            # The other side knows nothing, as if it had crashed before its monitor ran.
            pair.run(there, "rm", f"/var/lib/kvmha/drbd/{RESOURCE}")
            told = alerts(pair, here)
            set_role(pair, clone, "Started")
            pair.wait(f"refusal {refusals}", lambda told=told: alerts(pair, here) != told, limit=60)
            pair.settled()
            assert data(pair, here, GUESTS) == written
        heal = ("kvmha", "drbd", "heal", RESOURCE, "--discard", there, "--confirm", RESOURCE, "--here", "--whole")
        for node in (there, here):
            pair.run(node, *heal, timeout=300)
    finally:
        set_role(pair, GUEST, "Started")
    pair.wait("the pair is well again", pair.is_well)
    assert data(pair, here, GUESTS) == data(pair, there, GUESTS) == written


def set_role(pair, name, role):
    change = ("--meta", "--set-parameter", "target-role", "--parameter-value", role)
    pair.run(pair.nodes[0], "crm_resource", "--resource", name, *change)


def write_apart(pair, here, there):
    """Have both sides written, and return the checksum of what the one in use has written."""
    part_unseen(pair, here, there)
    pair.run(there, "drbdadm", "primary", "--force", RESOURCE)
    pair.run(there, "sh", "-c", WRITE.format(count=1, block=OTHERS))
    pair.run(there, "drbdadm", "secondary", RESOURCE)
    pair.run(here, "sh", "-c", WRITE.format(count=1, block=GUESTS))
    written = data(pair, here, GUESTS)
    pair.wait("both have noticed", lambda: all(noticed(pair, node) for node in pair.nodes))
    return written


def part_unseen(pair, here, there):
    """Have the replicas part so that the one in use takes the other for half a copy; the moment is not always hit."""
    leave = pair.run(there, "drbdadm", "--dry-run", "disconnect", RESOURCE).out.strip()
    pair.run(there, "drbdadm", "disconnect", RESOURCE)
    for _ in range(ATTEMPTS):
        pair.run(here, "sh", "-c", WRITE.format(count=500, block=1000))
        pair.run(there, "sh", "-c", LEAVE.format(RESOURCE, f"PATH=$PATH:/lib/drbd; {leave}"))
        pair.wait("the connection is lost", lambda: pair.replica(here).connection != "Connected")
        if (pair.replica(here).peer_disk, pair.replica(there).disk) == ("Inconsistent", "UpToDate"):
            return
    pytest.fail(f"the end of a resynchronisation was not hit in {ATTEMPTS} attempts")


def data(pair, node, block):
    """Return the checksum of a block on a node's own disk."""
    return pair.run(node, "sh", "-c", SUM.format(block=block)).out


def noticed(pair, node):
    """Tell whether the account of a node has its peer as one that is away."""
    account = pair.ask(node, "cat", f"/var/lib/kvmha/drbd/{RESOURCE}")
    return any(word in account for word in ("ahead", "behind", "parted"))


def alerts(pair, node):
    """Return what the system log has of the resource at priority alert."""
    return pair.ask(node, "journalctl", "--boot", "--priority=alert", "--output=cat", f"KVMHA_ALERT_SUBJECT={RESOURCE}")
