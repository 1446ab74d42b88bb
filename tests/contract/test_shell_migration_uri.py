"""Where the shell agent sends a guest's memory, and where ours does after an adoption: the same, in every combination.

The shell agent's own functions are run, with a virsh that only says what it was told.
"""

from __future__ import annotations

import itertools
import re

import pytest

from kvmha.features.adopt import adopt_parameters
from kvmha.host import Host
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.resources.virtual_domain.params import PARAMS

pytestmark = pytest.mark.pacemaker_tools

AGENT = "/usr/lib/ocf/resource.d/heartbeat/VirtualDomain"
SHELL = "ocf:heartbeat:VirtualDomain"

TARGET = "n2.example.org"

VALUES = {
    "migration_transport": ("", "ssh"),
    "migration_user": ("", "virt"),
    "migration_network_suffix": ("", "-mig"),
    "remoteuri": ("", "qemu+ssh://%n/system"),
    "migrateuri": ("", "tcp://%n", "tcp:%n:49170"),
    "migrate_options": ("", "--migrateuri=rdma://%n --p2p"),
    "migrateport": ("", "49160"),
}

SCRIPT = """
. /dev/stdin
VirtualDomain_status() { :; }
ocf_is_true() { [ "$1" = true ]; }
ocf_log() { :; }
virsh() { for word; do case $word in --*) ;; *:*) echo "$word" ;; esac; done; }
OCF_SUCCESS=0
VirtualDomain_migrate_to
"""


@pytest.fixture(scope="module")
def functions():
    """Return the functions of the installed shell agent that a migration runs."""
    try:
        text = Host().read(AGENT)
    except OSError:
        pytest.skip(f"not installed: {SHELL} (apt install pacemaker-cli-utils)")
    found = [
        re.search(rf"^{name}\(\) *{{.*?^}}", text, re.M | re.S)
        for name in ("mk_migrateuri", "VirtualDomain_migrate_to")
    ]
    return "\n".join(each[0] for each in found)


def of_shell(functions, target, params):
    """Return how the shell agent calls the target's libvirt, and where it sends the memory, if it says that."""
    # Of the two, the port that it draws where none is given is of no interest.
    given = {
        "hypervisor": "qemu:///system",
        "migration_speed": "0",
        "migration_downtime": "0",
        "migrateport": "0",
        **params,
    }
    env = {f"OCF_RESKEY_{name}": value for name, value in given.items()}
    env["OCF_RESKEY_CRM_meta_migrate_target"] = target
    said = Host().run("bash", "-c", SCRIPT, given=functions, env=env, timeout=30).out.split()
    return said[0], (said[1] if len(said) > 1 else "")


def of_ours(target, params):
    known = frozenset(param.name for param in PARAMS)
    adopted = adopt_parameters.to_kvmha(SHELL, {"config": "/etc/web1.xml", **params}, known).params
    agent = VirtualDomain(OcfEnv(action="migrate_to", instance="web1", params=adopted), Host())
    order = migration_parameters.build_migration(agent, target, downtime_ms=300, is_persistent=False)
    return order.target_uri, order.migrate_uri


def plain(uri):
    """Return a URI without what makes no difference: slashes, a user, who is asked for a password, no port."""
    uri = re.sub(r"[?&]no_tty=1$", "", uri)
    return re.sub(r"^(tcp|rdma):(//)?([^/@]*@)?", r"\1:", uri).removesuffix(":0")


def test_after_an_adoption_the_memory_goes_where_it_went(functions):
    differ = []
    for values in itertools.product(*VALUES.values()):
        params = {name: value for name, value in zip(VALUES, values) if value}
        if params.get("migration_user") and "migration_transport" not in params:
            continue  # Ours refuses a user without ssh.
        shell = of_shell(functions, TARGET, params)
        ours = of_ours(TARGET, params)
        if [plain(uri) for uri in shell] != [plain(uri) for uri in ours]:
            differ.append((params, shell, ours))
    assert differ == []
