"""What cloud-init is given, and which files it would ignore."""

from __future__ import annotations

import email

import pytest
import yaml

from kvmha.errors import UserError
from kvmha.features.guests import first_boot
from tests.fakes import FakeHost

USER_DATA = "#cloud-config\nhostname: \u00fcber\n"


def test_the_users_data_stay_and_the_guest_powers_off_after_them():
    message = email.message_from_string(first_boot.combine_user_data(USER_DATA))
    own, last = (part.get_payload(decode=True).decode() for part in message.get_payload())
    assert own == USER_DATA
    assert yaml.safe_load(last)["power_state"]["mode"] == "poweroff"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("hostname: web4\n", r'user.yaml:1: cloud-init ignores a file that begins with "hostname: web4"'),
        ("#cloud-config\nusers:\n  - name: [\n", "user.yaml:4: "),
        ("#cloud-config\n", "user.yaml: no settings in it"),
        ("#cloud-config\nhostname: web4\x08\n", "user.yaml:2: control character"),
    ],
)
def test_what_cloud_init_would_ignore_is_refused(text, message):
    host = FakeHost()
    host.files["user.yaml"] = text.encode()
    with pytest.raises(UserError, match=message):
        first_boot.read_user_data(host, "user.yaml")


NETWORK = "{version: 2, ethernets: {all: {match: {name: en*}, addresses: [192.0.2.4/24]}}}"


@pytest.mark.parametrize("text", [NETWORK, f"network: {NETWORK}"])
def test_a_network_configuration_is_given_as_every_cloud_init_reads_it(text):
    host = FakeHost()
    host.files["net.yaml"] = text.encode()
    assert yaml.safe_load(first_boot.read_network_config(host, "net.yaml")) == yaml.safe_load(NETWORK)


@pytest.mark.parametrize("text", ["", "- eth0\n", "ethernets: {}\n", "network:\n"])
def test_what_is_no_network_configuration_is_refused(text):
    host = FakeHost()
    host.files["net.yaml"] = text.encode()
    with pytest.raises(UserError, match=r"net.yaml: no network configuration \(expected version: 2 and ethernets:"):
        first_boot.read_network_config(host, "net.yaml")


def write_file(content):
    host = FakeHost()
    host.files["/root/file"] = content if isinstance(content, bytes) else content.encode()
    return host, "/root/file"


ARCHIVE = """\
Content-Type: multipart/mixed; boundary="x"
MIME-Version: 1.0

--x
Content-Type: text/cloud-config

hostname: grün
--x--
"""

MERGES = "#cloud-config\na0: &a0 {x: 1}\n" + "".join(f"a{n + 1}: &a{n + 1} {{<<: [*a{n}, *a{n}]}}\n" for n in range(40))


@pytest.mark.parametrize("text", ["\n#cloud-config\na: 1\n", "#Cloud-Config\npassword: Grün\n", MERGES, ARCHIVE])
def test_what_cloud_init_reads_reaches_it_as_it_was_written(text):
    combined = first_boot.combine_user_data(first_boot.read_user_data(*write_file(text)))
    first = next(part for part in email.message_from_bytes(combined.encode()).walk() if not part.is_multipart())
    assert first.get_payload(decode=True).decode() == ("hostname: grün" if text == ARCHIVE else text)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("#cloud-config\npassword: Grün\n".encode("latin-1"), "/root/file:2: not UTF-8"),
        ("#cloud-config\nusers:\n- expiredate: 2027-02-30\n", "/root/file:3: 2027-02-30: day .* range"),
    ],
)
def test_what_would_reach_it_as_something_else_is_refused(content, message):
    with pytest.raises(UserError, match=message):
        first_boot.read_user_data(*write_file(content))


@pytest.mark.parametrize(
    ("written", "given"),
    [
        ("# mine\nversion: 2\nethernets: {a: {dhcp4: off, mtu: 01500}}\n", None),
        ('version: "2"\nmacaddress: 52:54:00:12:34:56\n', 'version: 2\nmacaddress: "52:54:00:12:34:56"\n'),
        ("network:\n  version: 2  # two\n  a: off\n", "  version: 2  # two\n  a: off\n"),
    ],
)
def test_a_network_configuration_keeps_its_words(written, given):
    assert first_boot.read_network_config(*write_file(written)) == (given or written)
