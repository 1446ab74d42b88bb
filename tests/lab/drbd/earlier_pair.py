"""A pair that an earlier release set up, with a guest on two disks."""

from __future__ import annotations

import json
import sys

from kvmha.cluster.description import cluster_yaml
from kvmha.lab import cluster_setup, uml_cluster_setup
from tests.lab.drbd.pair import Pair
from tests.lab.drbd.pool_pair import give_pools
from tests.lab.drbd.recorder import add_recorder
from tests.lab.root_logins import allow_logins

RENDER = """\
import json, sys
sys.path.insert(0, sys.argv[1])
from kvmha.cluster.description import cluster_yaml, render
print(json.dumps(render.render(cluster_yaml.parse(sys.stdin.read(), "cluster.yaml"))))
"""


def set_up(lab, package, primary="guest"):
    """Bring a lab up with the package of ``build_release``, and with the files that this release renders.

    With ``primary="resource"`` each disk has a DRBDPrimary, as in a cluster that 0.4 took over from 0.3.
    """
    lab.up(lambda _phase, _text: None, package=str(package), bare=True)
    text = cluster_setup.describe_cluster(lab.plan)
    rendered = text.replace("replication: {", f"replication: {{primary: {primary}, ")
    render = (sys.executable, "-c", RENDER, str(package.parents[1]))
    files = json.loads(lab.host.run(*render, given=rendered, timeout=120).out)
    cluster_setup.prepare_nodes(lab, {"cluster.yaml": text, **files})
    uml_cluster_setup.form_cluster(lab, cluster_yaml.parse(text, "cluster.yaml"), files, lambda _phase, _text: None)
    lab.host.write(f"{lab.plan.folder}/formed", "")
    pair = Pair(lab, lab.host)
    allow_logins(lab, pair.members)
    give_pools(pair)
    add_recorder(pair)
    return pair
