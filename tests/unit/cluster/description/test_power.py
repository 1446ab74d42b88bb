"""The section power of cluster.yaml, and the upsmon.conf that it makes."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, description_text, render
from kvmha.tools import nut
from tests.unit.cluster.description.test_render import EXAMPLE


def parse(power, **options):
    return cluster_yaml.parse(f"{EXAMPLE}power: {power}\n", "cluster.yaml", **options)


def test_the_node_with_the_cable_is_the_primary_and_has_its_port_guarded():
    files = render.render(parse("{ups: ups@nas, nodes: {n2: ups@n2, n3: 'big@10.77.1.13:3500'}}"))
    monitored = [nut.parse_monitored(files[f"nut/n{number}.conf"]) for number in (1, 2, 3)]
    assert monitored == [("ups@nas", False), ("ups@n2", True), ("big@10.77.1.13:3500", True)]
    assert all(port in files["nftables/kvmha.nft"] for port in ("3493", "3500"))


def test_the_password_is_only_in_files_that_root_alone_reads():
    power = "{ups: ups@nas, login: {user: mon, password: sesame$1}}"
    files = render.render(parse(power))
    assert "MONITOR ups@nas 1 mon sesame$1 secondary\n" in files["nut/n1.conf"]
    assert {render.file_mode(name) for name, text in files.items() if "sesame" in text} == {0o600}
    assert "put nut/n1.conf /etc/ups/upsmon.conf 600" in files["node.sh"]
    hidden = description_text.hide_secrets(f"{EXAMPLE}power: {power}\n")
    assert "sesame" not in hidden
    with pytest.raises(cluster_yaml.DescriptionError, match=r"power\.login\.password: \.\.\. stands for a hidden"):
        cluster_yaml.parse(hidden, "cluster.yaml", needs_secrets=True)


@pytest.mark.parametrize(
    ("power", "message"),
    [
        ("{ups: ups}", "power.ups: not valid"),
        ("{ups: ups@localhost}", "with a host that all nodes reach"),
        ("{nodes: {n1: ups@n1}}", "no UPS for n2, n3"),
        ("{ups: ups@nas, nodes: {n9: ups@n1}}", "no such node: n9"),
        ("{ups: ups@nas, nodes: {n1: 'ups@n1 1 a b primary'}}", "power.nodes.n1: not valid"),
        ("{ups: ups@nas, login: {user: mon}}", "expected user and password"),
        ("{ups: ups@nas, login: {user: mon, password: s\u00e9same}}", "upsmon cannot send it"),
        ("{ups: ups@nas, login: {user: mon, password: open sesame}}", "upsmon cannot send it"),
    ],
)
def test_mistakes_are_named(power, message):
    with pytest.raises(cluster_yaml.DescriptionError, match=message):
        parse(power)
