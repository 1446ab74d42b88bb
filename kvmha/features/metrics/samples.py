"""Values of the metrics in the table, and the text in which Prometheus reads them."""

from __future__ import annotations

from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any, Union

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from kvmha.features.metrics.table import BY_NAME, COUNTER, HISTOGRAM
from kvmha.policy.values.histogram import Histogram

Values = dict[tuple[str, ...], Union[float, Histogram]]

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class Samples:
    """Values by metric and labels.

    Invariant: one value for each set of labels. Prometheus refuses a whole answer for one that comes twice, and crm_mon
    lists a clone's stopped instances one by one under the same name.
    """

    def __init__(self) -> None:
        self.values: dict[str, Values] = {}

    def add(self, name: str, value: float | Histogram | None, *labels: str) -> None:
        """Add a value with the labels of its metric in the table's order; None is not known and left out."""
        if len(labels) != len(BY_NAME[name].labels):
            raise TypeError(f"{name}: needs the labels {', '.join(BY_NAME[name].labels)}")
        if value is not None:
            self.values.setdefault(name, {})[labels] = value

    def extend(self, other: Samples) -> None:
        """Add all values of another one."""
        for name, values in other.values.items():
            self.values.setdefault(name, {}).update(values)


class TextRenderer:
    """Writes samples as text. Most metrics are as they were at the last scrape, and their text is kept."""

    def __init__(self) -> None:
        self._last: dict[str, tuple[Values, str]] = {}

    def render(self, samples: Samples) -> str:
        """Return the text for Prometheus, with the metrics in the table's order."""
        last = self._last
        self._last = {}
        for name in BY_NAME:
            values = samples.values.get(name)
            if values:
                kept = last.get(name)
                self._last[name] = kept if kept is not None and kept[0] == values else (values, _format(name, values))
        return "".join(text for _, text in self._last.values())


def _format(name: str, values: Values) -> str:
    # Of a registry, the library needs only this method.
    registry: Any = SimpleNamespace(collect=lambda: [_family(name, values.items())])
    text: bytes = generate_latest(registry)
    return text.decode()


def _family(name: str, values: Iterable[tuple[tuple[str, ...], float | Histogram]]) -> Any:
    metric = BY_NAME[name]
    if metric.kind == HISTOGRAM:
        histograms = HistogramMetricFamily(name, metric.text, labels=metric.labels)
        for labels, value in values:
            if isinstance(value, Histogram):
                buckets = [(f"{bound:g}", float(count)) for bound, count in zip(value.bounds, value.counts)]
                histograms.add_metric(labels, [*buckets, ("+Inf", float(value.count))], value.sum)
        return histograms
    family = (CounterMetricFamily if metric.kind == COUNTER else GaugeMetricFamily)(
        name, metric.text, labels=metric.labels
    )
    for labels, value in values:
        if not isinstance(value, Histogram):
            family.add_metric(labels, float(value))
    return family
