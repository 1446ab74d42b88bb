"""A timer with nothing to do starts no command, and one with work does: handlers/has-work on what kvmha writes."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from unittest.mock import Mock

import pytest

from kvmha.actions.pools import stored_samples
from kvmha.cluster.description import stored_description
from kvmha.cluster.state import redundancy_reports
from kvmha.features.apply.apply_plan import EMPTY_CIB
from kvmha.features.reconcile import has_work, run, triggers
from kvmha.features.reconcile.observer import Observer
from kvmha.host import Host
from kvmha.policy.disks import pool_state, thin_room
from kvmha.policy.disks.pool_state import PoolSample
from kvmha.policy.guests.guest import NO_ROOM_MARK, SHUTDOWN_MARK
from kvmha.problem import Problem
from kvmha.store import attributes, blocks
from kvmha.store.files import NOTIFY, PACEMAKER_SENT_ALERTS, POOL_SAMPLES, POWER_ON_NOTES, STANDBY_NOTES, THIN_METADATA
from kvmha.tools.alert_conf import Recipients
from kvmha.tools.pacemaker import cib, first_cib, node_clocks
from kvmha.tools.pacemaker.cib import kept_stopped, own_properties, shutdown_hold, undo_snapshots, ups_drain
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


def below_folder(method):
    return lambda host, path, *more: method(host, path if path.startswith(host.root) else host.root + path, *more)


class FolderHost(Host):
    """A machine whose files and programs are below a folder."""

    read_bytes, write, remove = map(below_folder, (Host.read_bytes, Host.write, Host.remove))
    exists, list_names, changed_at = map(below_folder, (Host.exists, Host.list_names, Host.changed_at))
    inode = below_folder(Host.inode)

    def __init__(self, folder):
        self.root = str(folder)
        self.wall_clock = Mock(return_value=time.time())

    def which(self, program):
        return super().which(f"{self.root}/bin/{program}")


class Node:
    """A folder for the files of n1, where Pacemaker runs and n2 coordinates."""

    def __init__(self, folder):
        self.folder = folder
        self.host = FolderHost(folder)
        self.root = cib.parse_tree(CONFIGURATION)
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
        return [name for name in names if has_work.has_work(Observer(self.host), name)]

    def wakes_watch_once(self):
        """Tell whether a run starts, and no other after that has finished."""
        is_started = bool(self.list_started(["watch"]))
        self.put(triggers.DONE, self.host.read(triggers.SEEN))
        return is_started and not self.list_started(["watch"])


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def test_each_step_of_the_watch_names_its_triggers_and_each_trigger_has_a_step():
    steps = run.list_steps(Mock(), Mock(), Mock(), print, Mock())
    assert {step.func for step in steps} == {step for step, own in triggers.OF_STEPS.items() if own}
    assert set().union(*triggers.OF_STEPS.values()) == set(triggers.ALL)


def test_the_daily_report_is_due_from_its_hour_until_it_was_sent(node):
    node.put(NOTIFY.path, NOTIFY.render(Recipients(mail=("root",), report="07:00")))
    for hour, sent, started in ((6, "2027-01-08", []), (7, "2027-01-08", ["alerts"]), (8, "2027-01-09", [])):
        node.host.wall_clock.return_value = time.mktime((2027, 1, 9, hour, 0, 0, 0, 0, -1))
        node.answer(attrd_updater=f'[ "$3" = {attributes.REPORT_SENT.place} ] && echo value={sent}')
        assert node.list_started(["alerts"]) == started


def test_no_unit_asks_a_shell_script(checkout):
    lines = (line for unit in checkout.glob("packaging/systemd/*.service") for line in unit.read_text().splitlines())
    programs = {line.split()[0] for line in lines if line.startswith("ExecCondition=")}
    assert programs == {"ExecCondition=/usr/lib/kvmha/has-work", "ExecCondition=/usr/bin/systemctl"}
    assert (checkout / "handlers/has-work").read_text().startswith("#!/usr/bin/python3 -IS\n")


RUN_HANDLER = """\
import sys
sys.path.insert(0, sys.argv[1])
from kvmha import host
host.PATH = ()
host.Host.read_bytes = lambda *_: b'provider="kvmha"'
host.Host.list_names = lambda *_: []
host.Host.write = host.Host.remove = lambda *_: None
__file__ = sys.argv.pop(1) + "/handlers/has-work"
exec(open(__file__, "rb").read())
"""


@pytest.mark.parametrize(("timer", "code"), [("watch", 1), ("snapshot", 1), ("incidents", 0)])
def test_the_handler_loads_nothing_heavy(checkout, timer, code):
    def run_python(*argv):
        argv = [sys.executable, "-IS", "-X", "importtime", "-c", *argv]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        return done.returncode, {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}

    result, loaded = run_python(RUN_HANDLER, str(checkout), timer)
    # A Python without pidfd_open gets it from kvmha.host.system_calls.
    light = "import __future__, errno, gc, select" + ("" if hasattr(os, "pidfd_open") else ", ctypes")
    foreign = {name for name in loaded - run_python(light)[1] if name[:5] != "kvmha"}
    assert (result, foreign) == (code, set())


@pytest.mark.parametrize(("provider", "code"), [("kvmha", 0), ("heartbeat", 1)])
def test_after_a_defect_a_timer_runs_where_kvmha_is_invited(node, monkeypatch, provider, code):
    node.put("/var/lib/pacemaker/cib/cib.xml", CONFIGURATION.replace("kvmha", provider))
    monkeypatch.setattr(has_work, "Host", lambda: node.host)
    monkeypatch.setattr(has_work, "posix", ending := Mock())
    monkeypatch.setattr(sys, "argv", ["has-work", "power"])
    monkeypatch.setitem(has_work.CONDITIONS, "power", Mock(side_effect=KeyError))
    monkeypatch.setattr(sys, "excepthook", report := Mock())
    has_work.main()
    ending._exit.assert_called_once_with(code)
    report.assert_called_once()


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
    own_properties.write(node.root, blocks.PLACES, {"kvmha-places-web1": "from before adopt --back"})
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
    own_properties.write(node.root, blocks.BACKUPS, {"kvmha-backup-web1": "{}"})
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
    own_properties.write(node.root, blocks.BACKUPS, {"kvmha-backup-web1": "{}"})
    own_properties.write(node.root, blocks.DESCRIPTION, {blocks.DESCRIPTION.place: "packed"})
    assert node.list_started() == ["backup", "site-watch", "snapshot"]
    own_properties.write(node.root, blocks.DESCRIPTION, {})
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
    ("ages", "has_problem"),
    [
        ((10, pool_state.RENEW_S - 1), False),
        ((10, pool_state.RENEW_S), False),
        ((-60,), False),
        ((10,), True),
        ((), False),
    ],
)
def test_the_pools_are_measured_when_the_command_would(node, ages, has_problem):
    problems = (Problem(level="bad", said="full"),) * has_problem
    now = int(time.time())
    node.host.wall_clock = lambda: now
    host = FakeHost()
    samples = [PoolSample(name=f"p{age}", kind="folder", place="/p", at=now - age, problems=problems) for age in ages]
    stored_samples.write_latest(host, samples)
    node.put(POOL_SAMPLES.path, host.read(POOL_SAMPLES.path))
    assert node.list_started() == ["pools"] * pool_state.is_due(samples, now=now)


def rest(node, timer, seconds=600.0):
    """Do what a run does that leaves nothing undone; tell whether the timer rests then."""
    assert node.list_started([timer]) == [timer]
    timer_rest.TimerRest(node.host, timer).last_until(node.host.wall_clock() + seconds)
    return not node.list_started([timer])


@pytest.mark.parametrize("timer", ["backup", "snapshot"])
def test_a_timer_rests_until_its_time_or_any_change_of_the_schedule_or_the_guests(node, timer):
    stored_description.write(node.root, PLAIN + BACKUP + "snapshots: {every: 1h}\n")
    assert not rest(node, timer, seconds=0)
    for change in (
        lambda: None,
        lambda: node.root.set("epoch", "99"),
        lambda: node.put("/etc/kvmha/cluster.yaml", PLAIN + BACKUP),
        lambda: node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='paused' reason='migration'>"),
        lambda: node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='running' reason='migrated'>"),
        lambda: timer_rest.end_rest(node.host, timer),
    ):
        change()
        assert rest(node, timer)
    node.host.wall_clock = lambda: time.time() - 60
    assert node.list_started([timer]) == [timer], "the clock was set back"


def test_a_rest_that_was_ended_during_the_run_does_not_begin(node):
    stored_description.write(node.root, PLAIN + BACKUP)
    assert rest(node, "backup")
    run = timer_rest.TimerRest(node.host, "backup")
    timer_rest.end_rest(node.host, "backup")
    run.last_until(time.time() + 600)
    assert node.list_started(["backup"]) == ["backup"]


@pytest.mark.parametrize("use", ["{}.01;5.00", "5.00;{}.01", "100.00;5.00"])
def test_the_snapshots_do_not_rest_beside_a_new_one_or_a_pool_that_is_nearly_full(node, use):
    def show(percents, *snapshots):
        lines = (f"  ;twi-aotz--;{percents}", "  ;Vwi-aotz--;99.00;", *(f"  {tag};Vri---tz-k;;" for tag in snapshots))
        node.answer(lvs="echo '{}'".format("\n".join(lines)))

    node.put("/proc/drbd", "")
    show("89.99;9.00", "kvmha-snapshot-1")
    assert rest(node, "snapshot")
    show("89.99;9.00", "kvmha-snapshot-1", "kvmha-snapshot-2")
    assert rest(node, "snapshot")
    show(use.format(thin_room.KEEP_LIMIT_PERCENT), "kvmha-snapshot-1", "kvmha-snapshot-2")
    assert not rest(node, "snapshot")


def test_a_described_pool_is_measured(node):
    stored_description.write(node.root, PLAIN + "pools: [{name: nas, folder: /srv/nas}]\n")
    assert node.list_started() == ["pools"]


def test_the_first_disk_has_the_pools_measured(node):
    own_properties.write(node.root, blocks.DISKS, {"kvmha-disk-a": "{}"})
    assert node.list_started() == ["pools"]


@pytest.mark.parametrize("count", [0, 12])
def test_alerts_are_summed_up_if_one_was_held_back(node, count):
    node.put(PACEMAKER_SENT_ALERTS.path, json.dumps({"last": {"fencing n1": [1.5e9, count]}, "sent": [1.4e9, 1.5e9]}))
    assert node.list_started() == ["alerts"] * bool(count)


@pytest.mark.parametrize("answer", ["echo 'Designated Controller is: n1'", "exit 1"])
def test_the_survivor_is_chosen_unless_another_node_is_known_to_coordinate(node, answer):
    node.answer(crmadmin=answer)
    assert node.list_started() == ["survivor"]


def test_each_node_keeps_its_own_mark_for_a_quorum_device(node):
    mark = "/run/kvmha/lacks-data"
    node.put("/etc/corosync/corosync.conf", f"exec_kvmha: /usr/bin/test ! -e {mark}\n")
    node.answer(cibadmin="echo '<cib/>'")
    assert node.list_started() == ["survivor"]
    assert rest(node, "survivor")
    node.put(mark, "")
    assert node.list_started() == ["survivor"]


def test_the_choice_of_the_survivor_rests_until_the_status_or_corosync_changes(node):
    node.answer(crmadmin="echo 'Designated Controller is: n1'", cibadmin="echo '<cib num_updates=\"1\"/>'")
    assert node.list_started() == ["survivor"]
    for change in (
        lambda: node.answer(cibadmin="echo '<cib num_updates=\"2\"/>'"),
        lambda: node.put("/etc/corosync/corosync.conf", "totem {}"),
        lambda: node.answer(cibadmin="exit 102"),
    ):
        assert rest(node, "survivor")
        change()
        assert node.list_started() == ["survivor"]


@pytest.mark.parametrize(
    "leave",
    [
        lambda node: shutdown_hold.add(node.root, {"web1": ""}, now=0),
        lambda node: ups_drain.move_cold(node.root, ["web1"], "n2", now=0),
        lambda node: node.put(f"{POWER_ON_NOTES.path}/n2", ""),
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
    ("before", "numbers", "wakes"),
    [
        ("1/100 1/100", "80/100 80/100", False),
        ("1/100 1/100", "81/100 1/100", True),
        ("1/100 1/100", "1/100 81/100", True),
        ("81/100 81/100", "94/100 94/100", False),
        ("81/100 81/100", "95/100 81/100", True),
        ("81/100 81/100", "81/100 95/100", True),
    ],
)
def test_the_watch_sees_a_thin_pool_that_fills_up_or_is_tight(node, before, numbers, wakes):
    line = "echo 'vg0-pool-tpool: 0 12800 thin-pool 3 {} - rw discard_passdown queue_if_no_space - 1'"
    node.answer(dmsetup=line.format(before))
    for limit in ("60\n", "0\n"):
        node.put("/sys/module/dm_thin_pool/parameters/no_space_timeout", limit)
        assert node.wakes_watch_once()
    node.answer(dmsetup=line.format(numbers))
    assert node.wakes_watch_once() == wakes


def test_the_watch_sees_a_metadata_snapshot_and_a_thin_pool_that_stops_zeroing(node):
    def answer(used, root, features):
        status = f"p-tpool: 0 12800 thin-pool 3 1/100 {used}/100 {root} rw discard_passdown queue_if_no_space - 1"
        table = f"p-tpool: 0 12800 thin-pool 253:0 253:1 128 0 {features}"
        node.answer(dmsetup=f"[ $1 = status ] && echo '{status}' || echo '{table}'")

    node.put("/sys/module/dm_thin_pool/parameters/no_space_timeout", "0\n")
    answer(1, "-", "0")
    assert node.wakes_watch_once()
    answer(2, "-", "0")
    assert not node.wakes_watch_once()
    node.put(f"{THIN_METADATA.path}/p", "")
    assert node.wakes_watch_once()
    answer(2, "17", "0")
    assert node.wakes_watch_once()
    answer(2, "17", "1 skip_block_zeroing")
    assert node.wakes_watch_once()
    node.put("/sys/class/block/drbd100/slaves/dm-4", "")
    assert node.wakes_watch_once()


def test_the_watch_rests_until_a_carrier_or_the_configuration_changes(node):
    node.put("/sys/class/net/eth0/carrier", "1\n")
    assert node.wakes_watch_once()
    node.put("/sys/class/net/eth0/carrier", "0\n")
    assert node.wakes_watch_once()
    for name in ("br0/ifindex", "br0/brif/vnet0", "vnet1/master", "br0/bridge/stp_state", "br0/bridge/vlan_filtering"):
        node.put(f"/sys/class/net/{name}", "1\n")
        assert node.wakes_watch_once()
    node.put("/run/openvswitch/db.sock", "")
    for program in ("ovs-vsctl", "bridge", "attrd_updater"):
        node.answer(**{program: "echo another answer"})
        assert node.wakes_watch_once()
    node.root.set("epoch", "99")
    assert node.wakes_watch_once()
    for device in (
        "/sys/bus/usb/devices/1-1",
        "/dev/bus/usb/001/002",
        "/sys/bus/pci/devices/0",
        "/sys/bus/mdev/devices/0",
    ):
        node.put(device, "")
        assert node.wakes_watch_once()
    node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='running' reason='booted' pid='1394'>\n")
    assert node.wakes_watch_once()
    node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='running' reason='booted' pid='1394'>\n<job/>\n")
    assert not node.wakes_watch_once()
    node.put("/run/libvirt/qemu/web1.xml", "<domstatus state='paused' reason='ioerror' pid='1394'>\n")
    assert node.wakes_watch_once()
    node.put("/run/libvirt/qemu/web2.xml", "<domstatus state='paused' reason='migration' pid='1395'>\n")
    assert node.wakes_watch_once()
    node.put("/run/kvmha/VirtualDomain/web3", "name=web3\nstale=1\n")
    assert node.wakes_watch_once()
    for start in ("1700000000,900", "1700000600,900"):
        node.put("/run/kvmha/start-times/web3", f"start={start}\n")
        assert node.wakes_watch_once()
    node.put(
        "/run/libvirt/qemu/db1.xml",
        f"<domstatus state='paused' reason='user' pid='1396'>\n<{NO_ROOM_MARK} free='1'/>\n",
    )
    assert node.wakes_watch_once()
    node.answer(cibadmin="""echo '<nvpair id="status-2-standby" name="standby" value="on"/>'""")
    assert node.wakes_watch_once()
    node.put(f"{STANDBY_NOTES.path}/n2", "")
    assert node.wakes_watch_once()
    node.answer(**{"corosync-quorumtool": "echo n1"})
    assert node.wakes_watch_once()


@pytest.mark.parametrize(("answer", "count"), [("exit 105", 1), ("""echo '<node_state id="2" crmd="offline"/>'""", 2)])
def test_the_watch_runs_every_five_minutes_only_while_a_node_is_offline(node, answer, count):
    node.answer(cibadmin=answer)
    runs = []
    for now in (3000, 3299, 3300):
        node.host.wall_clock = lambda now=now: now
        runs += node.list_started(["watch"])
        node.put("/run/kvmha/watch.done", (node.folder / "run/kvmha/watch.seen").read_text())
    assert len(runs) == count


def test_the_watch_wakes_for_what_else_its_steps_read(node):
    events = "echo 'exists connection name:r0 connection:{}\nexists peer-device name:r0 replication:{} received:{}'"
    files = {
        **{path: "" for group in redundancy_reports.CERTIFICATE_FILES for path in group},
        "/etc/drbd.d/global_common.conf": "",
        "/etc/corosync/authkey": "",
        "/proc/stat": "cpu 1\nbtime 5\n",
        "/proc/mounts": "nas:/srv /srv nfs4 rw 0 0\n",
        "/var/lib/kvmha/images/.draft-a": "",
        "/var/lib/kvmha/lost-configurations/1/missing": "",
        "/run/kvmha/VirtualDomain-answered/web1": "answered=a\n",
        "/run/libvirt/qemu/web1.xml": f"<domstatus state='running' pid='1'>\n<{SHUTDOWN_MARK} step='a'/>",
    }
    node.put("/proc/drbd", "")
    assert node.wakes_watch_once()
    for path, text in files.items():
        node.put(path, text)
        assert node.wakes_watch_once(), path
    for name in (attributes.CLOCK.place, attributes.REDUNDANCY.place, attributes.DRBD_SECRET.place):
        node.answer(attrd_updater=f'[ "$4" != {name} ] || echo another')
        assert node.wakes_watch_once(), name
        node.answer(attrd_updater="")
        assert node.wakes_watch_once(), name
    for state in (
        ("Connecting", "Off"),
        ("Connected", "Off"),
        ("Connected", "SyncTarget"),
        ("Connected", "PausedSyncT"),
    ):
        node.answer(drbdsetup=events.format(*state, 1))
        assert node.wakes_watch_once(), state
        node.answer(drbdsetup=events.format(*state, 2))
        assert not node.wakes_watch_once(), state
    node.host.wall_clock = lambda: time.time() + node_clocks.RENEW_S
    assert node.wakes_watch_once()


def test_the_watch_does_not_rest_while_nothing_can_be_noted(node):
    assert node.wakes_watch_once()
    node.host.write = Mock(side_effect=OSError)
    assert node.list_started(["watch"]) == ["watch"]
    assert not node.host.exists(triggers.SEEN)
