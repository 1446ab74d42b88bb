"""The rendered scripts for hosts without pcs make a real cluster. pcs.sh makes that of every other lab."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, render
from kvmha.lab import cluster_setup, root_ssh
from kvmha.tools.pacemaker import first_cib
from tests.lab.fresh_cluster import bare_nodes

pytestmark = [
    pytest.mark.slow(rare="most clusters are made by kvmha cluster setup"),
    pytest.mark.covers("cluster-templates/"),
]

REMOVE_CLUSTER = "systemctl stop pacemaker corosync && rm -f /var/lib/pacemaker/cib/* /etc/corosync/corosync.conf"


@pytest.fixture(scope="module")
def two_nodes(request):
    with bare_nodes(request, "scripts") as nodes:
        root_ssh.allow_root_ssh(nodes.lab, lambda _phase, text: pytest.fail(text))
        yield nodes


@pytest.mark.parametrize(("flavour", "script", "second_code"), [("crmsh", "crmsh.sh", 0), ("cib", "load.sh", 2)])
def test_a_new_cluster_is_never_without_a_fence_device(two_nodes, flavour, script, second_code):
    for node in two_nodes.nodes:
        two_nodes.run(node, "sh", "-c", REMOVE_CLUSTER)
    journal = ("journalctl", "--unit=pacemaker", "--output=cat", f"--since=@{two_nodes.host.wall_clock():.0f}")
    without_guests = cluster_setup.describe_cluster(two_nodes.plan).partition("guests:")[0]
    files = render.render(cluster_yaml.parse(without_guests, "cluster.yaml"), flavour)
    cluster_setup.prepare_nodes(two_nodes.lab, files)

    for code in (0, second_code):
        two_nodes.run("n1", "sh", f"{cluster_setup.NODE_FOLDER}/{script}", ok=(code,), timeout=300)
        assert two_nodes.settled() == {"fence-n1": ("n2",), "fence-n2": ("n1",)}
        assert first_cib.ID not in two_nodes.query()

    log = "".join(two_nodes.run(node, *journal).out for node in two_nodes.nodes)
    assert "Calculated transition" in log
    assert "Configuration errors" not in log
    assert "no STONITH resources" not in log
