"""Run the collectors of all metrics, once at a time for all clients.

Invariant: a collector that fails, or is late, takes nothing from the others. A late one goes on by itself, and is not
started a second time before it has ended.
"""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Callable, Mapping

import kvmha
from kvmha.errors import UserError
from kvmha.features.metrics import cluster_collectors, site_collector, ups_collector
from kvmha.features.metrics.cluster_collectors import PacemakerCollector
from kvmha.features.metrics.guest_collectors import HistoryCollector, LibvirtCollector
from kvmha.features.metrics.protection_collector import ProtectionCollector
from kvmha.features.metrics.samples import Samples
from kvmha.features.metrics.shared_answer import SharedAnswer
from kvmha.host import CommandError, Host
from kvmha.nodes import own_name
from kvmha.store.files import SITE_YAML
from kvmha.tools.libvirt import LibvirtError, import_binding

Collector = Callable[[Host, Samples], None]

COLLECTOR_LIMIT_S = 3.0
"""Seconds that a collector has. Prometheus waits 10 s for an answer by default."""


def make_collectors(host: Host, libvirt: str = "auto") -> dict[str, Collector]:
    """Return all collectors by the names that they have in the table; ``libvirt`` is the value of --libvirt."""
    history = HistoryCollector()
    of_libvirt = LibvirtCollector()
    # Two collectors need it, and starting crm_mon costs more than most of them do.
    pacemaker = SharedAnswer(host, cluster_collectors.StatusQuery(host).query)
    by_choice: dict[str, Collector] = {
        "auto": of_libvirt.collect_unless_served,
        "yes": of_libvirt.collect,
        "no": lambda _host, _samples: None,
    }
    # On a busy node this takes longer than a collector has. The collector reports a failure.
    with contextlib.suppress(LibvirtError):
        import_binding()
    if SITE_YAML.exists(host):
        # A single machine that stands by has no cluster, whose silence would be a fault.
        return {"libvirt": by_choice[libvirt], "protection": site_collector.collect_machine}
    return {
        "pacemaker": PacemakerCollector(pacemaker).collect,
        "corosync": cluster_collectors.collect_corosync,
        "sbd": cluster_collectors.collect_sbd,
        "drbd": cluster_collectors.collect_drbd,
        "ups": ups_collector.collect,
        "libvirt": by_choice[libvirt],
        "protection": ProtectionCollector(pacemaker, history.outages).collect,
        "history": history.collect,
    }


class CollectorRunner:
    """Gathers the metrics of this node."""

    def __init__(self, host: Host, collectors: Mapping[str, Collector], *, limit_s: float = COLLECTOR_LIMIT_S) -> None:
        self._host = host
        self._collectors = collectors
        self._limit_s = limit_s
        self._busy: set[str] = set()
        self._errors: dict[str, str] = {}

    def gather(self) -> Samples:
        """Return the metrics as they are now. Never raises: what is missing has its scrape_success at 0."""
        samples = Samples()
        samples.add("kvmha_exporter_info", 1, own_name(self._host), kvmha.__version__)
        names = tuple(self._collectors)
        calls = [functools.partial(self._collect, name) for name in names]
        answers = self._host.call_in_parallel(calls, what="the collectors", timeout=self._limit_s)
        for name, answer in zip(names, answers):
            if isinstance(answer, BaseException):
                error = f"no answer within {self._limit_s:g} s"
                seconds = self._limit_s
            else:
                collected, error, seconds = answer
                samples.extend(collected)
            samples.add("ha_cluster_scrape_success", not error, name)
            samples.add("ha_cluster_scrape_duration_seconds", round(seconds, 4), name)
            self._report(name, error)
        return samples

    def _collect(self, name: str) -> tuple[Samples, str, float]:
        """Return what a collector has found until its end or its error, the error, and the seconds that it took."""
        samples = Samples()
        begun = self._host.now()
        error = ""
        if name in self._busy:
            return samples, "still no answer to the previous query", 0.0
        self._busy.add(name)
        try:
            self._collectors[name](self._host, samples)
        except (CommandError, UserError, OSError, ValueError) as problem:
            error = " ".join(str(problem).split()) or type(problem).__name__
        except Exception as problem:  # a bug in one collector must not cost the other metrics
            error = f"{type(problem).__name__}: {problem}"
        finally:
            self._busy.discard(name)
        return samples, error, self._host.now() - begun

    def _report(self, name: str, error: str) -> None:
        """Write an error once, and its end."""
        before = self._errors.get(name, "")
        self._errors[name] = error
        if bool(error) != bool(before):
            print(f"kvmha: metrics: {name}: {error or 'answers again'}", file=sys.stderr, flush=True)
