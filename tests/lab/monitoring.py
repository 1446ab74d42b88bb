"""What an operator has beside kvmha: Debian's Prometheus, Alertmanager and node_exporter, and a webhook.

All of them run in the network of a lab, with the alert rules that kvmha ships.
"""

from __future__ import annotations

import contextlib
import json
import re
import shutil

from kvmha.cluster.description import cluster_yaml, render
from kvmha.host import CommandFailed
from kvmha.lab.cluster_setup import describe_cluster
from kvmha.store.files import FIREWALL_RULES
from tests.conftest import CHECKOUT

PROGRAMS = ("prometheus", "prometheus-alertmanager", "prometheus-node-exporter")

JOB = "lab"
SCRAPE_S = 5

NODE_EXPORTER = "/usr/local/bin/prometheus-node-exporter"
NODE_EXPORTER_UNIT = f"""\
[Service]
ExecStart={NODE_EXPORTER}
[Install]
WantedBy=multi-user.target
"""

PROMETHEUS = "127.0.0.1:9090"
ALERTMANAGER = "127.0.0.1:9093"
WEBHOOK = "127.0.0.1:9099"

WEBHOOK_SERVER = """\
import http.server, sys, time

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode().strip()
        with open(sys.argv[1], "a") as received:
            received.write(f"{time.time()} {body}\\n")
        self.send_response(204)
        self.end_headers()

address, port = sys.argv[2].split(":")
http.server.HTTPServer((address, int(port)), Handler).serve_forever()
"""

ASK = """\
import json, sys, urllib.parse, urllib.request
answers = []
for expression in json.load(sys.stdin):
    url = f"http://{sys.argv[1]}/api/v1/query?" + urllib.parse.urlencode({"query": expression})
    with urllib.request.urlopen(url, timeout=20) as answer:
        answers.append(json.load(answer)["data"]["result"])
json.dump(answers, sys.stdout)
"""


def missing_programs():
    """Return the programs that are not installed."""
    return [program for program in PROGRAMS if shutil.which(program) is None]


@contextlib.contextmanager
def exporters(cluster):
    """Run kvmha's exporter on each node, also after it has booted anew, and let Prometheus reach it."""
    text = describe_cluster(cluster.plan) + f"hosts: {{metrics_from: [{cluster.plan.watch_address}]}}\n"
    table = render.render(cluster_yaml.parse(text, "cluster.yaml"))["nftables/kvmha.nft"]
    before = {node: cluster.run(node, "cat", FIREWALL_RULES.path).out for node in cluster.nodes}
    for node in cluster.nodes:
        _load_firewall(cluster, node, table)
        cluster.run(node, "systemctl", "enable", "--quiet", "--now", "kvmha-exporter")
    try:
        yield
    finally:
        for node in cluster.nodes:
            cluster.run(node, "systemctl", "disable", "--quiet", "--now", "kvmha-exporter", ok=None)
            _load_firewall(cluster, node, before[node], ok=None)


def _load_firewall(cluster, node, table, ok=(0,)):
    cluster.run(node, "sh", "-c", 'cat >"$0" && nft --file "$0"', FIREWALL_RULES.path, given=table, ok=ok)


@contextlib.contextmanager
def node_exporters(cluster):
    """Run node_exporter on each node, also after it has booted anew."""
    for node in cluster.nodes:
        shutil.copy(shutil.which("prometheus-node-exporter"), f"/proc/{cluster.lab.leader(node)}/root{NODE_EXPORTER}")
        cluster.lab.write_file(node, "/etc/systemd/system/node-exporter.service", NODE_EXPORTER_UNIT)
        cluster.run(node, "systemctl", "enable", "--quiet", "--now", "node-exporter")
    try:
        yield
    finally:
        for node in cluster.nodes:
            cluster.run(node, "systemctl", "disable", "--quiet", "--now", "node-exporter", ok=None)
            cluster.run(node, "rm", "-f", "/etc/systemd/system/node-exporter.service", NODE_EXPORTER)


class Monitoring:
    """Prometheus that asks the exporters of a lab, Alertmanager, and a webhook. Their logs are in the folder."""

    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.host = cluster.host
        self.folder = folder
        self.enter = ("nsenter", f"--net=/run/netns/{cluster.plan.netns}")
        self.targets = [f"{node.addresses[0]}:{port}" for port in (9664, 9100) for node in cluster.plan.nodes]
        self.received = folder / "received"
        self.pids = []

    def __enter__(self):
        self._write("alertmanager.yml", {
            "route": {"receiver": "webhook", "group_by": ["alertname", "node"], "group_wait": "0s"},
            "receivers": [{"name": "webhook", "webhook_configs": [{"url": f"http://{WEBHOOK}/"}]}],
        })  # fmt: skip
        self._write("prometheus.yml", {
            "global": {"scrape_interval": f"{SCRAPE_S}s", "scrape_timeout": f"{SCRAPE_S}s",
                       "evaluation_interval": f"{SCRAPE_S}s"},
            "rule_files": [str(CHECKOUT / "packaging/prometheus/alerts.yml")],
            "alerting": {"alertmanagers": [{"static_configs": [{"targets": [ALERTMANAGER]}]}]},
            "scrape_configs": [{"job_name": JOB, "static_configs": [{"targets": self.targets}]}],
        })  # fmt: skip
        self.received.touch()
        self._start("webhook", "/usr/bin/python3", "-IS", "-c", WEBHOOK_SERVER, str(self.received), WEBHOOK)
        self._start(
            "alertmanager", "prometheus-alertmanager", f"--config.file={self.folder}/alertmanager.yml",
            f"--storage.path={self.folder}/alertmanager", f"--web.listen-address={ALERTMANAGER}",
            "--cluster.listen-address=",
        )  # fmt: skip
        self._start(
            "prometheus", "prometheus", f"--config.file={self.folder}/prometheus.yml",
            f"--storage.tsdb.path={self.folder}/prometheus", f"--web.listen-address={PROMETHEUS}",
        )  # fmt: skip
        return self

    def __exit__(self, *_error):
        for pid in reversed(self.pids):
            self.host.end(pid)

    def _write(self, name, values):
        # All JSON is YAML as well.
        (self.folder / name).write_text(json.dumps(values, indent=1))

    def _start(self, name, *argv):
        self.pids.append(self.host.start(*self.enter, *argv, log=str(self.folder / f"{name}.log")))

    def all_answer(self):
        """Tell whether Prometheus runs and every target answers it."""
        try:
            return self.query("sum(up)") == {(): len(self.targets)}
        except CommandFailed:
            return False

    def query_all(self, expressions):
        """Return the results of PromQL expressions: lists of values with their labels."""
        argv = (*self.enter, "/usr/bin/python3", "-IS", "-c", ASK, PROMETHEUS)
        return json.loads(self.host.run(*argv, given=json.dumps(expressions), timeout=120).out)

    def query(self, expression):
        """Return the values of a PromQL expression by their labels' values."""
        (results,) = self.query_all([expression])
        return {tuple(result["metric"].values()): float(result["value"][1]) for result in results}

    def count_answers(self, instance, seconds):
        """Return how often a target was asked within the last seconds, and how often it answered."""
        # One query: between two, a scrape may enter the time, or leave it.
        (results,) = self.query_all([f'up{{instance="{instance}"}}[{seconds:.0f}s]'])
        answers = [float(value) for result in results for _, value in result["values"]]
        return len(answers), sum(answers)

    def alerts(self):
        """Return what reached the webhook: the time, the alert's name, its labels and its summary."""
        return [
            (float(at), alert["labels"]["alertname"], alert["labels"], alert["annotations"]["summary"])
            for at, body in (line.split(" ", 1) for line in self.received.read_text().splitlines())
            for alert in json.loads(body)["alerts"]
            if alert["status"] == "firing"
        ]


def read_queries(dashboard):
    """Return title and expression of every query of a Grafana dashboard."""
    panels = [inner for panel in dashboard["panels"] for inner in (panel, *panel.get("panels", []))]
    return [(panel["title"], target["expr"]) for panel in panels for target in panel.get("targets", [])]


def choose_variables(monitoring, dashboard, **chosen):
    """Return what Grafana puts in place of a dashboard's variables: the first value of those that nobody has chosen."""
    chosen["__rate_interval"] = f"{4 * SCRAPE_S}s"
    for variable in dashboard["templating"]["list"]:
        if variable["type"] != "query" or variable["name"] in chosen:
            continue
        query = variable["query"]
        query = fill_in(query["query"] if isinstance(query, dict) else query, chosen)
        function, arguments = re.fullmatch(r"(\w+)\((.*)\)", query, re.DOTALL).groups()
        if function == "label_values":
            selector, _, label = arguments.rpartition(",")
            values = monitoring.query(f"group by ({label}) ({selector or 'up'})")
            chosen[variable["name"]] = min(value for (value,) in values)
        else:
            ((result, *_),) = monitoring.query_all([arguments])
            labels = "".join(f'{name}="{value}"' for name, value in result["metric"].items())
            chosen[variable["name"]] = re.search(variable["regex"].strip("/"), labels)[1]
    return chosen


def fill_in(text, variables):
    """Return a query with its variables' values; $1 and the like are of label_replace."""
    return re.sub(r"\$\{?(\w+)\}?", lambda found: variables.get(found[1], found[0]), text)
