"""kvmha status --watch --json: when a status is gathered, and what is said meanwhile."""

from __future__ import annotations

import json
import time

import pytest

from kvmha.actions.status import status_feed
from kvmha.cli.main import main
from kvmha.errors import UserError
from kvmha.policy import protection
from kvmha.tools.pacemaker import cib
from tests.fakes import FakeHost
from tests.unit.policy.test_protection import NOW, WHOLE

VERSION = '<cib crm_feature_set="3.16.2" epoch="31" num_updates="{}" admin_epoch="0" have-quorum="{}" dc-uuid="2"/>\n'


@pytest.fixture
def host(monkeypatch):
    host = FakeHost()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    answer(host, VERSION.format(1, 1))
    monkeypatch.setattr(status_feed, "gather_status", gather)
    return host


def gather(*_given, **_named):
    return WHOLE, protection.judge_protection(WHOLE, now=NOW)


def answer(host, version):
    host.commands[cib.VERSION_ARGV] = version


def watch(host, capsys, seconds):
    """Return the lines of so many seconds; each is one letter: quorum, no quorum, status, error."""

    def interrupt():
        raise KeyboardInterrupt

    host.after(seconds, interrupt)
    assert main(["status", "--watch", "--json"], host) == 130
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert {line["node"] for line in lines} == {"n1"}
    letters = ("S" if "status" in line else "E" if "error" in line else "nq"[line["is_quorate"]] for line in lines)
    return "".join(letters), lines


def test_an_idle_cluster_is_gathered_once_a_minute(host, capsys):
    letters, lines = watch(host, capsys, 63)
    assert letters == "qS" + "q" * 30 + "Sq"
    assert [room["node"] for room in lines[1]["status"]["room"]] == [node.name for node in WHOLE.members]


def test_a_change_brings_a_status_and_the_loss_of_quorum_comes_before_it(host, capsys):
    host.after(3, lambda: answer(host, VERSION.format(2, 1)))
    host.after(7, lambda: answer(host, VERSION.format(3, 0)))
    assert watch(host, capsys, 9)[0] == "qSqqSqnS"


def test_a_status_that_is_outdated_is_said_to_be_and_a_command_counts_as_a_change(host, capsys, monkeypatch):
    host.after(3, lambda: answer(host, VERSION.format(2, 1)))
    host.after(7, lambda: monkeypatch.setattr(status_feed.claims, "query_mark", lambda _host: "a task has ended"))
    host.after(9, lambda: answer(host, VERSION.format(2, 1).replace('"31"', '"32"')))
    letters, lines = watch(host, capsys, 11)
    beats = [line for line in lines if "change" in line]
    assert letters == "qSqqSqqSqS"
    assert [line["is_behind"] for line in beats] == [True, False, True, False, True, True]
    changes = [line["change"] for line in beats]
    assert list(map(changes.index, changes)) == [0, 0, 0, 0, 4, 5]


def test_after_an_error_the_same_cluster_is_told_again(host, capsys):
    host.after(1, lambda: answer(host, (102, "", "Could not connect to the CIB")))
    host.after(5, lambda: answer(host, VERSION.format(1, 1)))
    letters, lines = watch(host, capsys, 7)
    assert letters == "qSEEqS"
    assert "Could not connect to the CIB" in lines[2]["error"]


@pytest.mark.parametrize(("fails", "expected"), [(False, "qSqqqqqS"), (True, "qEqqqqqE")])
def test_a_slow_status_leaves_the_node_twice_its_time(host, capsys, monkeypatch, fails, expected):
    def gather_slowly(*_given, **_named):
        host.sleep(5)
        answer(host, VERSION.format(host.now(), 1))
        if fails:
            raise UserError("it cannot be read")
        return gather()

    monkeypatch.setattr(status_feed, "gather_status", gather_slowly)
    assert watch(host, capsys, 21)[0] == expected


def test_quorum_is_told_while_a_status_is_gathered(host, capsys, monkeypatch):
    def gather_during_loss(*_given, **_named):
        answer(host, VERSION.format(2, 0))
        count = len(host.ran)
        until = time.monotonic() + 30
        while len(host.ran) < count + 2 and time.monotonic() < until:
            time.sleep(0.01)
        return gather()

    monkeypatch.setattr(status_feed, "CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(status_feed, "gather_status", gather_during_loss)
    assert "n" in watch(host, capsys, 0.005)[0].partition("S")[0]
