"""corosync.conf as it is written by people, and what is wrong with one."""

from __future__ import annotations

import pytest

from kvmha.tools.corosync import corosync_conf, corosync_edits
from kvmha.tools.corosync.corosync_conf import CorosyncConfError, parse

TEXT = """\
# a comment
totem {
        version: 2
    token: 1000
    token:3000
    interface {
        linknumber: 1
        knet_ping_timeout: 500
    }
}
nodelist {
    node {
        ring0_addr: fd00::11
        name: n1
    }
    node {
        name: n2
    }
}
totem {
    secauth: on
}
"""


def test_sections_keys_and_values():
    conf = parse(TEXT)
    totem = conf.section("totem")
    assert totem.number("version") == 2
    assert totem.is_yes("secauth") is True
    assert totem.is_yes("absent") is None
    assert totem.all("interface")[0].value("knet_ping_timeout") == "500"
    assert [node.value("name") for node in conf.section("nodelist").all("node")] == ["n1", "n2"]


def test_of_a_key_that_is_given_twice_the_last_one_holds():
    assert parse(TEXT).section("totem").number("token") == 3000


def test_an_address_keeps_its_colons():
    assert parse(TEXT).section("nodelist").sections[0].value("ring0_addr") == "fd00::11"


def test_a_colon_before_a_brace_belongs_to_no_name():
    """corosync-vqsim 3.1.7 reads such a file, too."""
    assert parse("quorum: {\n  two_node: 1\n}\n").section("quorum").is_yes("two_node") is True


def test_a_section_that_is_not_there_is_empty():
    empty = parse("").section("quorum")
    assert (empty.value("provider", "none"), empty.number("votes"), empty.sections) == ("none", None, ())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param("totem {\n", "line 1: section totem is not closed", id="open"),
        pytest.param("}\n", "line 1: closing brace", id="closed"),
        pytest.param("totem {\nversion 2\n}", "line 2: neither a section nor KEY: VALUE: version 2", id="no-colon"),
        pytest.param("{\n}", "line 1: not the start of a section: {", id="no-name"),
        pytest.param("totem { version: 2 }", "not the start of a section", id="one-line"),
    ],
)
def test_a_mistake_is_named_with_its_line(text, message):
    with pytest.raises(CorosyncConfError, match=message.replace("{", "[{]")):
        parse(text)


def test_what_the_templates_render_is_read(checkout):
    from kvmha.cluster.description import cluster_yaml, render

    example = (checkout / "cluster-templates/three-node/cluster.yaml").read_text()
    wanted = cluster_yaml.parse(example, "cluster.yaml")
    conf = corosync_conf.parse(render.render_corosync_conf(wanted))
    names = [node.value("name") for node in conf.section("nodelist").all("node")]
    assert names == [node.name for node in wanted.nodes]
    assert conf.section("totem").number("token") == wanted.timing.token


WRITTEN = """\
# kept
totem {
    token: 1000
    interface {
        token: 5
    }
    consensus: 1200
}
quorum {
    token: 9
}
"""


@pytest.mark.parametrize(
    ("values", "want"),
    [
        pytest.param({"token": "2000"}, {"token": "2000", "consensus": "1200"}, id="changed"),
        pytest.param({"join": "60"}, {"join": "60", "token": "1000", "consensus": "1200"}, id="new"),
        pytest.param({"consensus": None}, {"token": "1000"}, id="gone"),
    ],
)
def test_keys_of_totem_are_set_and_all_else_stays(values, want):
    made = corosync_edits.replace_totem(WRITTEN, values)
    root = corosync_conf.parse(made)
    assert dict(root.section("totem").values) == want
    assert root.section("totem").section("interface").value("token") == "5"
    assert root.section("quorum").value("token") == "9"
    assert made.startswith("# kept\n")


@pytest.mark.parametrize(
    ("number", "timeouts"),
    [("0", {"0": "700", "2": "900"}), ("2", {"0": "", "2": "700"}), ("1", {"0": "", "2": "900", "1": "700"})],
)
def test_a_key_of_a_link_is_set_and_its_section_made_if_need_be(number, timeouts):
    text = "totem {\n# old {\ninterface {\n}\ninterface {\nlinknumber: 2\nknet_ping_timeout: 900\n}\n}\nquorum {\n}\n"
    made = corosync_conf.parse(corosync_edits.replace_link(text, number, {"knet_ping_timeout": "700"}))
    links = made.section("totem").all("interface")
    assert {link.value("linknumber", "0"): link.value("knet_ping_timeout") for link in links} == timeouts
    assert [section.name for section in made.sections] == ["totem", "quorum"]


def test_totem_is_made_where_there_is_none():
    root = corosync_conf.parse(corosync_edits.replace_totem("quorum {\n}\n", {"token": "2000"}))
    assert (root.section("totem").value("token"), len(root.sections)) == ("2000", 2)


def test_a_file_of_another_cluster_is_told_from_what_debian_leaves():
    left = "nodelist {\nnode {\nring0_addr: 127.0.0.1\n}\n}\n"
    assert "pcs cluster destroy" in corosync_conf.foreign_cluster_remedy(left, "debian")
    assert "change the field cluster to far" in corosync_conf.foreign_cluster_remedy(WRITTEN, "far")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("\ufefftotem {\n}\n", "line 1: byte-order mark, which corosync refuses"),
        ("totem {\n    token:\u00a01000\n}\n", "line 2: no-break space"),
        ("totem {\n}\n".encode("utf-16").decode("utf-8", "replace"), "line 1: UTF-16, which corosync refuses"),
    ],
)
def test_what_corosync_cannot_read_is_named(text, message):
    with pytest.raises(CorosyncConfError, match=message):
        parse(text)
    assert parse("# a\u00a0remark\ntotem {\n}\n").section("totem").line == 2
