"""The way to another node, as it is looked at and tried: packets, speed, login, certificates, post-copy."""

from __future__ import annotations

import pytest

from kvmha.actions.guest_config.guest_resource import GuestResource
from kvmha.features.migration import path_check
from kvmha.host import CommandMissing
from kvmha.ocf.spec import parse_params
from kvmha.policy.migration.migration_devices import FORBIDS
from kvmha.policy.migration.migration_path import judge_path
from kvmha.resources.virtual_domain.params import PARAMS
from kvmha.tools import openssl, ssh
from kvmha.tools.libvirt import LibvirtUnreachable
from kvmha.tools.linux import proc_stat
from kvmha.tools.network import network_path
from tests.fake_psutil import use_fake_psutil
from tests.unit.features.migration.observations import Answers

ADDRESS = "10.0.0.2"
NET = "/sys/class/net/eth1"


@pytest.fixture
def answers(monkeypatch, mocker):
    answers = Answers(mocker)
    answers.there.measure_path_mib_s.return_value = 80.0
    host = answers.host
    use_fake_psutil(monkeypatch, host)
    host.commands[network_path.lookup_argv("n2")] = f"{ADDRESS}        STREAM n2\n{ADDRESS}        DGRAM\n"
    host.commands[network_path.route_argv(ADDRESS)] = f"{ADDRESS} dev eth1 src 10.0.0.1 uid 0 \\    cache\n"
    host.files[f"{NET}/mtu"] = b"9000\n"
    host.commands[network_path.ping_argv(ADDRESS, network_path.SMALL)] = ""
    host.commands[network_path.ping_argv(ADDRESS, 8972)] = ""
    return answers


def look(answers, *, here="n1", is_let_in=True, measures=False, **params):
    guest = GuestResource(answers.context, "web1")
    known = {"config": "/etc/web1.xml", "migration_transport": "tcp"}
    guest._params, _errors = parse_params(PARAMS, {**known, **params})
    return path_check.gather_path(answers.host, guest, "n2", here=here, is_reachable=is_let_in, measures=measures)


def test_large_packets_are_sent_as_the_link_would(answers):
    found = look(answers)
    assert (found.address, found.device, found.mtu, found.carries_mtu) == (ADDRESS, "eth1", 9000, True)
    assert (found.tried_from, found.transport, found.unprivileged_faults) == ("n1", "tcp", None)


def test_large_packets_that_vanish_are_told_from_a_target_that_answers_no_pings(answers):
    answers.host.commands[network_path.ping_argv(ADDRESS, 8972)] = (1, "", "")
    assert look(answers).carries_mtu is False
    answers.host.commands[network_path.ping_argv(ADDRESS, network_path.SMALL)] = (1, "", "")
    assert look(answers).carries_mtu is None
    answers.host.commands[network_path.ping_argv(ADDRESS, network_path.SMALL)] = CommandMissing
    assert look(answers).carries_mtu is None


def test_a_path_between_two_others_is_not_looked_at(answers):
    found = look(answers, here="n3")
    assert (found.address, found.mtu, found.carries_mtu, found.tried_from) == ("", None, None, "n3")


def test_the_speed_is_measured_where_that_is_wanted_else_it_is_that_of_a_card(answers):
    assert look(answers).speed_mib_s is None
    answers.host.files[f"{NET}/speed"] = b"10000\n"
    assert look(answers).speed_mib_s is None, "what is no card says anything"
    answers.host.files[f"{NET}/device/vendor"] = b"0x8086\n"
    assert round(look(answers).speed_mib_s) == 1121
    assert (look(answers, measures=True).speed_mib_s, look(answers, is_let_in=False).tried_from) == (80.0, "")
    answers.there.measure_path_mib_s.side_effect = LibvirtUnreachable("is not reachable")
    assert round(look(answers, measures=True).speed_mib_s) == 1121


def test_where_a_name_leads_nowhere_nothing_is_known(answers):
    answers.host.commands[network_path.lookup_argv("n2")] = (2, "", "")
    assert (look(answers).address, look(answers).mtu) == ("", None)


@pytest.mark.parametrize("answer", [(2, "", ""), "127.0.1.1 STREAM n2-ib\n"])
def test_a_parameter_that_sends_the_memory_to_nobody_is_found(answers, answer):
    answers.host.commands[network_path.lookup_argv("n2-ib")] = answer
    found = look(answers, migrateuri="tcp://%n-ib")
    reasons = judge_path(found, guest="web1", source="n1", target="n2", memory_mib=None, limit_s=None)
    (reason,) = [each for each in reasons if each.level == FORBIDS]
    assert reason.said == "n1: no address known for n2-ib, where the memory of web1 would go"


def test_certificates_are_looked_for_and_their_end(answers):
    wanted = {"migration_tls": "true"}
    assert "no ca-cert.pem in /etc/pki/libvirt-migrate or /etc/pki/qemu" in look(answers, **wanted).tls_problem
    answers.host.files["/etc/pki/qemu/ca-cert.pem"] = b""
    assert "no client-cert.pem or server-cert.pem" in look(answers, **wanted).tls_problem
    answers.host.files["/etc/pki/qemu/server-cert.pem"] = b""
    for name in ("ca", "server"):
        for seconds in (0, openssl.WEEK):
            answers.host.commands[openssl.check_argv(f"/etc/pki/qemu/{name}-cert.pem", seconds)] = ""
    assert look(answers, **wanted).tls_problem == ""
    answers.host.commands[openssl.check_argv("/etc/pki/qemu/server-cert.pem", openssl.WEEK)] = (1, "", "")
    found = look(answers, **wanted)
    assert (found.tls_problem, found.is_tls_expired) == ("/etc/pki/qemu/server-cert.pem expires within a week", False)
    answers.host.commands[openssl.check_argv("/etc/pki/qemu/server-cert.pem", 0)] = (1, "", "")
    assert look(answers, **wanted).is_tls_expired


@pytest.mark.parametrize(
    ("answer", "message"), [("1\n", "1"), ("0\n", "0"), ((255, "", "Permission denied"), ""), (CommandMissing, "")]
)
def test_where_post_copy_is_wanted_the_target_is_asked_for_its_setting(answers, answer, message):
    answers.host.commands[ssh.argv("n2", "cat", path_check.POST_COPY_SYSCTL)] = answer
    assert look(answers, migration_mode="hybrid").unprivileged_faults == message


def test_on_the_target_itself_its_own_setting_is_read(answers):
    answers.host.files[path_check.POST_COPY_SYSCTL] = b"0\n"
    assert look(answers, here="n2", migration_mode="hybrid").unprivileged_faults == "0"


BEFORE = "cpu  100 0 0 100 0 0 0 10 0 0"
AFTER = "cpu  120 0 0 140 0 0 0 50 0 0"


@pytest.mark.parametrize(
    ("answer", "percent"),
    [(f"{BEFORE}\n{AFTER}\n", 40.0), (f"{BEFORE}\n", None), ((255, "", "denied"), None), (CommandMissing, None)],
    ids=["told", "half", "not-let-in", "no-ssh"],
)  # fmt: skip
def test_what_another_node_loses_to_its_host_is_asked_by_ssh_once(answers, answer, percent):
    answers.host.commands[ssh.argv("n2", *proc_stat.TWICE)] = answer
    assert [answers.context.steal_percent("n2") for _ in range(2)] == [percent, percent]
    assert len([argv for argv in answers.host.ran if argv[0] == "ssh"]) == 1
