"""The node n1 with fixed answers, for commands that only read the cluster. One that would change it fails the test."""

from __future__ import annotations

from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml, stored_description
from kvmha.features.apply import apply_plan, host_files
from kvmha.host import HOSTNAME
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.pacemaker import cib, crm_simulate, crm_verify
from tests.fakes import FakeHost
from tests.unit.tools.pacemaker.cib.test_difference import YAML

PATH = "/root/cluster.yaml"

HOST_FILES = f"{host_files.MARK} name n1\n{host_files.MARK} hosts 10.0.0.1 n1 n2 n3\n"

NOTHING = "<pacemaker-result><actions/><transition/></pacemaker-result>"
RESTART = """<pacemaker-result><actions><rsc_action action="restart" resource="web1" node="n1"
reason="resource definition change"/></actions><transition/></pacemaker-result>"""


def render_wanted(text=YAML):
    return apply_plan.render_wanted(cluster_yaml.parse(text, "cluster.yaml"))


def node_without_cluster(text=YAML):
    host = FakeHost()
    host.files.update({HOSTNAME: b"n1\n", PATH: text.encode()})
    host.commands[host_files.ARGV] = HOST_FILES
    for node in ("n2", "n3"):
        host.commands[ssh.argv(node, *host_files.ARGV)] = HOST_FILES
    return host


def node_with(configuration, conf, text=YAML):
    """Return a node with this CIB, corosync.conf and cluster.yaml, whose scheduler sees nothing to do."""
    host = node_without_cluster(text)
    host.files[corosync_conf.PATH] = conf.encode()
    host.commands.update({cib.query_argv(): configuration, crm_verify.ARGV: "", crm_simulate.ARGV: NOTHING})
    return host


def node_after(applied=YAML, *, edit=lambda _root: None, described=None):
    """Return a node with what one description makes and ``edit`` changes by hand; ``described`` is in its file."""
    wanted = render_wanted(applied)
    root = cib.parse_tree(apply_plan.EMPTY_CIB)
    host = node_with("", wanted.corosync, described or applied)
    apply_plan.make_editor(host, wanted, (), lambda comparison: comparison.to_do())(root)
    stored_description.replace(root, applied)
    edit(root)
    host.commands[cib.query_argv()] = cib.format_tree(root)
    return host


def run_verb(host, verb, *words):
    return main(["cluster", verb, PATH, *words], host)
