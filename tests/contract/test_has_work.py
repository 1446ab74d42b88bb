"""A timer with nothing to do starts no Python, and one with work does: handlers/has-work on what kvmha writes."""

from __future__ import annotations

import json
import re
import subprocess
import time

import pytest

from kvmha.actions.pools import stored_samples
from kvmha.alert import channels, power_on, transient_standby
from kvmha.cluster.description import stored_description
from kvmha.features.apply.apply_plan import EMPTY_CIB
from kvmha.host import Host
from kvmha.policy import backup_records, disk_snapshots, pool_state
from kvmha.policy.guest import NO_ROOM_MARK
from kvmha.policy.pool_state import PoolProblem, PoolSample
from kvmha.tools.block import lvm
from kvmha.tools.pacemaker import cib, first_cib
from kvmha.tools.pacemaker.cib import kept_stopped, own_properties, pool_disks, shutdown_hold, undo_snapshots, ups_drain
from kvmha.tools.systemd import timer_rest
from tests.fakes import FakeHost

TIMERS = ("alerts", "backup", "pools", "power", "site-pull", "site-watch", "snapshot", "survivor")

PLAIN = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.0.0.2], fencing: {agent: fence_ipmilan}}
# backup: later; snapshots: later; site: later
"""
BACKUP = "backup: {repository: /srv/repository, password_file: /etc/kvmha/backup.key}\n"

CONFIGURATION = EMPTY_CIB.replace("<nodes/>", '<nodes><node id="1" uname="n1"/></nodes>').replace(
    "<resources/>", '<resources><primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain"/></resources>'
)


class Node:
    """A folder for the files of n1, where Pacemaker runs and n2 coordinates."""

    def __init__(self, checkout, folder):
        self.folder = folder
        self.root = cib.parse_tree(CONFIGURATION)
        text = (checkout / "handlers/has-work").read_text()
        self.put("/has-work", re.sub(r"(?<=[ =])/(etc|var|run|proc|sys|dev(?=/bus))/", rf"{folder}/\1/", text))
        self.answer(systemctl="", crm_node="echo n1", crmadmin="echo 'Designated Controller is: n2'", lvs="")
        self.answer(crm_attribute="exit 105", cibadmin="exit 105", **{"corosync-quorumtool": "echo n1 n2"})
        self.answer(bridge="", attrd_updater="", **{"corosync-cfgtool": ""})
        stored_description.write(self.root, PLAIN)

    def put(self, path, text):
        (self.folder / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path[1:]).write_text(text)

    def answer(self, **programs):
        for name, body in programs.items():
            self.put(f"/bin/{name}", f"#!/bin/sh\n{body}\n")
            (self.folder / "bin" / name).chmod(0o755)

    def list_started(self, names=TIMERS):
        self.put("/var/lib/pacemaker/cib/cib.xml", cib.format_tree(self.root))
        env = {"PATH": f"{self.folder}/bin:/usr/bin:/bin"}
        script = self.folder / "has-work"
        done = {name: subprocess.run(["sh", script, name], env=env, capture_output=True, check=False) for name in names}
        assert {(each.returncode in (0, 1), each.stderr) for each in done.values()} == {(True, b"")}
        return [name for name, each in done.items() if each.returncode == 0]


@pytest.fixture
def node(checkout, tmp_path):
    return Node(checkout, tmp_path)


def test_each_timer_that_fires_more_than_once_an_hour_asks_first(checkout):
    folder = checkout / "packaging/systemd"
    rare = {"drbd-verify", "fence-prove", "start-files"}
    asking = {*TIMERS, "watch"}
    assert {timer.stem.removeprefix("kvmha-") for timer in folder.glob("*.timer")} == {*asking, *rare} - {"pools"}
    for name in asking:
        assert f"\nExecCondition=/usr/lib/kvmha/has-work {name}\n" in (folder / f"kvmha-{name}.service").read_text()


def test_nothing_starts_in_a_cluster_that_kvmha_has_neither_set_up_nor_a_resource_in(node, checkout):
    unordered = ["after-fencing", "fence-prove", "incidents", "start-files", "watch"]
    names = [unit.stem.removeprefix("kvmha-") for unit in (checkout / "packaging/systemd").glob("*.service")]
    foreign = CONFIGURATION.replace('"kvmha"', '"heartbeat"')
    node.root = cib.parse_tree(foreign)
    own_properties.write(node.root, "kvmha-places", {"kvmha-places-web1": "from before adopt --back"})
    assert node.list_started(names) == []
    stored_description.write(node.root, PLAIN)
    assert node.list_started(unordered) == unordered
    for own in (CONFIGURATION, first_cib.fill(EMPTY_CIB)):
        node.root = cib.parse_tree(own)
        assert node.list_started(unordered) == unordered
    # Pacemaker could not save the first resource.
    node.root = cib.parse_tree(foreign)
    node.answer(cibadmin="")
    assert node.list_started(unordered) == unordered


def test_an_idle_node_starts_nothing(node):
    node.put("/proc/drbd", "")
    node.put("/etc/kvmha/cluster.yaml", PLAIN)
    assert node.list_started() == []


def test_each_section_starts_its_timer(node):
    own_properties.write(node.root, backup_records.BLOCK, {"kvmha-backup-web1": "{}"})
    stored_description.write(node.root, PLAIN + BACKUP)
    assert node.list_started() == ["backup"]
    stored_description.write(node.root, PLAIN + "snapshots: {every: 1h}\n")
    assert node.list_started() == ["snapshot"]
    node.answer(systemctl="exit 3")
    assert node.list_started() == []


def test_the_snapshots_timer_runs_for_what_a_restore_has_left(node):
    stored_description.write(node.root, PLAIN)
    kept_stopped.stop_resources(node.root, ["web1"], note="vda", undo=kept_stopped.Undo())
    assert node.list_started() == ["snapshot"]
    kept_stopped.cancel_stop(node.root, ["web1"])
    assert node.list_started() == []
    undo_snapshots.write(node.root, "web1", undo_snapshots.Note(at=1, node="n1"))
    assert node.list_started() == ["snapshot"]


def test_a_home_pulls_while_a_guest_is_away(node):
    stored_description.write(node.root, PLAIN)
    resources = node.root.find("configuration/resources")
    resources.append(resources.makeelement("primitive", id="away1"))
    kept_stopped.stop_resources(node.root, ["away1"], note="site:lyon")
    assert "site-pull" in node.list_started()
    kept_stopped.cancel_stop(node.root, ["away1"])
    assert "site-pull" not in node.list_started()


def test_a_description_of_an_earlier_version_or_of_the_node_alone_keeps_its_timers(node):
    own_properties.write(node.root, backup_records.BLOCK, {"kvmha-backup-web1": "{}"})
    own_properties.write(node.root, stored_description.PROPERTY, {stored_description.PROPERTY: "packed"})
    assert node.list_started() == ["backup", "site-watch", "snapshot"]
    own_properties.write(node.root, stored_description.PROPERTY, {})
    assert node.list_started() == []
    node.put("/etc/kvmha/cluster.yaml", PLAIN + BACKUP)
    assert node.list_started() == ["backup"]


def test_a_description_that_cannot_be_read_here_is_known_to_lack_nothing(node):
    stored_description.write(node.root, PLAIN + "later: true\n")
    assert node.list_started() == ["backup", "site-pull", "snapshot"]


def test_a_thin_snapshot_by_hand_is_watched_also_without_a_cluster(node):
    node.put("/proc/drbd", "")
    node.answer(systemctl="exit 3", lvs="echo '  guest=web1,kvmha-snapshot-1'")
    assert node.list_started() == ["snapshot"]


@pytest.mark.parametrize(
    ("ages", "has_problem"), [((10, 270), False), ((10, 300), False), ((-60,), False), ((10,), True), ((), False)]
)
def test_the_pools_are_measured_when_the_command_would(node, ages, has_problem):
    problems = (PoolProblem(level="bad", said="full"),) * has_problem
    now = time.time()
    host = FakeHost()
    samples = [PoolSample(name=f"p{age}", kind="folder", place="/p", at=now - age, problems=problems) for age in ages]
    stored_samples.write_latest(host, samples)
    node.put(stored_samples.LATEST, host.read(stored_samples.LATEST))
    assert node.list_started() == ["pools"] * pool_state.is_due(samples, now=now)


def rest(node, monkeypatch, timer, seconds=600.0):
    """Do what a run does that leaves nothing undone; tell whether the timer rests then."""
    assert node.list_started([timer]) == [timer]
    monkeypatch.setattr(timer_rest, "FOLDER", f"{node.folder}/run/kvmha")
    timer_rest.TimerRest(Host(), timer).last_until(time.time() + seconds)
    return not node.list_started([timer])


@pytest.mark.parametrize("timer", ["backup", "snapshot"])
def test_a_timer_rests_until_its_time_or_any_change_of_the_schedule_or_the_guests(node, monkeypatch, timer):
    stored_description.write(node.root, PLAIN + BACKUP + "snapshots: {every: 1h}\n")
    assert not rest(node, monkeypatch, timer, seconds=0)
    for change in (
        lambda: None,
        lambda: node.root.set("epoch", "99"),
        lambda: node.put("/etc/kvmha/cluster.yaml", PLAIN + BACKUP),
        lambda: node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='paused' reason='migration'>"),
        lambda: node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='running' reason='migrated'>"),
        lambda: timer_rest.end_rest(Host(), timer),
    ):
        change()
        assert rest(node, monkeypatch, timer)
    node.answer(date=f'[ "$1" = +%s ] && echo {int(time.time()) - 60} || /bin/date "$@"')
    assert node.list_started([timer]) == [timer], "the clock was set back"


def test_a_rest_that_was_ended_during_the_run_does_not_begin(node, monkeypatch):
    stored_description.write(node.root, PLAIN + BACKUP)
    assert rest(node, monkeypatch, "backup")
    run = timer_rest.TimerRest(Host(), "backup")
    timer_rest.end_rest(Host(), "backup")
    run.last_until(time.time() + 600)
    assert node.list_started(["backup"]) == ["backup"]


@pytest.mark.parametrize("use", ["{}.01;5.00", "5.00;{}.01", "100.00;5.00"])
def test_the_snapshots_do_not_rest_beside_a_new_one_or_a_pool_that_is_nearly_full(node, monkeypatch, use):
    def show(percents, *snapshots):
        lines = (f"  ;twi-aotz--;{percents}", "  ;Vwi-aotz--;99.00;", *(f"  {tag};Vri---tz-k;;" for tag in snapshots))
        node.answer(lvs="echo '{}'".format("\n".join(lines)))

    node.put("/proc/drbd", "")
    show("89.99;9.00", "kvmha-snapshot-1")
    assert rest(node, monkeypatch, "snapshot")
    show("89.99;9.00", "kvmha-snapshot-1", "kvmha-snapshot-2")
    assert rest(node, monkeypatch, "snapshot")
    show(use.format(disk_snapshots.KEEP_LIMIT_PERCENT), "kvmha-snapshot-1", "kvmha-snapshot-2")
    assert not rest(node, monkeypatch, "snapshot")


def test_a_described_pool_is_measured(node):
    stored_description.write(node.root, PLAIN + "pools: [{name: nas, folder: /srv/nas}]\n")
    assert node.list_started() == ["pools"]


def test_the_first_disk_has_the_pools_measured(node):
    own_properties.write(node.root, pool_disks.BLOCK, {"kvmha-disk-a": "{}"})
    assert node.list_started() == ["pools"]


@pytest.mark.parametrize("count", [0, 12])
def test_alerts_are_summed_up_if_one_was_held_back(node, count):
    node.put(channels.STATE_FILES[1], json.dumps({"last": {"fencing n1": [1.5e9, count]}, "sent": [1.4e9, 1.5e9]}))
    assert node.list_started() == ["alerts"] * bool(count)


@pytest.mark.parametrize("answer", ["echo 'Designated Controller is: n1'", "exit 1"])
def test_the_survivor_is_chosen_unless_another_node_is_known_to_coordinate(node, answer):
    node.answer(crmadmin=answer)
    assert node.list_started() == ["survivor"]


def test_each_node_keeps_its_own_mark_for_a_quorum_device(node, monkeypatch):
    mark = "/run/kvmha/lacks-data"
    node.put("/etc/corosync/corosync.conf", f"exec_kvmha: /usr/bin/test ! -e {node.folder}{mark}\n")
    node.answer(cibadmin="echo '<cib/>'")
    assert node.list_started() == ["survivor"]
    assert rest(node, monkeypatch, "survivor")
    node.put(mark, "")
    assert node.list_started() == ["survivor"]


def test_the_choice_of_the_survivor_rests_until_the_status_or_corosync_changes(node, monkeypatch):
    node.answer(crmadmin="echo 'Designated Controller is: n1'", cibadmin="echo '<cib num_updates=\"1\"/>'")
    assert node.list_started() == ["survivor"]
    for change in (
        lambda: node.answer(cibadmin="echo '<cib num_updates=\"2\"/>'"),
        lambda: node.put("/etc/corosync/corosync.conf", "totem {}"),
        lambda: node.answer(cibadmin="exit 102"),
    ):
        assert rest(node, monkeypatch, "survivor")
        change()
        assert node.list_started() == ["survivor"]


@pytest.mark.parametrize(
    "leave",
    [
        lambda node: shutdown_hold.hold(node.root, {"web1": ""}, now=0),
        lambda node: ups_drain.move_cold(node.root, ["web1"], "n2", now=0),
        lambda node: node.put(f"{power_on.NOTES_FOLDER}/n2", ""),
        lambda node: node.answer(crm_attribute=""),
    ],
    ids=["hold", "cold move", "note", "own standby"],
)
def test_what_a_shutdown_or_a_fencing_leaves_starts_the_timer(node, leave):
    ups_drain.mark_standby(node.root, "n1", now=0, is_on=True)
    assert node.list_started() == []
    leave(node)
    assert node.list_started() == ["power"]


@pytest.mark.parametrize(
    ("numbers", "is_named"), [("94/100 94/100", False), ("95/100 1/100", True), ("1/100 95/100", True)]
)
def test_the_watch_sees_a_thin_pool_that_is_tight(node, numbers, is_named):
    node.put("/sys/module/dm_thin_pool/parameters/no_space_timeout", "60\n")
    node.answer(
        dmsetup=f"echo 'vg0-pool-tpool: 0 12800 thin-pool 3 {numbers} - rw discard_passdown queue_if_no_space - 1'"
    )
    assert node.list_started(["watch"]) == ["watch"]
    seen = (node.folder / "run/kvmha/watch.seen").read_text().splitlines()
    assert ("60" in seen, "vg0-pool-tpool:" in seen) == (True, is_named)


def test_the_watch_sees_a_metadata_snapshot_and_a_thin_pool_that_stops_zeroing(node):
    seen = set()

    def is_new():
        node.list_started(["watch"])
        before = len(seen)
        seen.add((node.folder / "run/kvmha/watch.seen").read_text())
        return len(seen) > before

    def answer(used, root, features):
        status = f"p-tpool: 0 12800 thin-pool 3 1/100 {used}/100 {root} rw discard_passdown queue_if_no_space - 1"
        table = f"p-tpool: 0 12800 thin-pool 253:0 253:1 128 0 {features}"
        node.answer(dmsetup=f"[ $1 = status ] && echo '{status}' || echo '{table}'")

    node.put("/sys/module/dm_thin_pool/parameters/no_space_timeout", "0\n")
    answer(1, "-", "0")
    assert is_new()
    answer(2, "-", "0")
    assert not is_new()
    node.put(f"{lvm.METADATA_MARKS}/p", "")
    assert is_new()
    answer(2, "17", "0")
    assert is_new()
    answer(2, "17", "1 skip_block_zeroing")
    assert is_new()
    node.put("/sys/class/block/drbd100/slaves/dm-4", "")
    assert is_new()


def test_the_watch_rests_until_a_carrier_or_the_configuration_changes(node):
    def is_started_once():
        is_started = bool(node.list_started(["watch"]))
        node.put("/run/kvmha/watch.done", (node.folder / "run/kvmha/watch.seen").read_text())
        return is_started and not node.list_started(["watch"])

    node.put("/sys/class/net/eth0/carrier", "1\n")
    assert is_started_once()
    node.put("/sys/class/net/eth0/carrier", "0\n")
    assert is_started_once()
    for name in ("br0/ifindex", "br0/brif/vnet0", "vnet1/master", "br0/bridge/stp_state", "br0/bridge/vlan_filtering"):
        node.put(f"/sys/class/net/{name}", "1\n")
        assert is_started_once()
    node.put("/run/openvswitch/db.sock", "")
    for program in ("ovs-vsctl", "bridge", "attrd_updater"):
        node.answer(**{program: "echo another answer"})
        assert is_started_once()
    node.root.set("epoch", "99")
    assert is_started_once()
    for device in (
        "/sys/bus/usb/devices/1-1",
        "/dev/bus/usb/001/002",
        "/sys/bus/pci/devices/0",
        "/sys/bus/mdev/devices/0",
    ):
        node.put(device, "")
        assert is_started_once()
    node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='running' reason='booted' pid='1394'>\n")
    assert is_started_once()
    node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='running' reason='booted' pid='1394'>\n<job/>\n")
    assert not is_started_once()
    node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='paused' reason='ioerror' pid='1394'>\n")
    assert is_started_once()
    node.put("/run/libvirt/qemu/web2.xml", "<domstatus state='paused' reason='migration' pid='1395'>\n")
    assert is_started_once()
    node.put("/run/kvmha/VirtualDomain/web3", "name=web3\nstale=1\n")
    assert is_started_once()
    for start in ("1700000000,900", "1700000600,900"):
        node.put("/run/kvmha/start-times/web3", f"start={start}\n")
        assert is_started_once()
    node.put("/run/libvirt/qemu/db1.xml", f"<domstatus state='paused' reason='user'>\n<{NO_ROOM_MARK} free='1'/>\n")
    assert is_started_once()
    node.answer(cibadmin="""echo '<nvpair id="status-2-standby" name="standby" value="on"/>'""")
    assert is_started_once()
    node.put(f"{transient_standby.FOLDER}/n2", "")
    assert is_started_once()
    node.answer(**{"corosync-quorumtool": "echo n1"})
    assert is_started_once()


@pytest.mark.parametrize(("answer", "count"), [("exit 105", 1), ("""echo '<node_state id="2" crmd="offline"/>'""", 2)])
def test_the_watch_runs_every_five_minutes_only_while_a_node_is_offline(node, answer, count):
    node.answer(cibadmin=answer)
    runs = []
    for now in (3000, 3299, 3300):
        node.answer(date=f"echo {now}")
        runs += node.list_started(["watch"])
        node.put("/run/kvmha/watch.done", (node.folder / "run/kvmha/watch.seen").read_text())
    assert len(runs) == count
