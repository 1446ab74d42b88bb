"""The week after a failure: a host dies, the other does the daily verbs, an empty host joins, and the old one dies."""

from __future__ import annotations

import hashlib
import os

import pytest

from kvmha.firmware.paths import TPM_FOLDER
from kvmha.policy.values.units import MIB
from kvmha.store.files import FIRMWARE_COPIES
from tests.lab.cluster_backups import STORE
from tests.lab.drbd import tpm
from tests.lab.drbd.pair import GUEST, NFS_GUEST, RESOURCE
from tests.lab.drbd.pool_pair import REMOVE, kvmha, list_disks, list_volumes, make_pools, on_all, sums
from tests.lab.drbd.test_pools import HALT, remove_with_disks, size_in_qemu
from tests.lab.drbd.test_stock_hosts import copy_digest, tpm_digest
from tests.lab.drbd.test_story import boot_of
from tests.lab.drbd.writer import Customer, say
from tests.lab.root_logins import root_logins

pytestmark = pytest.mark.covers("kvmha/actions/pools/")

IMAGE = HALT + hashlib.shake_128(b"week").digest(8 * MIB - len(HALT))

WRITE_IMAGE = (
    f"import hashlib; open('/var/tmp/week.raw', 'wb').write({HALT!r} + "
    f"hashlib.shake_128(b'week').digest({8 * MIB - len(HALT)}))"
)

FIELDS = ("memory=32M", "vcpu=1", "disk=16M", "network=none", "image=/var/tmp/week.raw", "options.force_stop=true")

DISKS = ("base-vda", "copy-vda", "new-vda", "old-vda")

# The pool "other" stays, as on a host that only got a new mainboard: its replica is too small by then.
EMPTY_HOST = f"""\
set -e
lvremove --yes pools/base-vda pools/base-vda.meta
rm -rf /etc/drbd.d/base-vda.res /var/lib/kvmha/drbd/base-vda /var/lib/kvmha/drbd/{RESOURCE}
rm -rf {FIRMWARE_COPIES.path}/"$0" {TPM_FOLDER}/"$0"
drbdadm create-md --force "$@" {RESOURCE}
"""


@pytest.mark.slow(rare="one host alone makes, clones and grows disks, and an empty host takes them over")
@pytest.mark.timeout(5400)
def test_one_host_is_enough_for_a_week(guests_pair, nfs_pair):
    pair = guests_pair
    pair.guest("Stopped", NFS_GUEST)
    (old,) = pair.places(GUEST)
    new = next(node for node in pair.nodes if node != old)
    with root_logins(pair.lab, pair.members), pair.lab.without_timer("kvmha-watch.timer"):
        make_pools(pair)
        pair.run(old, "python3", "-c", WRITE_IMAGE)
        kvmha(pair, old, "guest", "create", "base", *FIELDS, "--stopped", "--override")
        kvmha(pair, old, "guest", "create", "old", *FIELDS, "pool=other", "--stopped", "--override")
        pair.wait("the guest answers", lambda: boot_of(pair, GUEST))

        pair.lab.power(new, "dead")
        pair.wait("it is fenced", lambda: _is_fenced(pair, new))
        _do_daily_verbs(pair, old)
        customer = Customer(pair, f"week{pair.host.now():.0f}")
        secret = os.urandom(tpm.SIZE)
        try:
            customer.write_at_least(20)
        finally:
            customer.stop()
        tpm.write_secret(pair, secret)

        _join_empty(pair, old, new)
        assert {sums(pair, name, 8) for name in DISKS} == {hashlib.sha256(IMAGE).hexdigest()}
        assert [list_volumes(pair)[pair.nodes.index(new)][name] <= 55 for name in DISKS] == [True] * 4
        used = pair.run(new, "lvs", "--noheadings", "--options", "data_percent", "pools/fast").out
        assert float(used) / 100 * 1024 < 22, "the clone has 8 MiB of its own"
        pair.wait("the TPM is copied", lambda: tpm_digest(pair, old) == copy_digest(pair, new))

        pair.lab.power(old, "dead")
        pair.wait("the guests run again", lambda: pair.places(GUEST) == pair.places("new") == (new,))
        pair.wait("the guest answers again", lambda: boot_of(pair, GUEST))
        assert say(pair, "sum", "0", str(customer.safe - 1)).split()[-1] == customer.expected()
        assert tpm.read_secret(pair) == secret
        kvmha(pair, new, "guest", "start", "old")
        assert size_in_qemu(pair, "old", "vda") == 24 * MIB

        pair.back(old)
        pair.wait("the pair is well again", lambda: all(map(pair.is_in_step, DISKS)) and pair.is_well())
        remove_with_disks(pair, "base", "copy", "new", "old")
    on_all(pair, REMOVE)
    pair.run(old, "/usr/bin/python3", "-c", STORE)


def _is_fenced(pair, node):
    status = pair.status()
    return status is not None and status.has_majority and not status.node(node).is_online


def _do_daily_verbs(pair, node):
    kvmha(pair, node, "cluster", "watch")
    # To DRBD and its agent that is what a reboot of the node is.
    pair.run(node, "crm_resource", "--restart", "--resource", "drbd-base-vda-clone", timeout=600)
    pair.settled(node)
    kvmha(pair, node, "guest", "clone", "base", "copy", "--stopped", "--keep-identity")
    kvmha(pair, node, "guest", "create", "new", *FIELDS, "--override")
    kvmha(pair, node, "disk", "grow", "old", "vda", "24M")
    assert list_disks(pair, node)["old-vda"].size == 24 * MIB
    listed = kvmha(pair, node, "pool", "list", "--json", ok=(1,)).out
    assert "has no replica of copy-vda, new-vda" in listed
    assert "has too small a replica of old-vda" in listed


def _join_empty(pair, old, new):
    """Bring the host back without its data. Nothing starts there before the repair, as with kvmha node replace."""
    pair.run(old, "crm_standby", "--node", new, "--update", "on")
    pair.back(new)
    pair.wait("it has joined", lambda: (status := pair.status()) and status.node(new).is_online)
    peers = ("--max-peers=2",) if pair.plan.drbd_modules else ()
    pair.run(new, "sh", "-c", EMPTY_HOST, pair.plan.guest(GUEST).uuid, *peers, timeout=300)
    assert "copy-vda: gets its replica" in kvmha(pair, old, "pool", "repair", new).out
    pair.run(old, "crm_standby", "--node", new, "--delete")
    pair.wait("the origin is copied", lambda: all(map(pair.is_in_step, ("base-vda", "new-vda", "old-vda"))))
    assert "copy-vda: making a replica" in kvmha(pair, new, "cluster", "watch").out
    pair.wait("all is copied", lambda: pair.is_in_step("copy-vda") and pair.is_well())
    assert pair.list_failed(old) == []
