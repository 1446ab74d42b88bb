"""kvmha metrics says at once what it lacks, and serves where it is told to."""

from __future__ import annotations

import sys

import pytest

from kvmha.cli.main import main
from kvmha.features.metrics import server
from tests.fakes import FakeHost


def test_a_missing_library_is_named_before_anybody_is_served(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "prometheus_client", None)
    monkeypatch.delitem(sys.modules, "kvmha.features.metrics.samples", raising=False)
    monkeypatch.delitem(sys.modules, "kvmha.features.metrics.collector_runner", raising=False)
    assert main(["metrics", "--serve", "127.0.0.1"], FakeHost()) == 2
    assert capsys.readouterr().err == (
        "kvmha: prometheus_client: Python module not installed (apt install python3-prometheus-client, or pip install "
        "prometheus-client)\n"
    )


@pytest.mark.parametrize(("place", "bound"), [("", "10.0.0.1:9664"), (":9665", "10.0.0.1:9665"), ("::", "[::]:9664")])
def test_the_address_is_the_cluster_s_unless_another_one_is_given(place, bound, monkeypatch, capsys):
    monkeypatch.setattr(server, "management_address", lambda _host: "10.0.0.1")
    monkeypatch.setattr(server.Exporter, "__init__", lambda *_arguments, **_pages: None)
    monkeypatch.setattr(server.Exporter, "server_close", lambda _exporter: None)
    monkeypatch.setattr(server.Exporter, "serve_forever", lambda _exporter: None)
    assert main(["metrics", "--serve", place], FakeHost()) == 0
    assert capsys.readouterr().out == f"serving http://{bound}/metrics\n"
