"""Mail and webhooks: who is told, how often, and what they get; tried with a real program and a real server."""

from __future__ import annotations

import http.server
import json
import socket
import threading
from email import message_from_string

import pytest

from kvmha import alert
from kvmha.alert import Alert, channels, held_back, messages, pacemaker_alert
from kvmha.cli.main import main
from kvmha.host import CommandMissing, Host, system_log
from kvmha.store.files import ALERT_CONF, SENT_ALERTS
from kvmha.tools import alert_conf
from kvmha.tools.alert_conf import Channels
from tests.fakes import HANGS
from tests.unit.alert.test_alert import Listener

FENCED = Alert(kind="fenced", subject="n2", sentence="fencing of n2: größer", facts={"rc": "0"})
SENDMAIL = ("sendmail", "-i", "-t")


class Machine(Listener):
    def wall_clock(self):
        return self.clock


@pytest.fixture
def host():
    host = Machine()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    host.commands[SENDMAIL] = ""
    return host


@pytest.fixture(autouse=True)
def logged(monkeypatch):
    lines = []
    monkeypatch.setattr(system_log, "write", lambda _identifier, text, **_options: lines.append(text))
    return lines


def configured(host, *lines):
    host.files[ALERT_CONF.path] = "\n".join(lines).encode()


def test_an_alert_is_sent_where_nothing_can_be_written(host):
    configured(host, "mail ops@example.org")
    host.refuse_changes()
    alert.send(host, FENCED, seconds=5.0)
    assert SENDMAIL in host.ran


def test_the_file_is_read_and_what_is_not_understood_is_named():
    found = alert_conf.parse_channels(
        "# who\nmail ops@example.org  # us\nmail -oQ/tmp\nwebhook ftp://x\nwebhook https://x/y\nrepeat 60\nmost 0"
    )
    assert (found.mail, found.webhooks, found.repeat_s, found.most) == (
        ("ops@example.org",),
        ("https://x/y",),
        60.0,
        20,
    )
    assert [line.split(":")[1] for line in found.mistakes] == ["3", "4", "7"]


@pytest.mark.parametrize(
    "url",
    [
        "http://x:abc/", "http://me:word@x/", "http:///x", "http://[::1", "https://a b/", "ftp://x/", "x", "http://x:0/",
        "http://x:99999/",
    ],
)  # fmt: skip
def test_what_no_request_can_be_made_of_is_no_webhook(url):
    assert not alert_conf.is_url(url)
    assert alert_conf.parse_channels(f"webhook\t{url}\nmail\troot").webhooks == ()


def test_a_file_that_cannot_be_read_and_a_recipient_that_is_none_are_told(host, logged):
    """hacluster, as whom Pacemaker runs its alert agents, often cannot."""
    host.files[ALERT_CONF.path] = PermissionError(13, "Permission denied")
    assert alert.send(host, FENCED, seconds=30, recipient="ops@example.org") == ("mail ops@example.org",)
    assert alert.send(host, FENCED, seconds=30, recipient="Ops Team") == ()
    assert any(f"{ALERT_CONF.path}: cannot read: Permission denied" in line for line in logged)
    assert any("recipient Ops Team: not valid" in line for line in logged)


@pytest.mark.parametrize("text", ["", "-t", "a b", "a@b@c", "a\nBcc: x", "@x", "a,b", "a;b", "|cat"])
def test_what_sendmail_would_take_for_more_is_no_address(text):
    assert not alert_conf.is_address(text)


def test_a_mail_says_it_all_and_asks_for_no_answer(host):
    configured(host, "mail ops@example.org")
    assert alert.send(host, FENCED, seconds=30) == ("mail ops@example.org",)
    mail = message_from_string(host.given[-1])
    assert (mail["To"], mail["Subject"]) == ("ops@example.org", "[kvmha] n1: fenced n2")
    assert mail["Auto-Submitted"] == "auto-generated"
    assert "größer" in mail.get_payload(decode=True).decode()


def test_a_mail_has_a_report_as_text_and_as_a_page(host):
    configured(host, "mail ops@example.org")
    alert.send(host, FENCED.replace(report="Who was away\nweb1", page="<html>größer</html>"), seconds=30)
    text, page = message_from_string(host.given[-1]).get_payload()
    assert text.get_payload(decode=True).decode().endswith("Who was away\nweb1\n")
    assert (page.get_content_type(), page.get_filename()) == ("text/html", "fenced-n2.html")
    assert page.get_payload(decode=True).decode() == "<html>größer</html>\n"


def test_a_message_is_neither_held_back_nor_cut_nor_logged(host):
    configured(host, "mail root", "most 1")
    for _ in range(2):
        sent = messages.send_message(host, "demo: all well\nBcc: x", "line\n" * 5000, html="<p>well</p>")
        assert sent == (("mail root",), ())
    mail = message_from_string(host.given[-1])
    text, page = mail.get_payload()
    assert (mail["Subject"], page.get_filename()) == ("[kvmha] demo: all well Bcc: x", "report.html")
    assert len(host.given) == 2
    assert text.get_payload(decode=True).count(b"line") == 5000


def test_an_alert_goes_out_while_the_disk_with_its_state_hangs(host):
    configured(host, "mail root")
    host.files.update({file.path: HANGS for file in channels.STATE_FILES})
    began = host.clock
    assert alert.send(host, FENCED, seconds=25) == ("mail root",)
    assert host.clock - began < 10


def test_the_same_is_told_once_and_later_with_how_often_it_was(host):
    configured(host, "mail root", "repeat 600")
    told = []
    for _ in range(5):
        told.append(alert.send(host, FENCED, seconds=30))
        host.clock += 100
    assert told == [("mail root",), (), (), (), ()]
    assert alert.send(host, FENCED.replace(subject="n3"), seconds=30) == ("mail root",), "another one is another one"
    host.clock += 101
    assert alert.send(host, FENCED, seconds=30) == ("mail root",)
    text = message_from_string(host.given[-1]).get_payload(decode=True).decode()
    assert "held back since the last one: 4" in text


def test_a_flood_ends_at_the_most_of_an_hour_and_the_journal_has_all(host):
    configured(host, "mail root", "most 3")
    told = [alert.send(host, FENCED.replace(subject=f"n{n}"), seconds=30) for n in range(10)]
    assert sum(map(len, told)) == 3
    assert sum(text.startswith("MESSAGE=") for text in host.given) == 10
    host.clock += 3700
    assert alert.send(host, FENCED.replace(subject="n8"), seconds=30)


@pytest.mark.parametrize("state", [b"{", b"[]", b'{"last": 5}', b'{"last": {"fenced n2": 1}}', OSError(13, "no")])
def test_what_was_remembered_may_be_broken_and_it_is_told(host, state):
    configured(host, "mail root")
    for path in (file.path for file in channels.STATE_FILES):
        host.files[path] = state
    assert alert.send(host, FENCED, seconds=30) == ("mail root",)


def test_a_way_that_fails_is_complained_of_and_the_others_are_gone(host, logged):
    configured(host, "mail root", "nonsense")
    host.commands[SENDMAIL] = CommandMissing
    assert alert.send(host, FENCED, seconds=30) == ()
    assert any("sendmail is not installed" in line for line in logged)
    assert any("alert.conf:2" in line for line in logged)


def test_what_nobody_has_heard_is_told_with_the_next_one(host):
    """A network that is away takes a node with it, and the webhook."""
    configured(host, "mail root", "most 1")
    host.commands[SENDMAIL] = CommandMissing
    assert alert.send(host, FENCED, seconds=30) == ()
    host.clock += 5
    assert alert.send(host, FENCED, seconds=30) == ()
    host.commands[SENDMAIL] = ""
    host.clock += 5
    assert alert.send(host, FENCED, seconds=30) == ("mail root",)
    text = message_from_string(host.given[-1]).get_payload(decode=True).decode()
    assert "held back since the last one: 2" in text


def test_a_flood_silences_nothing_urgent(host):
    configured(host, "mail root", "most 3")
    start = Alert(kind="operation-failed", subject="db", sentence="x", facts={"operation": "start"})
    small = [start.replace(subject=f"web{number}") for number in range(9)]
    assert sum(bool(alert.send(host, each, seconds=30)) for each in small) == 3
    blocked = [start.replace(subject=name, facts={"operation": name}) for name in ("stop", "migrate_to")]
    urgent = [Alert(kind=kind, subject="n1", sentence="x") for kind in channels.URGENT_KINDS]
    assert all(alert.send(host, each, seconds=30) for each in (*urgent, *blocked))
    assert not alert.send(host, urgent[0], seconds=30), "the same is not told again all the time"


def test_what_was_held_back_is_told_once_at_the_end_of_the_hour(host):
    configured(host, "mail root", "most 1")
    for number in (1, 2, 2, 3):
        alert.send(host, FENCED.replace(subject=f"n{number}"), seconds=30, recipient="ops@example.org")
    host.commands["chown", f"--reference={SENT_ALERTS.path}.lock", SENT_ALERTS.path] = ""
    host.given.clear()
    assert main(["alerts", "--tell", "--json"], host) == 0
    mails = [message_from_string(text) for text in host.given if text.startswith("To:")]
    assert [mail["To"] for mail in mails] == ["root", "ops@example.org"]
    for mail in mails:
        assert mail["Subject"].endswith("held-back 3 alerts")
        text = mail.get_payload(decode=True).decode()
        assert ("fenced n2: 2\n" in text, "fenced n3: 1\n" in text, "fenced n1" in text) == (True, True, False)
    host.given.clear()
    assert main(["alerts", "--tell"], host) == 0
    assert host.given == []


def test_a_dry_run_names_the_channels_and_sends_nothing(host, capsys):
    configured(host, "mail root", "most 1")
    for number in (1, 2):
        alert.send(host, FENCED.replace(subject=f"n{number}"), seconds=30)
    files = dict(host.files)
    ran = list(host.ran)
    assert main(["alerts", "--tell", "--dry-run", "--json"], host) == 0
    printed = json.loads(capsys.readouterr().out)
    assert (printed["held_back"], printed["told"], printed["dry_run"]) == ({"fenced n2": 1}, ["mail root"], True)
    assert (host.files, host.ran) == (files, ran)


def test_a_sum_that_nobody_has_heard_is_told_the_next_time(host, capsys):
    configured(host, "mail root", "most 1")
    for number in (1, 2):
        alert.send(host, FENCED.replace(subject=f"n{number}"), seconds=30)
    host.commands[SENDMAIL] = CommandMissing
    assert main(["alerts", "--tell"], host) == 1
    assert main(["alerts"], host) == 0
    assert "fenced n2: 1" in capsys.readouterr().out.splitlines()


def test_each_recipient_of_one_event_hears_of_it_and_the_file_once(host):
    """Pacemaker starts the agent once for each recipient."""
    configured(host, "mail root")
    event = {"CRM_alert_kind": "node", "CRM_alert_node": "n2", "CRM_alert_desc": "lost"}
    for second in ("1", "2"):
        for recipient in ("ops@example.org", "noc@example.org"):
            more = {
                "CRM_alert_recipient": recipient,
                "CRM_alert_timestamp_epoch": second,
                "CRM_alert_timestamp_usec": "5",
            }
            pacemaker_alert.run({**event, **more}, host)
    told = [message_from_string(text)["To"] for text in host.given if text.startswith("To:")]
    assert told == ["root", "ops@example.org", "noc@example.org"]
    assert held_back.read_counts(host, SENT_ALERTS)[""] == {"node-lost n2": 1}


@pytest.mark.parametrize(
    ("text", "want"),
    [
        ("ops@example.org noc@example.org ", ["ops@example.org", "noc@example.org"]),
        ("ops@example.org\nnoc@example.org\n", ["ops@example.org", "noc@example.org"]),
        ("\ufeffops@example.org\r\n", ["ops@example.org"]),
        ("ops@example.org, noc@example.org", ["ops@example.org", "noc@example.org"]),
        ("ops@example.org\x07", ["ops@example.org"]),
        ("root", ["root"]),
        ("Ops Team", []),
    ],
)
def test_two_addresses_never_become_one(host, text, want):
    alert.send(host, FENCED, seconds=30, recipient=text)
    assert [message_from_string(mail)["To"] for mail in host.given if mail.startswith("To:")] == want


def test_a_byte_order_mark_does_not_cost_the_first_line(host):
    host.files[ALERT_CONF.path] = "\ufeffmail ops@example.org\r\nrepeat 900\r\n".encode()
    assert (
        alert_conf.read_channels(host).mail,
        alert_conf.read_channels(host).repeat_s,
        alert_conf.read_channels(host).mistakes,
    ) == (
        ("ops@example.org",),
        900.0,
        (),
    )
    host.files[ALERT_CONF.path] = "mail ops@example.org\n".encode("utf-16")
    assert "UTF-16" in alert_conf.read_channels(host).mistakes[0]


def test_only_a_value_that_is_not_utf_8_is_lost(host):
    text = "mail ops@example.org # für alle\nwebhook https://example.org/grün\n"
    host.files[ALERT_CONF.path] = text.encode("latin-1")
    channels = alert_conf.read_channels(host)
    assert (channels.mail, channels.webhooks) == (("ops@example.org",), ())
    assert channels.mistakes == (f"{ALERT_CONF.path}:2: not UTF-8 (save the file as UTF-8)",)


@pytest.mark.parametrize(
    ("text", "want"),
    [
        (b"B\xfcro kaputt".decode("utf-8", "surrogateescape"), "B\ufffdro kaputt"),
        (b"B\xc3\xbcro f\xfcr 5 \x80".decode("utf-8", "surrogateescape"), "Büro f\ufffdr 5 \ufffd"),
        ("lone \ud800", "lone \ufffd"),
        ("nul\0byte\x1b[31m", "nul byte [31m"),
    ],
)
def test_text_that_is_no_utf_8_is_told_all_the_same(host, text, want):
    configured(host, "mail root")
    assert alert.send(host, FENCED.replace(sentence=text, facts={"desc": text}), seconds=30) == ("mail root",)
    mail = message_from_string(host.given[-1]).get_payload(decode=True).decode()
    assert mail == f"{want}\n\ndesc: {want}\n"


# -------------------------------------------------------------- real sinks


class Sink(http.server.BaseHTTPRequestHandler):
    heard: list[dict[str, object]] = []  # noqa: RUF012 (one server, one list)
    code = 200
    location = ""

    def do_POST(self):
        text = self.rfile.read(int(self.headers["Content-Length"]))
        self.heard.append({"type": self.headers["Content-Type"], **json.loads(text)})
        self.send_response(self.code)
        if self.location:
            self.send_header("Location", self.location)
        self.end_headers()

    def do_GET(self):
        self.heard.append({"got": self.path})
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_args):
        pass


@pytest.fixture
def server():
    Sink.heard = []
    Sink.code = 200
    Sink.location = ""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Sink) as served:
        thread = threading.Thread(target=served.serve_forever, daemon=True)
        thread.start()
        yield f"http://127.0.0.1:{served.server_address[1]}/hook"
        served.shutdown()


def test_a_webhook_gets_json_and_a_refusal_is_noticed(server, tmp_path, monkeypatch):
    monkeypatch.setattr(channels, "STATE_FILES", (SENT_ALERTS.replace(place=str(tmp_path / "state.json")),))
    assert channels.send(Host(), FENCED, Channels(webhooks=(server,)), seconds=20) == (("webhook",), ())
    (told,) = Sink.heard
    assert (told["type"], told["kind"], told["subject"]) == ("application/json", "fenced", "n2")
    assert (told["text"], told["facts"]) == (FENCED.sentence, {"rc": "0"})
    Sink.code = 500
    heard, failed = channels.send(Host(), FENCED.replace(subject="n3"), Channels(webhooks=(server,)), seconds=20)
    assert heard == ()
    assert "500" in failed[0]


@pytest.mark.parametrize("code", [300, 301, 302, 303, 307, 308])
def test_a_webhook_that_redirects_has_heard_nothing_and_names_the_address_to_write(server, tmp_path, monkeypatch, code):
    monkeypatch.setattr(channels, "STATE_FILES", (SENT_ALERTS.replace(place=str(tmp_path / "state.json")),))
    Sink.code = code
    Sink.location = "/new"
    heard, failed = channels.send(Host(), FENCED, Channels(webhooks=(server,)), seconds=20)
    assert heard == ()
    assert f"answered {code}" in failed[0]
    assert f"(use {server.rpartition('/')[0]}/new instead)" in failed[0]
    assert len(Sink.heard) == 1, "and nobody else was asked"


def test_something_else_than_a_web_server_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(channels, "STATE_FILES", (SENT_ALERTS.replace(place=str(tmp_path / "state.json")),))
    with socket.create_server(("127.0.0.1", 0)) as ssh:

        def greet():
            with ssh.accept()[0] as client:
                client.sendall(b"SSH-2.0-OpenSSH_9.2p1\r\n")
                client.recv(65536)

        threading.Thread(target=greet, daemon=True).start()
        url = f"http://127.0.0.1:{ssh.getsockname()[1]}/"
        heard, (message,) = channels.send(Host(), FENCED, Channels(webhooks=(url,)), seconds=20)
    assert heard == ()
    assert message == "webhook: not a web server: SSH-2.0-OpenSSH_9.2p1"


def test_nobody_at_the_other_end_costs_no_more_than_the_time(tmp_path, monkeypatch):
    monkeypatch.setattr(channels, "STATE_FILES", (SENT_ALERTS.replace(place=str(tmp_path / "state.json")),))
    heard, failed = channels.send(Host(), FENCED, Channels(webhooks=("http://127.0.0.1:9/x",)), seconds=5)
    assert heard == ()
    assert "webhook" in failed[0]


def test_a_real_program_gets_the_mail_through_its_standard_input(tmp_path, monkeypatch):
    """A program in sendmail's place, started by the real Host, which keeps the message as a mailbox would."""
    program = tmp_path / "sendmail"
    program.write_text(f'#!/bin/sh\necho "$@" >{tmp_path}/words\ncat >{tmp_path}/mail\n')
    program.chmod(0o755)
    monkeypatch.setattr(channels, "STATE_FILES", (SENT_ALERTS.replace(place=str(tmp_path / "state.json")),))
    monkeypatch.setattr("kvmha.host.PATH", (str(tmp_path), "/usr/bin", "/bin"))
    found = channels.send(Host(), FENCED.replace(sentence="one\n.\ntwo"), Channels(mail=("root",)), seconds=20)
    assert found == (("mail root",), ())
    assert (tmp_path / "words").read_text() == "-i -t\n"
    mail = message_from_string((tmp_path / "mail").read_text())
    assert mail.get_payload(decode=True).decode().startswith("one\n.\ntwo\n")


# --------------------------------------------------------------- Pacemaker's


@pytest.mark.parametrize(
    ("values", "kind", "sentence"),
    [
        pytest.param({"kind": "node", "node": "n2", "desc": "lost"}, "node-lost", "node n2 is lost", id="lost"),
        pytest.param({"kind": "node", "node": "n2", "desc": "member"}, "node-back", "again", id="back"),
        pytest.param(
            {"kind": "fencing", "node": "n2", "rc": "0", "desc": "Operation reboot of n2: OK"},
            "fenced", "fencing of n2: Operation reboot of n2: OK", id="fenced",
        ),
        pytest.param(
            {"kind": "fencing", "node": "n2", "rc": "-110", "desc": "timed out"}, "fencing-failed",
            "fencing of n2: failed: timed out", id="not-fenced",
        ),
        pytest.param(
            {"kind": "resource", "rsc": "web1", "node": "n1", "task": "start", "rc": "1", "target_rc": "0",
             "desc": "no memory"}, "operation-failed", "start of web1 failed on n1 with 1: no memory", id="failed",
        ),
        pytest.param({"kind": "resource", "rsc": "web1", "rc": "0", "target_rc": "0"}, None, "", id="success"),
        pytest.param({"kind": "resource", "rsc": "web1", "rc": "7", "target_rc": "7"}, None, "", id="probe"),
        pytest.param(
            {"kind": "resource", "rsc": "web1", "node": "n1", "task": "monitor", "interval": "0", "rc": "0",
             "target_rc": "7", "desc": "ok"}, None, "", id="found-running",
        ),
        pytest.param(
            {"kind": "resource", "rsc": "web1", "node": "n1", "task": "monitor", "interval": "0", "rc": "1",
             "target_rc": "7", "desc": "error"}, "operation-failed", "monitor of web1 failed on n1", id="failed-probe",
        ),
        pytest.param({"kind": "resource", "rsc": "web1", "rc": "193", "target_rc": "0"}, None, "", id="under-way"),
        pytest.param(
            {"kind": "fencing", "node": "n2", "rc": "0", "desc": "Operation on of n2 by n1 for x@n1: OK"}, None, "",
            id="switched-on",
        ),
        pytest.param({"kind": "attribute", "node": "n1"}, None, "", id="attribute"),
        pytest.param({}, None, "", id="nothing"),
    ],
)  # fmt: skip
def test_what_pacemaker_tells_becomes_what_people_are_told(host, values, kind, sentence):
    environ = {f"CRM_alert_{name}": value for name, value in values.items()}
    environ["CRM_alert_recipient"] = "ops@example.org"
    assert pacemaker_alert.run(environ, host) == 0
    mails = [message_from_string(text) for text in host.given if text.startswith("To:")]
    assert len(mails) == (1 if kind else 0)
    for mail in mails:
        assert mail["To"] == "ops@example.org"
        assert f"{kind} " in mail["Subject"]
        assert sentence in mail.get_payload()


def decided(*steps, **settings):
    """Return what is told at each time, by the key and the time of it."""
    kept = {}
    told = []
    for at, key in steps:
        is_told, before, kept = channels.decide_sending(kept, key, now=float(at), channels=Channels(**settings))
        told.append((is_told, before))
    return told


def test_a_repeat_of_days_is_kept_for_days():
    day = 86_400
    steps = [(1000, "a"), (1000 + day // 2, "a"), (1000 + day, "a")]
    assert decided(*steps, repeat_s=float(day)) == [(True, 0), (False, 0), (True, 1)]


def test_what_was_held_back_is_counted_for_as_long_as_it_takes():
    assert decided((1000, "a"), (1001, "a"), (1002, "a"), (99_000, "a")) == [
        (True, 0),
        (False, 0),
        (False, 0),
        (True, 2),
    ]


def test_a_clock_that_was_wrong_silences_nobody():
    assert decided((9_000_000, "a"), (1000, "a")) == [(True, 0), (True, 0)]


def test_a_flood_of_many_things_is_remembered_only_so_far():
    kept = {}
    for number in range(channels.MAX_REMEMBERED * 2):
        _, _, kept = channels.decide_sending(kept, f"k{number}", now=1e6 + number, channels=Channels(most=1))
    assert len(kept["last"]) <= channels.MAX_REMEMBERED


@pytest.mark.parametrize("line", ["mail a@x.org, b@x.org", "mail: a@x.org", "Mail a@x.org", 'webhook "https://x/KEY"'])
def test_a_wrong_line_is_told_before_an_alert_is_lost(host, capsys, line):
    configured(host, line)
    assert main(["alerts"], host) == 0
    assert "alert.conf:1: not valid" in capsys.readouterr().out
    assert pacemaker_alert.run({"CRM_alert_kind": "node", "CRM_alert_node": "a", "CRM_alert_desc": "lost"}, host) == 1
    printed = capsys.readouterr().err
    assert "not sent: /etc/kvmha/alert.conf:1" in printed
    assert "KEY" not in printed


def test_a_domain_with_an_umlaut_is_written_as_mail_servers_know_it(host):
    alert.send(host, FENCED, seconds=30, recipient="ops@müller.de")
    assert "To: ops@xn--mller-kva.de" in host.given[-1]
    assert not alert_conf.is_address("jörg@example.org")
