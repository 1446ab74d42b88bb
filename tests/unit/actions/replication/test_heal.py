"""kvmha drbd heal."""

from __future__ import annotations

import json

import pytest

from kvmha.host import CommandTimeout
from kvmha.tools import ssh
from tests import replies
from tests.unit.actions.replication.drbd_node import (
    ASK,
    COMMON,
    CONNECT,
    DISCARD,
    DUMP,
    ONE,
    OTHER,
    WHOLE,
    run,
)

DONE = replies.answer({"open_commands": []})
DISCONNECT = ("drbdadm", "disconnect", "r1")
REFUSED = (10, "", "r1: Failure: (162) Invalid configuration request")
ACCOUNT = "/var/lib/kvmha/drbd/r1"


ON_N2 = replies.argv("n2", "drbd-heal")


def test_heal_explains_both_sides_and_does_nothing_by_itself(host, capsys):
    host.parts()
    assert run(host, "heal", "r1") == 0
    out = capsys.readouterr().out
    for sentence in (
        "n1: Secondary, UpToDate, StandAlone", "7.0 MiB differ", "20.0 MiB differ", "promoted for 2 min",
        f"generation {OTHER}, last common one {COMMON}", "alone for 1 min",
        "n1 and n2: split brain: both were written since the split",
    ):  # fmt: skip
        assert sentence in out
    assert CONNECT not in host.ran


def test_heal_gives_up_this_side_tells_the_other_one_and_waits(host, capsys):
    host.parts()
    host.commands[DISCARD] = host.meets
    host.commands[ON_N2] = DONE
    assert run(host, "heal", "r1", "--discard", "n1", "--confirm", "r1") == 0
    out = capsys.readouterr().out
    assert host.ran.index(ON_N2) < host.ran.index(DISCARD)
    assert "peer n2 ahead" in host.read("/var/lib/kvmha/drbd/r1"), "a crash now must not bring these data back"
    assert "5.0 MiB/s" in out
    assert out.splitlines()[-1] == "r1: up to date on all nodes"


def test_where_drbd_takes_the_side_that_is_given_up_for_the_newer_one_the_disk_is_copied_whole(host, capsys):
    """As n2 began no new generation when it lost its peer, and was written on."""
    host.parts()
    host.other = {**host.other, "current": [COMMON], "base": ["343DA325C5F29A78"], "went_on": True}
    host.commands[WHOLE] = ""
    host.commands[DISCARD] = host.meets
    host.commands[ON_N2] = DONE
    assert run(host, "heal", "r1", "--discard", "n1", "--confirm", "r1") == 0
    assert "n1 and n2: split brain: both were written since the split" in capsys.readouterr().out
    assert host.ran.index(WHOLE) < host.ran.index(DISCARD)


def test_the_side_that_stays_knows_what_was_decided(host):
    host.parts()
    host.commands[CONNECT] = ""
    assert run(host, "heal", "r1", "--discard", "n2", "--here", "--confirm", "r1") == 0
    assert "peer n2 behind" in host.read("/var/lib/kvmha/drbd/r1")


def test_what_cannot_be_done_on_the_other_side_is_printed(host, capsys):
    host.parts()
    host.commands[ASK] = CommandTimeout
    host.commands[DISCARD] = ""
    assert run(host, "heal", "r1", "--discard", "n1", "--confirm", "r1") == 1
    printed = capsys.readouterr()
    assert "run this on n2 as well: kvmha drbd heal r1 --discard n1 --here --confirm r1" in printed.out
    assert "n2: not seen from here" in printed.out
    assert "n2: no usable answer" in printed.err


@pytest.mark.parametrize(
    ("words", "message"),
    [
        pytest.param(("--discard", "n2", "--confirm", "r1"), "n2 is promoted", id="in-use"),
        pytest.param(("--discard", "n9", "--confirm", "r1"), "no such replica: n9", id="no-such-node"),
        pytest.param(("--discard", "n1", "--confirm", "r2"), "r2 is not r1", id="another-name"),
        pytest.param(("--discard", "n1"), "(--confirm r1 confirms it)", id="nobody-to-ask"),
    ],
)
def test_heal_refuses(host, capsys, monkeypatch, words, message):
    monkeypatch.setattr("sys.stdin.isatty", lambda: False)
    host.parts()
    assert run(host, "heal", "r1", *words) == 2
    assert message in capsys.readouterr().err
    assert DISCARD not in host.ran


def test_heal_waits_until_drbd_has_given_the_connection_up_of_which_it_tells_already(host, capsys):
    # Its handler, and so whoever is alerted, runs while the kernel still calls it connected (seen with 8.4).
    host.parts()
    host.connection = "Connected"
    host.peer_disk = "DUnknown"
    host.after(2.0, lambda: host.__dict__.update(connection="StandAlone", peer_disk="Outdated"))
    host.commands[DISCARD] = host.meets
    host.commands[ON_N2] = DONE
    assert run(host, "heal", "r1", "--discard", "n1", "--confirm", "r1") == 0
    assert "n1: Secondary, UpToDate, StandAlone" in capsys.readouterr().out
    assert DISCARD in host.ran


@pytest.mark.parametrize(("mark", "code"), [(b"kept-apart:n2", 0), (b"", 2)])
def test_an_outdated_side_without_a_generation_can_be_kept_if_it_has_refused_a_copy(host, mark, code):
    host.parts()
    host.disk = "Outdated"
    host.generation = f"{ONE}:{'0' * 16}"
    host.files["/var/lib/kvmha/drbd-split-brain/r1"] = mark
    assert run(host, "heal", "r1", "--discard", "n2", "--here", "--dry-run") == code


def test_sides_that_are_connected_are_left_alone(host, capsys):
    host.commands[ASK] = replies.answer({**host.other, "connections": ["Connected"]})
    assert run(host, "heal", "r1", "--discard", "n1", "--confirm", "r1") == 2
    assert "nothing to discard" in capsys.readouterr().err


@pytest.mark.parametrize(("is_reached", "code"), [(True, 0), (False, 1)])
def test_a_dry_run_asks_nothing_and_discards_nothing(host, capsys, is_reached, code):
    """The host fails on a command that is not scripted, as those that connect and disconnect are not."""
    host.parts()
    host.connection = "Connecting"
    if not is_reached:
        host.commands[ASK] = CommandTimeout
    before = dict(host.files)
    assert run(host, "heal", "r1", "--discard", "n1", "--dry-run", "--json") == code
    printed = capsys.readouterr()
    result = json.loads(printed.out)
    assert (result["dry_run"], result["discard"], len(result["open_commands"])) == (True, "n1", code)
    assert "n1: would discard its changes" in printed.err
    assert run(host, "heal", "r1", "--discard", "n9", "--dry-run") == 2
    assert host.files == before


def test_json_is_one_object_whatever_is_done(host, capsys):
    host.parts()
    assert run(host, "heal", "r1", "--discard", "n2", "--confirm", "r1", "--json") == 2
    assert json.loads(capsys.readouterr().out)["discard"] is None
    host.commands[DISCARD] = host.meets
    host.commands[ON_N2] = DONE
    assert run(host, "heal", "r1", "--discard", "n1", "--confirm", "r1", "--json") == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["dry_run"], result["discard"], result["sides"]["n1"]["current"]) == (False, "n1", [ONE])


@pytest.mark.parametrize(
    ("answer", "line"),
    [
        pytest.param(DONE, "n2: discards its changes, and waits for its peer", id="done"),
        pytest.param(
            replies.answer({"open_commands": [{"node": "n2", "command": "drbdadm connect r1:n3"}]}),
            "n2: once it is connected to its peer, run on n2: drbdadm connect r1:n3",
            id="open-command",
        ),
    ],
)
def test_the_answer_of_the_other_node_is_passed_on(host, capsys, answer, line):
    host.parts()
    host.other = {**host.other, "role": "Secondary"}
    host.commands[CONNECT] = ""
    host.commands[ON_N2] = answer
    assert run(host, "heal", "r1", "--discard", "n2", "--confirm", "r1", "--no-wait") == 0
    assert capsys.readouterr().out.splitlines()[-1] == line


class TestFailedDisconnect:
    """n2 is discarded from n1, and drbdadm disconnect fails there."""

    def heal(self, host, after, *, failure=REFUSED, **before):
        host.parts()
        host.other = {**host.other, "role": "Secondary", "peers": ["n1"], "connections": ["Connecting"], **before}

        def disconnect():
            if after is None:
                host.commands[ASK] = (255, "", "ssh: no route to host")
            host.other = {**host.other, **(after or {})}
            return failure

        host.commands[ssh.argv("n2", *DISCONNECT)] = CommandTimeout if failure is CommandTimeout else disconnect
        host.commands[CONNECT] = ""
        host.commands[ON_N2] = DONE
        account = host.files[ACCOUNT]
        code = run(host, "heal", "r1", "--discard", "n2", "--confirm", "r1", "--no-wait")
        done = {CONNECT in host.ran, ON_N2 in host.ran, host.files[ACCOUNT] != account}
        assert len(done) == 1, "all or nothing"
        return code, done.pop()

    def with_third_node(self, host, disk):
        third = f'<host name="n3"><volume vnr="0"><device minor="0"/><disk>{disk}</disk></volume></host></resource>'
        host.commands["drbdadm", "dump-xml", "r1"] = DUMP.replace("</resource>", third)
        for peer in ("n2", "n3"):
            host.commands["drbdadm", "get-gi", f"r1:{peer}"] = host.commands["drbdadm", "get-gi", "r1"]
        host.commands[replies.argv("n3", "drbd-replica")] = CommandTimeout
        for peer in ("n1", "n3"):
            host.commands[ssh.argv("n2", "drbdadm", "disconnect", f"r1:{peer}")] = REFUSED

    def test_a_connection_that_is_dropped_already_is_fine(self, host):
        assert self.heal(host, {"connections": ["StandAlone"]}) == (0, True)

    @pytest.mark.parametrize(
        "after",
        [
            pytest.param({}, id="still-connecting"),
            pytest.param({"connections": ["Connected"]}, id="connected-meanwhile"),
            pytest.param({"connections": ["StandAlone"], "role": "Primary"}, id="promoted-meanwhile"),
            pytest.param({"connections": []}, id="no-connection-known"),
            pytest.param(None, id="no-answer"),
        ],
    )
    def test_anything_else_stops_it(self, host, capsys, after):
        assert self.heal(host, after) == (1, False)
        assert "Invalid configuration request" in capsys.readouterr().err

    def test_a_disconnect_that_may_still_run_stops_it(self, host):
        assert self.heal(host, {}, failure=CommandTimeout) == (1, False)

    @pytest.mark.parametrize(
        ("disk", "connections", "is_done"),
        [
            pytest.param("none", ["StandAlone", "Connecting"], True, id="absent-tie-breaker"),
            pytest.param("none", ["StandAlone", "Connected"], False, id="connected-tie-breaker"),
            pytest.param("none", ["Connecting", "Connecting"], False, id="the-data-that-stay"),
            pytest.param("/dev/b", ["StandAlone", "Connecting"], False, id="absent-disk"),
        ],
    )
    def test_only_the_connection_to_an_absent_node_without_a_disk_may_stay(self, host, disk, connections, is_done):
        self.with_third_node(host, disk)
        assert self.heal(host, {}, peers=["n1", "n3"], connections=connections) == (1, is_done)

    def test_connections_behind_the_one_that_failed_are_dropped_singly(self, host, capsys):
        self.with_third_node(host, "/dev/b")
        host.commands[ssh.argv("n2", "drbdadm", "disconnect", "r1:n3")] = lambda: host.other.update(
            connections=["StandAlone", "StandAlone"]
        )
        assert self.heal(host, {}, peers=["n1", "n3"], connections=["StandAlone", "Connecting"]) == (1, True)
        assert "run this on n3 as well" in capsys.readouterr().out


@pytest.mark.parametrize(("after", "code"), [("StandAlone", 0), ("Connecting", 1)])
def test_on_the_discarded_node_itself_the_state_decides_too(host, after, code):
    host.parts()
    host.connection = "Connecting"
    host.commands[DISCONNECT] = lambda: setattr(host, "connection", after) or REFUSED
    host.commands[DISCARD] = ""
    assert run(host, "heal", "r1", "--discard", "n1", "--here", "--confirm", "r1") == code
    assert (DISCARD in host.ran) == (code == 0)


def test_a_side_that_is_promoted_after_the_check_keeps_its_data(host, capsys):
    host.parts()
    host.connection = "Connecting"
    account = host.files[ACCOUNT]
    host.commands[DISCONNECT] = lambda: host.__dict__.update(connection="StandAlone", role="Primary") or ""
    host.commands[DISCARD] = ""
    host.commands[ON_N2] = DONE
    assert run(host, "heal", "r1", "--discard", "n1", "--confirm", "r1", "--no-wait") != 0
    assert "promoted on this node" in capsys.readouterr().err
    assert (DISCARD in host.ran, host.files[ACCOUNT]) == (False, account)
