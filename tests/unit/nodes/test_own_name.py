"""The host is called n1.example.org, and the cluster calls it n1."""

from __future__ import annotations

import json

import pytest

from kvmha.alert import power_on
from kvmha.features.incidents import writer
from kvmha.nodes import own_name
from kvmha.nodes.access import NodeAccess
from kvmha.policy.maintenance.update_plan import order_nodes
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.network import ip_address
from kvmha.tools.pacemaker import crm_mon
from tests.fakes import FakeHost
from tests.unit.alert.test_power_on import EVENT, ON, host

__all__ = ["host"]

HOSTNAME = "/proc/sys/kernel/hostname"

# They name the machine to a person, or are about the machine's name itself: DRBD goes by uname -n.
MAY_USE_HOST_NAME = {
    "tools/restic/process.py",
    "features/apply/described_definitions.py",
    "features/apply/new_cluster.py",
    "features/apply/root_shell.py",
    "features/backup/machine_backup.py",
    "actions/pools/encryption.py",
    "actions/sandbox/copy_group.py",
    "actions/sandbox/copy_watch.py",
    "cli/backups/backup_restore.py",
    "cli/guests/guest_console.py",
    "features/drill/node_observer.py",
    "cluster/state/host_facts.py",
    "cluster/state/replica_disks.py",
    "features/guests/console.py",
    "features/guests/create.py",
    "features/guests/first_boot.py",
    "actions/guest_config/pool_guest.py",
    "features/imports/node_fit.py",
    "features/metrics/server.py",
    "nodes/__init__.py",
    "actions/replication/stopped_replica.py",
    "actions/replication/storage_report.py",
    "resources/drbd/local_replica.py",
    "resources/drbd/replica_state.py",
    "features/site/answer.py",
    "features/site/arrival.py",
    "features/site/home_cluster.py",
    "features/site/machine_standby.py",
    "features/site/rehearsal_page.py",
    "tools/pacemaker/cib/__init__.py",
    "tools/pacemaker/ended_migrations.py",
    "tools/pacemaker/last_failures.py",
    "features/reconcile/causes.py",
}


def conf(*nodes):
    sections = (
        f"node {{\n{name and f'name: {name}'}\nring0_addr: {address}\n}}\n" for name, address in nodes
    )  # fmt: skip
    return f"nodelist {{\n{''.join(sections)}}}\n".encode()


@pytest.mark.parametrize(
    ("name", "nodes", "expected"),
    [
        ("n1.example.org", (("n1", "10.0.0.1"), ("n2", "10.0.0.2")), "n1"),
        ("n1", (("n1.example.org", "10.0.0.1"), ("n2.example.org", "10.0.0.2")), "n1.example.org"),
        ("n1.b.org", (("n1", "10.0.0.1"), ("n1.b.org", "10.0.0.2")), "n1.b.org"),
        ("n1.example.org", (("", "n1"), ("", "n2")), "n1"),
        ("server7", (("n1", "10.0.0.1"), ("n2", "10.0.0.7")), "n2"),
        ("server7", (("", "10.0.0.1"), ("", "10.0.0.7")), "server7"),
        ("n10", (("n1", "10.0.0.1"), ("n2", "10.0.0.2")), "n10"),
    ],
)
def test_a_host_is_found_in_corosync_conf_by_its_name_or_its_address(name, nodes, expected):
    machine = FakeHost()
    machine.files.update({HOSTNAME: f"{name}\n".encode(), corosync_conf.PATH: conf(*nodes)})
    address = {"local": "10.0.0.7", "prefixlen": 24}
    machine.commands[ip_address.ARGV] = json.dumps([{"ifname": "br0", "mtu": 1500, "addr_info": [address]}])
    assert own_name(machine) == expected


@pytest.fixture
def node(host):
    host.files.update({HOSTNAME: b"n1.example.org\n", corosync_conf.PATH: conf(("n1", "a"), ("n2", "b"), ("n3", "c"))})
    return host


def test_the_coordinator_switches_a_fenced_node_on(node):
    power_on.run(EVENT, node)
    assert ON in node.ran


def test_the_coordinator_writes_incident_reports(node):
    assert writer._is_coordinator(node, crm_mon.query(node, timeout=1))


def test_an_update_takes_its_own_node_last(node):
    assert order_nodes(("n1", "n2", "n3"), NodeAccess(node).here)[-1] == "n1"


def test_nothing_else_takes_the_hosts_name_for_that_of_a_node(checkout):
    sources = {str(path.relative_to(checkout / "kvmha")): path.read_text() for path in checkout.glob("kvmha/**/*.py")}
    assert {name for name, text in sources.items() if "host.name()" in text} == MAY_USE_HOST_NAME
