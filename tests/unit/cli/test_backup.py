"""kvmha backup: what it says of each guest, and its exit code."""

from __future__ import annotations

import json

import pytest

from kvmha import alert
from kvmha.actions.backup_store import cluster_records, repository
from kvmha.actions.backup_store.repository import StoredState
from kvmha.alert import Alert, open_alerts
from kvmha.cli.main import main
from kvmha.cluster.state import cluster_source
from kvmha.features.backup import maintenance, proof, proof_schedule, schedule
from kvmha.features.backup.proof_schedule import ProofOutcome
from kvmha.features.backup.schedule import BackupOutcome
from kvmha.host import CommandTimeout
from kvmha.policy.backups.backup_plan import BackupSettings, ClusterBackups
from kvmha.policy.backups.backup_records import ANSWERS, BOOTED, FAILED, BackupRecord, ProofRecord, UpkeepRecord
from kvmha.policy.backups.stored_backups import Backup
from kvmha.policy.cluster.cluster_snapshot import GUEST, ClusterSnapshot, Node, Resource
from tests.fakes import FakeHost

NOW = 1_800_000_000.0
HOUR = 3600.0
DAY = 24 * HOUR
DONE = BackupRecord(at=NOW - 6 * HOUR, id="ab12", node="n1", seconds=30.0, is_frozen=True)
PROOF = ProofRecord(at=NOW - 3 * DAY, id="ab11", state=BOOTED, seconds=14.2)
SETTINGS = BackupSettings(repository="/srv/backup", password_file="/etc/kvmha/backup.key")


@pytest.fixture(autouse=True)
def _programs(monkeypatch):
    monkeypatch.setattr(repository, "find_missing_programs", lambda _host: ())


@pytest.fixture
def status(monkeypatch, capsys):
    """Return what kvmha backup status prints of web1, which runs on n2, and its exit code."""
    monkeypatch.setattr(schedule, "local_offset_s", lambda _now: 0)
    monkeypatch.setattr("time.localtime", __import__("time").gmtime)

    def run(record=DONE, proof=PROOF, *options, nodes=("n2",), **attributes):
        known = ClusterBackups(
            settings=SETTINGS, backups={"web1": record} if record else {}, proofs={"web1": proof} if proof else {}
        )
        snapshot = ClusterSnapshot(
            is_quorate=True, nodes=(Node(name="n1"), Node(name="n2", attributes=attributes)), backups=known,
            resources=(Resource(name="web1", agent="a", kind=GUEST, nodes=nodes),),
        )  # fmt: skip
        monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
        monkeypatch.setattr(repository, "read_state", lambda *_args, **_options: StoredState(last=known.backups))
        host = FakeHost()
        host.wall_clock = lambda: NOW
        code = main(["backup", "status", *options], host)
        return code, capsys.readouterr().out

    return run


def test_a_line_says_how_old_a_backup_is_whether_it_boots_and_who_makes_the_next(status):
    assert status() == (
        0, "web1: backed up 6 hours ago, booted from it 3 days ago after 14 s, n2 makes the next at 01:00\n"
        "/srv/backup: never verified\n",
    )  # fmt: skip


@pytest.mark.parametrize(
    ("record", "proof", "code", "message"),
    [
        (None, None, 1, "web1: no backup yet, n2 makes the first now"),
        (DONE.replace(at=NOW - 3 * DAY), None, 1, "backed up 3 days ago, overdue, never started from it, n2 makes"),
        (DONE.replace(is_frozen=False), None, 0, "backed up 6 hours ago without frozen file systems, never"),
        (DONE, PROOF.replace(state=ANSWERS), 0, "answered from it 3 days ago after 14 s"),
        (DONE, PROOF.replace(state=FAILED, said="no disk"), 1, "did not start from it 3 days ago (no disk)"),
        (DONE, PROOF.replace(state="unknown", said="x"), 0, "not known whether it started from it 3 days ago (x)"),
        (DONE.replace(at=NOW - 44 * 60), None, 0, "backed up 44 minutes ago"),
        (DONE.replace(failed_at=NOW, failure="nas: no route"), None, 0, "the last try failed: nas: no route, n2 makes"),
    ],
)  # fmt: skip
def test_what_is_not_well_is_said_and_is_the_exit_code(status, record, proof, code, message):
    found, out = status(record, proof)
    assert found == code
    assert message in out


def test_a_backup_that_is_being_made_and_one_that_nobody_makes(status):
    assert "n2 has been making one since 07:00" in status(**{"kvmha-backup-web1": str(int(NOW - HOUR))})[1]
    assert "no node makes the next backup: n2 is being emptied" in status(shutdown="1")[1]


def test_as_json_every_value_is_there(status):
    code, out = status(DONE, PROOF, "--json")
    (guest,) = json.loads(out)["guests"]
    assert code == 0
    assert (guest["guest"], guest["age_s"], guest["is_well"], guest["node"]) == ("web1", 6 * HOUR, True, "n2")
    assert guest["last"]["id"] == "ab12"


def test_without_the_section_the_way_to_it_is_named(monkeypatch, capsys):
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: ClusterSnapshot())
    assert main(["backup", "status"], FakeHost()) == 2
    assert "no backups are set up (add the section backup to cluster.yaml" in capsys.readouterr().err


def test_a_repository_that_does_not_answer_leaves_what_the_cluster_knows(monkeypatch, capsys):
    def silent(*_args, **_options):
        raise CommandTimeout(("restic",), "did not end within 15 s")

    known = ClusterBackups(settings=SETTINGS, backups={"web1": DONE})
    web1 = Resource(name="web1", agent="a", kind=GUEST, nodes=("n1",))
    snapshot = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),), backups=known, resources=(web1,))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    monkeypatch.setattr(repository, "read_state", silent)
    host = FakeHost()
    host.wall_clock = lambda: NOW
    assert main(["backup", "status"], host) == 1
    first, _repository, last = capsys.readouterr().out.splitlines()
    assert first.startswith("web1: backed up 6 hours ago")
    assert last == "/srv/backup: restic did not end within 15 s; the ages shown are from the cluster's own records"


def test_a_failed_copy_to_the_second_repository_is_not_well(monkeypatch, capsys):
    upkeep = UpkeepRecord(failed_at=NOW - 2 * HOUR, failure="/far: restic: no route to host")
    known = ClusterBackups(settings=SETTINGS, backups={"web1": DONE}, upkeep=upkeep)
    web1 = Resource(name="web1", agent="a", kind=GUEST, nodes=("n1",))
    snapshot = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),), backups=known, resources=(web1,))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    monkeypatch.setattr(repository, "read_state", lambda *_args, **_options: StoredState(last=known.backups))
    host = FakeHost()
    host.wall_clock = lambda: NOW
    assert main(["backup", "status"], host) == 1
    last = capsys.readouterr().out.splitlines()[-1]
    assert last == "maintenance of the repositories: failed 2 hours ago: /far: restic: no route to host"
    assert main(["backup", "status", "--json"], host) == 1
    assert json.loads(capsys.readouterr().out)["upkeep_error"] == upkeep.failure


def test_what_is_due_is_made_and_a_failure_is_told(monkeypatch, capsys):
    outcomes = [
        BackupOutcome(guest="web1", record=DONE),
        BackupOutcome(guest="web2", failure="migrates", is_interrupted=True),
    ]
    alerts: list[Alert] = []
    monkeypatch.setattr(schedule, "make_due_backups", lambda _host, _make: iter(outcomes))
    monkeypatch.setattr(maintenance, "maintain_repositories", lambda _host, _meanwhile: ())
    monkeypatch.setattr(proof_schedule, "prove_due_backup", lambda _host: None)
    monkeypatch.setattr(alert, "send", lambda _host, each, seconds: alerts.append(each))
    monkeypatch.setattr(open_alerts, "send_ends", lambda *_: None)
    assert main(["backup", "run", "--due"], FakeHost()) == 0, "what the cluster ended is made again"
    assert capsys.readouterr().out == "web1: backed up in 30 s\n"
    outcomes.append(BackupOutcome(guest="db", failure="nas: full", is_alert_due=True))
    assert main(["backup", "run", "--due"], FakeHost()) == 1
    assert "kvmha: db: not backed up: nas: full" in capsys.readouterr().err
    assert [each.subject for each in alerts] == ["db"]


@pytest.mark.parametrize(
    ("outcome", "code", "message", "alerts"),
    [
        (ProofOutcome(guest="web1", proof=PROOF), 0, "web1: booted from backup ab11", 0),
        (ProofOutcome(guest="web1", failure="nas: no route"), 1, "not started from its backup: nas: no route", 0),
        (
            ProofOutcome(guest="web1", proof=PROOF.replace(state=FAILED, said="no disk"), is_alert_due=True), 1,
            "kvmha: web1: did not start from backup ab11: no disk", 1,
        ),
    ],
)  # fmt: skip
def test_a_guest_is_started_from_its_backup_after_the_backups(monkeypatch, capsys, outcome, code, message, alerts):
    told: list[Alert] = []
    monkeypatch.setattr(schedule, "make_due_backups", lambda _host, _make: iter(()))
    monkeypatch.setattr(maintenance, "maintain_repositories", lambda _host, _meanwhile: ())
    monkeypatch.setattr(proof_schedule, "prove_due_backup", lambda _host: outcome)
    monkeypatch.setattr(alert, "send", lambda _host, each, seconds: told.append(each))
    monkeypatch.setattr(open_alerts, "send_ends", lambda *_: None)
    assert main(["backup", "run", "--due"], FakeHost()) == code
    assert message in "".join(capsys.readouterr())
    assert [each.kind for each in told] == ["backup-not-started"] * alerts


@pytest.mark.parametrize("words", [[], ["web1", "--all"], ["--all", "--due"]])
def test_one_way_to_choose_guests_is_needed(words, capsys):
    assert main(["backup", "run", *words], FakeHost()) == 2
    assert "expected GUEST, --all or --due" in capsys.readouterr().err


def test_the_backups_of_a_guest_are_listed(monkeypatch, capsys):
    backup = Backup(
        id="ab12cd34ef", guest="web1", uuid="u", at=NOW, is_frozen=False, checkpoint="", disks={"vda": 10 << 30}
    )  # fmt: skip
    known = ClusterBackups(settings=SETTINGS)
    monkeypatch.setattr("kvmha.actions.backup_store.cluster_records.read_known", lambda _host: known)
    monkeypatch.setattr(repository, "list_backups", lambda _h, _s, guest, timeout: (backup,) if guest == "web1" else ())
    assert main(["backup", "list", "web1"], FakeHost()) == 0
    assert "ab12cd34  vda 10.0 GiB  as after a power cut" in capsys.readouterr().out
    backup = backup.replace(is_protected=True, is_aside=True)
    assert main(["backup", "list", "web1"], FakeHost()) == 0
    assert "protected, kept aside" in capsys.readouterr().out
    assert main(["backup", "list", "web9"], FakeHost()) == 1
    assert "web9: no backup in /srv/backup" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("found", "code", "message"),
    [
        (PROOF, 0, "web1: booted from backup ab11: it reads and writes its disks after 14 s"),
        (PROOF.replace(state=ANSWERS), 0, "web1: started from backup ab11, its guest agent answered after 14 s"),
        (
            PROOF.replace(state=ANSWERS, service="tcp://web1:22"),
            0,
            "web1: started from backup ab11, its service tcp://web1:22 answered after 14 s",
        ),
        (
            PROOF.replace(state=ANSWERS, said="its service did not"),
            0,
            "web1: started from backup ab11, its guest agent answered after 14 s (its service did not)",
        ),
        (PROOF.replace(state=FAILED, said="no disk"), 1, "web1: did not start from backup ab11: no disk"),
    ],
)
def test_what_came_of_a_start_from_a_backup_is_said_and_kept(monkeypatch, capsys, found, code, message):
    kept = {}
    snapshot = ClusterSnapshot(is_quorate=True, nodes=(Node(name="n1"),))
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    monkeypatch.setattr("kvmha.actions.sandbox.copy_watch.own_name", lambda _host: "n1")
    monkeypatch.setattr(cluster_records, "read_known", lambda _host: ClusterBackups(settings=SETTINGS))
    monkeypatch.setattr(cluster_records, "record_proof", lambda _host, guest, record: kept.update({guest: record}))
    monkeypatch.setattr(proof, "prove_backup", lambda *_args: found)
    assert (main(["backup", "prove", "web1"], FakeHost()), capsys.readouterr().out) == (code, f"{message}\n")
    assert kept == {"web1": found}


@pytest.mark.parametrize("service", ["", "web1:22", "tcp://web1", "https://web1/", "/usr/local/bin/probe"])
def test_a_service_that_cannot_be_asked_is_refused(capsys, service):
    assert main(["backup", "prove", "web1", "--service", service], FakeHost()) == 2
    assert f"--service: invalid service: {service} (expected tcp://HOST:PORT or " in capsys.readouterr().err


@pytest.mark.parametrize(
    ("change", "reason"),
    [({"is_quorate": False}, "no quorum"), ({"nodes": (Node(name="n1", is_standby=True),)}, "n1 is being emptied")],
)
def test_no_guest_is_started_from_a_backup_where_the_cluster_comes_first(monkeypatch, capsys, change, reason):
    snapshot = ClusterSnapshot(**{"is_quorate": True, "nodes": (Node(name="n1"),), **change})
    monkeypatch.setattr(cluster_source, "gather_live_snapshot", lambda _host: snapshot)
    monkeypatch.setattr("kvmha.actions.sandbox.copy_watch.own_name", lambda _host: "n1")
    monkeypatch.setattr(cluster_records, "read_known", lambda _host: ClusterBackups(settings=SETTINGS))
    assert main(["backup", "prove", "web1"], FakeHost()) == 1
    assert capsys.readouterr().err == f"kvmha: web1: not started from its backup: {reason}\n"
