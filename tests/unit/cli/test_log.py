"""kvmha log: what all nodes wrote, in one order."""

from __future__ import annotations

import json
import time

import pytest

from kvmha.cli.main import main
from kvmha.cli.times import parse_past
from kvmha.errors import UserError
from kvmha.nodes import journals
from kvmha.nodes.journals import NodeClocks
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib
from kvmha.tools.systemd import cluster_log
from tests.fakes import FakeHost

NOW = 1_800_000_000.0
SINCE = NOW - 3600
CONF = "nodelist {\n" + "".join(f"node {{\nname: n{n}\nring0_addr: 10.0.0.{n}\n}}\n" for n in (1, 2, 3)) + "}\n"
CIB = """<cib><configuration><resources><primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain">
<instance_attributes id="a"><nvpair id="b" name="config" value="/etc/kvmha/web1.xml"/></instance_attributes>
</primitive></resources></configuration><status/></cib>"""
DOMAIN = "<domain><name>shop</name><uuid>3f1f9a52-0c1b-4b6f-9d3e-5f7c2f6b1a01</uuid><memory>1</memory></domain>"


def entry(at, by, text, **fields):
    values = {"__REALTIME_TIMESTAMP": str(int(at * 1e6)), "SYSLOG_IDENTIFIER": by, "MESSAGE": text, "PRIORITY": "6"}
    return json.dumps({**values, **fields})


@pytest.fixture
def host(monkeypatch):
    """Three nodes: the clock of n2 is 100 s ahead, and n3 is away."""
    host = FakeHost()
    monkeypatch.setattr(host, "wall_clock", lambda: NOW)
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    host.files[corosync_conf.PATH] = CONF.encode()
    host.files["/etc/kvmha/web1.xml"] = DOMAIN.encode()
    host.commands[cib.query_argv()] = CIB
    host.commands[cluster_log.all_argv(SINCE)] = "\n".join(
        (
            entry(NOW - 30, "pacemaker-controld", "Result of start operation for web1 on n1: ok"),
            entry(NOW - 10, "pacemaker-controld", "Requesting local execution of monitor operation: web10_monitor_0"),
            entry(NOW - 5, "libvirtd", "internal error: domain 'shop' went away"),
        )
    )
    host.commands[ssh.argv("n2", *cluster_log.all_argv(SINCE + 100))] = entry(
        NOW + 80, "VirtualDomain(vm)", "nothing to say", KVMHA_GUEST="web1", KVMHA_EVENT="start"
    )

    def measure(_access, nodes):
        away = {"n3": "ssh: No route to host"} if "n3" in nodes else {}
        return NodeClocks(offsets={name: 100.0 for name in nodes if name not in away}, unreachable=away)

    monkeypatch.setattr(journals, "measure_clocks", measure)
    return host


def test_all_nodes_in_one_order_and_who_is_missing(host, capsys):
    assert main(["log"], host) == 1
    out, err = capsys.readouterr()
    assert [line.split()[2] for line in out.splitlines()] == ["n1", "n2", "n1", "n1"]
    clock = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(NOW - 20))
    assert out.splitlines()[1] == f"{clock}.000 n2 VirtualDomain(vm): nothing to say"
    assert err == "kvmha: n3: cannot be reached: ssh: No route to host\n"


def test_no_line_sends_commands_to_the_terminal(host, capsys):
    # So journalctl tells a message that is not printable, and everybody on a node may write one.
    text = list(b"\x1b]0;owned\x07 domain\x9b2J web1 is g\xc3\xbct")
    host.commands[cluster_log.all_argv(SINCE)] = entry(NOW, "kvmha\x1b[2J", text)
    assert main(["log", "--node", "n1"], host) == 0
    assert capsys.readouterr().out.endswith(" n1 kvmha?[2J: ?]0;owned? domain\ufffd2J web1 is g\xfct\n")


def test_of_one_guest_its_lines_by_fields_by_name_and_by_libvirts_name(host, capsys):
    for by, text in (
        ("attrd", "Setting kvmha-claims[n1]: (unset) -> {'guests':['web1']}"),
        ("attrd", "Setting kvmha-lock-times[n2]: web1=90 -> web1=90 db1=90"),
        ("controld", "Transition 7 aborted by status-2-kvmha-lock-times doing modify kvmha-lock-times=web1=90"),
    ):
        host.commands[cluster_log.all_argv(SINCE)] += "\n" + entry(NOW - 4, f"pacemaker-{by}", f"notice: {text}")
    assert main(["log", "--guest", "web1", "--node", "n1", "--node", "n2"], host) == 0
    out = capsys.readouterr().out
    assert [line.split()[2] for line in out.splitlines()] == ["n1", "n2", "n1"]
    assert ("web10" in out, "'shop' went away" in out) == (False, True)


def test_json_has_a_line_for_each_with_the_fields(host, capsys):
    main(["log", "--json", "--node", "n2"], host)
    (line,) = map(json.loads, capsys.readouterr().out.splitlines())
    assert (line["at"], line["node"], line["fields"]) == (NOW - 20, "n2", {"GUEST": "web1", "EVENT": "start"})


def test_a_guest_that_is_none_is_refused_and_named(host, capsys):
    assert main(["log", "--guest", "web9"], host) == 2
    assert capsys.readouterr().err == "kvmha: no such guest: web9 (guests: web1)\n"


def test_while_the_cluster_is_silent_the_guests_name_is_taken_as_it_is(host, capsys):
    host.commands[cib.query_argv()] = (102, "", "Could not connect")
    assert main(["log", "--guest", "web1", "--node", "n1"], host) == 0
    assert capsys.readouterr().out.count("\n") == 1


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--node", "n9"], "no such node: n9 (nodes: n1, n2, n3)"),
        (["--since", "soon"], "--since: not a time: soon (expected 30m, 1h, 2d, or a date such as 2026-12-24)"),
        (["--since", ""], "--since: not a time: nothing (expected"),
        (["--guest", " "], "--guest: no name given"),
    ],
)
def test_bad_input_is_refused_before_a_node_is_asked(host, capsys, words, message):
    assert main(["log", *words], host) == 2
    assert capsys.readouterr().err.startswith(f"kvmha: {message}")
    assert host.ran == []


def test_on_a_machine_without_a_cluster_one_sentence_says_what_to_do(host, capsys):
    del host.files[corosync_conf.PATH]
    assert main(["log"], host) == 2
    assert capsys.readouterr().err == (
        "kvmha: /etc/corosync/corosync.conf: cannot read: No such file or directory (run it on a node of the cluster)\n"
    )


def test_a_journal_that_is_cut_is_said(host, capsys, monkeypatch):
    monkeypatch.setattr(cluster_log, "MAX_LINES", 3)
    host.commands[cluster_log.all_argv(SINCE)] = "\n".join([entry(NOW, "kvmha", "x")] * 3)
    assert main(["log", "--node", "n1"], host) == 1
    assert "kvmha: n1: only its last 3 lines are shown" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "at"), [("90s", NOW - 90), ("30m", NOW - 1800), ("2d", NOW - 172_800), ("999999999d", 0.0)]
)
def test_an_age_is_counted_from_now(text, at):
    assert parse_past("--since", text, now=NOW) == at


@pytest.mark.parametrize("text", ["2026-12-24", "2026-12-24 18:30", "2026-12-24T18:30:05"])
def test_a_date_is_that_of_this_machine(text):
    at = time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(parse_past("--since", text, now=NOW)))
    assert at.startswith(text.replace(" ", "T"))


@pytest.mark.parametrize("text", ["2030-01-01", "-5m", "1 year", "1h30m", "2026-13-01", "²h"])
def test_what_is_no_time_that_has_passed_is_refused(text):
    with pytest.raises(UserError, match="--since"):
        parse_past("--since", text, now=NOW)


def test_under_json_a_refusal_is_json_too(host, capsys):
    assert main(["log", "--json", "--node", "n9"], host) == 2
    printed = capsys.readouterr()
    assert printed.err == f"kvmha: {json.loads(printed.out)['refusal']['message']}\n"
    with pytest.raises(SystemExit):
        main(["log", "--json", "--nod"], host)
    assert json.loads(capsys.readouterr().out)["refusal"]["message"] == "argument --node: expected one argument"
