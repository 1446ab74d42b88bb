"""What kvmha cluster diff and show print, and what they do not: secrets, and what is no news."""

from __future__ import annotations

import json

import pytest

from kvmha.cli.main import main
from kvmha.cluster.description import cluster_yaml, description_text, render, stored_description
from kvmha.errors import UserError
from kvmha.features.apply import host_files
from kvmha.tools import ssh
from kvmha.tools.pacemaker import cib
from kvmha.tools.pacemaker.cib import editor
from tests.unit.features.apply.scripted_node import PATH, node_after, node_without_cluster, run_verb
from tests.unit.tools.pacemaker.cib.test_difference import YAML

ALERT = """\
alerts:
  - name: chat
    path: /usr/lib/kvmha/pacemaker-alert
    recipients: ["https://chat.example.org/hooks/SECRET1", ops@example.org]
    options: {smtp_pwd: SECRET2, routing_key: SECRET3, smtp_url: "smtps://u:SECRET/4@mail.example.org"}
floating_ips:"""

WITH_ALERT = YAML.replace("floating_ips:", ALERT)


def read_stored(host):
    return stored_description.read(cib.parse(cib.query(host)))


def read_diff(host, capsys):
    capsys.readouterr()
    run_verb(host, "diff", "--json")
    return json.loads(capsys.readouterr().out)


def test_without_a_cluster_it_says_what_would_make_one(capsys):
    assert run_verb(node_without_cluster(), "diff") == 1
    out = capsys.readouterr().out
    assert "no cluster on this node: it would be set up" in out
    assert "pcs cluster setup demo n1 addr=10.0.0.1 n2 addr=10.0.0.2 transport knet" in out


def test_a_missing_host_file_differs_and_an_unreadable_one_is_not_compared(capsys):
    host = node_after(described=YAML + "drbd:\n  - {name: d1, disk: /dev/vg0/d1, minor: 1, port: 7789}\n")
    host.commands[host_files.ARGV] += f"{host_files.MARK} /etc/drbd.d/d1.res missing\n"
    host.commands[host_files.ARGV] += f"{host_files.MARK} /etc/drbd.d/global_common.conf \n"
    host.commands[ssh.argv("n2", *host_files.ARGV)] = "Please log in as another user.\n"
    answer = read_diff(host, capsys)
    assert answer["files"] == ["/etc/drbd.d/d1.res"]
    assert answer["host_files"]["not_compared"] == {
        "n1": "cannot read /etc/drbd.d/global_common.conf",
        "n2": "root's login runs no commands",
    }


def test_differences_as_json_without_passwords(capsys):
    def slow_down(root):
        editor.set_value(root, editor.find_element(root, "web1"), "instance_attributes", "migration_speed", "7")

    assert run_verb(node_after(edit=slow_down, described=YAML.replace("geheim-1", "neu")), "diff", "--json") == 1
    out = capsys.readouterr().out
    found = json.loads(out)
    assert [each["id"] for each in found["to_do"]] == ["fence-n1"]
    assert [(each["id"], each["kept"][0]["live"]) for each in found["by_hand"]] == [("web1", "7")]
    assert "neu" not in out
    assert "geheim" not in out


def test_no_token_or_login_is_printed(capsys):
    host = node_after(WITH_ALERT, described=WITH_ALERT.replace("SECRET", "SECRETb"))
    assert stored_description.is_same(cluster_yaml.parse(WITH_ALERT, ""), read_stored(host))
    for node in (node_after(described=WITH_ALERT), host):
        assert (run_verb(node, "diff"), run_verb(node, "diff", "--json")) == (1, 1)
    printed = capsys.readouterr().out
    assert "recipient https://chat.example.org/..." in printed
    assert main(["cluster", "show"], host) == 0
    shown = capsys.readouterr().out
    assert "SECRET" not in printed + shown
    assert "ops@example.org" in shown
    with pytest.raises(UserError, match=r"recipients\[0\]: \.\.\. stands for a hidden"):
        cluster_yaml.parse_complete(host, shown, "shown.yaml")


def test_what_an_earlier_kvmha_has_stored_in_the_clear_is_not_shown(capsys, monkeypatch):
    text = WITH_ALERT + "backup: {repository: 'rest:https://u:SECRET/5@nas/'}\n"
    with monkeypatch.context() as earlier:
        earlier.setattr(description_text, "hide_secrets", lambda text: text)
        host = node_after(edit=lambda root: stored_description.write(root, text))
    assert read_stored(host).backup is not None
    assert main(["cluster", "show"], host) == 0
    assert "SECRET" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("more", "message"),
    [
        (
            "backup: {repository: /b, offsite: 'rest:https://u:ge/heim@nas/'}",
            r"has a password: .rest:https://\.\.\.@nas/",
        ),
        ("alerts: [{name: web1-prefers-n1, path: /bin/x}]", "make the same id in the cluster: web1-prefers-n1"),
    ],
)
def test_what_would_harm_is_refused(more, message):
    with pytest.raises(UserError, match=message):
        render.render(cluster_yaml.parse(f"{YAML}\n{more}\n", "cluster.yaml"))


def test_a_guest_of_guest_add_takes_one_line(capsys):
    text = (
        '<cib><configuration><primitive id="db7" class="ocf" provider="kvmha" type="VirtualDomain"/>'
        '<rsc_location id="db7-prefers-n1" rsc="db7" node="n1" score="100"/></configuration></cib>'
    )
    guest, *constraints = cib.parse_tree(text).find("configuration")

    def add_guest(root):
        editor.find_or_add_section(root, "resources").append(guest)
        editor.find_or_add_section(root, "constraints").extend(constraints)
        editor.set_value(root, guest, "instance_attributes", "definition", "cluster")
        editor.set_value(root, guest, "instance_attributes", "domain", "db7")

    assert run_verb(node_after(edit=add_guest), "diff") == 0
    assert capsys.readouterr().out == "guests that are not in the description, kept: db7\n"


def test_a_cluster_by_hand_gets_a_draft_and_a_word_on_its_own_fence_devices(capsys):
    host = node_after(YAML.replace("10.0.9.1", "10.9.9.1").replace("geheim-1", "SECRET"))
    host.commands[cib.query_argv()] = cib.query(host).replace("fence-n", "ipmi-n").replace("kvmha-applied", "other")
    assert main(["cluster", "show", "--draft"], host) == 0
    draft = capsys.readouterr().out
    assert "SECRET" not in draft
    host.write(PATH, draft.replace(": ...", ": SECRET"))
    drafted, original = (cluster_yaml.parse(text, "").nodes for text in (host.read(PATH), YAML))
    assert [(node.name, node.addresses) for node in drafted] == [(node.name, node.addresses) for node in original]
    assert run_verb(host, "diff") == 1
    assert "ipmi-n1 has the same address as the new fence-n1" in capsys.readouterr().out
