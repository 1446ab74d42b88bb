"""A traced host does what the host does, with real programs and the real binding of libvirt."""

from __future__ import annotations

import pytest

from kvmha.cli.main import make_parser
from kvmha.host import CommandFailed, CommandMissing, CommandTimeout, Host
from kvmha.tools import ssh
from kvmha.tools.libvirt import traced_binding
from kvmha.trace import Trace
from kvmha.trace.traced_host import TracedHost

FOREIGN = "debug: 03:00:00.000 n2 0.010s crm_mon -> exit 0\n"


@pytest.fixture
def lines():
    return []


@pytest.fixture
def host(lines):
    return TracedHost(Host(), Trace(Host(), "n1", lambda line: lines.append(line.decode())))


def list_calls(lines):
    return [line.split(maxsplit=4)[4].strip() for line in lines]


def test_each_ending_of_a_program_has_its_line_and_neither_input_nor_output(host, lines):
    assert host.run("cat", given="MARK", env={"ONE": "MARK"}, timeout=60).out == "MARK"
    with pytest.raises(CommandFailed, match="MARK"):
        host.run("sh", given="echo MARK >&2; exit 3", timeout=60)
    with pytest.raises(CommandMissing):
        host.run("no-such-program", timeout=60)
    with pytest.raises(CommandTimeout):
        host.run("sleep", "60", timeout=0.01)
    assert host.wait(host.start("false", log="/dev/null"), timeout=60) == 1
    pid = host.start("sleep", "60", log="/dev/null")
    host.trace.close()
    host.end(pid)
    assert list_calls(lines) == [
        "cat -> exit 0",
        "sh -> exit 3",
        "no-such-program -> not installed",
        "sleep 60 -> timed out",
        "false -> started",
        "false -> exit 1",
        "sleep 60 -> started",
        "sleep 60 -> not waited for",
    ]


def test_only_a_kvmha_of_this_cluster_is_asked_for_its_trace_and_by_no_option(host):
    asked = ssh.argv("n2", "env", "KVMHA_CALLER_TRACES=1", "kvmha", "cluster", "facts")
    assert host.with_trace((*ssh.argv("n2", "kvmha", "cluster", "facts"), "--host")) == (*asked, "--host")
    for argv in (
        ssh.argv("b1", "kvmha", "site", "answer", "{}"),
        ssh.argv("n2", "apt-get", "install", "kvmha"),
        ssh.with_terminal(ssh.argv("n2", "kvmha", "guest", "console")),
    ):
        assert host.with_trace(argv) == argv


def test_the_lines_of_another_node_are_taken_out_of_its_output(host, lines):
    output = [FOREIGN, "\n", f"one {FOREIGN}", "line\n", "rest"]
    assert list(host.trace.take_from_stream(output)) == ["\n", "one line\n", "rest"]
    assert lines == [FOREIGN, FOREIGN]


def test_a_trace_for_a_caller_ends_at_its_limit(lines):
    Trace(Host(), "n1", lines.append, limit=len(FOREIGN)).take_lines(FOREIGN * 5)
    assert len(lines) == 2
    assert b"too many calls" in lines[1]


def test_calls_of_libvirt_show_names_and_numbers_and_no_definition(host, lines):
    real = pytest.importorskip("libvirt")
    assert traced_binding.with_trace(Host(), real) is real
    libvirt = traced_binding.with_trace(host, real)
    connection = libvirt.open("test:///default")
    domain = connection.lookupByName("test")
    assert domain.XMLDesc(libvirt.VIR_DOMAIN_XML_SECURE).startswith("<domain")
    assert connection.listAllDomains()[0].isActive() == 1
    assert connection.domainListGetStats([domain], 1)[0][0].name() == "test"
    with pytest.raises(libvirt.libvirtError, match="MARK"):
        connection.createXML("<domain><graphics passwd='MARK'</domain>", 0)
    with pytest.raises(libvirt.libvirtError):
        traced_binding.qemu_binding(domain).qemuAgentCommand(domain, '{"execute":"guest-ping","id":"MARK"}', 1, 0)
    assert list_calls(lines) == [
        "libvirt: open(test:///default) -> ok",
        "libvirt: virConnect.lookupByName(test) -> ok",
        "libvirt: test.XMLDesc(1) -> ok",
        "libvirt: virConnect.listAllDomains() -> ok",
        "libvirt: virDomain.isActive() -> 1",
        "libvirt: virConnect.domainListGetStats(..., 1) -> ok",
        "libvirt: virDomain.name() -> test",
        "libvirt: virConnect.createXML(..., 0) -> VIR_ERR_XML_DETAIL",
        "libvirt: qemuAgentCommand(test, guest-ping, 1, 0) -> VIR_ERR_NO_SUPPORT",
    ]


@pytest.mark.parametrize("position", range(5))
def test_the_option_may_stand_anywhere(position):
    words = ["guest", "stop", "web1", "--d"]
    parser = make_parser(["--debug", *words])
    plain = vars(parser.parse_args(words))
    words.insert(position, "--debug")
    assert vars(parser.parse_args(words)) == {**plain, "debug": True}
