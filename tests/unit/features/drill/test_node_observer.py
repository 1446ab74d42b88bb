"""What a node sees of itself, and what the runner takes from it."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from kvmha.features.drill import cluster_watch, node_observer
from kvmha.features.drill.cluster_watch import ClusterNames, ClusterWatch
from kvmha.host import CommandTimeout, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.observer_streams import ObserverStreams
from kvmha.policy.drbd.replica import dual_primary_mark
from kvmha.policy.guests.guest import PROOF_UUID
from kvmha.tools import drbd
from kvmha.tools.network import ip_address
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import FakeHost, qemu_cmdline

UUID = "3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01"
ADDRESSES = json.dumps(
    [{"ifname": "eth0", "mtu": 1500, "flags": [], "addr_info": [{"local": "192.0.2.100", "prefixlen": 24}]}]
)
KNOWN = ClusterNames(guests={UUID: "vm-web1"}, names={"web1": "vm-web1"}, addresses={"192.0.2.100": "vip"})


def used(host, pid, nanoseconds):
    host.files[f"/proc/{pid}/task/{pid}/comm"] = b"qemu-system-x86\n"
    host.files[f"/proc/{pid}/task/{pid}/schedstat"] = b"999999999999 5 5\n"
    host.files[f"/proc/{pid}/task/9{pid}/comm"] = b"CPU 0/TCG\n"
    host.files[f"/proc/{pid}/task/9{pid}/schedstat"] = f"{nanoseconds} 5 5\n".encode()


class Node(FakeHost):
    def wall_clock(self):
        return self.clock


def test_a_guest_executes_while_its_virtual_processors_do():
    host = Node()
    host.commands[ip_address.ARGV] = ADDRESSES
    cards = (
        '{"driver":"virtio-net-pci","mac":"52:54:00:6B:00:51","bus":"pci.1"}',
        "e1000,mac=52:54:00:6b:00:52,id=net1",
    )
    host.processes[700] = (*qemu_cmdline("web1", UUID), "-device", cards[0], "-device", cards[1])
    sight = node_observer.NodeObserver(host)
    seen = []
    for nanoseconds in (5_000_000, 9_000_000, 9_100_000, 19_000_000):
        used(host, 700, nanoseconds)
        seen.append(sight.observe())
    assert [look["guests"][UUID]["executes"] for look in seen] == [False, True, False, True]
    assert seen[0]["asked"] == {"since": 1000.0, "at": 1000.0, "addresses": ["192.0.2.100"]}
    assert ["asked" in look for look in seen] == [True, False, False, False], "asking costs processes"
    assert seen[0]["guests"][UUID]["name"] == "web1"
    assert seen[0]["guests"][UUID]["macs"] == ("52:54:00:6b:00:51", "52:54:00:6b:00:52")
    host.processes.clear()
    assert sight.observe()["guests"] == {}


def test_a_guest_that_only_proves_its_backup_is_not_the_guest():
    host = Node()
    host.commands[ip_address.ARGV] = ADDRESSES
    host.processes[700] = (
        *qemu_cmdline("web1-proof", PROOF_UUID + UUID[11:]),
        "-device",
        "e1000,mac=52:54:00:6b:00:52",
    )
    used(host, 700, 5_000_000)
    assert node_observer.NodeObserver(host).observe()["guests"] == {}


def test_an_ended_stream_is_begun_again_and_its_clock_is_measured():
    """Real processes, in the place of ssh."""
    script = (
        'printf \'{"at": %s, "guests": {}, "addresses": []}\\n\' "$(($(date +%s) + 3600)).5"; echo no json; sleep 0.1'
    )
    streams = ObserverStreams(NodeAccess(Host(), "n1"), ("n1",), "sh", "-c", script)
    streams.RESTART_DELAY_S = 0.1
    found = []
    with streams:
        until = time.monotonic() + 20
        while len(found) < 3 and time.monotonic() < until:
            found += streams.read(0.2)
    assert len(found) >= 3
    assert {node for node, _ in found} == {"n1"}
    assert 3595 < streams.offsets["n1"] < 3602


class Told:
    """Streams that say what a test has them say."""

    offsets = {"n2": 100.0}  # noqa: RUF012 (nobody changes it)

    def __init__(self):
        self.lines = []

    def read(self, seconds):
        told = self.lines
        self.lines = []
        return told


def look(at, *, pid=700, executes=True, addresses=(), primaries=None, took=0.0, **guest):
    guests = {UUID: {"name": "web1", "pid": pid, "executes": executes, **guest}} if pid else {}
    asked = {"since": at - took, "at": at, "addresses": list(addresses), "primaries": primaries or {}}
    return {"at": at, "since": at - took, "guests": guests, "asked": asked}


def watched(*lines):
    host = Node()
    streams = Told()
    seen = ClusterWatch(host, streams, KNOWN)
    broken = []
    for line in lines:
        streams.lines = [line]
        broken += seen.tick(0.25)
    return seen, broken


def test_a_guest_on_two_nodes_is_told_once_by_the_name_of_the_cluster():
    # n2's clock is 100 s ahead.
    lines = [(node, look(at + ahead)) for at in (1.0, 2.0, 3.0) for node, ahead in (("n1", 0.0), ("n2", 100.0))]
    _, broken = watched(*lines)
    assert [each.code for each in broken] == [cluster_watch.TWICE]
    assert "vm-web1" in broken[0].said
    assert "n1 and n2" in broken[0].said


@pytest.mark.parametrize(("words", "expected"), [((), False), (("-incoming", "defer"), True)])
def test_a_process_shows_that_its_guest_came_by_a_migration(words, expected):
    host = Node()
    host.commands[ip_address.ARGV] = ADDRESSES
    host.processes[700] = (*qemu_cmdline("web1", UUID), *words)
    assert node_observer.NodeObserver(host).observe()["guests"][UUID]["migrated"] is expected


def test_a_guest_that_restarts_after_its_migration_does_not_count_as_migrated():
    arrival = ("n1", look(1.0, migrated=True))
    assert watched(arrival)[0].migrated == {("vm-web1", "n1")}
    assert watched(arrival, ("n1", look(2.0, pid=701, migrated=False)))[0].migrated == set()


def test_a_guest_that_moves_is_on_one_node_at_a_time():
    moved = [
        ("n1", look(1.0)),
        ("n2", look(101.0, executes=False)),
        ("n1", look(2.0)),
        ("n1", look(3.0, executes=False)),
        ("n2", look(103.5, pid=800)),
        ("n1", look(4.0, pid=0)),
        ("n2", look(104.5, pid=800)),
    ]
    seen, broken = watched(*moved)
    assert broken == []
    assert seen.processes == {("vm-web1", "n1"): 1.0, ("vm-web1", "n2"): 3.5}
    assert seen.guest_pid("vm-web1", "n2") == 800


def test_a_network_card_that_two_guests_have_is_told():
    lines = []
    for at in (1.0, 2.0, 3.0):
        for node, ahead, uuid in (("n1", 0.0, UUID), ("n2", 100.0, UUID.replace("01", "02"))):
            told = look(at + ahead)
            told["guests"] = {uuid: {"name": f"vm-{node}", "pid": 7, "executes": True, "macs": ["52:54:00:00:00:01"]}}
            lines.append((node, told))
    _, broken = watched(*lines)
    assert ["MAC address 52:54:00:00:00:01" in each.said for each in broken] == [True]
    assert watched(*lines[:3])[1] == []


def test_an_address_of_the_cluster_on_two_nodes_is_told_and_others_are_not():
    lines = []
    for at in (1.0, 2.0, 3.0):
        lines += [("n1", look(at, pid=0, addresses=["192.0.2.100", "192.0.2.1"]))]
        lines += [("n2", look(at + 100, pid=0, addresses=["192.0.2.100", "192.0.2.1"]))]
    _, broken = watched(*lines)
    assert ["192.0.2.100" in each.said for each in broken] == [True]


def test_a_slow_look_at_an_address_that_moves_is_no_proof():
    """Each look takes a second, and shows what was at its begin: the address went over in between."""
    lines = [
        ("n1", look(1.0, pid=0, addresses=["192.0.2.100"], took=0.9)),
        ("n1", look(2.5, pid=0, addresses=["192.0.2.100"], took=0.9)),
        ("n2", look(102.2, pid=0, addresses=["192.0.2.100"], took=0.1)),
        ("n2", look(102.9, pid=0, addresses=["192.0.2.100"], took=0.1)),
        ("n1", look(3.5, pid=0, took=0.9)),
    ]
    assert watched(*lines)[1] == []


PRIMARY = {"web1": False}
IN_WINDOW = {"web1": True}


@pytest.mark.parametrize(
    ("here", "there", "rules"),
    [
        pytest.param(PRIMARY, PRIMARY, [cluster_watch.TWICE], id="two-primaries"),
        pytest.param(IN_WINDOW, IN_WINDOW, [], id="while-it-moves"),
        pytest.param(IN_WINDOW, PRIMARY, [], id="one-side-has-closed-it"),
        pytest.param(PRIMARY, {}, [], id="one-primary"),
        pytest.param(PRIMARY, {"web2": False}, [], id="another-disk"),
    ],
)
def test_a_replicated_disk_with_two_primaries_is_told_but_while_a_guest_moves(here, there, rules):
    lines = []
    for at in (1.0, 2.0, 3.0):
        lines += [("n1", look(at, pid=0, primaries=here)), ("n2", look(at + 100, pid=0, primaries=there))]
    seen, broken = watched(*lines)
    assert [each.code for each in broken] == rules
    assert all("the primary role of web1 (DRBD) was on n1 and n2" in each.said for each in broken)
    assert seen.promoted["web1", "n1"] == 1.0


def test_a_node_tells_which_disks_it_may_write_and_whether_two_may():
    host = Node()
    host.commands[ip_address.ARGV] = ADDRESSES
    host.files["/proc/drbd"] = b"version: 8.4.11\n"
    host.commands[drbd.events_argv()] = (
        "exists resource name:web1 role:Primary suspended:no\nexists resource name:web2 role:Secondary suspended:no\n"
        "exists resource name:a/b role:Primary suspended:no\nexists -\n"
    )
    host.files[dual_primary_mark("a/b")] = b"target\n"
    asked = node_observer.NodeObserver(host).observe()["asked"]
    assert asked["primaries"] == {"web1": False, "a/b": True}
    assert asked["behind"] == ["web1", "web2", "a/b"], "a resource without a disk has no current copy"


WHOLE = {
    "disk": "UpToDate", "connection": "Connected", "replication": "Established", "peer_disk": "UpToDate",
}  # fmt: skip
EVENTS = """\
exists resource name:web1 role:Primary suspended:no
exists connection name:web1 peer-node-id:1 conn-name:n2 connection:{connection} role:Secondary
exists device name:web1 volume:0 minor:0 disk:{disk} client:no quorum:yes
exists peer-device name:web1 peer-node-id:1 conn-name:n2 volume:0 replication:{replication} peer-disk:{peer_disk} \
peer-client:no resync-suspended:no
exists -
"""


@pytest.mark.parametrize(
    ("changes", "behind"),
    [
        pytest.param({}, [], id="whole"),
        pytest.param({"disk": "Diskless"}, ["web1"], id="no-disk"),
        pytest.param({"peer_disk": "Inconsistent", "replication": "SyncSource"}, ["web1"], id="resync"),
        pytest.param({"connection": "Connecting", "replication": "Off", "peer_disk": "DUnknown"}, ["web1"], id="cut"),
        pytest.param({"connection": "Connecting", "replication": "Off"}, ["web1"], id="cut-just-now"),
    ],
)
def test_a_disk_of_which_not_all_copies_are_current_keeps_a_drill_from_its_end(changes, behind):
    host = Node()
    host.commands[ip_address.ARGV] = ADDRESSES
    host.files["/proc/drbd"] = b"version: 9.2.2\n"
    host.commands[drbd.events_argv()] = EVENTS.format(**{**WHOLE, **changes})
    told = node_observer.NodeObserver(host).observe()
    assert told["asked"]["behind"] == behind
    seen, _ = watched(("n1", told))
    assert seen.outdated_disks() == frozenset(behind)
    seen.forget_node("n1")
    assert seen.outdated_disks() == frozenset()


def test_a_drbdsetup_that_does_not_answer_changes_nothing_that_is_known():
    host = Node()
    host.commands[ip_address.ARGV] = ADDRESSES
    host.files["/proc/drbd"] = b"version: 9.2.2\n"
    syncing = EVENTS.format(**{**WHOLE, "peer_disk": "Inconsistent", "replication": "SyncSource"})
    lines = []
    for at, answer in ((1.0, syncing), (7.0, CommandTimeout), (8.0, syncing)):
        host.commands[drbd.events_argv()] = answer
        observation = node_observer.NodeObserver(host).observe()
        lines.append(("n1", {**observation, "asked": {**observation["asked"], "since": at, "at": at}}))
    assert watched(*lines[:2])[0].outdated_disks() == {"web1"}, "the drill would end during the resync"
    assert watched(*lines)[0].promoted == {("web1", "n1"): 1.0}


def test_libvirt_and_the_guest_agent_tell_how_far_a_guest_has_come():
    lines = [("n1", look(1.0, runs=False, agent=False)), ("n1", look(2.0, runs=True, agent=False))]
    lines += [("n1", look(3.0, runs=True, agent=True)), ("n1", look(4.0, pid=701, runs=True, agent=False))]
    seen, _ = watched(*lines[:3])
    place = ("vm-web1", "n1")
    assert (seen.processes[place], seen.running[place], seen.agents[place]) == (1.0, 2.0, 3.0)
    seen, _ = watched(*lines)
    assert (seen.processes[place], seen.running[place], place in seen.agents) == (4.0, 4.0, False)


RECORDED = Path(__file__).parents[3] / "contract" / "recorded" / "libvirt-9.0"


def test_what_libvirt_wrote_down_is_in_a_look():
    host = Node()
    host.commands[ip_address.ARGV] = ADDRESSES
    host.processes[1394] = qemu_cmdline("web1", UUID)
    for name, has_agent in (("paused-ioerror", True), ("pmsuspended", False), ("paused-user", False)):
        host.files[f"{STATUS_FOLDER}/web1.xml"] = (RECORDED / f"{name}.xml").read_bytes()
        used(host, 1394, 1)
        assert node_observer.NodeObserver(host).observe()["guests"][UUID]["agent"] is has_agent, name
    host.files[f"{STATUS_FOLDER}/web1.xml"] = (RECORDED / "running.xml").read_bytes().replace(b"'70'", b"'1394'")
    assert node_observer.NodeObserver(host).observe()["guests"][UUID]["runs"] is True
    assert node_observer.read_operations(host) == {}
    host.files[f"{STATUS_FOLDER}/web1.xml"] = (RECORDED / "paused-migration-out.xml").read_bytes()
    assert node_observer.read_operations(host) == {"web1": "migration out"}


STATUS = """<crm_mon><summary><current_dc present="true" with_quorum="true"/></summary><nodes>
<node name="n1" online="true"/><node name="n2" online="{online}" standby="{standby}"/></nodes>
<resources>
<resource id="web1" active="{active}" failed="{failed}" managed="{managed}" {pending}><node name="n2"/></resource>
</resources></crm_mon>"""
WELL = {"online": "true", "standby": "false", "active": "true", "failed": "false", "managed": "true", "pending": ""}


def status(**changes):
    return crm_mon.parse(STATUS.format(**{**WELL, **changes}))


def test_what_keeps_a_cluster_from_being_well_is_named():
    before = status()
    assert cluster_watch.find_recovery_obstacle(before, status()) == ""
    assert cluster_watch.find_recovery_obstacle(before, None) == "the cluster does not answer"
    assert cluster_watch.find_recovery_obstacle(before, status(online="false")) == "n2 is not back"
    assert cluster_watch.find_recovery_obstacle(before, status(standby="true")) == "n2 is in standby"
    assert (
        cluster_watch.find_recovery_obstacle(before, status(active="false"))
        == "web1 does not run on as many nodes as before"
    )
    assert cluster_watch.find_recovery_obstacle(before, status(failed="true")) == "web1 is failed"
    assert cluster_watch.find_recovery_obstacle(before, status(pending='pending="Starting"')) == "web1 is starting"
    half_migrated = crm_mon.parse(STATUS.format(**WELL).replace("</resource>", '<node name="n1"/></resource>'))
    assert cluster_watch.find_recovery_obstacle(before, half_migrated) == "web1 is active on n1 and n2"


def test_what_is_left_behind_is_a_breach():
    before = status()
    assert cluster_watch.find_final_breaches(before, status(), set(), at=0.0) == ()
    assert [
        each.code for each in cluster_watch.find_final_breaches(before, status(managed="false"), set(), at=0.0)
    ] == ["unmanaged"]
    assert [each.code for each in cluster_watch.find_final_breaches(before, status(active="false"), set(), at=0.0)] == [
        "away"
    ]
    failed = {("web1", "n2", "monitor", 5)}
    assert [each.code for each in cluster_watch.find_final_breaches(before, status(), failed, at=0.0)] == ["failed"]
