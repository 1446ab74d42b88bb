"""What the real tools printed, byte by byte, and what we must read in it. The folder's name tells tool and version."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from kvmha.policy.guests.guest import GuestIdentity, GuestState
from kvmha.tools.domain.disks import parse_lasting_disks
from kvmha.tools.pacemaker.crm_mon import PENDING_ROLES, parse
from kvmha.tools.qemu.qemu_process import HEAD_BYTES, parse_cmdline, parse_disks, parse_status
from kvmha.tools.systemd.cluster_log import parse_event

RECORDED = Path(__file__).parent / "recorded"


@pytest.mark.parametrize(
    ("file", "state"),
    [
        ("running.xml", GuestState(state="running", reason="booted", pid=70)),
        ("paused-user.xml", GuestState(state="paused", reason="user", pid=70)),
        ("comma-in-name.xml", GuestState(state="running", reason="booted", pid=91)),
    ],
)
def test_libvirts_status_file_is_read_from_its_head(file, state):
    head = (RECORDED / "libvirt-9.0" / file).read_bytes()[:HEAD_BYTES]
    assert parse_status(head.decode()) == state


@pytest.mark.parametrize(
    ("file", "identity"),
    [
        ("cmdline", GuestIdentity(name="web1", uuid="3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01")),
        ("cmdline-comma-in-name", GuestIdentity(name="a,b c++", uuid="3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a02")),
    ],
)
def test_the_qemu_that_libvirt_starts_tells_whose_it_is(file, identity):
    arguments = tuple((RECORDED / "libvirt-9.0" / file).read_text().splitlines())
    assert parse_cmdline(arguments) == identity


FAILOVER = [
    ("lost", "", ""),
    ("lost", "n2", ""),
    ("fencing asked", "n2", ""),
    ("fencing asked", "n2", ""),
    ("fencing confirmed", "n2", ""),
    ("start asked", "fence-n1", "n3"),
    ("started", "fence-n1", "n3"),
    ("start asked", "web2", "n3"),
    ("started", "web2", "n3"),
    ("start asked", "web1", "n1"),
    ("start asked", "vip", "n1"),
]


@pytest.mark.parametrize(
    ("version", "first"), [("pacemaker-2.1.5", 1795404733.436368), ("pacemaker-3.0.0", 1795405585.826846)]
)
def test_the_journal_of_a_failover_is_read_as_its_phases(version, first):
    lines = (RECORDED / version / "journal.json").read_text().splitlines()
    entries = [entry for entry in map(parse_event, lines) if entry is not None]
    assert len(entries) < len(lines), "the recording holds lines that tell nothing"
    assert [(entry.kind, entry.subject, entry.node) for entry in entries] == FAILOVER
    assert [entry.at for entry in entries] == sorted(entry.at for entry in entries)
    assert entries[0].at == first


@pytest.mark.parametrize("line", ["", "{", "[]", "{}", '{"MESSAGE": null, "__REALTIME_TIMESTAMP": "1"}'])
def test_a_line_that_is_no_journal_entry_tells_nothing(line):
    assert parse_event(line) is None


def test_a_fencer_that_has_ended_is_no_node_that_is_lost():
    """Its peers say of it what they say of a node, word for word, and the node runs on."""
    message = '"MESSAGE": " notice: Node n2 state is now lost"'
    line = f'{{{message}, "__REALTIME_TIMESTAMP": "1500000", "SYSLOG_IDENTIFIER": "%s"}}'
    assert parse_event(line % "pacemaker-fenced") is None
    assert parse_event(line % "pacemaker-controld").subject == "n2"


def test_a_message_of_bytes_is_read_like_one_of_text():
    message = json.dumps(list(b"notice: Node n2 state is now lost\xff"))
    entry = parse_event(f'{{"MESSAGE": {message}, "__REALTIME_TIMESTAMP": "1500000"}}')
    assert (entry.kind, entry.subject, entry.at) == ("lost", "n2", 1.5)


@pytest.mark.parametrize(
    ("version", "places"),
    [
        ("pacemaker-2.1.5", {"fence-n1": ("n3",), "web1": ("n1",), "web2": ("n3",), "web3": ("n3",), "vip": ("n1",)}),
        ("pacemaker-3.0.0", {"fence-n1": ("n3",), "web1": ("n1",), "web2": ("n3",), "web3": ("n3",), "vip": ("n1",)}),
    ],
)
def test_crm_mons_view_of_a_cluster_is_read(version, places):
    status = parse((RECORDED / version / "crm_mon.xml").read_text())
    assert status.is_quorate
    assert [(node.name, node.is_online, node.is_unclean, node.is_standby) for node in status.nodes] == [
        ("n1", True, False, False),
        ("n2", True, False, False),
        ("n3", True, False, False),
    ]
    found = {resource.name: resource.nodes for resource in status.resources}
    assert {name: found[name] for name in places} == places
    assert sorted(set(found) - set(places)) == ["fence-n2", "fence-n3"]
    assert not [resource for resource in status.resources if resource.is_failed or resource.pending]


@pytest.mark.parametrize("text", ["", "crm_mon: Connection to cluster failed", "<pacemaker-result/>", "<a><b></a>"])
def test_what_crm_mon_says_without_a_cluster_is_no_view(text):
    assert parse(text) is None


def test_a_node_that_is_cut_off_is_unclean_for_us_where_fencing_is_off():
    status = parse((RECORDED / "pacemaker-2.1.5" / "lost-without-fencing.crm_mon.xml").read_text())
    assert not status.is_fencing_on
    assert [(node.name, node.is_online, node.is_unclean) for node in status.nodes] == [
        ("n1", False, True),
        ("n2", True, False),
        ("n3", True, False),
    ]


@pytest.mark.parametrize(
    ("file", "pending"),
    [("lost-without-fencing", {"web1": "Stopping"}), ("drbd/both", {"web1": "Starting"})],
)
def test_what_the_cluster_does_just_now_is_read_where_crm_mon_writes_it(file, pending):
    text = (RECORDED / "pacemaker-2.1.5" / f"{file}.crm_mon.xml").read_text()
    assert {each.name: each.pending for each in parse(text).resources if each.pending in PENDING_ROLES} == pending
    # What a node had begun when it was lost is not under way.
    lost = re.sub(r'(<node name="n\d" id="\d" online=)"true"', r'\1"false"', text)
    assert not [each.name for each in parse(lost).resources if each.pending]


def test_a_first_monitor_with_another_result_than_0_is_no_longer_under_way():
    text = (RECORDED / "pacemaker-2.1.5" / "drbd" / "split.crm_mon.xml").read_text()
    assert 'pending="Monitoring"' in text
    assert not [each.name for each in parse(text).resources if each.pending]
    # A start after it makes that result an old one.
    restarted = text.replace('call="24" task="start"', 'call="40" task="start"')
    assert [each.name for each in parse(restarted).resources if each.pending] == ["drbd-web1"]


BASE = "/srv/guests/files.qcow2"
OVERLAY = "/srv/guests/files.backup1"


@pytest.mark.parametrize(("name", "merges_into"), [("on-snapshot", ""), ("on-snapshot-being-merged", BASE)])
def test_the_disks_of_a_status_file_are_those_that_are_written(name, merges_into):
    text = (RECORDED / "libvirt-9.0" / f"{name}.xml").read_text()
    assert parse_disks(text) == f"vda file='{OVERLAY}'"
    disks = parse_lasting_disks(text).items()
    assert [(target, disk.path, disk.merges_into) for target, disk in disks] == [("vda", OVERLAY, merges_into)]
