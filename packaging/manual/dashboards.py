"""The Grafana dashboards as tables of panels, and the JSON that Grafana imports."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

from kvmha.features.metrics.table import BY_NAME, HISTOGRAM
from kvmha.record import Record

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from typing import Any

STAT = "stat"
GRAPH = "timeseries"
TIMELINE = "state-timeline"
TABLE = "table"

WIDTH = 24
"""Columns of Grafana's grid."""

HEIGHTS = {STAT: 4, GRAPH: 8, TIMELINE: 8, TABLE: 8}

GREEN = "green"
YELLOW = "yellow"
RED = "red"
GREY = "#808080"
YES_NO = {"0": ("no", RED), "1": ("yes", GREEN)}
LEVELS = {"0": ("well", GREEN), "1": ("reduced", YELLOW), "2": ("bad", RED), "3": ("unknown", GREY)}


class Panel(Record):
    """One panel. ``queries`` are PromQL by legend."""

    title: str
    queries: Mapping[str, str]
    kind: str = GRAPH
    unit: str = "short"
    width: int = 12
    words: Mapping[str, tuple[str, str]] = {}
    """What stands for a value, and its colour."""


class Dashboard(Record):
    """One dashboard. ``variables`` are queries for the values that people choose from, by name."""

    uid: str
    title: str
    variables: dict[str, str]
    panels: tuple[Panel, ...]


JOB = "label_values(kvmha_exporter_info, job)"

CLUSTER = Dashboard(
    uid="kvmha-cluster",
    title="kvmha: cluster",
    variables={"job": JOB},
    panels=(
        Panel(title="Protected", kind=STAT, width=4, words=YES_NO, queries={"": 'min(kvmha_protected{job="$job"})'}),
        Panel(
            title="Quorum",
            kind=STAT,
            width=4,
            words=YES_NO,
            queries={"": 'max(ha_cluster_corosync_quorate{job="$job"})'},
        ),
        Panel(
            title="Fencing",
            kind=STAT,
            width=4,
            words={"0": ("off", RED), "1": ("on", GREEN)},
            queries={"": 'max(ha_cluster_pacemaker_stonith_enabled{job="$job"})'},
        ),
        Panel(
            title="Nodes online",
            kind=STAT,
            width=4,
            queries={"": 'sum(max by (node) (ha_cluster_pacemaker_nodes{job="$job",status="online"}))'},
        ),
        Panel(
            title="Guests running",
            kind=STAT,
            width=4,
            queries={"": 'sum(max by (guest) (kvmha_guest_running{job="$job"}))'},
        ),
        Panel(
            title="Guests that should run",
            kind=STAT,
            width=4,
            queries={"": 'sum(max by (guest) (kvmha_guest_wanted{job="$job"}))'},
        ),
        Panel(
            title="Protection",
            kind=TIMELINE,
            words=LEVELS,
            queries={"{{point}}": 'max by (point) (kvmha_point_level{job="$job"})'},
        ),
        Panel(
            title="All guests have a place without this node",
            kind=TIMELINE,
            words=YES_NO,
            queries={"{{node}}": 'min by (node) (kvmha_survives_loss{job="$job"})'},
        ),
        Panel(
            title="Memory left for more guests",
            unit="bytes",
            queries={"{{node}}": 'min by (node) (kvmha_node_free_bytes{job="$job"})'},
        ),
        Panel(
            title="Memory missing for a guest without this node",
            unit="bytes",
            queries={"{{node}}": 'max by (node) (kvmha_loss_missing_bytes{job="$job"})'},
        ),
        Panel(
            title="Where guests run",
            kind=TIMELINE,
            words={"1": ("runs", GREEN)},
            width=24,
            queries={"{{guest}} on {{node}}": 'max by (guest, node) (kvmha_guest_running_on{job="$job"})'},
        ),
        Panel(
            title="Time away if the node fails, predicted",
            unit="s",
            queries={"{{guest}}": 'max by (guest) (kvmha_guest_recovery_seconds{job="$job",kind="predicted"})'},
        ),
        Panel(
            title="Time away, measured the last time",
            unit="s",
            queries={"{{guest}}": 'max by (guest) (kvmha_guest_recovery_seconds{job="$job",kind="measured"})'},
        ),
        Panel(
            title="Outages in 30 days",
            kind=TABLE,
            queries={"": 'sum by (guest, cause) (increase(kvmha_outages_total{job="$job"}[30d]))'},
        ),
        Panel(
            title="Migrations in 30 days",
            kind=TABLE,
            queries={"": 'sum by (guest, result) (increase(kvmha_migrations_total{job="$job"}[30d]))'},
        ),
        Panel(
            title="Age of the last trial of each fence path",
            unit="s",
            queries={
                "{{node}} by {{device}} from {{from_node}}": "min by (node, device, from_node) "
                '(kvmha_fence_proof_age_seconds{job="$job"})'
            },
        ),
        Panel(
            title="Time since a node was really fenced",
            unit="s",
            queries={"{{node}}": 'min by (node) (kvmha_power_cycle_age_seconds{job="$job"})'},
        ),
        Panel(
            title="DRBD: in sync",
            unit="percent",
            queries={"{{resource}}/{{volume}} on {{instance}}": 'ha_cluster_drbd_connections_sync{job="$job"}'},
        ),
        Panel(
            title="DRBD: sent",
            unit="kbytes",
            queries={
                "{{resource}}/{{volume}} from {{instance}}": (
                    'rate(ha_cluster_drbd_connections_sent{job="$job"}[$__rate_interval])'
                )
            },
        ),
        Panel(
            title="Pools: used",
            unit="percentunit",
            queries={"{{pool}}": 'max by (pool) (kvmha_pool_used_ratio{job="$job"})'},
        ),
        Panel(
            title="Pools: time until they are full",
            unit="s",
            queries={"{{pool}}": 'min by (pool) (kvmha_pool_full_in_seconds{job="$job"})'},
        ),
        Panel(
            title="Values that could be read",
            kind=TIMELINE,
            words=YES_NO,
            queries={"{{collector}} on {{instance}}": 'ha_cluster_scrape_success{job="$job"}'},
        ),
        Panel(
            title="Time to read them",
            unit="s",
            queries={"{{collector}} on {{instance}}": 'ha_cluster_scrape_duration_seconds{job="$job"}'},
        ),
    ),
)


def _of_guest(expression: str) -> str:
    """Return values of libvirt for the chosen guest, which has another name in the cluster than in libvirt."""
    return f'{expression} * on (job, instance, uuid) group_left () kvmha_guest_info{{job="$job",guest="$guest"}}'


def _rate(name: str) -> str:
    return _of_guest(f'rate({name}{{job="$job"}}[$__rate_interval])')


def _quantile(share: float, name: str) -> str:
    chosen = '{job="$job",guest="$guest"}'
    return f"histogram_quantile({share}, sum by (le) (increase({name}_bucket{chosen}[30d])))"


GUEST = Dashboard(
    uid="kvmha-guest",
    title="kvmha: guest",
    variables={"job": JOB, "guest": 'label_values(kvmha_guest_wanted{job="$job"}, guest)'},
    panels=(
        Panel(
            title="Runs",
            kind=STAT,
            width=4,
            words=YES_NO,
            queries={"": 'max(kvmha_guest_running{job="$job",guest="$guest"})'},
        ),
        Panel(
            title="Time away if the node fails",
            kind=STAT,
            width=4,
            unit="s",
            queries={"": 'max(kvmha_guest_recovery_seconds{job="$job",guest="$guest",kind="predicted"})'},
        ),
        Panel(
            title="Its limit",
            kind=STAT,
            width=4,
            unit="s",
            queries={"": 'max(kvmha_guest_recovery_limit_seconds{job="$job",guest="$guest"})'},
        ),
        Panel(
            title="Migrations in 30 days that moved it",
            kind=STAT,
            width=4,
            unit="percentunit",
            queries={
                "": 'sum(increase(kvmha_migrations_total{job="$job",guest="$guest",result="moved"}[30d])) '
                '/ sum(increase(kvmha_migrations_total{job="$job",guest="$guest"}[30d]))'
            },
        ),
        Panel(
            title="Outages in 30 days",
            kind=STAT,
            width=4,
            queries={"": 'sum(increase(kvmha_outages_total{job="$job",guest="$guest"}[30d]))'},
        ),
        Panel(
            title="Time away in them, mean",
            kind=STAT,
            width=4,
            unit="s",
            queries={
                "": 'sum(increase(kvmha_outage_seconds_sum{job="$job",guest="$guest"}[30d])) '
                '/ sum(increase(kvmha_outage_seconds_count{job="$job",guest="$guest"}[30d]))'
            },
        ),
        Panel(
            title="Where it runs",
            kind=TIMELINE,
            words={"1": ("runs", GREEN)},
            width=24,
            queries={"{{node}}": 'max by (node) (kvmha_guest_running_on{job="$job",guest="$guest"})'},
        ),
        Panel(
            title="Duration of migrations in 30 days",
            unit="s",
            queries={
                "half": _quantile(0.5, "kvmha_migration_seconds"),
                "95 %": _quantile(0.95, "kvmha_migration_seconds"),
            },
        ),
        Panel(
            title="Pause in migrations in 30 days",
            unit="s",
            queries={
                "half": _quantile(0.5, "kvmha_migration_pause_seconds"),
                "95 %": _quantile(0.95, "kvmha_migration_pause_seconds"),
            },
        ),
        Panel(
            title="Bandwidth of migrations in 30 days",
            unit="Bps",
            queries={
                "": 'sum(increase(kvmha_migration_bytes_total{job="$job",guest="$guest"}[30d])) '
                '/ sum(increase(kvmha_migration_seconds_sum{job="$job",guest="$guest"}[30d]))'
            },
        ),
        Panel(
            title="TCP segments sent again during migrations in 30 days",
            unit="percentunit",
            queries={
                "": 'sum(increase(kvmha_migration_tcp_retransmissions_total{job="$job",guest="$guest"}[30d])) '
                '/ sum(increase(kvmha_migration_tcp_segments_total{job="$job",guest="$guest"}[30d]))'
            },
        ),
        Panel(
            title="Processor time that migrations took from it in 30 days",
            unit="percentunit",
            queries={
                "": 'sum(increase(kvmha_migration_throttled_seconds_total{job="$job",guest="$guest"}[30d])) '
                '/ sum(increase(kvmha_migration_seconds_sum{job="$job",guest="$guest"}[30d]))'
            },
        ),
        Panel(title="Processors used", queries={"{{instance}}": _rate("libvirt_domain_info_cpu_time_seconds_total")}),
        Panel(
            title="Processor time taken away by others on the node",
            unit="percentunit",
            queries={"{{vcpu}}": _rate("libvirt_domain_vcpu_delay_seconds_total")},
        ),
        Panel(
            title="Memory of the node that it takes",
            unit="bytes",
            queries={"{{instance}}": _of_guest('libvirt_domain_memory_stats_rss_bytes{job="$job"}')},
        ),
        Panel(
            title="Disks",
            unit="Bps",
            queries={
                "read {{target_device}}": _rate("libvirt_domain_block_stats_read_bytes_total"),
                "written {{target_device}}": _rate("libvirt_domain_block_stats_write_bytes_total"),
            },
        ),
        Panel(
            title="Time that disks were busy writing",
            unit="percentunit",
            queries={"{{target_device}}": _rate("libvirt_domain_block_stats_write_time_seconds_total")},
        ),
        Panel(
            title="Network",
            unit="Bps",
            queries={
                "received": _rate("libvirt_domain_interface_stats_receive_bytes_total"),
                "sent": _rate("libvirt_domain_interface_stats_transmit_bytes_total"),
            },
        ),
    ),
)

DASHBOARDS = {"kvmha.json": CLUSTER, "kvmha-guest.json": GUEST}


def unknown_names(expression: str) -> list[str]:
    """Return the metrics of a PromQL expression that are not in the table."""
    names = re.findall(r"\b(?:kvmha|ha_cluster|libvirt|node)_[a-z_A-Z]+\b", re.sub(r'"[^"]*"', "", expression))
    histograms = {
        f"{name}_{ending}"
        for name in BY_NAME
        if BY_NAME[name].kind == HISTOGRAM
        for ending in ("bucket", "sum", "count")
    }
    return [name for name in names if name not in BY_NAME and name not in histograms]


def render(dashboard: Dashboard) -> str:
    """Return a dashboard as Grafana imports it. Raises ValueError for a metric that there is not."""
    unknown = [name for panel in dashboard.panels for query in panel.queries.values() for name in unknown_names(query)]
    if unknown:
        raise ValueError(f"{dashboard.title}: no such metric: {', '.join(unknown)}")
    source = {"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus"}
    values = {
        "uid": dashboard.uid,
        "title": dashboard.title,
        "tags": ["kvmha"],
        "schemaVersion": 36,
        "time": {"from": "now-24h", "to": "now"},
        "refresh": "30s",
        "templating": {"list": [source, *(_variable(*variable) for variable in dashboard.variables.items())]},
        "panels": list(_panels(dashboard.panels)),
    }
    return json.dumps(values, indent=1) + "\n"


def _variable(name: str, query: str) -> dict[str, Any]:
    return {
        "name": name,
        "type": "query",
        "datasource": _SOURCE,
        "query": {"query": query, "refId": name},
        "definition": query,
        "refresh": 2,
        "sort": 1,
    }


_SOURCE = {"type": "prometheus", "uid": "${datasource}"}


def _panels(panels: tuple[Panel, ...]) -> Iterator[dict[str, Any]]:
    """Yield panels in rows, from left to right."""
    left = top = height = 0
    for number, panel in enumerate(panels, start=1):
        if left + panel.width > WIDTH:
            left = 0
            top = top + height
            height = 0
        place = {"x": left, "y": top, "w": panel.width, "h": HEIGHTS[panel.kind]}
        left = left + panel.width
        height = max(height, HEIGHTS[panel.kind])
        yield _panel(number, panel, place)


def _panel(number: int, panel: Panel, place: dict[str, int]) -> dict[str, Any]:
    is_instant = panel.kind in (STAT, TABLE)
    options = {value: {"text": text, "color": colour} for value, (text, colour) in panel.words.items()}
    return {
        "id": number,
        "type": panel.kind,
        "title": panel.title,
        "gridPos": place,
        "datasource": _SOURCE,
        "targets": [
            {
                "refId": chr(ord("A") + index),
                "datasource": _SOURCE,
                "expr": expression,
                "legendFormat": legend,
                "instant": is_instant,
                "range": not is_instant,
                "format": "table" if panel.kind == TABLE else "time_series",
            }
            for index, (legend, expression) in enumerate(panel.queries.items())
        ],
        "fieldConfig": {
            "defaults": {
                "unit": panel.unit,
                "mappings": [{"type": "value", "options": options}] if options else [],
                "min": 0,
            },
            "overrides": [],
        },
    }
