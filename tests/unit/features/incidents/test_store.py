"""The files of the reports on a node."""

from __future__ import annotations

import json

import pytest

from kvmha.cli.main import main
from kvmha.features.incidents import store
from kvmha.features.incidents.store import Incident
from kvmha.record import plain
from kvmha.store.files import INCIDENTS
from tests.fakes import FakeHost

AT = 1_800_000_000.0
ID = "20270115T080000-n2"
INCIDENT = Incident(id=ID, at=AT, until=AT + 120, node="n1", cluster="demo", title="n2 was fenced", subjects=("n2",))


@pytest.fixture
def host():
    host = FakeHost()
    store.write_incident(host, INCIDENT, "<html>")
    return host


def test_the_oldest_reports_go(host, monkeypatch):
    monkeypatch.setitem(vars(INCIDENTS), "most_entries", 2)
    for number in (1, 2):
        store.write_incident(host, INCIDENT.replace(id=f"2027011{5 + number}T080000-n2"), "<html>")
    assert [incident.id for incident in store.read_incidents(host)] == ["20270117T080000-n2", "20270116T080000-n2"]
    assert not [path for path in host.files if ID in path]


def test_a_report_of_a_later_version_is_read_and_a_damaged_one_is_left_out(host):
    folder = INCIDENTS.path
    host.files[f"{folder}/{ID}.json"] = json.dumps({**plain(INCIDENT), "later": 1}).encode()
    host.files[f"{folder}/20270116T080000-n2.json"] = b'{"id": '
    assert list(store.read_incidents(host)) == [INCIDENT]


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (["2027"], 0, ""),
        (["2028"], 2, "no such incident: 2028 (kvmha incidents lists them)"),
        (["--html"], 2, "--html: needs the ID of a report (kvmha incidents lists them)"),
        (["--limit", "0"], 2, "--limit: invalid number: 0 (expected 1 or more)"),
        ([ID, "--write"], 2, "--write: cannot be used with other options than --json and --dry-run"),
        (["--dry-run"], 2, "--dry-run: needs --write"),
    ],
)
def test_the_command_finds_a_report_and_refuses_what_is_none(host, capsys, words, code, message):
    assert main(["incidents", *words], host) == code
    assert capsys.readouterr().err == (f"kvmha: {message}\n" if message else "")


def test_on_a_node_without_reports_the_command_says_so(capsys):
    assert main(["incidents"], FakeHost()) == 0
    assert capsys.readouterr().out == "no incident is recorded on this node\n"


@pytest.mark.parametrize(
    "text",
    ["", "[]", "{}", json.dumps({**plain(INCIDENT), "id": "../../etc/x"}), json.dumps({**plain(INCIDENT), "at": "x"})],
)
def test_only_a_report_is_taken_from_another_node(text):
    host = FakeHost()
    assert main(["at-node", "incidents-keep", text], host) == 2
    assert host.files == {}
