"""Pools of DRBD on thin volumes: the commands of an ordinary day, on two stock hosts."""

from __future__ import annotations

import functools
import re
import zlib

import pytest

from kvmha.host import Host
from kvmha.lab.guest import parse_answer
from kvmha.lab.guest_service import PORT, RECORD
from kvmha.policy.values.units import GIB, MIB, TIB
from tests.lab.drbd.interrupted import run_with_kills
from tests.lab.drbd.pair import GUEST, Pair
from tests.lab.drbd.pool_pair import (
    DESCRIPTION,
    age_unused_disks,
    assert_nothing_is_left,
    kvmha,
    list_disks,
    list_volumes,
    sums,
    with_pools,
)
from tests.lab.drbd.writer import HAVE_WRITTEN, SAY, Writer, in_network

pytestmark = pytest.mark.covers("kvmha/actions/pools/")

HALT = bytes.fromhex("f4ebfd").ljust(510, b"\0") + b"\x55\xaa"

SHOP = "shop"
ADDRESS = "10.77.0.59"

run_killed = functools.partial(run_with_kills, seen=set())
"""A step that several commands have is interrupted in the first."""


@pytest.fixture(scope="module")
def pooled(uml_lab):
    with with_pools(Pair(uml_lab, Host())) as pair:
        yield pair


def qemu_of(pair, guest):
    """Return the node on which a guest runs, and its QEMU's process there."""
    # It has no place for the moment in which its first monitor is pending.
    (node,) = pair.wait(f"{guest} runs", lambda: pair.places(guest))
    (pid,) = pair.run(node, "pgrep", "--full", f"[-]name guest={guest},").out.split()
    return node, pid


def size_in_qemu(pair, guest, target):
    info = pair.run(qemu_of(pair, guest)[0], "virsh", "domblkinfo", guest, target).out
    return int(re.search(r"Capacity:\s+(\d+)", info)[1])


def remove_with_disks(pair, *guests):
    for guest in guests:
        kvmha(pair, pair.nodes[0], "guest", "remove", guest, "--force", "--confirm", guest)
    _prune(pair)
    assert_nothing_is_left(pair)


def create(pair, node, name, size):
    """Return the arguments for a guest that stands still in its first sector."""
    pair.run(node, "python3", "-c", f"open('/var/tmp/halt.raw', 'wb').write({HALT!r}.ljust({MIB}, bytes(1)))")
    fields = ("memory=32M", "vcpu=1", f"disk={size}", "network=none", "image=/var/tmp/halt.raw", "shutdown_time=1")
    return ("guest", "create", name, *fields, "--override")


@pytest.mark.slow(rare="a replicated disk that goes back to a snapshot of before it grew")
def test_one_command_makes_a_guest_on_a_replicated_disk_which_grows_and_goes_back_to_a_snapshot(pooled):
    first, second = pooled.nodes
    assert "running on" in kvmha(pooled, second, *create(pooled, second, "new1", "40G")).out
    assert [volumes["new1-vda"] < 1 for volumes in list_volumes(pooled)] == [True, True]
    before = sums(pooled, "new1-vda", 8)
    (home, pid) = qemu_of(pooled, "new1")

    kvmha(pooled, first, "snapshot", "create", "new1")
    kvmha(pooled, first, "disk", "grow", "new1", "vda", "+8M")
    assert size_in_qemu(pooled, "new1", "vda") == 40 * GIB + 8 * MIB
    assert qemu_of(pooled, "new1") == (home, pid)

    device = list_disks(pooled)["new1-vda"].source
    pooled.run(home, "dd", "if=/dev/urandom", f"of={device}", "bs=1M", "seek=2", "count=1", "oflag=direct")
    assert sums(pooled, "new1-vda", 8) != before
    assert "power" in kvmha(pooled, first, "guest", "stop", "new1", "--force").out
    kvmha(pooled, home, "snapshot", "restore", "new1", "--confirm", "new1")
    assert sums(pooled, "new1-vda", 8) == before
    remove_with_disks(pooled, "new1")


class ShopCustomer(Writer):
    """Has the guest write numbered records to its first disk."""

    def __init__(self, pair):
        super().__init__(pair, None, "order")

    def command(self, first):
        # A record every second: the guest, its QEMU and the commands share one processor.
        script = HAVE_WRITTEN.replace("time.sleep(0.02)", "time.sleep(1)")
        return in_network(self.pair, script, ADDRESS, str(PORT), self.word, str(first))


def tell_shop(pair, *words):
    argv = in_network(pair, SAY, ADDRESS, str(PORT), *([" ".join(words)] if words else []))
    return pair.host.run(*argv, timeout=90, ok=None).out.strip()


def boot_of_shop(pair):
    answer = parse_answer(tell_shop(pair) + "\n")
    return answer.boot if answer else ""


def add_shop(pair):
    """Add a guest like the lab's own, without a disk."""
    node = pair.nodes[0]
    own = pair.plan.guest(GUEST)
    xml = pair.run(node, "cat", f"/etc/kvmha/guests/{GUEST}.xml").out
    xml = re.sub(r"<disk .*</disk>|<uuid>.*</uuid>|<mac [^>]*>", "", xml)
    pair.lab.write_file(node, "/root/shop.xml", xml.replace(own.address, ADDRESS).replace(GUEST, SHOP))
    kvmha(pair, node, "guest", "add", "/root/shop.xml", "shutdown_time=10")


def assert_no_record_is_lost(pair, customer):
    customer.write_at_least(3)
    assert tell_shop(pair, "sum", "0", str(customer.safe - 1)).split()[-1] == customer.expected()


def disk_of(pair, guest):
    (disk,) = (disk for disk in list_disks(pair).values() if disk.guest == guest and not disk.unused_since)
    return disk


@pytest.mark.slow
@pytest.mark.timeout(7200)
def test_a_guest_that_writes_goes_through_it_all_while_each_command_is_killed_at_each_step(pooled):
    add_shop(pooled)
    boot = pooled.wait("the guest answers", lambda: boot_of_shop(pooled))
    (home,) = pooled.places(SHOP)
    other = next(node for node in pooled.nodes if node != home)

    def is_added():
        return [disk.work for disk in list_disks(pooled).values()] == [""]

    assert run_killed(pooled, other, "disk", "add", SHOP, "64M", is_done=is_added) >= 10
    customer = ShopCustomer(pooled)
    try:
        customer.write_at_least(3)
        kvmha(pooled, home, "disk", "add", SHOP, "64M")
        _remove_second_disk(pooled, home)
        _grow_and_move(pooled, home, other)
        _clone(pooled, customer, other)
        _migrate(pooled, customer, home, other)
        assert boot_of_shop(pooled) == boot, "the guest was restarted"
        _cut_power(pooled, customer, other, home)
    finally:
        customer.close()
    remove_with_disks(pooled, SHOP)


def _remove_second_disk(pair, node):
    def is_removed():
        return bool(list_disks(pair)["shop-vdb"].unused_since)

    assert run_killed(pair, node, "disk", "remove", SHOP, "vdb", is_done=is_removed) >= 1
    assert "vdb" not in pair.run(node, "virsh", "domblklist", SHOP).out
    age_unused_disks(pair)
    assert run_killed(pair, node, "pool", "prune") >= 3
    assert list(list_disks(pair)) == ["shop-vda"]


def _grow_and_move(pair, home, other):
    assert run_killed(pair, home, "disk", "grow", SHOP, "vda", "96M") >= 3
    assert size_in_qemu(pair, SHOP, "vda") == 96 * MIB
    assert run_killed(pair, other, "disk", "move", SHOP, "vda", "other") >= 2
    assert disk_of(pair, SHOP).pool == "other"
    # With AppArmor, libvirt has failed to take the old device back from the guest.
    kvmha(pair, home, "disk", "add", SHOP, "shop-vda")
    kvmha(pair, home, "disk", "remove", SHOP, "shop-vda")
    _prune(pair)
    assert "shop-vda" not in kvmha(pair, home, "cluster", "apply", DESCRIPTION, "--keep-host-files").out


def _prune(pair):
    """Delete what is unused, which the nodes would have to monitor."""
    age_unused_disks(pair)
    kvmha(pair, pair.nodes[0], "pool", "prune")


def _migrate(pair, customer, source, target):
    kvmha(pair, target, "snapshot", "create", SHOP)
    kvmha(pair, source, "migrate", SHOP, target)
    assert_no_record_is_lost(pair, customer)


def _cut_power(pair, customer, lost, survivor):
    name = disk_of(pair, SHOP).name
    pair.lab.power(lost, "dead")
    pair.wait("the guest runs again", lambda: pair.places(SHOP) == (survivor,))
    assert_no_record_is_lost(pair, customer)
    pair.back(lost)
    pair.wait("the replicas are in step", lambda: _is_in_step(pair, name))
    kvmha(pair, survivor, "drbd", "verify", name)


def _clone(pair, customer, node):
    count = customer.read(1.0)
    expected = customer.expected()
    kvmha(pair, node, "guest", "clone", SHOP, "copy", "--stopped", "--keep-identity")
    copy = disk_of(pair, "copy")
    sums(pair, copy.name, 96)
    script = f"import zlib; print(zlib.crc32(open('/dev/pools/{copy.name}', 'rb').read({count * RECORD})))"
    assert f"{int(pair.run(node, 'python3', '-c', script).out):08x}" == expected != f"{zlib.crc32(b''):08x}"
    assert pair.run(node, "lvs", "--noheadings", "--options", "origin", f"pools/{copy.name}").out.strip()
    kvmha(pair, node, "guest", "remove", "copy", "--force", "--confirm", "copy")
    _prune(pair)


def _is_in_step(pair, resource):
    states = [pair.ask(node, "drbdadm", "dstate", resource).strip() for node in pair.nodes]
    return states == ["UpToDate/UpToDate"] * 2


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_two_guests_are_made_at_once_and_a_host_that_lost_its_disks_gets_them_back(pooled):
    first, second = pooled.nodes
    commands = {first: create(pooled, first, "one", "2T"), second: create(pooled, second, "two", "64M")}
    calls = [lambda node=node: kvmha(pooled, node, *commands[node], "--stopped") for node in commands]
    results = pooled.host.call_in_parallel(calls, what="guest create", timeout=1800)
    assert not [result for result in results if isinstance(result, Exception)]
    one, two = (list_disks(pooled)[name] for name in ("one-vda", "two-vda"))
    assert (one.size, one.minor != two.minor, one.port != two.port) == (2 * TIB, True, True)
    assert [volumes["one-vda"] < 1 for volumes in list_volumes(pooled)] == [True, True]
    kvmha(pooled, first, "guest", "remove", "one", "--force", "--confirm", "one")
    _prune(pooled)

    before = sums(pooled, "two-vda", 64)
    pooled.run(first, "crm_standby", "--node", second, "--update", "on")
    pooled.wait("its replica is down", lambda: "two-vda" not in pooled.ask(second, "drbdsetup", "events2", "--now"))
    lose = "lvremove --yes pools/two-vda pools/two-vda.meta; rm /etc/drbd.d/two-vda.res /var/lib/kvmha/drbd/two-vda"
    with pooled.lab.without_timer("kvmha-watch.timer"):
        pooled.run(second, "sh", "-c", lose)
        pooled.run(first, "crm_standby", "--node", second, "--delete")
        assert f"kvmha pool repair {second}" in kvmha(pooled, first, "pool", "list", ok=(0, 1)).out
        kvmha(pooled, first, "pool", "repair", second)
    pooled.wait("the replicas are in step", lambda: _is_in_step(pooled, "two-vda"))
    assert sums(pooled, "two-vda", 64) == before
    assert list_volumes(pooled)[1]["two-vda"] < 10
    remove_with_disks(pooled, "two")
