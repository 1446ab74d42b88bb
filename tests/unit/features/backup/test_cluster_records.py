"""What the cluster keeps of backups, and the mark of the one that is being made."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.actions.backup_store import cluster_records, repository
from kvmha.cluster.description import stored_description
from kvmha.cluster.state import cluster_source
from kvmha.errors import UserError
from kvmha.features.backup import backup_job, maintenance, schedule
from kvmha.features.backup.schedule import BackupOutcome, InterruptedBackup, RunRequest
from kvmha.host import CommandError
from kvmha.policy.backups.backup_records import ANSWERS, BackupRecord, ProofRecord
from kvmha.policy.backups.backup_upkeep import PRUNE_S
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.policy.values.units import DAY_S
from kvmha.store.files import BACKUP_LOCK
from kvmha.tools.libvirt import LibvirtUnreachable
from tests.unit.fixed_cib import (
    WritableCib,
)

DESCRIPTION = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.77.0.11], fencing: {agent: fence_ipmilan}}
  - {name: n2, addresses: [10.77.0.12], fencing: {agent: fence_ipmilan}}
backup: {repository: /srv/backup}
"""
DONE = BackupRecord(at=1000.0, id="ab12", node="n1", seconds=2.0, is_frozen=True)
MARK = "kvmha-backup-db1"


@pytest.fixture(autouse=True)
def _no_other_cluster(monkeypatch):
    monkeypatch.setattr(repository, "refuse_foreign", lambda *_args, **_how: [])


class Cluster(WritableCib):
    """n1 with a section backup in its CIB, its transient attributes, and its lock."""

    def __init__(self, text: str = DESCRIPTION) -> None:
        super().__init__()
        stored_description.write(self.root, text)
        self.marks: dict[str, str] = {}
        self.is_locked = False
        """Whether this node's lock for backups is held."""
        self.answers["crm_attribute"] = self._set_mark

    def lock(self, path, *, timeout):
        if path != BACKUP_LOCK.path:
            return 2
        if self.is_locked:
            return None
        self.is_locked = True
        return 1

    def unlock(self, lock):
        self.is_locked &= lock != 1

    def wall_clock(self):
        return 5000.0

    def _set_mark(self, argv):
        name = argv[argv.index("--name") + 1]
        if "--update" in argv:
            self.marks[name] = argv[argv.index("--update") + 1]
        else:
            self.marks.pop(name, None)


@pytest.fixture(autouse=True)
def made_repositories(monkeypatch):
    """The repositories that are made for the first backup of a cluster."""
    made = []
    monkeypatch.setattr(repository, "create_missing", lambda _host, settings: made.append(settings.repository))
    return made


def records(host):
    known = cluster_records.read(host)
    assert known is not None
    return known.backups


def test_every_node_reads_the_settings_and_the_last_backups():
    host = Cluster()
    assert cluster_records.read_known(host).settings.repository == "/srv/backup"
    cluster_records.record_backup(host, "db1", DONE)
    cluster_records.record_failure(host, "db1", "repository: no answer")
    assert records(host) == {"db1": DONE.replace(failed_at=5000.0, failure="repository: no answer", failed_on="n1")}
    cluster_records.record_backup(host, "db1", DONE.replace(at=6000.0))
    assert records(host) == {"db1": DONE.replace(at=6000.0)}, "a backup ends the failure"
    proof = ProofRecord(at=5000.0, id="ab12", state=ANSWERS, seconds=14.0)
    cluster_records.record_proof(host, "db1", proof)
    assert cluster_records.read_known(host).proofs == {"db1": proof}
    assert records(host) == {"db1": DONE.replace(at=6000.0)}


def test_the_records_of_removed_guests_go():
    host = Cluster()
    cluster_records.record_backup(host, "gone", DONE)
    assert records(host) == {}


def test_a_cluster_without_the_section_has_no_backups():
    host = Cluster(DESCRIPTION.partition("backup:")[0])
    assert cluster_records.read(host) is None
    assert list(schedule.make_due_backups(host, RunRequest(make=lambda *_: DONE))) == []
    assert {argv[0] for argv in host.ran} == {"cibadmin"}, "and costs no more than that"
    with pytest.raises(UserError, match="no backups are set up"):
        cluster_records.read_known(host)


def test_a_backup_is_marked_while_it_is_made_and_kept(made_repositories):
    host = Cluster()

    def make(_host, settings, guest):
        assert (settings.repository, guest, host.marks) == ("/srv/backup", "db1", {MARK: "5000"})
        with pytest.raises(UserError, match="this node has other backup work"):
            schedule.make_backup(host, "db1", RunRequest(make=make))
        return DONE

    assert schedule.make_backup(host, "db1", RunRequest(make=make)) == BackupOutcome(guest="db1", record=DONE)
    assert (host.marks, host.is_locked, records(host)) == ({}, False, {"db1": DONE})
    schedule.make_backup(host, "db1", RunRequest(make=lambda *_args: DONE))
    assert made_repositories == ["/srv/backup"], "once: later its storage is not mounted, and another disk would fill"


@pytest.mark.parametrize(
    ("error", "kept"),
    [
        pytest.param(CommandError(("restic",), "no answer"), "restic no answer", id="failed"),
        pytest.param(InterruptedBackup("db1 migrates"), "", id="the-cluster-needed-the-guest"),
    ],
)
def test_a_failure_is_kept_beside_the_last_backup(error, kept):
    host = Cluster()
    cluster_records.record_backup(host, "db1", DONE)

    def make(*_args):
        raise error

    outcome = schedule.make_backup(host, "db1", RunRequest(make=make))
    assert (outcome.failure, outcome.is_interrupted) == (str(error), not kept)
    assert records(host)["db1"].failure == kept
    assert records(host)["db1"].at == DONE.at
    assert host.marks == {}


def test_the_backup_of_a_process_that_died_is_ended_also_if_nothing_is_due(monkeypatch):
    host = Cluster()
    cluster_records.record_backup(host, "db1", DONE.replace(at=5000.0))
    state = host.root.makeelement("node_state", {"uname": "n1"})
    host.root.find("status").append(state)
    for tag, words in (
        ("transient_attributes", {}),
        ("instance_attributes", {}),
        ("nvpair", {"name": MARK, "value": "1"}),
    ):
        element = host.root.makeelement(tag, words)
        state.append(element)
        state = element
    host.marks = {MARK: "1"}
    ended = []
    answers = []

    def end(_host):
        if not answers:
            raise LibvirtUnreachable("is not reachable")
        ended.append(MARK)

    monkeypatch.setattr(backup_job, "end_dead_jobs", end)
    host.is_locked = True
    assert list(schedule.make_due_backups(host, RunRequest(make=lambda *_: DONE))) == []
    assert host.marks == {MARK: "1"}, "a backup is being made"
    host.is_locked = False
    assert list(schedule.make_due_backups(host, RunRequest(make=lambda *_: DONE))) == []
    assert host.marks == {MARK: "1"}, "the next run tries again"
    answers.append(True)
    assert list(schedule.make_due_backups(host, RunRequest(make=lambda *_: DONE))) == []
    assert (host.marks, ended) == ({}, [MARK])


@pytest.mark.parametrize("does_libvirt_answer", [True, False])
def test_the_mark_of_a_backup_stays_until_its_job_has_ended(monkeypatch, does_libvirt_answer):
    host = Cluster()
    jobs = ["db1"]

    def end(_host):
        if not does_libvirt_answer:
            raise LibvirtUnreachable("is not reachable")
        jobs.clear()

    monkeypatch.setattr(backup_job, "end_dead_jobs", end)
    assert schedule.make_backup(host, "db1", RunRequest(make=lambda *_: DONE)).record == DONE
    assert (jobs, list(host.marks)) == (([], []) if does_libvirt_answer else (["db1"], [MARK]))


@pytest.fixture
def tasks(monkeypatch):
    """The tasks of the maintenance that were done; those in ``failing`` fail."""
    seen = SimpleNamespace(done=[], failing=(), nodes=(Node(name="n1"), Node(name="n2")))

    def note(task):
        if task in seen.failing:
            raise CommandError(("restic",), "no route to host")
        seen.done.append(task)

    def open_repository(_host, settings, *, is_offsite=False):
        return SimpleNamespace(
            can_lose_writes=False, snapshots=lambda **_filters: (),
            verify=lambda part, parts, watch: note(f"verify {is_offsite:d}: {part}/{parts}"),
            copy_from=lambda _source, **_how: note("copy"), prune=lambda: note(f"prune {is_offsite:d}"),
        )  # fmt: skip

    monkeypatch.setattr(maintenance, "open_repository", open_repository)
    monkeypatch.setattr(
        cluster_source, "gather_live_snapshot", lambda _host: ClusterSnapshot(is_quorate=True, nodes=seen.nodes)
    )
    return seen


def with_offsite(name):
    host = Cluster(DESCRIPTION.replace("/srv/backup}", "/srv/backup, offsite: /far}"))
    host.files["/proc/sys/kernel/hostname"] = name.encode()
    host.wall_clock = lambda: 2.0 * PRUNE_S + host.now()
    cluster_records.record_backup(host, "db1", DONE)
    return host


def test_the_maintenance_is_done_by_one_node_and_each_week_reads_another_part(tasks):
    assert (maintenance.maintain_repositories(with_offsite("n2")), tasks.done) == ((), [])
    host = with_offsite("n1")
    assert maintenance.maintain_repositories(host) == maintenance.maintain_repositories(host) == ()
    assert tasks.done[:4] == ["copy", "verify 0: 1/5", "prune 0", "verify 1: 1/5"]
    for _ in range(5):
        host.sleep(PRUNE_S + 1)
        maintenance.maintain_repositories(host)
    assert [task[10] for task in tasks.done if task.startswith("verify 1")] == list("123451")
    assert tasks.done.count("prune 0") == tasks.done.count("prune 1") == 6


def test_a_copy_that_fails_keeps_nothing_else_from_being_done(tasks):
    host = with_offsite("n1")
    tasks.failing = ("copy",)
    assert [problem.said for problem in maintenance.maintain_repositories(host)] == ["restic no route to host"]
    assert tasks.done == ["verify 0: 1/5", "prune 0"]
    assert cluster_records.read_known(host).upkeep.failure == "/far: restic no route to host"
    tasks.failing = ()
    host.sleep(DAY_S)
    assert (maintenance.maintain_repositories(host), tasks.done[2:]) == ((), ["copy", "verify 1: 1/5", "prune 1"])
    assert cluster_records.read_known(host).upkeep.failure == ""


def test_only_the_removal_waits_for_the_backups_of_other_nodes(tasks):
    tasks.nodes = (Node(name="n1"), Node(name="n2", attributes={MARK: "1"}))
    maintenance.maintain_repositories(with_offsite("n1"))
    assert tasks.done == ["copy", "verify 0: 1/5", "verify 1: 1/5"]
