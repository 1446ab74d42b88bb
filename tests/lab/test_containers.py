"""The page about containers, typed into a cluster with guests; then its node is drained, and loses power."""

from __future__ import annotations

import pytest

from tests.lab import typed_page
from tests.lab.drbd.writer import in_network
from tests.lab.node_packages import unpack_packages
from tests.lab.test_getting_started import log

pytestmark = pytest.mark.covers("kvmha/cluster/description/")

__all__ = ["log"]

# A node is a container itself: it has no overlays and no cgroups to give.
PREPARE = """\
set -e
rm -f /root/site.tar
cd /etc/containers
printf '[storage]\\ndriver="vfs"\\nrunroot="/run/containers"\\ngraphroot="/var/lib/containers"\\n' > storage.conf
printf '[containers]\\ncgroups="disabled"\\nkeyring=false\\ndefault_ulimits=[]\\n' > containers.conf
printf '[engine]\\nno_pivot_root=true\\ncgroup_manager="cgroupfs"\\n' >> containers.conf
cd "$(mktemp -d)"
mkdir bin
cp /bin/busybox bin
ln -s busybox bin/true
hostname --short > index.html
tar -c . | podman import --change 'CMD ["/bin/busybox", "httpd", "-f", "-p", "8080"]' \\
    --change STOPSIGNAL=9 - localhost/site:1
podman save localhost/site:1 > /root/site.tar
podman rmi --force localhost/site:1
"""

FETCH = """\
import http.client
client = http.client.HTTPConnection("10.77.0.150", 8080, timeout=2)
client.request("GET", "/")
print(client.getresponse().read().decode())
"""


def serving_node(cluster):
    return cluster.host.run(*in_network(cluster, FETCH), timeout=30, ok=None).out.strip()


@pytest.mark.slow
def test_a_container_runs_beside_the_guests_and_survives_its_node(cluster, checkout, log):
    unpack_packages(cluster.lab, cluster.nodes, "podman", "crun")
    for node in cluster.nodes:
        cluster.run(node, "sh", "-c", PREPARE)
    try:
        assert typed_page.type_in(cluster.lab, (checkout / "docs/containers.md").read_text(), log, cluster.nodes) == []
        home = cluster.wait("it answers", lambda: serving_node(cluster))
        assert cluster.settled()["site"] == (home,)
        assert "container" in cluster.run("n1", "kvmha", "migrate", "site", "n3", ok=(2,)).err

        cluster.run("n1", "kvmha", "drain", home, timeout=300)
        node = cluster.wait("it answers from another node", lambda: serving_node(cluster).replace(home, ""))
        cluster.run("n1", "kvmha", "undrain", home)
        cluster.lab.power(node, "off")
        cluster.wait("it answers after the power cut", lambda: serving_node(cluster))
        cluster.wait("the cluster is well", cluster.is_well)
    finally:
        cluster.run("n2", "pcs", "resource", "delete", "shop", timeout=300, ok=None)
