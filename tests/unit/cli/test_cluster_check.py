"""kvmha cluster check and kvmha cluster facts: what they print, and with which code they leave."""

from __future__ import annotations

import json
import re
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pytest

from kvmha.cli.main import main
from kvmha.cluster import check
from kvmha.host import Completed, Host
from kvmha.policy.guests import start_files
from kvmha.policy.hosts.node_facts import NodeFacts
from kvmha.record import plain
from kvmha.store.attributes import NODE_FACTS, START_FILES
from kvmha.tools.corosync import corosync_conf
from kvmha.tools.network import ip_address
from kvmha.tools.pacemaker import CIB_FILE, cib, stonith_admin
from kvmha.tools.pacemaker.crm_attribute import Attribute
from tests.fake_psutil import use_fake_psutil
from tests.fakes import FakeHost
from tests.unit.cluster.check import examples

EXAMPLES = Path(examples.__file__).parent


@pytest.fixture
def files(tmp_path):
    """Return a function that puts the files of an example somewhere, changed by the way, and says how to check them."""

    def made(example="three", change=None):
        change = change or examples.Change()
        arguments = []
        for option, name, changes in (
            ("--corosync-conf", "corosync.conf", change.conf),
            ("--cib", "cib.xml", change.cib),
        ):
            text = (EXAMPLES / example / name).read_text()
            for old, new in changes:
                assert old in text
                text = text.replace(old, new)
            (tmp_path / name).write_text(text)
            arguments += [option, str(tmp_path / name)]
        for node in examples.facts(example, change).nodes:
            (tmp_path / node.node).write_text(json.dumps(plain(node)))
            arguments += ["--facts", str(tmp_path / node.node)]
        return arguments

    return made


OFF = examples.Change(cib=(('name="stonith-enabled" value="true"', 'name="stonith-enabled" value="false"'),))


def run(*arguments, host=None) -> int:
    return main(["cluster", *arguments], host or Host())


def test_a_clean_cluster_leaves_with_0_and_says_what_is_predicted(files, capsys):
    assert run("check", *files()) == 0
    out = capsys.readouterr().out
    assert f"0 errors, 0 warnings, 0 notes; {len(check.RULES)} rules checked" in out
    assert "n1: lost after 6.6 s, fenced after " in out
    assert "web1: started after " in out


def test_an_error_leaves_with_1_and_says_the_numbers_and_both_ways_to_mend_it(files, capsys):
    assert run("check", *files(change=OFF)) == 1
    out = capsys.readouterr().out.splitlines()
    at = out.index(
        "error: stonith-enabled: fencing is off: guests of an unresponsive node start elsewhere while they may still "
        "run there  [fencing-off]"
    )
    assert out[at + 1 : at + 4] == [
        "    because      stonith-enabled=false",
        "    cluster.yaml properties: leave stonith-enabled out",
        "    or at once   pcs property set stonith-enabled=true",
    ]


def test_a_warning_alone_leaves_with_0(files, capsys):
    assert run("check", *files(change=examples.Change(conf=(("token: 3000", "token: 900"),)))) == 0
    assert "1 warning" in capsys.readouterr().out


def test_json_says_the_same(files, capsys):
    assert run("check", "--json", *files(change=OFF)) == 1
    said = json.loads(capsys.readouterr().out)
    assert [finding["rule"] for finding in said["findings"]] == ["fencing-off"]
    assert said["errors"] == 1
    assert said["findings"][0]["commands"] == ["pcs property set stonith-enabled=true"]
    assert [each["node"] for each in said["recovery"]] == ["n1", "n2", "n3"]
    assert said["recovery"][0]["lost"]["most_s"] == 6.6


def test_a_description_is_checked_and_its_nodes_are_left_to_live(checkout, capsys):
    assert run("check", str(checkout / "cluster-templates/three-node/cluster.yaml")) == 0
    assert "more rules check the nodes themselves: kvmha cluster check --live" in capsys.readouterr().out


@pytest.mark.parametrize("example", ["two-node", "two-node-qdevice", "three-node", "stretched-pair"])
def test_the_examples_that_we_ship_have_no_error_and_no_warning(checkout, capsys, example):
    assert run("check", "--json", str(checkout / f"cluster-templates/{example}/cluster.yaml")) == 0
    said = json.loads(capsys.readouterr().out)
    assert said["unknown"] == []
    assert [finding["rule"] for finding in said["findings"] if finding["severity"] != "note"] == []


def test_files_with_a_description_know_its_limits(files, tmp_path, checkout, capsys):
    text = (checkout / "cluster-templates/two-node/cluster.yaml").read_text()
    text = text.replace("\nguests:\n  - name: web1\n", "\nguests:\n  - name: web1\n    recovery_limit: 1\n")
    assert "recovery_limit: 1\n" in text
    (tmp_path / "cluster.yaml").write_text(text)
    assert run("check", str(tmp_path / "cluster.yaml"), "--json", *files("pair")) == 0
    rules = {finding["rule"] for finding in json.loads(capsys.readouterr().out)["findings"]}
    assert "recovery-limit" in rules


def test_a_node_that_was_not_asked_is_listed_as_unknown(files, capsys):
    arguments = files()
    assert run("check", *arguments[:-2]) == 0
    out = capsys.readouterr().out
    assert "not checked, for lack of facts:" in out
    assert "n3: not asked (run this check there, or give --facts or --via)" in out


def test_the_rules_are_listed(capsys):
    assert run("check", "--rules") == 0
    assert len(capsys.readouterr().out.splitlines()) == len(check.RULES)
    assert run("check", "--rules", "--json") == 0
    assert [rule["id"] for rule in json.loads(capsys.readouterr().out)] == [rule.id for rule in check.RULES]


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        pytest.param((), "nothing to check (give a cluster.yaml, --live, or", id="none"),
        pytest.param(("--cib", "/nowhere.xml"), "/nowhere.xml: cannot read: No such file or directory", id="no-file"),
        pytest.param(("--live", "--cib", "x"), "--live: cannot be used with --corosync-conf or --cib", id="both"),
        pytest.param(("--via", "ssh %n", "--cib", "x"), "--via: needs --live", id="via"),
    ],
)
def test_bad_input_leaves_with_2_and_one_sentence(arguments, said, capsys):
    assert run("check", *arguments) == 2
    err = capsys.readouterr().err
    assert err.startswith(f"kvmha: {said}")
    assert err.count("\n") == 1


@pytest.mark.parametrize(
    ("option", "text", "said"),
    [
        pytest.param(
            "--corosync-conf", "root:x:0:0::/root:/bin/sh\n", "not a corosync.conf: no totem section", id="no conf"
        ),
        pytest.param("--corosync-conf", "totem {\n", "line 1: section totem is not closed (corosync -t -c", id="conf"),
        pytest.param("--cib", "<cib/>", "no <configuration> in a <cib> (expected", id="cib"),
        pytest.param("--facts", "[]", "not the output of kvmha cluster facts (run it on the node again)", id="facts"),
    ],
)
def test_a_file_that_is_something_else_is_named(option, text, said, tmp_path, capsys):
    (tmp_path / "file").write_text(text)
    more = [] if option != "--facts" else ["--cib", str(EXAMPLES / "three/cib.xml")]
    assert run("check", option, str(tmp_path / "file"), *more) == 2
    err = capsys.readouterr().err
    assert str(tmp_path / "file") in err
    assert said in err


class Node(FakeHost):
    """A node of the example with three nodes, on which only the cluster's own tools answer."""

    def __init__(self, name="n1") -> None:
        super().__init__()
        number = name[1:]
        self.files = {
            corosync_conf.PATH: (EXAMPLES / "three/corosync.conf").read_bytes(),
            "/proc/sys/kernel/hostname": f"host{number}.example.org\n".encode(),
            "/proc/meminfo": b"MemTotal: 16777216 kB\n",
        }
        self.commands[cib.query_argv()] = (EXAMPLES / "three/cib.xml").read_text()
        address = {"local": f"10.77.0.1{number}", "prefixlen": 24}
        self.commands[ip_address.ARGV] = json.dumps([{"ifname": "br0", "mtu": 1500, "addr_info": [address]}])
        for agent in ("fence_ipmilan", "fence_apc_snmp"):
            self.commands[stonith_admin.metadata_argv(agent)] = "<resource-agent/>"

    def run(self, *argv, **more) -> Completed:
        if argv not in self.commands:
            self.commands[argv] = (1, "", "not today")
        return super().run(*argv, **more)


@pytest.fixture(autouse=True)
def _memory_of_the_example(monkeypatch):
    use_fake_psutil(monkeypatch, Node())


def test_a_live_cluster_is_checked_with_what_this_node_tells(capsys):
    assert run("check", "--live", "--json", host=Node()) == 1
    said = json.loads(capsys.readouterr().out)
    assert said["source"] == "live"
    found = {(finding["rule"], *finding["subjects"]) for finding in said["findings"]}
    # The node is found by its address, whatever it calls itself; its guests' definitions are not there.
    assert found >= {("uname-differs", "n1"), ("definition", "web1"), ("definition", "web2")}
    assert {"subject": "n1", "said": "units: systemctl exited with 1: not today"}.items() <= next(
        each for each in said["unknown"] if each["said"].startswith("units")
    ).items()


def test_peers_are_asked_by_the_way_that_was_given(capsys):
    host = Node()
    for name, answer in (("n2", json.dumps(plain(NodeFacts(node="n2", uname="n2")))), ("n3", (255, "", "no route"))):
        host.commands["ssh", "-x", f"root@{name}", "kvmha", "cluster", "facts", "--node", name, "--format", "2"] = (
            answer
        )
    run("check", "--live", "--json", "--via", "ssh -x root@%n", host=host)
    said = json.loads(capsys.readouterr().out)
    assert [f["subjects"] for f in said["findings"] if f["rule"] == "uname-differs"] == [["n1"]]
    assert {(each["subject"], each["said"]) for each in said["unknown"]} >= {
        ("n3", "cannot reach the node: ssh exited with 255: no route")
    }


def test_what_a_peer_brings_must_be_facts(capsys):
    host = Node()
    for name in ("n2", "n3"):
        host.commands["ssh", name, "kvmha", "cluster", "facts", "--node", name, "--format", "2"] = "Welcome!\n"
    run("check", "--live", "--json", "--via", "ssh %n", host=host)
    said = {each["said"] for each in json.loads(capsys.readouterr().out)["unknown"]}
    assert "cannot reach the node: ssh: not the output of kvmha cluster facts" in said


def test_without_a_cluster_here_live_says_where_to_run_it(capsys):
    assert run("check", "--live", host=FakeHost()) == 2
    assert "/etc/corosync/corosync.conf: cannot read" in capsys.readouterr().err


def test_facts_are_json_with_the_name_that_the_cluster_has_for_the_node(capsys):
    assert run("facts", host=Node("n2")) == 0
    told = json.loads(capsys.readouterr().out)
    assert (told["node"], told["uname"]) == ("n2", "host2.example.org")
    assert [found["path"] for found in told["definitions"]] == [f"/etc/kvmha/guests/web{n}.xml" for n in (1, 2)]


def test_facts_hold_no_password(capsys):
    host = Node()
    secret = host.commands[cib.query_argv()].replace(
        'name="ip"', 'name="password" value="hush"/><nvpair id="x" name="ip"', 1
    )
    host.commands[cib.query_argv()] = secret
    assert run("facts", host=host) == 0
    assert "hush" not in capsys.readouterr().out


def test_facts_of_a_node_on_which_pacemaker_is_down_come_from_its_copy(capsys):
    host = Node()
    host.files[CIB_FILE] = host.commands[cib.query_argv()].encode()
    host.commands[cib.query_argv()] = (102, "", "Could not connect to cib_rw: Transport endpoint is not connected")
    assert run("facts", host=host) == 0
    assert len(json.loads(capsys.readouterr().out)["definitions"]) == 2


class Publishing(Node):
    """A node that keeps what it tells the cluster in its transient attribute."""

    def __init__(self) -> None:
        super().__init__("n2")
        self.written: list[str] = []

    def run(self, *argv, **more) -> Completed:
        if NODE_FACTS.place in argv:
            return Completed(argv=argv, rc=0, out="", err="")
        if argv[:5] == Attribute.named(START_FILES.place).write_argv("x")[:5]:
            self.written.append(argv[-1])
            # As attrd does.
            state = '<node_state id="2" uname="n2"><transient_attributes id="2"><instance_attributes id="a">{}'
            state += "</instance_attributes></transient_attributes></node_state>"
            pair = f'<nvpair id="f" name="{START_FILES.place}" value={quoteattr(argv[-1])}/>'
            text = (EXAMPLES / "three/cib.xml").read_text()
            self.commands[cib.query_argv()] = re.sub(
                r"<status>.*</status>|<status/>", lambda _: f"<status>{state.format(pair)}</status>", text, flags=re.S
            )
            self.commands[argv] = ""
        return super().run(*argv, **more)


def test_a_node_publishes_which_files_it_lacks_once(capsys):
    host = Publishing()
    host.files["/etc/kvmha/guests/web1.xml"] = b"""<domain><name>web1</name><memory>1</memory><devices>
    <disk type='file' device='cdrom'><source file='/iso/seed.iso'/><target dev='sda'/></disk></devices></domain>"""
    assert run("facts", "--publish", "--dry-run", host=host) == run("facts", "--dry-run", host=host) == 0
    assert not host.written
    assert "definitions" in json.loads(capsys.readouterr().out)
    assert run("facts", "--publish", host=host) == 0
    assert run("facts", "--publish", host=host) == 0
    assert capsys.readouterr().out == ""
    (text,) = host.written
    assert start_files.parse_report(text, now=host.wall_clock()) == {
        "web1": ("/iso/seed.iso",), "web2": ("/etc/kvmha/guests/web2.xml",)
    }  # fmt: skip
    host.files["/iso/seed.iso"] = b""
    assert run("facts", host=host) == 0
    assert start_files.parse_report(host.written[1], now=host.wall_clock())["web1"] == ()
    assert run("check", "--live", host=host) == 1
    assert len(host.written) == 2


def test_what_another_node_has_published_is_checked_without_asking_it(capsys):
    host = Publishing()
    run("facts", "--publish", host=host)
    other = Node("n1")
    other.commands[cib.query_argv()] = host.commands[cib.query_argv()]
    assert run("check", "--live", "--json", host=other) == 1
    said = json.loads(capsys.readouterr().out)
    assert [(each["subjects"], each["said"]) for each in said["findings"] if each["rule"] == "start-files"] == [
        ([f"web{number}"], f"cannot start on n2: missing /etc/kvmha/guests/web{number}.xml") for number in (1, 2)
    ]
    (unknown,) = (each["subject"] for each in said["unknown"] if "start-files" in each["rules"])
    assert unknown == "n3"


def test_nothing_is_published_without_a_cluster(capsys):
    host = Node()
    host.commands[cib.query_argv()] = (102, "", "Could not connect")
    assert run("facts", "--publish", host=host) == 2
    assert "cannot reach the cluster" in capsys.readouterr().err
    assert run("facts", host=host) == 0


def test_facts_are_whole_whichever_format_is_asked_for(capsys):
    fields = []
    for options in ((), ("--format", "1"), ("--format", "2")):
        assert run("facts", *options, host=Node("n2")) == 0
        fields.append(set(json.loads(capsys.readouterr().out)["definitions"][0]))
    assert fields[0] == fields[1] == fields[2] >= {"lock_s", "claims", "is_judged"}
