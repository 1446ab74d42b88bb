"""The frame on one machine without a cluster, with real files and locks. tests/sim/test_claims.py has the cluster."""

from __future__ import annotations

import contextvars
import errno
import signal

import pytest

from kvmha.actions.command_frame import claims, tasks
from kvmha.actions.command_frame.frame import UnfinishedError, operate
from kvmha.cli.main import main
from kvmha.errors import UserError
from kvmha.host import Completed, Host
from kvmha.nodes.access import NodeAccess
from kvmha.nodes.lock import HeldError
from kvmha.policy.cluster.claims import CHANGE, CONTROL, DRAIN, MIGRATE, READ, STOP
from kvmha.store.files import OWN_CLAIMS, TASK_LOCKS, TASKS
from kvmha.tools.pacemaker import cib
from tests.places import relocate
from tests.unit.fixed_cib import (
    WritableCib,
)


class Machine(Host):
    def which(self, program):
        return None


class OneAttribute(Machine):
    """A cluster of one node."""

    value = ""

    def which(self, program):
        return program

    def run(self, *argv, **_how):
        if "--query" not in argv:
            self.value = argv[-1] if "--update" in argv else ""
        return Completed(argv=argv, rc=0, out=f'name="x" host="n1" value="{self.value}"\n', err="")


@pytest.fixture
def host(tmp_path, monkeypatch):
    for row, name in ((TASKS, "tasks"), (TASK_LOCKS, "locks"), (OWN_CLAIMS, "claims.json")):
        relocate(monkeypatch, row, tmp_path / name)
    return Machine()


def run(host, *guests, then=lambda _operation: None, **how):
    """Run a command of its own, also within a frame."""

    def command():
        with operate(host, "other verb", *guests, **how) as operation:
            then(operation)

    contextvars.Context().run(command)


def fail(error, *, proceeds):
    def then(operation):
        if proceeds:
            operation.proceed()
        raise error

    return then


def results(host):
    return [task.result for task in tasks.read_own(host)]


def is_refused(host, *guests, **how):
    try:
        run(host, *guests, **how)
    except HeldError:
        return True
    return False


@pytest.mark.parametrize(
    ("held", "passing", "passing_for_others"),
    [
        (CHANGE, {STOP}, {CHANGE, READ, CONTROL, MIGRATE, DRAIN, STOP}),
        (READ, {READ, CONTROL, MIGRATE, DRAIN, STOP}, {CHANGE, READ, CONTROL, MIGRATE, DRAIN, STOP}),
        (CONTROL, {STOP}, {CHANGE, READ, CONTROL, MIGRATE, DRAIN, STOP}),
        (MIGRATE, {STOP}, {CHANGE, READ, CONTROL, MIGRATE, STOP}),
        (DRAIN, {STOP}, {CHANGE, READ, CONTROL, STOP}),
    ],
)
def test_who_passes_a_claim(host, held, passing, passing_for_others):
    kinds = (CHANGE, READ, CONTROL, MIGRATE, DRAIN, STOP)
    with operate(host, "verb", "web1", "web2", kind=held):
        for guest, expected in (("web2", passing), ("db1", passing_for_others)):
            assert {kind for kind in kinds if not is_refused(host, guest, kind=kind, is_dry_run=True)} == expected


def test_a_step_passes_its_own_command_and_releases_only_its_own_claim(host):
    with operate(host, "verb", "web1"):
        for guests in (("web1",), ("web1", "db1")):
            with operate(host, "step", *guests):
                assert is_refused(host, guests[-1])
        assert (is_refused(host, "web1"), is_refused(host, "db1")) == (True, False)
    assert next(tasks.read_own(host)).guests == ("web1", "db1")


@pytest.mark.usefixtures("host")
def test_any_name_comes_back_from_the_cluster():
    host = OneAttribute()
    name = 'a"b\'c\\d\\\\"<&>ü\n'
    with operate(host, "verb", name):
        assert not set(host.value) & set('"<&>\n')
        assert [claim.guests for claim in claims.query(NodeAccess(host, "other"))] == [(name,)] * 2, "file and cluster"
    assert claims.query(NodeAccess(host, "other")) == []


def test_a_refusal_says_that_nothing_was_changed_only_if_that_is_so(host):
    with pytest.raises(UserError, match=r"^no room; nothing was changed$"):
        run(host, "web1", then=fail(UserError("no room"), proceeds=False))
    for error in (UserError("x: no room (nothing was changed)"), OSError(errno.ENOSPC, "no room", "x")):
        with pytest.raises(UnfinishedError, match=r"^x: no room\nweb1: other verb is unfinished \(go on\)$"):
            run(host, "web1", then=fail(error, proceeds=True), remedy="go on")
    assert results(host) == ["refused", "unfinished", "unfinished"]


def test_a_transaction_of_a_step_is_a_change():
    cluster = WritableCib()

    def then(_operation):
        with operate(cluster, "step", "web1"):
            cib.apply_edit(cluster, lambda root: root.find("configuration").set("id", "x"))
        raise UserError("too late")

    with pytest.raises(UnfinishedError):
        run(cluster, then=then)


def test_a_dry_run_ends_after_the_plan_and_writes_nothing(host, tmp_path):
    with operate(host, "verb", "web1", is_dry_run=True) as operation, operate(host, "step", "db1") as step:
        assert (operation.proceed(), step.proceed()) == (False, False)
    assert list(tmp_path.iterdir()) == []


def test_a_command_under_nohup_outlives_its_terminal(host):
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        run(host, "web1", then=lambda _operation: signal.raise_signal(signal.SIGHUP))
    finally:
        signal.signal(signal.SIGHUP, before)
    assert results(host) == ["done"]


def test_old_tasks_go_and_those_of_timers_displace_no_other(host, monkeypatch):
    monkeypatch.setitem(vars(TASKS), "most_entries", 2)
    with operate(host, "long verb", "web1"):
        for is_background in (False, True):
            for number in range(4):
                run(host, f"db{number}", is_background=is_background)
        assert is_refused(host, "web1", is_background=True)
        assert [task.guests for task in tasks.read_own(host)] == [("web1",), *[("db2",), ("db3",)] * 2]


def test_a_task_has_no_error_message_and_drives_no_terminal(host, capsys):
    with pytest.raises(UserError):
        run(host, "\x1b[2J[red]", then=fail(UserError("rest:https://me:secret@server"), proceeds=False))
    host.write(f"{TASKS.path}/people/damaged.json", "{")
    assert main(["tasks", "--here"], host) == main(["tasks", "--here", "--json"], host) == 0
    out = capsys.readouterr().out
    assert "other verb ?[2J[red]  refused" in out
    assert "secret" not in out
