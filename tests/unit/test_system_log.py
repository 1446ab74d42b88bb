"""What kvmha writes to the journal: a real socket receives it."""

from __future__ import annotations

import concurrent.futures
import contextlib
import importlib.machinery
import importlib.util
import os
import socket

import pytest

from kvmha.host import Host, system_log
from kvmha.ocf import codes
from kvmha.ocf.agent import Agent, run_action
from kvmha.ocf.env import OcfEnv
from kvmha.ocf.report import Report
from kvmha.ocf.spec import Action


def parse_entry(entry: bytes) -> dict[str, list[str]]:
    """Read an entry as journald does: a name, the length of its value in eight bytes, and the value."""
    fields: dict[str, list[str]] = {}
    while entry:
        name, _, rest = entry.partition(b"\n")
        size = int.from_bytes(rest[:8], "little")
        fields.setdefault(name.decode(), []).append(rest[8 : 8 + size].decode())
        assert rest[8 + size : 9 + size] == b"\n"
        entry = rest[9 + size :]
    return fields


@pytest.fixture
def journal(tmp_path, monkeypatch):
    """Return a function that receives the next entry."""
    path = str(tmp_path / "socket")
    monkeypatch.setattr(system_log, "JOURNAL_SOCKET", path)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(path)
        receiver.settimeout(10)
        yield lambda: parse_entry(receiver.recv(300_000))


def test_a_line_has_its_fields_and_no_text_makes_another_one(journal):
    system_log.write("kvmha", "one\nPRIORITY=0", fields={"EVENT": "alert", "GUEST": ("web1", "dom1"), "TARGET": ""})
    entry = journal()
    assert (entry["MESSAGE"], entry["PRIORITY"], entry["SYSLOG_IDENTIFIER"]) == (["one\nPRIORITY=0"], ["6"], ["kvmha"])
    assert (entry["KVMHA_EVENT"], entry["KVMHA_GUEST"]) == (["alert"], ["web1", "dom1"])
    assert entry["KVMHA_NODE"] == [system_log.node_name()]
    assert "KVMHA_TARGET" not in entry


def test_a_long_text_is_cut_and_arrives(journal):
    system_log.write("kvmha", "x" * 1_000_000)
    assert len(journal()["MESSAGE"][0]) == system_log.MAX_VALUE_BYTES


def test_bytes_that_are_no_text_are_written_all_the_same(journal):
    system_log.write("kvmha", "a\udcffb")
    assert journal()["MESSAGE"] == ["a?b"]


def test_an_agents_line_says_which_action_of_which_resource_and_for_how_long(journal):
    report = Report(agent="VirtualDomain", instance="web1:0", action="migrate_to", target="n2", seconds=1.2345)
    report.log("migrating", warning=True)
    entry = journal()
    assert entry["SYSLOG_IDENTIFIER"] == ["VirtualDomain(web1:0)"]
    assert entry["PRIORITY"] == ["4"]
    assert {name: value for name, (value,) in entry.items() if name.startswith("KVMHA_")} == {
        "KVMHA_NODE": system_log.node_name(), "KVMHA_EVENT": "migrate_to", "KVMHA_AGENT": "VirtualDomain",
        "KVMHA_RESOURCE": "web1", "KVMHA_GUEST": "web1", "KVMHA_TARGET": "n2", "KVMHA_DURATION_MS": "1234",
    }  # fmt: skip


def test_the_report_of_an_action_knows_it(journal):
    class Sample(Agent):
        name = "FloatingIP"
        shortdesc = ""
        longdesc = ""
        params = ()
        actions = (Action(name="start", timeout=20),)

        def start(self) -> int:
            self.report.log("added")
            return codes.SUCCESS

    assert run_action(Sample, OcfEnv(action="start", instance="vip"), Host()) == codes.SUCCESS
    entry = journal()
    assert (entry["KVMHA_EVENT"], entry["KVMHA_RESOURCE"]) == (["start"], ["vip"])
    assert 0 <= int(entry["KVMHA_DURATION_MS"][0]) < 10_000
    assert "KVMHA_GUEST" not in entry


def test_every_field_that_is_written_has_its_line_in_the_table(journal):
    Report(agent="VirtualDomain", instance="web1", action="start", target="n2", seconds=1.0).log("x")
    written = {name.removeprefix("KVMHA_") for name in journal() if name.startswith("KVMHA_")}
    assert written <= set(system_log.FIELDS)


@pytest.fixture
def syslog_path(tmp_path, monkeypatch):
    """Return the path for syslog's socket on a machine without a journal."""
    monkeypatch.setattr(system_log, "JOURNAL_SOCKET", str(tmp_path / "none"))
    monkeypatch.setattr(system_log, "SYSLOG_SOCKET", str(tmp_path / "log"))
    return system_log.SYSLOG_SOCKET


def fill_queue(path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while True:
                sender.sendto(b"A\nAAAAAAAA", path)


def test_without_a_journal_syslog_has_the_line_unless_it_hangs(syslog_path, monkeypatch):
    monkeypatch.setattr(system_log, "TIMEOUT_S", 0.1)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon, concurrent.futures.ThreadPoolExecutor() as pool:
        daemon.bind(syslog_path)
        daemon.settimeout(10)
        system_log.write("kvmha", "text", priority=system_log.WARNING)
        assert daemon.recv(1000) == b"<28>kvmha[%d]: text" % os.getpid()
        fill_queue(syslog_path)
        with daemon:
            assert pool.submit(system_log.write, "kvmha", "text").exception(timeout=10) is None


def test_a_syslog_that_listens_for_streams_has_the_line(syslog_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as daemon:
        daemon.bind(syslog_path)
        daemon.listen()
        daemon.settimeout(10)
        system_log.write("kvmha", "text")
        with daemon.accept()[0] as line:
            assert line.recv(1000) == b"<30>kvmha[%d]: text\0" % os.getpid()


def test_a_journal_that_hangs_is_given_up_and_syslog_which_has_the_same_reader_is_not_tried(
    journal, monkeypatch, mocker
):
    monkeypatch.setattr(system_log, "TIMEOUT_S", 0.1)
    logged = mocker.patch.object(system_log, "_send_to_syslog")
    fill_queue(system_log.JOURNAL_SOCKET)
    system_log.write("kvmha", "text")
    assert not logged.called


def test_the_page_has_the_fields_as_they_are(checkout):
    """Where this fails, `packaging/pages docs` writes them anew."""
    loader = importlib.machinery.SourceFileLoader("pages", str(checkout / "packaging/pages"))
    spec = importlib.util.spec_from_loader("pages", loader)
    assert spec is not None
    pages = importlib.util.module_from_spec(spec)
    loader.exec_module(pages)
    page = (checkout / "docs/monitoring.md").read_text()
    assert page == pages.with_log_fields(page)
    assert "| `KVMHA_NODE` | the node that wrote the line |" in page
