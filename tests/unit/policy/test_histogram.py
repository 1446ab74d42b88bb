"""Durations are counted as Prometheus wants them."""

from __future__ import annotations

from kvmha.policy.values.histogram import make_histogram


def test_a_duration_counts_for_each_bound_that_it_does_not_exceed():
    histogram = make_histogram((1.0, 2.0, 5.0), [0.5, 2.0, 7.0])
    assert histogram.counts == (1, 2, 2)
    assert (histogram.count, histogram.sum) == (3, 9.5)
