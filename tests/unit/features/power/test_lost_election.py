"""When the controller of a node that waits for a dead coordinator is restarted."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvmha.errors import UserError
from kvmha.features.power import lost_election
from kvmha.tools.linux import processes
from kvmha.tools.pacemaker import crmadmin
from tests.fakes import FakeHost


@pytest.fixture
def host(monkeypatch):
    host = FakeHost()
    monkeypatch.setattr(processes, "find_by_program", lambda _program: [7])
    monkeypatch.setattr(processes, "read_environment", lambda _pid: {})
    monkeypatch.setattr(host, "kill", lambda pid, *_, **_how: host.killed.append(pid))
    return host


def end_wait(host, state, members):
    argv = crmadmin.status_argv("n1")
    host.commands[argv] = f'<crmd state="{state}"/>'
    host.after(20, lambda: host.commands.update({argv: '<crmd state="S_IDLE"/>'}))
    nodes = SimpleNamespace(here="n1", query_members=lambda: tuple(members))
    lost_election.end_wait(host, nodes, print, timeout=60)


@pytest.mark.parametrize(
    ("state", "members", "killed"),
    [("S_PENDING", ["n1"], [7]), ("S_PENDING", ["n1", "n3"], []), ("S_PENDING", [], []), ("S_ELECTION", ["n1"], [])],
)
def test_only_the_waiting_controller_of_the_last_member_is_killed_and_only_once(host, state, members, killed):
    end_wait(host, state, members)
    assert host.killed == killed


def test_not_where_that_would_reset_the_host(host, monkeypatch):
    monkeypatch.setattr(processes, "read_environment", lambda _pid: {"PCMK_fail_fast": "yes"})
    with pytest.raises(UserError, match="would reset this host"):
        end_wait(host, "S_PENDING", ["n1"])
    assert not host.killed
