"""No restart answers a fault of the storage that another node is not known to lack, or one silence of a guest agent."""

from __future__ import annotations

import itertools
import json

import pytest

from kvmha import alert
from kvmha.host import CommandFailed, CommandTimeout, Completed
from kvmha.ocf.codes import DEGRADED, SUCCESS
from kvmha.ocf.codes import ERR_GENERIC as FAILED
from kvmha.tools.pacemaker import crm_mon
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.fakes import SILENT
from tests.unit.resources.virtual_domain.test_deep_monitor import UUID, Monitor, _definition, live, reason  # noqa: F401

SOURCES = {
    "file": "<disk type='file'><source file='/srv/web1'/>",
    **{
        protocol: f"<disk type='network'><source protocol='{protocol}' name='vms/1'><host name='nas'/></source>"
        for protocol in ("rbd", "nbd", "iscsi")
    },
}
READS = (0, "")
LOST = (1, "read failed: Input/output error")
NO_SSH = (255, "root@n2: Permission denied (publickey).")
UNMOUNTED = (1, "dd: No such file or directory")


class Pair:
    """n1 runs the guest; ``reads`` is what each node meets on its disk."""

    def __init__(self, host, libvirt):
        self.host = host
        self.libvirt = libvirt
        self.alerts = []
        self.pids = itertools.count(734)
        self.reads = {"n1": READS, "n2": READS}
        self.n2 = ""
        self.flags = "hashpspool"
        self.asked = []
        host.run = self.run
        host.name = lambda: "n1"

    def start(self, kind):
        self.guest = self.libvirt.run_guest(pid=next(self.pids))
        disk = f"{SOURCES[kind]}<target dev='vda'/></disk>"
        self.guest.xml = f"<domain><name>web1</name><devices>{disk}{live().rpartition('</disk>')[2]}"
        path = f"{STATUS_FOLDER}/web1.xml"
        head = self.host.read(path).partition("<domstatus ")[2].partition(">")[0]
        whole = f"<domain type='kvm'><name>web1</name><uuid>{UUID}</uuid><devices>{disk}</devices></domain>"
        self.host.write(path, f"<domstatus {head}>{whole}</domstatus>")
        self.host.write("/etc/kvmha/guests/web1.xml", whole)

    def pause(self, kind, elsewhere):
        self.start(kind)
        self.reads = {"n1": LOST, "n2": elsewhere}
        self.libvirt.storage_works = False
        self.libvirt.failed_disks = ("vda",)
        self.libvirt.put_state(self.guest, "paused", "ioerror")

    def run(self, *argv, ok=(0,), **_more):
        words = " ".join(argv)
        (rc, err) = READS
        out = ""
        if argv == crm_mon.ARGV:
            nodes = f'<node name="n1" online="true"/><node name="n2" online="true" {self.n2}/>'
            out = f"<pacemaker-result><summary><current_dc/></summary><nodes>{nodes}</nodes></pacemaker-result>"
        elif "qemu-io" in words and "full" in self.flags.split(","):
            raise CommandTimeout(argv, "did not end")
        elif "qemu-io" in words or "of=/dev/null" in words:
            rc, err = self.reads["n2" if argv[0] == "ssh" else "n1"]
        elif argv[0] == "ceph":
            self.asked.append(argv)
            out = json.dumps([{"pool_name": "vms", "flags_names": self.flags}])
        done = Completed(argv=argv, rc=rc, out=out, err=err)
        if ok is not None and rc not in ok:
            raise CommandFailed(done)
        return done

    def monitor(self, times, depth=0, **params):
        """Return the codes of so many monitors, up to the first failure."""
        codes = []
        while len(codes) < times and FAILED not in codes:
            codes.append(Monitor(self.host, depth, **params).code)
            self.host.sleep(10)
        return codes

    def ping(self, times):
        return self.monitor(times, 10, on_agent_silent="failed")


@pytest.fixture
def pair(host, libvirt, monkeypatch):
    made = Pair(host, libvirt)
    monkeypatch.setattr(alert, "send", lambda _host, sent, **_more: made.alerts.append(sent.kind))
    return made


@pytest.mark.parametrize("kind", SOURCES)
@pytest.mark.parametrize("elsewhere", [LOST, NO_SSH, UNMOUNTED], ids=["lost", "no ssh", "unmounted"])
@pytest.mark.parametrize("mode", ["failed", "resume"])
def test_a_guest_stays_paused_unless_another_node_reads_its_disk(pair, capfd, kind, elsewhere, mode):
    pair.pause(kind, elsewhere)
    assert pair.monitor(12, on_ioerror=mode) == [DEGRADED] * 12
    words = "is lost on all nodes" if elsewhere == LOST else "is not known to work on another node"
    assert (f"web1 is paused: its storage {words}" in capfd.readouterr().err, pair.alerts) == (True, ["storage-lost"])
    pair.reads = {"n1": READS, "n2": READS}
    pair.libvirt.storage_works = True
    assert (pair.monitor(1, on_ioerror=mode), pair.guest.state) == ([DEGRADED], "running")


@pytest.mark.parametrize("kind", SOURCES)
def test_a_guest_is_restarted_if_another_node_reads_its_disk(pair, kind):
    pair.pause(kind, READS)
    assert pair.monitor(1, on_ioerror="failed") == [FAILED]


@pytest.mark.parametrize(("kind", "waits"), [("file", 6), ("rbd", 1)])
def test_by_default_that_is_only_after_a_minute_or_an_attempt_of_qemu(pair, kind, waits):
    pair.pause(kind, READS)
    assert (pair.monitor(9), pair.alerts) == ([DEGRADED] * waits + [FAILED], [])


def test_a_storage_that_this_node_gets_back_within_that_minute_costs_no_restart(pair):
    pair.pause("file", READS)
    pair.libvirt.storage_works = True
    for _ in range(2):
        pair.reads["n1"] = LOST
        pair.libvirt.put_state(pair.guest, "paused", "ioerror")
        assert pair.monitor(5) == [DEGRADED] * 5
        pair.reads["n1"] = READS
        assert pair.monitor(2) == [DEGRADED, 0]


@pytest.mark.parametrize("kind", ["file", "nbd"])
def test_a_node_that_takes_no_guests_is_no_reason_for_a_restart(pair, kind):
    pair.pause(kind, READS)
    pair.n2 = 'standby="true"'
    assert pair.monitor(3) == [DEGRADED] * 3
    pair.n2 = ""
    assert pair.monitor(9)[5:][-1] == FAILED, "it had a minute to get its storage back too"


def test_a_short_fault_costs_no_restart_and_is_reported_once_an_hour(pair):
    pair.start("file")
    pair.libvirt.failed_disks = ("vda",)
    for rest_s, alerts in ((600, 1), (3000, 1), (0, 2)):
        pair.libvirt.put_state(pair.guest, "paused", "ioerror")
        assert (pair.monitor(2), pair.alerts) == ([DEGRADED, 0], ["storage-error"] * alerts)
        pair.host.sleep(rest_s)


def test_restarts_for_a_disk_without_a_path_end_although_it_can_be_read(pair):
    for expected in (FAILED, FAILED, FAILED, DEGRADED):
        pair.pause("rbd", READS)
        assert pair.monitor(2) == [DEGRADED, expected]
        pair.libvirt.end(pair.guest)
    assert pair.alerts == ["storage-lost"]


def test_a_full_pool_of_ceph_is_named_until_it_has_room_and_a_healthy_monitor_does_not_ask(pair, reason):  # noqa: F811
    pair.start("rbd")
    pair.host.processes[pair.guest.pid] += ("-blockdev", json.dumps({"driver": "rbd", "pool": "vms", "image": "1"}))
    assert (pair.monitor(2), pair.asked) == ([SUCCESS] * 2, [])
    pair.flags = "hashpspool,full,full_quota"
    for _ in range(2):
        assert (pair.monitor(1), reason()) == (
            [DEGRADED],
            "web1: the storage of vda stands still: Ceph pool vms is full",
        )
    pair.flags = "hashpspool,nearfull"
    assert (pair.monitor(3), len(pair.asked), pair.alerts) == ([SUCCESS] * 3, 2, ["storage-full"])


@pytest.mark.parametrize(("kind", "fault"), [("rbd", "full"), ("file", "lost"), ("iscsi", "lost")])
def test_a_guest_that_fails_on_such_a_storage_is_restarted_only_afterwards(pair, kind, fault):
    pair.start(kind)
    pair.libvirt.agent = SILENT
    pair.flags, pair.reads = fault, dict.fromkeys(pair.reads, LOST if fault == "lost" else READS)
    assert pair.ping(12) == [DEGRADED] * 12
    pair.flags = ""
    pair.reads["n2"] = READS
    assert pair.ping(6)[-1] == FAILED


def test_silences_of_the_guest_agent_count_only_in_a_row(pair):
    pair.start("file")
    answering = pair.libvirt.agent
    for _ in range(4):
        pair.libvirt.agent = SILENT
        assert pair.ping(2) == [DEGRADED] * 2
        pair.libvirt.agent = answering
        assert pair.ping(1) == [SUCCESS]
    pair.libvirt.agent = SILENT
    assert pair.ping(1) == [DEGRADED]
    pair.host.sleep(3600)
    assert pair.ping(1) == [DEGRADED], "the monitors have rested"


def test_restarts_that_do_not_help_a_silent_agent_end(pair):
    pair.libvirt.agent = SILENT
    for expected in (FAILED, FAILED, DEGRADED):
        pair.start("file")
        codes = pair.ping(8)
        assert (codes[0], codes[-1]) == (DEGRADED, expected)
        pair.libvirt.end(pair.guest)
    assert pair.alerts == ["service-down"]
