"""What kvmha writes reaches journald, and by the configuration in docs/monitoring.md a file and Elasticsearch.

journald, rsyslog and the server that receives run in namespaces of their own, without a network.
"""

from __future__ import annotations

import json
import os
import shutil
import time

import pytest

from kvmha.tools.systemd import cluster_log
from tests.contract.namespaces import CHECKOUT, PYTHON, Machine

JOURNALD = "/lib/systemd/systemd-journald"
ELASTICSEARCH = "omelasticsearch.so"

SETUP = """\
mount -t tmpfs none /var/log
mount -t tmpfs none /var/spool
mkdir -p /run/systemd/journal /var/log/journal /var/spool/rsyslog
"""

WRITE = """
from kvmha import system_log
from kvmha.ocf.report import Report
Report(agent="VirtualDomain", instance="web1", action="start", seconds=1.2).log('started "web1"', warning=True)
system_log.write("kvmha", "one\\ntwo", fields={"EVENT": "decision", "DECISION": "20261221T114433.001-ab12"})
"""

OTHERS = ("MESSAGE=libvirt\nSYSLOG_IDENTIFIER=libvirtd\n", "MESSAGE=something else\nSYSLOG_IDENTIFIER=somebody\n")

SERVER = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(b"{}")
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        with open(sys.argv[1], "ab") as received:
            received.write(self.path.encode() + b"\\n" + body)
        self.answer(b'{"errors": false, "items": [{"index": {"status": 201}}]}')
    def answer(self, body):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
http.server.HTTPServer(("127.0.0.1", 9200), Handler).serve_forever()
"""

MAIN = """\
global(workDirectory="/var/spool/rsyslog")
include(file="{0}/kvmha.conf")
*.* action(type="omfile" file="/var/log/syslog")
"""

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root, for namespaces"),
    pytest.mark.skipif(not os.path.exists(JOURNALD), reason="systemd-journald is not installed"),
    pytest.mark.system,
]


def wait_for(read, enough):
    """Return what a function reads as soon as it is enough; fail after half a minute."""
    until = time.monotonic() + 30
    while not enough(found := read()):
        assert time.monotonic() < until, found
        time.sleep(0.1)
    return found


@pytest.fixture
def machine():
    """A machine with a journal."""
    made = Machine(SETUP)
    started = [made.start(JOURNALD)]
    made.spawn = lambda *argv: started.append(made.start(*argv))
    wait_for(lambda: made.run("ls", "/run/systemd/journal"), lambda names: "socket" in names)
    made.write = lambda: (
        made.run("env", f"PYTHONPATH={CHECKOUT}", PYTHON, "-B", "-c", WRITE),
        *(made.run("logger", "--journald", given=entry) for entry in OTHERS),
    )
    yield made
    for process in reversed(started):
        process.terminate()
        process.communicate(timeout=30)
    made.close()


def test_kvmha_log_finds_what_is_about_the_cluster_in_a_real_journal(machine):
    machine.write()

    def read():
        out = machine.run(*cluster_log.all_argv(time.time() - 600))
        return [line for line in map(cluster_log.parse_line, out.splitlines()) if line is not None]

    lines = wait_for(read, lambda found: len(found) >= 3)
    assert [(line.by, line.text, line.priority) for line in lines] == [
        ("VirtualDomain(web1)", 'started "web1"', 4), ("kvmha", "one\ntwo", 6),
        ("libvirtd", "libvirt", None),
    ]  # fmt: skip
    assert (lines[0].fields["GUEST"], lines[0].fields["DURATION_MS"]) == ("web1", "1200")


@pytest.mark.skipif(shutil.which("rsyslogd") is None, reason="rsyslog is not installed; ./dev test installs it")
def test_the_configuration_in_the_docs_ships_lines_to_a_file_and_to_elasticsearch(machine, tmp_path):
    page = (CHECKOUT / "docs/monitoring.md").read_text()
    (tmp_path / "kvmha.conf").write_text(page.partition("```rsyslog\n")[2].partition("```")[0])
    (tmp_path / "main.conf").write_text(MAIN.format(tmp_path))
    received = tmp_path / "received"
    received.touch()
    machine.spawn("rsyslogd", "-n", "-i", "/run/rsyslogd.pid", "-f", str(tmp_path / "main.conf"))
    machine.write()
    shipped = wait_for(
        lambda: machine.run("cat", "/var/log/kvmha.json", check=False), lambda text: text.count("\n") == 2
    )
    started, decided = map(json.loads, shipped.splitlines())
    assert {name: started[name] for name in ("program", "level", "message", "event", "guest", "duration_ms")} == {
        "program": "VirtualDomain(web1)", "level": "warning", "message": 'started "web1"', "event": "start",
        "guest": "web1", "duration_ms": 1200,
    }  # fmt: skip
    assert (decided["message"], decided["decision"]) == ("one\ntwo", "20261221T114433.001-ab12")
    assert "guest" not in decided
    # The server comes later than the lines, which wait for it.
    machine.spawn(PYTHON, "-c", SERVER, str(received))
    bulks = wait_for(received.read_text, lambda text: text.count('{"index":') == 2)
    rows = [line for line in bulks.splitlines() if line]
    assert {line for line in rows if line.startswith("/")} == {"/_bulk"}
    assert [json.loads(line) for line in rows if line.startswith('{"index":')] == [{"index": {"_index": "kvmha"}}] * 2
    assert [json.loads(line) for line in rows if line.startswith('{"@timestamp"')] == [started, decided]
    assert machine.run("ls", "/var/log").split() == ["journal", "kvmha.json"], "no line is written twice"
