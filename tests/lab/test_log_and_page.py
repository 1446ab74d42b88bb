"""The log of all nodes on one clock, and the status page, on a real cluster."""

from __future__ import annotations

import json

import pytest

from tests import browser

pytestmark = pytest.mark.covers("kvmha/actions/status/", "kvmha/cluster/html/", "kvmha/nodes/")

RUNNER = "n1"


def read_log(cluster, *words, ok=(0,)):
    done = cluster.run(RUNNER, "kvmha", "log", "--json", "--since", "10m", *words, ok=ok)
    return [json.loads(line) for line in done.out.splitlines()], done.err


def test_a_move_is_told_by_both_nodes_in_its_order_and_a_node_that_is_away_is_named(cluster):
    cluster.move("web1", "n2")
    lines, _ = read_log(cluster, "--guest", "web1")
    assert lines == sorted(lines, key=lambda line: line["at"])
    assert not [line for line in lines if "web2" in line["by"]]
    moved = [line for line in lines if line["fields"].get("EVENT") == "migrate_to" and "migrated" in line["text"]][-1]
    assert (moved["node"], moved["fields"]["GUEST"], moved["fields"]["TARGET"]) == ("n1", "web1", "n2")
    assert int(moved["fields"]["DURATION_MS"]) > 0
    ended = [line for line in lines if line["by"] == "pacemaker-controld" and "migrate_from" in line["text"]]
    assert ended[-1]["node"] == "n2"
    assert ended[-1]["at"] > moved["at"], "the target's agent ends after that of the source has begun"
    cluster.run("n3", "systemctl", "stop", "ssh")
    try:
        lines, problems = read_log(cluster, ok=(1,))
    finally:
        cluster.run("n3", "systemctl", "start", "ssh")
    assert {line["node"] for line in lines} == {"n1", "n2"}
    assert problems.startswith("kvmha: n3: cannot be reached: ssh: connect to host n3 port 22: Connection refused")


def test_the_page_says_what_the_status_says(cluster):
    said = json.loads(cluster.run(RUNNER, "kvmha", "status", "--json", ok=(0, 1)).out)
    cluster.run(RUNNER, "kvmha", "status", "--html", "/root/status.html", ok=(0, 1))
    page = cluster.run(RUNNER, "cat", "/root/status.html").out
    assert f'<span class="badge {"good" if said["level"] == "well" else "fair"}">{said["level"]}</span></h1>' in page
    assert all(f"<td>{guest['name']}</td><td>running</td>" in page for guest in said["guests"])


@pytest.mark.slow(rare="a node without Pacemaker")
def test_the_page_says_that_pacemaker_is_down(cluster):
    cluster.run("n3", "systemctl", "stop", "pacemaker", timeout=120)
    try:
        silent = cluster.run("n3", "kvmha", "status", "--html", "-", ok=(1,)).out
    finally:
        cluster.run("n3", "systemctl", "start", "pacemaker")
        cluster.restore()
    assert "Pacemaker does not answer on n3" in silent


@pytest.mark.slow
@pytest.mark.skipif(browser.why_not() is not None, reason=str(browser.why_not()))
def test_the_page_of_a_real_cluster_is_read_in_a_browser(cluster, build, tmp_path):
    """The pictures lie with the test's artefacts."""
    page = cluster.run(RUNNER, "kvmha", "status", "--html", "-", ok=(0, 1)).out
    browser.look(tmp_path, page, build, "status")
