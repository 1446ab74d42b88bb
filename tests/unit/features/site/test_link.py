"""What the sites make of each other's answers, and of silence. ssh's words are those of OpenSSH 9.2."""

from __future__ import annotations

import json
import shlex

import pytest

from kvmha.errors import UserError
from kvmha.features.site import answer, arrival, watch
from kvmha.features.site.link import COMMAND, Link, refuse_alive
from kvmha.policy.sites import site_messages as messages
from kvmha.policy.sites.site import SiteSettings
from kvmha.policy.sites.site_messages import Reply, Request, format_message, parse_message
from kvmha.policy.sites.site_switch import Taken, Watch
from kvmha.remedy import advise, remedies_of
from kvmha.store.files import SITE_WATCH, SITE_YAML
from kvmha.tools import ssh
from tests.fakes import FakeHost

OFF = (255, "", "ssh: connect to host a1 port 22: Connection timed out\r\n")
JUMP_OFF = (255, "", "Connection timed out during banner exchange\r\nConnection to UNKNOWN port 65535 timed out\r\n")
WEB1 = Taken(guest="web1", uuid="5e0f6a1c-0000-4000-8000-000000000001", turn=7)


def script(host, name, result, question=messages.CLOCK, sender="lyon", receiver="demo", **fields):
    request = format_message(Request(question=question, sender=sender, receiver=receiver, **fields))
    host.commands[ssh.argv(name, *COMMAND, request)] = format_message(result) if isinstance(result, Reply) else result


def judge(*results):
    host = FakeHost()
    lines = []
    for number, result in enumerate(results, 1):
        script(host, f"a{number}", result)
    refuse_alive(Link(host, "lyon", "demo", [f"a{n + 1}" for n in range(len(results))], print), lines.append, "remedy")
    return lines


def test_a_site_whose_hosts_are_all_silent_may_be_lost_and_they_are_named():
    assert [line.split(":")[0] for line in judge(OFF, JUMP_OFF)] == ["demo", "  a1", "  a2"]


@pytest.mark.parametrize(
    "result",
    [
        Reply(site="demo"),
        Reply(error="cibadmin exited with 102"),
        (127, "", "bash: line 1: kvmha: command not found\n"),
        (255, "", "root@a2: Permission denied (publickey,password).\r\n"),
        (255, "", "ssh: connect to host a2 port 22: Connection refused\r\n"),
        (255, "", "Host key verification failed.\r\n"),
        (255, "", "channel 0: open failed: connect failed: Connection refused\r\nstdio forwarding failed\r\n"),
    ],
)
def test_one_host_that_answers_in_any_way_shows_that_its_site_is_not_lost(result):
    with pytest.raises(UserError, match="demo: not lost"):
        judge(OFF, result)


def test_an_unknown_name_and_no_name_prove_nothing():
    with pytest.raises(UserError, match="a host name cannot be resolved"):
        judge(OFF, (255, "", "ssh: Could not resolve hostname a2: Temporary failure in name resolution\r\n"))
    with pytest.raises(UserError, match="none of its hosts is known"):
        judge()


def test_any_host_of_the_right_site_will_do_and_its_clock_is_never_underrated():
    host = FakeHost()
    host.wall_clock = host.now
    script(host, "a1", Reply(site="other", now=1.0))
    script(host, "a2", lambda: (host.sleep(4.0), format_message(Reply(site="demo", now=1031.0)))[1])
    assert Link(host, "lyon", "demo", ["a1", "a2"], print).open(messages.CLOCK)[1] == (27.0, 31.0)
    with pytest.raises(UserError, match="a1: this host belongs to other"):
        Link(host, "lyon", "demo", ["a1"], print).open(messages.CLOCK)


@pytest.mark.parametrize(
    "text",
    ["", "[]", "{}", '{"format": 2}', '{"format": 1, "now": NaN}', '{"format": 1, "at": "x"}', "[" * 100_000,
     '{"format": 1, "taken": [{"guest": "../web1", "uuid": "1"}]}'],
    ids=range(8),
)  # fmt: skip
def test_what_is_no_message_is_refused(text):
    with pytest.raises(ValueError, match=r"not a|expected"):
        parse_message(Reply, text)


def test_a_text_of_the_other_site_is_one_short_line():
    line = parse_message(Reply, json.dumps({"format": 1, "line": "a\x1b[2J\nb" * 1000})).line
    assert line.isprintable()
    assert len(line) < 1000


def test_a_forced_command_takes_only_its_own_request():
    assert answer.parse_forced(shlex.join((*COMMAND, '{"a": "b c"}'))) == '{"a": "b c"}'
    for command in ("", "kvmha status", "kvmha site answer", "kvmha site answer '"):
        with pytest.raises(UserError, match="no request"):
            answer.parse_forced(command)


@pytest.mark.parametrize("question", [messages.LEAVE, messages.RESUME, messages.TELL, messages.GUESTS])
def test_a_standby_does_nothing_that_it_is_asked(question):
    host = FakeHost()
    host.write(SITE_YAML.path, "")
    request = Request(question=question, sender="demo", receiver="lyon", taken=(WEB1,))
    assert "only reports which guests it has taken" in answer.answer(host, format_message(request), print).error
    assert not host.ran


def test_at_a_boot_news_go_to_the_other_nodes_and_silence_changes_nothing():
    host = FakeHost()
    other = FakeHost()
    for each in (host, other):
        each.write(SITE_WATCH.path, SITE_WATCH.render(Watch(home="demo", standby="lyon", hosts=("b1",), nodes=("n2",))))
    told = format_message(Request(question=messages.TELL, sender="lyon", receiver="demo", taken=(WEB1,)))
    script(host, "n2", lambda: format_message(answer.answer(other, told, print)), messages.TELL, taken=(WEB1,))
    for result, expected in ((Reply(site="lyon", taken=(WEB1,)), (WEB1,)), (OFF, (WEB1,)), (Reply(site="lyon"), ())):
        script(host, "b1", result, messages.TAKEN_GUESTS, "demo", "lyon")
        watch.watch_at_boot(host, print, is_dry_run=False)
        assert watch.read_watch(host).taken == expected
    assert watch.read_watch(other).taken == (WEB1,)


def test_a_command_that_the_home_names_as_a_probe_is_never_run():
    settings = SiteSettings(of="demo", password_file="", services={"db1": "/usr/local/bin/ask"})
    assert arrival.choose_probe(settings, "web1", "/sbin/reboot") == ""
    assert arrival.choose_probe(settings, "web1", "tcp://192.0.2.7:22") == "tcp://192.0.2.7:22"
    assert arrival.choose_probe(settings, "db1", "tcp://192.0.2.7:22") == "/usr/local/bin/ask"


@pytest.mark.parametrize("answers_after", [3.0, 30.0])
def test_a_hook_that_fails_is_reported_and_the_service_is_still_waited_for(monkeypatch, answers_after):
    host = FakeHost()
    settings = SiteSettings(of="demo", password_file="", hook="/hook")
    monkeypatch.setattr(arrival, "log", lambda *_: None)
    host.commands.update({("/hook",): (1, "", "update refused"), ("/ask",): (1, "", "not yet")})
    host.after(answers_after, lambda: host.commands.update({("/ask",): ""}))
    result = arrival.wait_for_arrival(
        host, "lyon", settings, "web1", lambda _guest: "b1", reason=arrival.LOST, probe="/ask", wait_s=10, say=print
    )
    assert result.hook_error.endswith("update refused")
    assert (result.service, result.error[-7:]) == (("/ask", "") if answers_after < 10 else ("", "not yet"))
    assert host.environments["/hook",] == {
        "KVMHA_GUEST": "web1", "KVMHA_SITE": "lyon", "KVMHA_FROM": "demo", "KVMHA_NODE": "b1", "KVMHA_REASON": "lost",
    }  # fmt: skip


def test_a_refusal_arrives_with_its_remedies_and_each_has_its_place(monkeypatch):
    def refuse(*_arguments):
        raise UserError("web1: runs", advise("kvmha guest stop web1"), advise("kvmha site pull", place="at lyon"))

    monkeypatch.setattr(answer, "_answer", refuse)
    host = FakeHost()
    request = format_message(Request(question=messages.CLOCK, sender="lyon", receiver="demo"))
    script(host, "a1", answer.answer(host, request, print))
    (contact,) = Link(host, "lyon", "demo", ["a1"], print).contact_all(messages.CLOCK)
    assert [(each.command, each.node, each.place) for each in remedies_of(contact.problem)] == [
        ("kvmha guest stop web1", "a1", ""),
        ("kvmha site pull", "", "at lyon"),
    ]
