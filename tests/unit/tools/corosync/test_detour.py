"""The address on another link, and the URIs that take it."""

from __future__ import annotations

import pytest

from kvmha.host import CommandTimeout
from kvmha.nodes.access import NodeAccess
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.resources.virtual_domain.migration import migration_address
from kvmha.tools import ssh
from kvmha.tools.corosync import corosync_cfgtool, corosync_conf, detour
from kvmha.tools.libvirt import Migration, migration_uri
from kvmha.tools.network.network_path import lookup_argv
from tests.fakes import FakeHost
from tests.unit.tools.corosync.test_corosync_cfgtool import KNET, RINGS

CONF = b"nodelist {\nnode {\nname: n2\nnodeid: 2\nring0_addr: 10.0.0.2\nring1_addr: fd00::2\n}\n}\n"
NAMES = {"n2": "fd00::2", "fd00::2": "fd00::2", "n2-mig": "10.0.0.2", "n2-admin": "10.0.9.2"}


@pytest.fixture
def host():
    """n1, whose link 1 to n2 is dead."""
    host = FakeHost()
    host.files[corosync_conf.PATH] = CONF
    host.commands[corosync_cfgtool.ARGV] = KNET
    host.commands.update({lookup_argv(name): f"{address} STREAM\n" for name, address in NAMES.items()})
    return host


def test_only_a_name_on_the_dead_link_has_a_detour(host):
    assert [detour.find_address(host, name) for name in NAMES] == ["10.0.0.2", "10.0.0.2", "", ""]


def test_a_node_is_found_without_its_name_server(host):
    host.commands[lookup_argv("n2")] = host.commands[lookup_argv("nas")] = CommandTimeout
    assert [detour.find_address(host, name) for name in ("n2", "nas")] == ["10.0.0.2", ""]


@pytest.mark.parametrize(
    "answer",
    [KNET.replace("disc", "c"), KNET.replace("\tconn", "\tdisconn"), RINGS, (1, "", ""), CommandTimeout],
    ids=["well", "off", "corosync 2", "stopped", "silent"],
)
def test_nothing_else_is_asked_unless_one_link_is_dead_and_one_works(host, answer):
    host.commands[corosync_cfgtool.ARGV] = answer
    assert detour.find_address(host, "n2") == ""
    assert host.ran == [corosync_cfgtool.ARGV]


@pytest.mark.parametrize("form", ["qemu+tls://{}/system", "qemu+ssh://n2@{}:22/system?a=b@n2", "tcp:{}:49152"])
@pytest.mark.parametrize("old", ["n2", "[fd00::1]"])
def test_a_uri_keeps_all_but_its_host(form, old):
    assert migration_uri.with_host(form.format(old), "fd00::2") == form.format("[fd00::2]")


@pytest.mark.parametrize("settings", ["hostname n2-admin", "hostname n2\nproxyjump gate"])
def test_ssh_keeps_a_way_of_its_own(host, settings):
    host.commands["ssh", "-G", "n2"] = settings
    assert NodeAccess(host, "n1").argv("n2", "true") == ssh.argv("n2", "true")


def test_qemu_checks_the_usual_name_on_the_detour(host):
    agent = VirtualDomain(OcfEnv(action="migrate_to", params={"migration_tls": "true"}), host)
    order = Migration(target_uri="qemu+tls://n2/system", migrate_uri="tcp://n2")
    assert migration_address.avoid_dead_link(agent, order, None) == Migration(
        target_uri="qemu+tls://10.0.0.2/system", migrate_uri="tcp://10.0.0.2", parameters={"tls.destination": "n2"}
    )
