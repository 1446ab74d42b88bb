"""Where a guest's memory goes: to where the target's libvirt was reached, unless something else is configured."""

from __future__ import annotations

import pytest

from kvmha.host import CommandMissing
from kvmha.ocf import codes
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain import VirtualDomain
from kvmha.resources.virtual_domain.migration import migration_parameters
from kvmha.tools.libvirt import migration_uri, qemu_conf
from kvmha.tools.network import network_path, ss
from tests.fakes import REFUSES, FakeHost, FakeLibvirt
from tests.unit.resources.virtual_domain.calls import CONFIG, definition

DEBIAN = b"""\
# The default hostname or IP address which will be used by a remote domain for migration
#migration_host = "host.example.com"
#migration_address = "0.0.0.0"
"""
ALIAS = "user root\nhostname 10.9.0.2\nport 22\nproxyusefdpass no\n"


@pytest.fixture
def moved(host, libvirt):
    """Return what moves a guest to n2 and returns the URI for its memory."""
    host.files[CONFIG] = definition().encode()
    libvirt.run_guest()

    def move(conf=DEBIAN, trouble="", **params):
        params = {"config": CONFIG, "migration_transport": "tcp", **params}
        env = OcfEnv(action="migrate_to", instance="web1", migrate_target="n2", params=params, timeout=120.0)
        uri = migration_parameters.peer_uri(VirtualDomain(env, host), "n2")
        host.commands[ss.orphaned_connections_argv(*(migration_uri.daemon_address(uri) or ("", 0)))] = ""
        peer = libvirt.elsewhere.setdefault(uri, FakeLibvirt(FakeHost()))
        peer.host.files[qemu_conf.PATH] = conf
        peer.trouble["read_file_tail"] = trouble
        assert run_action(VirtualDomain, env, host) == codes.SUCCESS
        return libvirt.orders[-1].migrate_uri

    return move


@pytest.mark.parametrize(
    ("params", "uri"),
    [
        ({}, "tcp://n2"),
        ({"migration_transport": "tls"}, "tcp://n2"),
        ({"migrateport": "49160"}, "tcp://n2:49160"),
        ({"remoteuri": "qemu+tcp://[fd00::2]:4000/system"}, "tcp://[fd00::2]"),
        ({"remoteuri": "qemu+tcp://10.0.0.2/system", "migrateport": "49160"}, "tcp://10.0.0.2:49160"),
        ({"migrateuri": "tcp://10.0.0.9"}, "tcp://10.0.0.9"),
        ({"migration_network_suffix": "-mig"}, "tcp://n2-mig"),
        # libvirt takes no address for what it sends through its own connection.
        ({"migrate_options": "--tunnelled"}, ""),
    ],
)
def test_it_goes_to_where_libvirt_was_reached_unless_something_else_is_configured(moved, params, uri):
    assert moved(**params) == uri


@pytest.mark.parametrize(
    ("conf", "uri"),
    [
        (b'migration_host = "n2-storage"\n', ""),
        (b"migration_address='10.1.0.2'  # storage\n", ""),
        (b'migration_address = "::"\nmigration_port_min = 49200\n', "tcp://n2"),
    ],
)
def test_a_target_that_names_another_address_in_its_own_configuration_gets_it_there(moved, conf, uri):
    assert moved(conf) == uri


def test_a_target_whose_configuration_cannot_be_read_names_none(moved):
    assert moved(trouble=REFUSES) == "tcp://n2"


@pytest.mark.parametrize(
    ("message", "known", "uri"),
    [
        (ALIAS, "10.9.0.2 STREAM", "tcp://10.9.0.2"),
        (CommandMissing, "10.0.0.2 STREAM", "tcp://n2"),
        (ALIAS.replace("10.9.0.2", "n2"), (2, "", ""), ""),
        (ALIAS + "proxyjump gate\n", "10.9.0.2 STREAM", ""),
    ],
    ids=["alias", "no-word-of-it", "unknown-to-all-but-ssh", "by-way-of-another"],
)
def test_a_name_that_only_ssh_knows_is_looked_up_there(host, moved, message, known, uri):
    host.commands["ssh", "-G", "n2"] = message
    host.commands.update({network_path.lookup_argv(name): known for name in ("n2", "10.9.0.2")})
    assert moved(migration_transport="ssh") == uri


@pytest.mark.parametrize(("known", "uri"), [("10.0.0.2 STREAM", "tcp://n2"), ("127.0.1.1 STREAM", "")])
def test_a_socket_of_this_node_names_no_host_so_the_clusters_name_serves(host, moved, known, uri):
    host.commands[network_path.lookup_argv("n2")] = known
    assert moved(remoteuri="qemu+unix://%n/system?socket=/run/tunnel") == uri


@pytest.mark.parametrize(("known", "uri"), [("10.0.0.2 STREAM", ""), ((2, "", ""), "tcp://n2")])
def test_a_certificate_may_vouch_for_the_targets_own_name_alone(host, moved, known, uri):
    host.commands[network_path.lookup_argv("n2.example.org")] = known
    assert moved(migration_tls="true") == uri
