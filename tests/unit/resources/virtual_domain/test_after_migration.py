"""The check after a migration: what it waits for, what it says, and when it sends an alert."""

from __future__ import annotations

import pytest

from kvmha import alert
from kvmha.ocf import state_file
from kvmha.policy.guests.guest import GuestIdentity
from kvmha.policy.migration.migrated_guest import GuestCondition, GuestView, NetworkView
from kvmha.policy.networks.network_links import Link
from kvmha.resources.virtual_domain.migration import after_migration, guest_condition, guest_observer, migration_checks
from kvmha.resources.virtual_domain.migration.after_migration import PROGRAM, MigrationCheck
from kvmha.tools.network import rtnetlink
from kvmha.tools.qemu.qemu_process import STATUS_FOLDER
from tests.unit.resources.virtual_domain.calls import CONFIG, UUID, definition
from tests.unit.resources.virtual_domain.test_migrate_to import N2, Peer, call

MAC = "52:54:00:00:00:07"
ADDRESS = "192.0.2.7"
PROBE = "tcp://192.0.2.7:80"
AGENT = 900


class Reader:
    """What libvirt says of the guest, on its source and then on its target."""

    def __init__(self, conditions) -> None:
        self.condition = conditions.pop(0)

    def finish(self):
        return self.condition


class Network:
    """What answers from outside, in the place of real sockets."""

    def __init__(self, host, monkeypatch) -> None:
        self.host = host
        self.is_cut = False
        self.reaches = lambda: True
        monkeypatch.setattr(guest_observer, "find_cards", lambda host, pid: ("card",))
        monkeypatch.setattr(guest_observer, "has_uplinks", lambda cards: not self.is_cut)
        monkeypatch.setattr(guest_observer, "observe_here", self.observe)
        monkeypatch.setattr(guest_observer, "query_services", self.query)
        monkeypatch.setattr(guest_observer, "find_owners", self.find_owners)
        monkeypatch.setattr(guest_observer, "NetworkObserver", lambda cards: self)
        self.conditions = [GuestCondition(clock_offset_s=0.1), GuestCondition(clock_offset_s=0.2)]
        monkeypatch.setattr(guest_condition, "ConditionReader", lambda host, libvirt, guest: Reader(self.conditions))

    def observe(self, host, cards, probes):
        host.sleep(1.0)
        return GuestView(services=dict.fromkeys(probes, ""), owners={ADDRESS: MAC})

    def query(self, host, probes, timeout):
        if probes and not self.reaches():
            host.sleep(timeout)
        return dict.fromkeys(probes, "" if self.reaches() else "timed out")

    def find_owners(self, host, cards, addresses):
        return {address: MAC if self.reaches() else "" for address in addresses}

    def is_learnt(self):
        return self.reaches()

    def finish(self):
        return (NetworkView(mac=MAC, is_learnt=self.reaches(), stray_frames=0),)


@pytest.fixture
def network(host, libvirt, monkeypatch):
    libvirt.elsewhere[N2] = Peer(host)
    host.processes[AGENT] = ("VirtualDomain",)
    return Network(host, monkeypatch)


@pytest.fixture
def alerts(monkeypatch):
    found = []
    monkeypatch.setattr(alert, "send", lambda host, what, seconds: found.append(what))
    return found


@pytest.fixture
def moving(host, libvirt):
    """A guest that leaves for n2 after four seconds."""
    guest = libvirt.run_guest()
    host.after(4.0, lambda: (libvirt.end(guest), libvirt.elsewhere[N2].run_guest()))
    return guest


def check(host):
    guest = GuestIdentity(name="web1", uuid=UUID)
    after_migration.run(
        MigrationCheck(
            resource="web1", guest=guest, source="n1", target="n2", uri="qemu:///system", target_uri=N2,
            agent_pid=AGENT, probes=(PROBE,),
        ),
        host,
    )  # fmt: skip


@pytest.mark.usefixtures("moving")
def test_a_guest_that_answers_as_before_has_no_finding(host, network, alerts, log):
    check(host)
    assert log == [f"web1: reachable on n2: its service answers, {ADDRESS} is at {MAC}"]
    assert (alerts, migration_checks.read(host, "web1")["well"]) == ([], 1)


@pytest.mark.usefixtures("moving")
def test_a_guest_that_answers_after_some_seconds_has_none_either(host, network, alerts, log):
    network.reaches = lambda: host.clock > 1000.0 + 4.0 + 4.0
    check(host)
    assert "reachable on n2" in log[0]
    assert alerts == []


@pytest.mark.usefixtures("moving")
def test_a_guest_that_nobody_reaches_any_more_is_told_with_the_way_back(host, network, alerts, log):
    network.reaches = lambda: False
    check(host)
    (sent,) = alerts
    assert (sent.kind, sent.subject, sent.facts["command"]) == ("guest-unreachable", "web1", "kvmha migrate web1 n1")
    assert sent.sentence == (
        "web1: not reachable since its migration to n2: its service does not answer: timed out; no answer for "
        f"{ADDRESS}; no frame from {MAC} reaches n1 (to take it back: kvmha migrate web1 n1)"
    )
    assert migration_checks.read(host, "web1") == {"well": 0, "changed": 0, "unreachable": 1}
    assert host.clock - 1004.0 <= after_migration.CHECK_S + 0.2


@pytest.mark.usefixtures("moving")
def test_a_clock_that_has_stood_still_is_a_finding_and_no_alert(host, network, alerts, log):
    network.conditions[1] = GuestCondition(clock_offset_s=-2.9)
    check(host)
    assert log == ["web1: since its migration to n2: its clock went back by 3.0 s"]
    assert (alerts, migration_checks.read(host, "web1")["changed"]) == ([], 1)


@pytest.mark.usefixtures("moving")
def test_a_guest_that_is_rescued_from_a_dead_bridge_is_not_called_back(host, network, alerts, log, monkeypatch):
    links = (Link(index=1, name="br1", kind="bridge"), Link(index=2, name="eth1", master=1, has_carrier=False))
    monkeypatch.setattr(rtnetlink, "links", lambda: links)
    card = b"<interface type='bridge'><source bridge='br1'/></interface>"
    path = f"{STATUS_FOLDER}/web1.xml"
    host.files[path] = host.files[path].replace(b"</domain>", b"<devices>%s</devices></domain>" % card)
    network.reaches = lambda: False
    check(host)
    assert log == ["web1: not checked: the network of this node is cut"]
    assert alerts == []


@pytest.mark.usefixtures("moving")
def test_a_node_whose_own_network_is_cut_says_nothing_of_the_guest(host, network, alerts, log):
    network.reaches = lambda: False
    network.is_cut = True
    check(host)
    assert log == ["web1: not checked: the network of this node is cut"]
    assert alerts == []


def test_a_guest_that_has_ended_is_no_unreachable_one(host, libvirt, network, alerts, log):
    guest = libvirt.run_guest()
    host.after(4.0, lambda: libvirt.end(guest))
    network.reaches = lambda: False
    check(host)
    assert log == ["web1: not checked: it does not run on n2 any more"]
    assert alerts == []


def test_the_check_of_a_guest_that_stays_ends_with_the_agent(host, libvirt, network, log):
    libvirt.run_guest()
    host.after(30.0, lambda: host.processes.pop(AGENT))
    check(host)
    assert (log, host.clock < 1031.0) == ([], True)


def test_migrate_to_starts_it_as_a_service_of_its_own_and_does_not_wait(host, libvirt, monkeypatch):
    host.files[CONFIG] = definition().encode()
    host.files[PROGRAM] = b""
    libvirt.elsewhere[N2] = Peer(host)
    libvirt.run_guest()
    started = []
    monkeypatch.setattr(host, "start", lambda *argv, log: started.append(argv))
    assert call(host, "migrate_to", service_probe=PROBE, monitor_scripts="/usr/local/bin/own") == 0
    (argv,) = started
    assert argv[0] == "systemd-run"
    assert "--property=Nice=10" in argv
    words = argv[argv.index(PROGRAM) + 1 :]
    assert words[:7] == ("web1", "web1", UUID, "n1", "n2", "qemu:///system", N2)
    # The script may look at what only the guest's node has.
    assert (words[8:], state_file.read(host, after_migration.PROBES_FILE, "web1")) == ((), {"probes": PROBE})
