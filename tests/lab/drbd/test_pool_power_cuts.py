"""A node loses its power after each step of a command on disks, which is typed again when that node is back."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import time

import pytest

from kvmha import PROMOTION_SCORE_PREFIX
from kvmha.host import Host
from kvmha.policy.drbd.promotion import PromotionScores
from kvmha.policy.values.units import MIB
from kvmha.tools.pacemaker import crm_mon
from tests.lab.drbd.interrupted import MOST_RUNS, SteppedCommand
from tests.lab.drbd.pair import Pair
from tests.lab.drbd.pool_pair import (
    age_unused_disks,
    assert_nothing_is_left,
    kvmha,
    list_disks,
    list_volumes,
    on_all,
    sums,
    with_pools,
)
from tests.lab.drbd.test_pools import HALT, create, qemu_of, size_in_qemu

pytestmark = [pytest.mark.slow, pytest.mark.timeout(7200), pytest.mark.covers("kvmha/actions/pools/")]

SIMULATED = pytest.mark.soak
"""The simulation cuts the power in these commands on DRBD too, and test_pools.py kills most of them at each step."""

TILL = "till"
RECORD = 4096

# It has no system, so it is back at once, and costs nothing. A disk leaves the SCSI bus without the guest's help.
XML = f"""\
<domain type='qemu'>
  <name>{TILL}</name><memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><acpi/><tcg><tb-cache unit='MiB'>8</tb-cache></tcg></features>
  <devices><controller type='scsi' model='virtio-scsi'/><memballoon model='none'/></devices>
</domain>
"""

SIZE = 512 * MIB
"""Its metadata need not grow with it. Those of 48 GiB do, and a cut just then costs such nodes a resync of 30 min."""

READ = f"""\
virsh -q domblklist {TILL} | while read -r target device; do
    echo "$target" "$(dd if="$device" bs=1M count=1 iflag=direct status=none | sha256sum)"
done
"""

NEW_REPLICAS = re.compile(r"config-to-test|lvcreate --thin|create-md|adjust|current-uuid| down ")
"""The steps that all commands have which make a disk."""


class Till:
    """A guest, the records that its QEMU has written to its disks, and the power cuts so far.

    Commands are typed on the first node. The cuts alternate between the guest's node and the other. As the guest fails
    over, any four of them have the guest's node and the other, each with and without the command.
    """

    def __init__(self, pair, *, is_home_first):
        self.pair = pair
        self.node = pair.nodes[0]
        self.is_home_next = is_home_first
        self.qemu = qemu_of(pair, TILL)
        self.records = {}
        self.first_targets = []

    def kvmha(self, *words):
        return kvmha(self.pair, self.node, *words)

    def find_disk(self, target):
        disks = list_disks(self.pair).values()
        return next((d for d in disks if (d.guest, d.target, d.unused_since) == (TILL, target, 0)), None)

    def provide_disk(self, target, size):
        if (disk := self.find_disk(target)) is None or disk.work:
            self.kvmha("disk", "add", TILL, f"{size // MIB}M", "bus=scsi")
        return self.find_disk(target)

    def write(self):
        """Have QEMU write and flush a record on each disk, unless it is paused. The first one clears the rest."""
        listed = self.pair.run(self.qemu[0], "virsh", "-q", f"domstate {TILL}; domblklist {TILL}").out
        orders = []
        for target in re.findall(r"\bsd[a-z](?= +/)", listed) if "running" in listed else ():
            records = self.records.setdefault(target, [])
            pattern = os.urandom(1)[0] | 1
            writes = (f"write -P {pattern} {len(records) * RECORD} {RECORD}", "flush")
            for order in writes if records else ("write -P 0 0 1M", *writes):
                device = f"scsi0-0-0-{ord(target[-1]) - ord('a')}"
                orders.append(f"qemu-monitor-command --hmp {TILL} 'qemu-io -d {device} \"{order}\"'")
            records.append(pattern)
        if orders:
            self.pair.run(self.qemu[0], "virsh", "-q", ";".join(orders))

    def expected(self, target):
        return digest(self.records[target])

    def check_guest(self):
        """See that the guest was not restarted, and that its disks have all records; return their targets."""
        assert qemu_of(self.pair, TILL) == self.qemu, "the guest was restarted"
        found = dict(line.split()[:2] for line in self.pair.run(self.qemu[0], "sh", "-c", READ).out.splitlines())
        written = found.keys() & self.records.keys()
        assert "sda" in written
        assert {target: found[target] for target in written} == {target: self.expected(target) for target in written}
        return sorted(found)

    def run_with_cuts(self, *words, passed=NEW_REPLICAS, is_done=lambda _output: False):
        """Run a command to its end, and return the number of cuts. ``is_done`` is asked if it has lost its node."""
        seen = set()
        cuts = 0
        for _ in range(MOST_RUNS):
            with contextlib.closing(SteppedCommand(self.pair, self.node, words, seen)) as command:
                lost = ""
                while lost != self.node and (step := command.wait_for_step()):
                    if passed and passed.search(step):
                        command.go_on()
                    else:
                        lost = self._cut(command, step)
                        cuts = cuts + 1
                say(f"# kvmha {' '.join(words)}: exit code {command.process.returncode}\n{command.output}")
                if is_done(command.output) if lost == self.node else command.process.returncode == 0:
                    return cuts
                if "exists already" in command.output:
                    # A clone that was added before the last cut; its origin has run on.
                    return cuts
                assert lost, f"has failed while both nodes were there: {command.output}"
            wait_until_well(self.pair)
        raise AssertionError(f"{words}: does not come to its end")

    def _cut(self, command, step):
        """Cut the power of the next node, bring it back, and return it. A command on the other one goes on."""
        pair = self.pair
        home = self.qemu[0]
        spare = next(node for node in pair.nodes if node != home)
        lost, survivor = (home, spare) if self.is_home_next else (spare, home)
        self.is_home_next, kernel = not self.is_home_next, pair.lab.leader(survivor)
        self.write()
        say(f"{lost} is lost (the command is on {self.node}, the guest on {home}) after: {step}")
        pair.lab.power(lost, "dead")
        if lost != self.node:
            command.go_on()
        pair.wait(f"{survivor} has the guest alone", lambda: has_guest_alone(pair, survivor, lost))
        pair.lab.power(lost, "on")
        if lost == home:
            self.qemu = qemu_of(pair, TILL)
        pair.lab.wait_booted(lost)
        wait_until_well(pair)
        assert pair.lab.leader(survivor) == kernel, f"{survivor} was fenced"
        self.check_guest()
        return lost

    def check_end(self, *targets):
        """See that the guest has these disks, their replicas are equal, and nothing is unfinished or unknown."""
        pair = self.pair
        wait_until_well(pair)
        self.write()
        assert self.check_guest() == list(targets)
        for target in targets:
            assert sums(pair, self.find_disk(target).name, 1) == self.expected(target)
        disks = list_disks(pair)
        assert {(disk.state, disk.work, disk.work_size) for disk in disks.values()} == {("ready", "", 0)}
        volumes = {f"{name}{suffix}" for name in disks for suffix in ("", ".meta")}
        assert [set(each) for each in list_volumes(pair)] == [volumes, volumes]
        script = "ls /etc/drbd.d /var/lib/kvmha/drbd; drbdsetup events2 --now --statistics"
        for out in on_all(pair, script):
            assert set(re.findall(r"\w+-[sv]d[a-z][\w-]*", out)) == set(disks)
            assert (".new" in out, set(re.findall(r"out-of-sync:(\d+)", out))) == (False, {"0"})
        constraints = pair.run(self.node, "cibadmin", "--query", "--scope", "constraints").out
        assert not re.search(r"being-made|drbd-fence-\w+-[sv]d", constraints)


def digest(patterns):
    """Return the SHA-256 of a disk's first MiB with these records."""
    written = b"".join(bytes([pattern]) * RECORD for pattern in patterns)
    return hashlib.sha256(written.ljust(MIB, b"\0")).hexdigest()


def say(line):
    print(time.strftime("%T"), line, flush=True)


def has_guest_alone(pair, survivor, lost):
    status = crm_mon.parse(pair.ask(survivor, *crm_mon.ARGV))
    is_fenced = status is not None and not (status.node(lost).is_online or status.node(lost).is_unclean)
    return is_fenced and pair.places(TILL, status) == (survivor,)


def wait_until_well(pair):
    """Wait until either node could be lost: each could be promoted for all disks that the cluster runs."""

    def is_well():
        status = pair.status()
        if status is None or any(each.pending or each.is_failed for each in status.resources):
            return False
        active = (each.name.partition(":")[0] for each in status.resources if each.nodes)
        names = {name.removeprefix("drbd-") for name in active if name.startswith("drbd-")}
        nodes = [status.node(name) for name in pair.nodes]
        scores = {node.attributes.get(PROMOTION_SCORE_PREFIX + name) for node in nodes for name in names}
        return (
            all(node.is_online for node in nodes)
            and scores <= {str(PromotionScores().best)}
            and not any(name in constraint for constraint in pair.constraints() for name in names)
        )

    pair.wait("both nodes have all replicas", is_well)


def prune(pair):
    age_unused_disks(pair)
    kvmha(pair, pair.nodes[0], "pool", "prune")


@pytest.fixture(scope="module")
def pooled(uml_lab):
    with with_pools(Pair(uml_lab, Host())) as pair:
        yield pair
        pair.back(*pair.nodes)
        wait_until_well(pair)
        kvmha(pair, pair.nodes[0], "guest", "remove", TILL, "--confirm", TILL)
        prune(pair)
        assert_nothing_is_left(pair)


@pytest.fixture(scope="module", params=["home-first", pytest.param("spare-first", marks=pytest.mark.soak)])
def is_home_first(request):
    return request.param == "home-first"


@pytest.fixture
def till(pooled, is_home_first):
    """The guest with its first disk, and with what earlier tests have left it."""
    pooled.back(*pooled.nodes)
    wait_until_well(pooled)
    if pooled.status().resource(TILL) is None:
        pooled.lab.write_file(pooled.nodes[0], "/root/till.xml", XML)
        kvmha(pooled, pooled.nodes[0], "guest", "add", "/root/till.xml", "options.force_stop=true")
    till = Till(pooled, is_home_first=is_home_first)
    till.provide_disk("sda", 16 * MIB)
    till.write()
    till.first_targets = sorted(till.records)
    return till


@SIMULATED
def test_add(till):
    words = ("disk", "add", TILL, f"{SIZE // MIB}M")
    assert till.run_with_cuts(*words, passed=None, is_done=lambda output: "sdb added" in output) >= 12
    till.check_end("sda", "sdb")


@SIMULATED
def test_grow(till):
    before = till.provide_disk("sdb", SIZE).size
    assert till.run_with_cuts("disk", "grow", TILL, "sdb", "+6M", is_done=lambda output: "grown to" in output) >= 4
    assert size_in_qemu(till.pair, TILL, "sdb") == till.find_disk("sdb").size == before + 8 * MIB
    till.check_end("sda", "sdb")


@SIMULATED
def test_remove(till):
    name = till.provide_disk("sdb", SIZE).name
    assert till.run_with_cuts("disk", "remove", TILL, "sdb", is_done=lambda _output: not till.find_disk("sdb")) >= 2
    till.check_end("sda")
    assert sums(till.pair, name, 1) == till.expected("sdb")


@SIMULATED
def test_prune(till):
    if till.find_disk("sdb") or len(list_disks(till.pair)) == 1:
        till.provide_disk("sdb", SIZE)
        till.kvmha("disk", "remove", TILL, "sdb")
    age_unused_disks(till.pair)
    assert till.run_with_cuts("pool", "prune") >= 5
    assert len(list_disks(till.pair)) == 1
    till.check_end("sda")


def test_move(till):
    pool = "other" if till.find_disk("sda").pool == "fast" else "fast"
    assert till.run_with_cuts("disk", "move", TILL, "sda", pool) >= 8
    prune(till.pair)
    assert [disk.pool for disk in list_disks(till.pair).values() if disk.target == "sda"] == [pool]
    till.check_end(*till.first_targets)


@SIMULATED
def test_create(till):
    words = create(till.pair, till.node, "new1", "16M")
    till.pair.run(till.node, "sync")
    assert till.run_with_cuts(*words) >= 5
    assert till.pair.settled()["new1"]
    assert sums(till.pair, "new1-vda", 1) == hashlib.sha256(HALT.ljust(MIB, b"\0")).hexdigest()
    till.kvmha("guest", "remove", "new1", "--force", "--confirm", "new1")
    prune(till.pair)
    till.check_end(*till.first_targets)


def test_clone(till):
    assert till.run_with_cuts("guest", "clone", TILL, "copy", "--stopped", "--keep-identity") >= 5
    # The guest has written on, so the clone has the records up to some moment.
    records = till.records["sda"]
    found = sums(till.pair, "copy-sda", 1)
    assert found in {digest(records[:count]) for count in range(1, len(records) + 1)}
    till.kvmha("guest", "remove", "copy", "--confirm", "copy")
    prune(till.pair)
    till.check_end(*till.first_targets)
