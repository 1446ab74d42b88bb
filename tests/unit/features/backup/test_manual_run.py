"""kvmha backup run GUEST: each guest is backed up on its node, which answers in JSON."""

from __future__ import annotations

import json
import os

import pytest

from kvmha.cli.main import main
from kvmha.cluster.state import cluster_source
from kvmha.features.backup import schedule
from kvmha.features.backup.schedule import BackupOutcome
from kvmha.nodes import calls
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import BackupRecord
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from kvmha.remedy import about
from tests import replies
from tests.fakes import FakeHost

DONE = BackupRecord(at=1000.0, id="ab12", node="n1", seconds=30.0, is_frozen=True)

OLD_RECORD = {"at": 9.0, "id": "cd34", "node": "n2", "seconds": 7.0, "is_frozen": True, "failed_at": 0.0, "failure": ""}
"""As 064374f5 prints it: without the field warning."""

REQUEST = {"guest": "there", "is_full": False, "override": False, "is_dry_run": False}

PROGRESS = "there: reading: 5 % of 1 MiB, about 1 s left"


def answer(**values):
    outcome = {"guest": "there", "record": None, "failure": "", "is_interrupted": False, "is_alert_due": False}
    return replies.answer({**outcome, **values})


class FirstNode(FakeHost):
    """n1, whose ssh to n2 prints ``output`` and ends with ``code``."""

    output = ""
    code = 0

    def start_streaming(self, *argv, given=""):
        self.called = (*argv[-2:], json.loads(given))
        read, write = os.pipe()
        os.write(write, f"{self.output}\n".encode())
        os.close(write)
        return 7, read

    def wait(self, pid, *, timeout):
        return self.code


@pytest.fixture
def host(monkeypatch):
    places = {"here": ("n1",), "there": ("n2",), "off": (), "moving": ("n1", "n2")}
    snapshot = ClusterSnapshot(
        is_quorate=True, nodes=(Node(name="n1"), Node(name="n2")),
        resources=tuple(Resource(name=name, agent="a", kind=GUEST, nodes=nodes) for name, nodes in places.items()),
        backups=ClusterBackups(settings=BackupSettings(repository="/srv/backup", password_file="/key")),
    )  # fmt: skip
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    monkeypatch.setattr(schedule, "make_backup", lambda _host, name, _order: BackupOutcome(guest=name, record=DONE))
    host = FirstNode()
    host.commands[replies.argv("n2", "ping")] = replies.answer({"protocol": calls.PROTOCOL})
    return host


def test_each_guest_is_backed_up_on_its_node(host, capsys):
    host.output = f"{PROGRESS}\n{answer(failure='nas: full')}"
    host.code = 1
    assert main(["backup", "run", "--all", "--full"], host) == 1
    shown = capsys.readouterr()
    assert shown.out == "here: backed up in 30 s\noff: backed up in 30 s\n"
    assert f"{PROGRESS}\nkvmha: there: not backed up: n2: nas: full\n" in shown.err
    assert "kvmha: moving: not backed up: it is on several nodes\n" in shown.err
    assert (host.called, host.niceness) == (("n2", "kvmha at-node backup-run", {**REQUEST, "is_full": True}), 15)
    assert main(["backup", "run", "web9"], host) == 2
    assert "no such guest: web9 (guests: here, there, off, moving)" in capsys.readouterr().err


@pytest.mark.parametrize("record", [OLD_RECORD, {**OLD_RECORD, "warning": "", "later": 1}], ids=["older", "newer"])
def test_a_node_of_another_version_is_understood(host, capsys, record):
    host.output = f"Warning: Permanently added 'n2'\n{answer(record=record)}\nConnection closed."
    assert main(["backup", "run", "there", "--json"], host) == 0
    (outcome,) = json.loads(capsys.readouterr().out)
    newer = {"warning": "", "failed_on": "", "was_stopped": False, "stopped_as": []}
    assert (outcome["record"], outcome["dry_run"]) == ({**OLD_RECORD, **newer}, False)


@pytest.mark.parametrize(
    ("output", "code", "failure"),
    [
        (replies.refusal(about("there", "other backup work"))[1], 2, "n2: other backup work"),
        ("ssh: connect to host n2: No route", 255, "n2: kvmha exited with 255: ssh: connect to host n2: No route"),
        ('{"protocol": 1, "answ', 255, 'n2: kvmha exited with 255: {"protocol": 1, "answ'),
        ("", 0, "n2: kvmha printed no reply on n2"),
    ],
)
def test_without_an_answer_the_guest_counts_as_not_backed_up(host, capsys, output, code, failure):
    host.output = output
    host.code = code
    assert main(["backup", "run", "there", "--json"], host) == 1
    assert json.loads(capsys.readouterr().out)[0]["failure"] == failure


def test_a_dry_run_is_one_on_the_other_node_too(host, capsys):
    host.output = answer()
    assert main(["backup", "run", "there", "--dry-run"], host) == 0
    assert capsys.readouterr().out == "there: would be backed up\ndry run: nothing was changed\n"
    assert host.called[2] == {**REQUEST, "is_dry_run": True}
