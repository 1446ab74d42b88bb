"""The exporter answers over HTTP, and says plainly why it cannot."""

from __future__ import annotations

import configparser
import contextlib
import functools
import tempfile
import threading
import urllib.error
import urllib.request

import pytest

from kvmha.errors import UserError
from kvmha.features.metrics import collector_sockets
from kvmha.features.metrics.pages import METRICS, STATUS, answer
from kvmha.features.metrics.server import Exporter, management_address, parse_address
from kvmha.host import Host
from kvmha.tools.corosync import corosync_conf
from tests.fakes import FakeHost


@contextlib.contextmanager
def running(server):
    with server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def makers():
    def fail():
        raise UserError("cannot reach the cluster")

    return {METRICS: lambda: "up 1\n", STATUS: fail}


@pytest.fixture(params=["alone", "with a collector"])
def exporter(request, makers):
    pages = {name: functools.partial(answer, name, lambda name=name: makers[name]()) for name in makers}
    with contextlib.ExitStack() as stack:
        if request.param == "with a collector":
            folder = stack.enter_context(tempfile.TemporaryDirectory())
            for name in pages:
                stack.enter_context(running(collector_sockets.PageSocket(Host(), folder, name, pages)))
            pages = collector_sockets.connect(folder)
        yield stack.enter_context(running(Exporter("127.0.0.1", 0, pages)))


def fetch(exporter, path):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{exporter.server_address[1]}{path}", timeout=20) as got:
            return got.status, got.headers["Content-Type"], got.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.headers["Content-Type"], error.read().decode()


def test_metrics_are_served_and_other_pages_named(exporter):
    assert fetch(exporter, "/metrics?x=1") == (200, "text/plain; version=0.0.4; charset=utf-8", "up 1\n")
    assert fetch(exporter, "/nothing")[::2] == (404, "no such page: /nothing (pages: /, /metrics)\n")


def test_a_page_that_cannot_be_made_says_why(exporter):
    assert fetch(exporter, "/")[::2] == (503, "cannot reach the cluster\n")


def test_a_mistake_of_ours_is_answered_and_logged(exporter, makers, capsys):
    def fail():
        raise KeyError("web1")

    makers[STATUS] = fail
    assert fetch(exporter, "/")[::2] == (500, "internal error (journalctl -u kvmha-collector has the details)\n")
    assert capsys.readouterr().err == "kvmha: metrics: status: KeyError: 'web1'\n"


def test_a_collector_that_is_down_is_named(tmp_path):
    with running(Exporter("127.0.0.1", 0, collector_sockets.connect(str(tmp_path)))) as exporter:
        code, _, text = fetch(exporter, "/metrics")
    assert (code, "systemctl status kvmha-collector" in text) == (503, True)


def test_the_process_at_the_port_has_no_group_and_no_capability(checkout):
    unit = configparser.ConfigParser(strict=False, interpolation=None)
    unit.read(checkout / "packaging/systemd/kvmha-exporter.service")
    service = unit["Service"]
    assert (service["DynamicUser"], service["CapabilityBoundingSet"]) == ("yes", "")
    assert not any(name in service for name in ("Group", "SupplementaryGroups", "AmbientCapabilities"))
    assert "--collector" in service["ExecStart"]


def test_a_port_in_use_is_named_with_what_to_do(exporter):
    port = exporter.server_address[1]
    with pytest.raises(UserError) as refused:
        Exporter("127.0.0.1", port, {})
    assert str(refused.value) == (
        f"127.0.0.1:{port}: port already in use (stop the other exporter, or choose another port: --serve "
        f"127.0.0.1:{port + 1})"
    )


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("", ("", 9664)), ("10.0.0.1", ("10.0.0.1", 9664)), ("10.0.0.1:9665", ("10.0.0.1", 9665)),
        (":9665", ("", 9665)),
        ("fd00::1", ("fd00::1", 9664)), ("[fd00::1]", ("fd00::1", 9664)), ("[fd00::1]:9665", ("fd00::1", 9665)),
    ],
)  # fmt: skip
def test_addresses_are_read_as_people_write_them(text, place):
    assert parse_address(text) == place


@pytest.mark.parametrize("port", ["0", "65536", "x", ""])
def test_a_port_that_is_none_is_refused(port):
    with pytest.raises(UserError, match=r"--serve: invalid port: .* \(expected 1 to 65535"):
        parse_address(f"10.0.0.1:{port}")


def test_the_address_is_that_of_the_cluster_s_first_link():
    host = FakeHost()
    with pytest.raises(UserError, match="--serve ADDRESS"):
        management_address(host)
    host.files[corosync_conf.PATH] = (
        b"nodelist {\n  node {\n    name: n1\n    ring0_addr: 10.0.0.1\n    ring1_addr: 10.1.0.1\n  }\n}\n"
    )
    assert management_address(host) == "10.0.0.1"
