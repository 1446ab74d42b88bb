"""Failover on hosts as Debian installs them: AppArmor, QEMU without root, long host names, and a real NFS server."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.firmware.paths import TPM_FOLDER
from kvmha.store.files import FIRMWARE_COPIES
from tests.lab.drbd import tpm
from tests.lab.drbd.capture import capture_migration
from tests.lab.drbd.pair import GUEST, NFS_GUEST, allows_two
from tests.lab.drbd.test_story import boot_of, checksum, move
from tests.lab.drbd.writer import Customer, say

pytestmark = pytest.mark.covers("kvmha/resources/virtual_domain/")

GUESTS = (GUEST, NFS_GUEST)

CONFINEMENT = "for pid in $(pgrep qemu-system); do echo $(ps -o user:20= $pid) $(cat /proc/$pid/attr/current); done"

IN_MEMORY = "kvmha.address="
"""A part of the command line of the guests' kernel."""


@pytest.mark.slow(rare="a guest on NFS beside one with a TPM on DRBD, and a node that stays off")
def test_guests_on_nfs_and_with_a_tpm_move_live_and_survive_a_node_that_stays_off(guests_pair, nfs_pair, capsys):
    pair = guests_pair
    pair.guest("Started", NFS_GUEST)
    (home,) = pair.places(GUEST)
    other = next(node for node in pair.nodes if node != home)
    if pair.places(NFS_GUEST) != (home,):
        move(pair, other, home, NFS_GUEST)
    boots = {guest: pair.wait(f"{guest} answers", lambda name=guest: boot_of(pair, name)) for guest in GUESTS}
    assert pair.run(home, "uname", "-n").out == f"{home}.lab.example\n"
    assert sorted(pair.run(home, "sh", "-c", CONFINEMENT).out.splitlines()) == sorted(
        f"libvirt-qemu libvirt-{pair.plan.guest(guest).uuid} (enforce)" for guest in GUESTS
    )

    customers = [Customer(pair, f"order{pair.host.now():.0f}", guest) for guest in GUESTS]
    try:
        # Both migrate live while they write, and nobody on the network reads their memory.
        write_more(customers)
        with capture_migration(pair, other, IN_MEMORY) as capture:
            for guest in GUESTS:
                move(pair, home, other, guest)
        assert capture.total > 50 << 20
        assert capture.found == 0
        write_more(customers)
        assert {guest: boot_of(pair, guest) for guest in GUESTS} == boots, "restarted, not migrated"
        pair.wait("the other host alone may write", lambda: pair.primaries() == (other,))
        pair.wait("one primary is the rule again", lambda: not any(allows_two(pair, node) for node in pair.nodes))

        # What the guest seals in its TPM there reaches the first node without a command.
        secret = os.urandom(tpm.SIZE)
        tpm.write_secret(pair, secret)
        pair.wait("the TPM is copied", lambda: tpm_digest(pair, other) == copy_digest(pair, home))
        status = json.loads(pair.run(home, "kvmha", "status", "--json", ok=None).out)
        assert [point["level"] for point in status["points"] if point["name"] == "firmware"] == ["well"]
        predicted = {guest["name"]: guest["usual_s"] for guest in status["guests"]}
        assert predicted[NFS_GUEST] > 90 > predicted[GUEST]
        digest = tpm_digest(pair, other)

        # Their node dies in the middle of writes, and stays off.
        write_more(customers)
        pair.lab.power(other, "dead")
        cut_at = pair.host.now()
        promised = [(customer.read(1.0), customer.expected()) for customer in customers]
        assert copy_digest(pair, home) == digest
        measured = {}
        for guest in GUESTS:
            pair.wait(f"{guest} answers again", lambda name=guest: boot_of(pair, name))
            measured[guest] = pair.host.now() - cut_at
        assert pair.lab.leader(other) is None
        starts = pair.run(home, "journalctl", "--output=cat", "--grep=Initiating start operation web._start").out
        assert starts.rindex(GUEST) < starts.rindex(NFS_GUEST), "the guest on DRBD waited for the other one's lease"
        assert tpm.read_secret(pair) == secret
        write_more(customers)
        for customer, (count, expected) in zip(customers, promised):
            assert say(pair, "sum", "0", str(count - 1), guest=customer.guest).split()[-1] == expected
        assert pair.list_failed() == []
        with capsys.disabled():
            for guest in GUESTS:
                runs = pair.run(home, "stat", "--format=%Y", f"/run/kvmha/VirtualDomain/{guest}").out
                runs_s = int(runs) - pair.host.wall_clock() + pair.host.now() - cut_at
                print(f"\n{guest}: predicted {predicted[guest]:.0f} s until it runs; measured {runs_s:.0f} s, "
                      f"and {measured[guest]:.0f} s until it answered", end="")  # fmt: skip

        # The repaired node fetches what it has missed.
        pair.back(other)
        pair.wait("the pair is well again", pair.is_well)
        assert pair.primaries() == (home,)
        for customer in customers:
            customer.stop()
            assert checksum(pair, customer) == customer.expected()
    finally:
        for customer in customers:
            customer.stop()


def write_more(customers):
    for customer in customers:
        customer.write_at_least(20)


def tpm_digest(pair, node):
    """Return the SHA-256 of the state that swtpm has on a node."""
    return pair.run(node, "sha256sum", f"{TPM_FOLDER}/{pair.plan.guest(GUEST).uuid}/tpm2/tpm2-00.permall").out[:64]


def copy_digest(pair, node):
    """Return the same of the newest copy on a node."""
    script = 'tar -xOf "$(ls "$0"/[0-9]*.tar.gz | tail -n 1)" tpm2-00.permall | sha256sum'
    return pair.run(node, "sh", "-c", script, f"{FIRMWARE_COPIES.path}/{pair.plan.guest(GUEST).uuid}").out[:64]
