"""Values become the text that Prometheus reads."""

from __future__ import annotations

import pytest
from prometheus_client import generate_latest

from kvmha.features.metrics import samples as samples_module
from kvmha.features.metrics.samples import Samples, TextRenderer
from kvmha.policy.values.histogram import make_histogram


def test_gauges_counters_and_histograms_are_written():
    samples = Samples()
    samples.add("kvmha_migrations_total", 3, "web1", "moved")
    samples.add("kvmha_guest_running", True, 'web"1')
    samples.add("kvmha_outage_seconds", make_histogram((5.0, 10.0), [4, 8, 90]), "web1")
    lines = [line for line in TextRenderer().render(samples).splitlines() if not line.startswith("# HELP")]
    assert lines == [
        "# TYPE kvmha_guest_running gauge",
        'kvmha_guest_running{guest="web\\"1"} 1.0',
        "# TYPE kvmha_migrations_total counter",
        'kvmha_migrations_total{guest="web1",result="moved"} 3.0',
        "# TYPE kvmha_outage_seconds histogram",
        'kvmha_outage_seconds_bucket{guest="web1",le="5"} 1.0',
        'kvmha_outage_seconds_bucket{guest="web1",le="10"} 2.0',
        'kvmha_outage_seconds_bucket{guest="web1",le="+Inf"} 3.0',
        'kvmha_outage_seconds_count{guest="web1"} 3.0',
        'kvmha_outage_seconds_sum{guest="web1"} 102.0',
    ]


def test_what_comes_twice_is_written_once_and_what_is_not_known_not_at_all():
    samples = Samples()
    for value in (1, 0, None):
        samples.add("kvmha_guest_running", value, "web1")
    samples.add("kvmha_guest_running", None, "web2")
    assert samples.values == {"kvmha_guest_running": {("web1",): 0}}


def test_labels_have_to_be_those_of_the_table():
    with pytest.raises(TypeError, match="kvmha_guest_running_on: needs the labels guest, node"):
        Samples().add("kvmha_guest_running_on", 1, "web1")


def test_a_metric_is_written_again_only_after_a_change(monkeypatch):
    written = []

    def generate(registry):
        written.extend(family.name for family in registry.collect())
        return generate_latest(registry)

    monkeypatch.setattr(samples_module, "generate_latest", generate)
    renderer = TextRenderer()
    for moved in (0, 1, 1):
        samples = Samples()
        samples.add("kvmha_migrations_total", moved, "web1", "moved")
        samples.add("kvmha_guest_running", 1, "web1")
        values = [line.split()[-1] for line in renderer.render(samples).splitlines() if not line.startswith("#")]
        assert values == ["1.0", f"{moved}.0"]
    assert written == ["kvmha_guest_running", "kvmha_migrations", "kvmha_migrations"]
    assert renderer.render(Samples()) == ""
