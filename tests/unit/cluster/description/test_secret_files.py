"""Secrets that stand in files beside cluster.yaml."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, description_text, stored_description
from kvmha.cluster.description.cluster_yaml import DescriptionError
from kvmha.host import Host

TEXT = """\
cluster: demo
nodes:
  - {name: n1, addresses: [10.0.0.1], fencing: &ipmi {agent: fence_ipmilan, options: {password: {file: secret}}}}
  - {name: n2, addresses: [10.0.0.2], fencing: *ipmi}
"""

GUEST = "guests: [{name: web1, config: /etc/web1.xml, service: {probe: {file: secret}}}]\n"


def read(folder, content, text=TEXT):
    if content is not None:
        (folder / "secret").write_bytes(content)
    return cluster_yaml.parse_complete(Host(), text, str(folder / "cluster.yaml"))


@pytest.mark.parametrize("content", [b" a#1 ", b" a#1 \n", b" a#1 \r\n", b"\xef\xbb\xbf a#1 \r\n\r\n"])
def test_a_file_is_read_as_people_save_it(tmp_path, content):
    assert [node.fencing[0].options for node in read(tmp_path, content).nodes] == [{"password": " a#1 "}] * 2


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "cannot read .*/secret: No such file"),
        (b"\n", "secret: empty"),
        (b"Sesam\nSesam\n", "secret: not one line of text"),
        (b"Sesam\xfc", "secret: not UTF-8"),
        ("Sesam".encode("utf-16"), "UTF-16 text"),
    ],
)
def test_a_bad_file_is_named_with_its_field_and_without_its_content(tmp_path, content, message):
    with pytest.raises(DescriptionError, match=rf"yaml:3: nodes\[0\].fencing.options.password: .*{message}") as caught:
        read(tmp_path, content)
    assert "Sesam" not in str(caught.value)


@pytest.mark.parametrize("text", [TEXT.replace("password:", "username:"), TEXT + GUEST])
def test_what_would_be_shown_cannot_come_from_a_file(tmp_path, text):
    with pytest.raises(DescriptionError, match="only passwords, keys and URLs with a path") as caught:
        read(tmp_path, b"Sesam", text)
    assert "Sesam" not in str(caught.value)


def test_a_node_needs_no_password_file_and_its_description_is_that_of_the_cluster(tmp_path):
    (tmp_path / "cluster.yaml").write_text(TEXT)
    own = cluster_yaml.read(Host(), str(tmp_path / "cluster.yaml"))
    assert stored_description.is_same(own, cluster_yaml.parse(description_text.hide_secrets(TEXT), ""))


def test_the_cluster_keeps_a_probe_whole_and_shows_its_file(tmp_path):
    described = read(tmp_path, b"http://web1/Sesam\n", TEXT + GUEST)
    stored = description_text.hide_secrets(description_text.with_probes(TEXT + GUEST, described))
    assert cluster_yaml.parse(stored, "").guests[0].service.probe == "http://web1/Sesam"
    shown = description_text.hide_for_readers(stored)
    assert shown == TEXT + GUEST.replace("secret}", '"secret", applied: "http://web1/..."}')
    assert read(tmp_path, b"http://web1/new", shown).guests[0].service.probe == "http://web1/new"
