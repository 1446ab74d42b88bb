"""cluster.yaml: what is read from it, and the line that each mistake gets."""

from __future__ import annotations

import pytest

from kvmha.cluster.description import cluster_yaml, fields
from kvmha.cluster.description.cluster_yaml import DescriptionError
from kvmha.cluster.description.configuration import resources
from kvmha.errors import UserError
from kvmha.host import Completed, Host
from kvmha.tools.pacemaker.cib import escaping
from tests.cluster_templates import TEMPLATES

GOOD = """\
cluster: demo
nodes:
  - name: n1
    addresses: [10.77.0.11, 10.77.1.11]
    fencing:
      agent: fence_ipmilan
      options: {ip: 10.77.9.11, password: 0123, lanplus: yes}
  - name: n2
    addresses: [10.77.0.12, 10.77.1.12]
    fencing: {agent: fence_ipmilan}
  - name: n3
    addresses: [10.77.0.13, 10.77.1.13]
    fencing: {agent: fence_ipmilan}
timing: {token: 3000}
guests:
  - name: web1
    config: /etc/kvmha/guests/web1.xml
    prefers: n1
  - name: web2
    config: /etc/kvmha/guests/web2.xml
floating_ips:
  - name: vip
    ip: 10.77.0.100
    cidr_netmask: 24
    nic: br0
    follows: web1
"""


NAMES = ", ".join(field.name for field in fields.CLUSTER)


def mistakes(text: str) -> list[str]:
    """Return the lines that a text is refused with."""
    with pytest.raises(DescriptionError) as refused:
        cluster_yaml.parse(text, "cluster.yaml")
    return str(refused.value).splitlines()


def changed(old: str, new: str) -> str:
    assert GOOD.count(old) == 1, f"{old!r} must name one place of the good text"
    return GOOD.replace(old, new)


def test_a_good_file_is_read_into_records():
    read = cluster_yaml.parse(GOOD, "cluster.yaml")
    assert [node.name for node in read.nodes] == ["n1", "n2", "n3"]
    assert read.nodes[0].addresses == ("10.77.0.11", "10.77.1.11")
    assert read.timing.token == 3000
    assert (read.guests[0].prefers, read.guests[1].prefers) == ("n1", None)
    assert (read.floating_ips[0].cidr_netmask, read.floating_ips[0].follows) == (24, "web1")


VIP = "    ip: 10.77.0.100\n    cidr_netmask: 24\n    nic: br0\n"
GATEWAY = "    ip: {}\n    cidr_netmask: 64\n    nic: {}\n"


def test_two_links_may_have_a_gateway_of_the_same_link_local_address():
    second = f"  - name: gw2\n{GATEWAY.format('fe80::1%br1', 'br1')}"
    read = cluster_yaml.parse(changed(VIP, GATEWAY.format("FE80::1", "br0")) + second, "cluster.yaml")
    made = [part.primitive for part in resources.floating_ip_parts(read)]
    assert [dict(each.params) for each in made] == [
        {"ip": "fe80::1", "cidr_netmask": "64", "nic": nic} for nic in ("br0", "br1")
    ]
    (message,) = mistakes(changed(VIP, GATEWAY.format("fe80::1%br1", "br1")) + second)
    assert "duplicate address: fe80::1%br1 (also floating_ips[0].ip)" in message


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("ip: 10.77.0.100", "ip: fe80::1%br9", "on another link than nic"),
        ("ip: 10.77.0.100", "ip: 10.77.0.0", "the network's own address"),
        ("ip: 10.77.0.100", "ip: 10.77.0.255", "the broadcast address"),
        ("ip: 10.77.0.100", "ip: ff02::1%br0", "expected an IPv4 or IPv6 address"),
        ("cidr_netmask: 24", "cidr_netmask: 0", "expected a prefix length"),
        # corosync: "failed to parse bindnet address".
        ("[10.77.0.13, 10.77.1.13]", "[10.77.0.13, 'fd00::13%br0']", "addresses"),
    ],
)
def test_an_address_that_its_user_would_refuse_is_refused(old, new, message):
    (line,) = mistakes(changed(old, new))
    assert message in line


def test_options_keep_their_text():
    options = cluster_yaml.parse(GOOD, "cluster.yaml").nodes[0].fencing[0].options
    assert options == {"ip": "10.77.9.11", "password": "0123", "lanplus": "yes"}


OTHER_FOR_YAML = (
    "off", "on", "No", "yes", "TRUE", "false", "null", "Null", "~", "0123", "0x1F", "0b101", "0o17", "1e3", "1.50",
    "1_000", "+5", "12:30:45", "2026-12-21", "2001-12-14t21:59:43.10-05:00", ".inf", "-.INF", ".nan", "=", "5min",
    "'0'", '"no"',
)  # fmt: skip
"""What YAML takes for a boolean, null, a number, a time or a date, and what it does not."""


@pytest.mark.parametrize("typed", OTHER_FOR_YAML)
def test_values_that_belong_to_other_programs_stay_as_they_were_typed(typed):
    text = changed("password: 0123", f"password: {typed}") + (
        f"properties: {{stonith-action: {typed}}}\nresource_defaults: {{is-managed: {typed}}}\n"
        f"alerts: [{{name: mail, path: /a, recipients: [{typed}], options: {{who: {typed}}}}}]\n"
        f"drbd: [{{name: r1, minor: 0, disk: /dev/d, port: 7788, options: {{o: {typed}}}}}]\n"
    )
    text = text.replace("config: /etc/kvmha/guests/web2.xml", f"config: /web2.xml\n    options: {{o: {typed}}}")
    read = cluster_yaml.parse(text, "cluster.yaml")
    kept = typed.strip("'\"")
    mail = read.alerts[0]
    assert [
        read.nodes[0].fencing[0].options["password"], read.properties["stonith-action"],
        read.resource_defaults["is-managed"], *mail.recipients, mail.options["who"], read.drbd[0].options["o"],
        read.guests[1].options["o"],
    ] == [kept] * 7  # fmt: skip


CUT = escaping.REASON


@pytest.mark.parametrize("text", ["Grün&Blau", "5€<6", 'é"x', "ü und später &", "日本&"])
def test_text_that_an_older_pacemaker_cuts_off_is_refused_with_its_field(text):
    options = changed("password: 0123", f"password: '{text}'")
    assert mistakes(options) == [f"cluster.yaml:7: nodes[0].fencing.options.password: {CUT} (expected other text)"]
    path = changed("config: /etc/kvmha/guests/web2.xml", f"config: '/{text}'")
    assert mistakes(path) == [f'cluster.yaml:20: guests[1].config: "/{text}" {CUT} (expected an absolute path)']
    alert = GOOD + f"alerts: [{{name: mail, path: /a, recipients: ['{text}']}}]\n"
    assert mistakes(alert)[0].startswith(f'cluster.yaml:27: alerts[0].recipients[0]: "{text}" {CUT} (')
    assert cluster_yaml.parse(options, "cluster.yaml", keeps_all=True).nodes[0].fencing[0].options["password"] == text


@pytest.mark.parametrize("text", ["Blau&Grün", "Grün", "a&b<c", "Grün>Blau", "é+%*#"])
def test_text_that_every_pacemaker_keeps_is_taken(text):
    read = cluster_yaml.parse(changed("password: 0123", f"password: '{text}'"), "cluster.yaml")
    assert read.nodes[0].fencing[0].options["password"] == text


@pytest.mark.parametrize(
    ("version", "is_taken"), [("2.1.5", False), ("2.1.7", False), ("2.1.8", True), ("3.0.0", True)]
)
def test_the_release_on_this_machine_decides_what_is_cut(tmp_path, version, is_taken):
    class Node(Host):
        def which(self, name):
            return f"/usr/sbin/{name}"

        def run(self, *argv, **_more):
            assert argv == ("crm_simulate", "--version")
            return Completed(argv=argv, rc=0, out=f"Pacemaker {version}\nWritten by ...\n", err="")

    path = tmp_path / "cluster.yaml"
    path.write_text(changed("password: 0123", "password: 'Grün&Blau'"))
    if is_taken:
        assert cluster_yaml.read(Node(), str(path)).nodes[0].fencing[0].options["password"] == "Grün&Blau"
    else:
        with pytest.raises(DescriptionError):
            cluster_yaml.read(Node(), str(path))


def test_a_word_that_is_a_boolean_for_yaml_is_one_of_the_words_of_a_field():
    text = GOOD + "quorum: {device: {host: q1, algorithm: lms, tls: off}}\n"
    device = cluster_yaml.parse(text, "cluster.yaml").quorum.device
    assert device is not None
    assert device.tls == "off"


SHARED = """\
cluster: demo
nodes:
  - name: n1
    addresses: [10.0.0.1]
    fencing: &bmc {agent: fence_ipmilan, options: &login {username: a, lanplus: 1, ip: 10.9.0.1}}
  - {name: n2, addresses: [10.0.0.2], fencing: {<<: *bmc, options: {ip: 10.9.0.2, <<: *login}}}
guests:
  - &small {name: web1, config: /x1.xml, memory: 512, vcpu: 1, prefers: n1}
  - {<<: [*small, {prefers: n2, boot_time: 5}], name: web2, config: /x2.xml}
"""


def test_what_several_groups_have_in_common_is_written_once():
    read = cluster_yaml.parse(SHARED, "cluster.yaml")
    assert read.nodes[1].fencing[0].agent == "fence_ipmilan"
    assert read.nodes[1].fencing[0].options == {"username": "a", "lanplus": "1", "ip": "10.9.0.2"}
    web2 = read.guests[1]
    assert (web2.name, web2.config, web2.memory, web2.prefers, web2.boot_time) == ("web2", "/x2.xml", 512, "n1", 5)


def test_a_mistake_in_what_is_shared_has_its_own_line():
    message = mistakes(SHARED.replace("memory: 512", "memory: little"))
    assert message == [
        'cluster.yaml:8: guests[0].memory: not valid: "little" (expected MiB from 1 to 100000000, or such as 4G)',
        'cluster.yaml:8: guests[1].memory: not valid: "little" (expected MiB from 1 to 100000000, or such as 4G)',
    ]
    assert mistakes(SHARED.replace("*small, ", "web1, ")) == [
        'cluster.yaml:9: guests[1].<<: a single value: "web1" (expected groups to take fields from, such as *NAME)',
    ]


def test_what_is_left_out_has_its_default():
    text = changed("timing: {token: 3000}\n", "")
    read = cluster_yaml.parse(text[: text.index("guests:")] + "guests:\n", "cluster.yaml")
    assert (read.timing.token, read.timing.consensus) == (1300, 1560)
    assert (read.timing.knet_ping_interval, read.timing.knet_ping_timeout, read.timing.knet_pong_count) == (260, 520, 2)
    assert (read.guests, read.floating_ips, read.nodes[1].fencing[0].options) == ((), (), {})
    assert (read.sbd, read.booth, read.quorum.device, read.migration.transport) == (None, None, None, "tls")
    assert (read.replication.fencing, read.hosts.firewall) == ("resource-and-stonith", True)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        pytest.param("cluster: demo", "cluster: my cluster",
                     '1: cluster: not valid: "my cluster" (expected at most 32 letters, digits, _ and -)',
                     id="a cluster's name with a space is refused"),
        pytest.param("cluster: demo\n", "",
                     "1: cluster: missing (expected at most 32 letters, digits, _ and -)",
                     id="a missing field is named in the line where its group begins"),
        pytest.param("cluster: demo", "cluster: [demo]",
                     "1: cluster: a list (expected at most 32 letters, digits, _ and -)",
                     id="a list in place of text is refused"),
        pytest.param("cluster: demo", "cluster: no",
                     '1: cluster: "no" is a boolean in YAML unless quoted (expected at most 32 letters, digits, _ '
                     'and -)',
                     id="an unquoted no is not taken for a name"),
        pytest.param("cluster: demo", "cluster:",
                     "1: cluster: no value (expected at most 32 letters, digits, _ and -)",
                     id="a field without a value is refused"),
        pytest.param("timing: {token: 3000}", "timings: {token: 3000}",
                     "14: timings: unknown field (did you mean timing?)",
                     id="the nearest known field is suggested for an unknown one"),
        pytest.param("timing: {token: 3000}", "xyz: 1",
                     f"14: xyz: unknown field (fields: {NAMES})",
                     id="an unknown field that is near to none gets them all"),
        pytest.param("timing: {token: 3000}", "cluster: again",
                     "14: cluster: given twice (first in line 1)",
                     id="a field given twice is refused at the second place"),
        pytest.param("timing: {token: 3000}", "timing: 3000",
                     '14: timing: a single value: "3000" (expected the fields token, consensus, join, '
                     'knet_ping_interval, knet_ping_timeout, knet_pong_count, fencing_delay, power_on, patience)',
                     id="a value in place of a group is refused"),
        pytest.param("timing: {token: 3000}", "timing: {token: 3s}",
                     '14: timing.token: not valid: "3s" (expected milliseconds from 500 to 60000)',
                     id="a token with a unit is refused"),
        pytest.param("timing: {token: 3000}", "timing: {token: 3}",
                     '14: timing.token: not valid: "3" (expected milliseconds from 500 to 60000)',
                     id="a token that was meant in seconds is refused"),
        pytest.param("name: n2", "name: n_2",
                     '8: nodes[1].name: not valid: "n_2" (expected a host name: letters, digits and -, labels joined '
                     'by dots)',
                     id="a node's name that is no host name is refused"),
        pytest.param("name: n2", "name: 10.0.0.2",
                     '8: nodes[1].name: not valid: "10.0.0.2" (expected a host name: letters, digits and -, labels '
                     'joined by dots)',
                     id="an address is no name of a node"),
        pytest.param("name: n2", "name: N3",
                     "11: nodes[2].name: duplicate name: n3 (also nodes[1].name)",
                     id="two nodes with one name are refused, whatever its case"),
        pytest.param("10.77.1.12]", "10.77.1.312]",
                     '9: nodes[1].addresses[1]: not valid: "10.77.1.312" (expected an IPv4 or IPv6 address for each '
                     'corosync link)',
                     id="an address that is none is refused"),
        pytest.param("10.77.1.12]", "127.0.0.1]",
                     '9: nodes[1].addresses[1]: not valid: "127.0.0.1" (expected an IPv4 or IPv6 address for each '
                     'corosync link)',
                     id="an address that other nodes cannot reach is refused"),
        pytest.param("10.77.1.12]", "fd00::12]",
                     "9: nodes[1].addresses[1]: IPv6: fd00::12 (expected IPv4 as on nodes[0])",
                     id="the two ends of a link are of one address family"),
        pytest.param("[10.77.0.12, 10.77.1.12]", "[10.77.0.12]",
                     "9: nodes[1].addresses: 1 addresses (expected 2 as on nodes[0])",
                     id="every node has the same number of addresses"),
        pytest.param("[10.77.0.12, 10.77.1.12]", "[]",
                     "9: nodes[1].addresses: 0 addresses (expected 1 to 8, one for each corosync link)",
                     id="a node without an address is refused"),
        pytest.param("10.77.1.12]", "10.77.1.11]",
                     "9: nodes[1].addresses[1]: duplicate address: 10.77.1.11 (also nodes[0].addresses[1])",
                     id="two nodes with one address are refused"),
        pytest.param("[10.77.0.12, 10.77.1.12]", "10.77.0.12",
                     '9: nodes[1].addresses: a single value: "10.77.0.12" (expected an IPv4 or IPv6 address for each '
                     'corosync link)',
                     id="one address outside a list is refused"),
        pytest.param("      agent: fence_ipmilan\n", "      agent: ipmilan\n",
                     '6: nodes[0].fencing.agent: not valid: "ipmilan" (expected the name of a fence agent, such as '
                     'fence_ipmilan)',
                     id="a fence agent without its prefix is refused"),
        pytest.param("lanplus: yes", "pcmk_host_list: n2",
                     "7: nodes[0].fencing.options.pcmk_host_list: set from the node's name (leave it out)",
                     id="the target of a fence device cannot be set by hand"),
        pytest.param("password: 0123", "password: [s3cret]",
                     "7: nodes[0].fencing.options.password: not a single value (expected text, a number, true or "
                     "false)",
                     id="an option that is a list is refused without showing it"),
        pytest.param("password: 0123", 'password: "s3\\ncret"',
                     "7: nodes[0].fencing.options.password: control character in its value (expected one line of "
                     "text)",
                     id="an option over two lines is refused without showing it"),
        pytest.param("password: 0123", "password:",
                     "7: nodes[0].fencing.options.password: not a single value (expected text, a number, true or "
                     "false)",
                     id="an option without a value is refused"),
        pytest.param("password: 0123", "pass=word: 1",
                     "7: nodes[0].fencing.options.pass=word: not a valid option name (expected letters, digits, _ "
                     "and -)",
                     id="an option whose name would be read as name and value is refused"),
        pytest.param("password: 0123", "ip: 10.0.0.1",
                     "7: nodes[0].fencing.options.ip: given twice (first in line 7)",
                     id="an option given twice is refused"),
        pytest.param("{ip: 10.77.9.11, password: 0123, lanplus: yes}", "[lanplus, s3cret]",
                     "7: nodes[0].fencing.options: a list (expected the agent's options, such as {ip: 192.0.2.1, "
                     "username: admin})",
                     id="options without values are refused"),
        pytest.param("name: web2", "name: 2web",
                     '19: guests[1].name: not valid: "2web" (expected a letter or _, then letters, digits, dots, _ '
                     'and -)',
                     id="a guest whose name could be no id in the CIB is refused"),
        pytest.param("name: web2", "name: vip",
                     "22: floating_ips[0].name: duplicate name: vip (also guests[1].name)",
                     id="a guest and an address share no name"),
        pytest.param("name: web2", "name: fence-n1",
                     "19: guests[1].name: duplicate name: fence-n1 (also the fence device of n1)",
                     id="a guest and a fence device share no name"),
        pytest.param("config: /etc/kvmha/guests/web2.xml", "config: web2.xml",
                     '20: guests[1].config: not valid: "web2.xml" (expected an absolute path)',
                     id="a relative path to a domain is refused"),
        pytest.param("prefers: n1", "prefers: n9",
                     "18: guests[0].prefers: no such node: n9 (nodes: n1, n2, n3)",
                     id="a preferred node has to exist"),
        pytest.param("prefers: n1", "options: {config: /x}",
                     "18: guests[0].options.config: already given by the guest's field config (leave it out)",
                     id="a guest's domain is given in one place"),
        pytest.param("follows: web1", "follows: web9",
                     "26: floating_ips[0].follows: no such guest: web9 (guests: web1, web2)",
                     id="a guest that is followed has to exist"),
        pytest.param("nic: br0\n", "nic: br0\n    prefers: n1\n",
                     "27: floating_ips[0].follows: given together with prefers (expected only one of the two)",
                     id="an address follows a guest or prefers a node but not both"),
        pytest.param("ip: 10.77.0.100", "ip: 10.77.0.100/24",
                     '23: floating_ips[0].ip: not valid: "10.77.0.100/24" (expected an IPv4 or IPv6 address)',
                     id="a floating IP has its prefix in a field of its own"),
        pytest.param("ip: 10.77.0.100", "ip: 10.77.0.12",
                     "23: floating_ips[0].ip: duplicate address: 10.77.0.12 (also nodes[1].addresses[0])",
                     id="a floating IP is no node's address"),
        pytest.param("cidr_netmask: 24", "cidr_netmask: 64",
                     "24: floating_ips[0].cidr_netmask: too long for IPv4: 64 (expected at most 32)",
                     id="a prefix is no longer than its address"),
        pytest.param("cidr_netmask: 24", "cidr_netmask: 255.255.255.0",
                     '24: floating_ips[0].cidr_netmask: not valid: "255.255.255.0" (expected a prefix length, such '
                     'as 24)',
                     id="a netmask in dotted form is refused"),
        pytest.param("nic: br0", "nic: a-name-of-16-chars",
                     '25: floating_ips[0].nic: not valid: "a-name-of-16-chars" (expected the name of a network '
                     'interface)',
                     id="an interface's name that the kernel would refuse is refused"),
        pytest.param("guests:\n", "guests:\n  - web0\n",
                     '16: guests[0]: a single value: "web0" (expected the fields name, config, definition, memory, '
                     'vcpu, priority, prefers, nodes, apart_from, never_with, after, disks, migrate, downtime_limit, '
                     'recovery_limit, boot_time, shutdown_time, lock_time, dirty_rate, service, ticket, options, '
                     'backup, on_shutdown, limits)',
                     id="a guest that is only a name is refused"),
    ],
)  # fmt: skip
def test_a_mistake_is_named_by_line_and_field(old: str, new: str, message: str):
    assert mistakes(changed(old, new)) == [f"cluster.yaml:{message}"]


def test_all_mistakes_come_at_once_and_in_the_order_of_their_lines():
    text = changed("follows: web1", "follow: web1").replace("name: n2", "name: n 2").replace("token: 3000", "token: x")
    assert [line.split(": ")[:2] for line in mistakes(text)] == [
        ["cluster.yaml:8", "nodes[1].name"],
        ["cluster.yaml:14", "timing.token"],
        ["cluster.yaml:26", "floating_ips[0].follow"],
    ]


@pytest.mark.parametrize("count", [0, 1, 4])
def test_a_number_of_nodes_without_templates_is_refused(count: int):
    nodes = "".join(
        f"  - {{name: n{n}, addresses: [10.0.0.{n}], fencing: {{agent: fence_x}}}}\n" for n in range(1, count + 1)
    )
    expected = f"2: nodes: {count} node{'s' * (count != 1)} (expected 2 or 3)"
    assert mistakes(f"cluster: demo\nnodes:\n{nodes}") == [f"cluster.yaml:{expected}"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param("", "1: empty (expected at least the fields cluster, nodes)",
                     id="an empty file is refused"),
        pytest.param("- a\n",
                     f"1: a list (expected the fields {NAMES})",
                     id="a file that is a list is refused"),
        pytest.param("cluster: demo\n\tnodes: x\n",
                     "2: not valid YAML: found character '\\t' that cannot start any token",
                     id="a tab is found in its line"),
        pytest.param("cluster: a\n---\ncluster: b\n", "2: not valid YAML: but found another document",
                     id="a second document is refused"),
        pytest.param("cluster: a\nnodes: \a\n",
                     "2: not valid YAML: unacceptable character #x0007: special characters are not allowed",
                     id="a control character is found in its line"),
        pytest.param("cluster: a\nnodes: &all\n  - <<: *all\n", "1: groups or lists nested without end",
                     id="a group that takes its fields from itself is refused"),
    ],
)  # fmt: skip
def test_a_file_that_is_no_group_of_fields_is_refused(text: str, message: str):
    assert mistakes(text) == [f"cluster.yaml:{message}"]


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("*geheim", "not valid YAML: found undefined alias (quote a value with signs of YAML"),
        ("!geheim!x y", "not valid YAML: found undefined tag handle (quote a value"),
        ("!geheim x", "options.password: begins with !"),
        ('"a\\geheim"', "not valid YAML: found unknown escape character (quote a value"),
        ("p@ss,geheim", "options.password: the value is cut off at a comma (put the value in quotes)"),
        ("p@ss,ge@heim", "options.password: the value is cut off at a comma (put the value in quotes)"),
        ("geheim\tx", "found character '\\t' that cannot start any token"),
    ],
)
def test_a_password_that_yaml_trips_over_is_not_quoted(value, message):
    (line,) = mistakes(changed("password: 0123", f"password: {value}"))
    assert message in line
    assert not [part for part in ("geheim", "ge@heim", "p@ss") if part in line]


def test_a_password_is_never_shown():
    text = changed("password: 0123", "password: [s3cret, s3cret]").replace("agent: fence_ipmilan\n", "agent: 5\n", 1)
    assert "s3cret" not in "".join(mistakes(text))


@pytest.mark.parametrize(
    ("encoding", "message"),
    [
        ("latin-1", "7: not UTF-8 ("),
        *((name, "1: UTF-16 ") for name in ("utf-16", "utf-16-le", "utf-16-be")),
    ],
)
def test_a_file_in_another_encoding_is_refused(tmp_path, encoding, message):
    """Else a password with an umlaut would be another one, and nobody would know before a node has to be fenced."""
    path = tmp_path / "cluster.yaml"
    path.write_bytes(changed("password: 0123", "password: schlüssel").encode(encoding))
    with pytest.raises(DescriptionError) as refused:
        cluster_yaml.read(Host(), str(path))
    assert str(refused.value).startswith(f"{path}:{message}")
    assert "save the file" in str(refused.value)


def test_what_editors_and_web_pages_put_into_a_file_is_taken_off_or_named(tmp_path):
    path = tmp_path / "cluster.yaml"
    path.write_text(GOOD, encoding="utf-8-sig")
    assert cluster_yaml.read(Host(), str(path)) == cluster_yaml.parse(GOOD, "")
    signs = (("prefers: n1", "prefers:\u00a0n1"), ("timing:", "\u00a0timing:"), ("- name: web2", "-\u00a0name: web2"))
    for old, new in (*signs, ("password: 0123", "password: a\u00a0b")):
        (message,) = mistakes(changed(old, new))
        assert "no-break space" in message
        assert message.split(":")[1] == str(changed(old, new).split("\u00a0")[0].count("\n") + 1)


def test_a_file_that_is_too_large_is_refused_and_not_cut_off(tmp_path):
    path = tmp_path / "cluster.yaml"
    path.write_text("#" * (8 << 20) + "\n" + GOOD)
    with pytest.raises(UserError, match=r".*/cluster.yaml: cannot read: larger than 8 MiB"):
        cluster_yaml.read(Host(), str(path))


def test_a_file_that_is_not_there_is_named(tmp_path):
    with pytest.raises(UserError, match=r".*/none.yaml: cannot read: No such file or directory"):
        cluster_yaml.read(Host(), f"{tmp_path}/none.yaml")


def rows(table: tuple[fields.Field, ...], make: type) -> list[tuple[tuple[fields.Field, ...], type]]:
    """Return every group of fields with the record that it becomes."""
    below = [found for field in table if field.inner for found in rows(field.inner, field.make)]
    return [(table, make), *below]


@pytest.mark.parametrize(
    ("table", "make"),
    [pytest.param(*row, id=row[1].__name__) for row in rows(fields.CLUSTER, fields.ClusterDescription)],
)
def test_a_record_has_the_fields_of_its_table(table, make):
    assert [field.name for field in table] == list(make._fields)
    assert all(field.help.endswith(".") for field in table)


def test_the_examples_together_show_every_field(checkout):
    texts = [(checkout / f"cluster-templates/{name}/cluster.yaml").read_text() for name in TEMPLATES]
    names = {field.name for table, _ in rows(fields.CLUSTER, fields.ClusterDescription) for field in table}
    # replication.primary is only read, so that stored descriptions open.
    assert {name for name in names if not any(f"{name}:" in text for text in texts)} == {"primary"}


@pytest.mark.parametrize("name", TEMPLATES)
def test_each_example_is_made_by_the_templates_in_its_folder(checkout, name):
    read = cluster_yaml.read(Host(), str(checkout / f"cluster-templates/{name}/cluster.yaml"))
    assert cluster_yaml.template_folder(read) == name


def test_two_nodes_have_nobody_to_agree_with_and_take_less_time_for_it():
    pair = GOOD[: GOOD.index("  - name: n3")] + "timing: {token: 4000}\n"
    times = cluster_yaml.parse(pair, "cluster.yaml").timing
    assert (times.token, times.consensus, times.knet_ping_interval, times.knet_ping_timeout) == (4000, 1200, 800, 1600)


def test_a_field_that_is_yes_or_no_is_read_as_that_and_nothing_else():
    text = changed("timing: {token: 3000}", "hosts: {firewall: no}")
    assert cluster_yaml.parse(text, "cluster.yaml").hosts.firewall is False
    assert mistakes(changed("timing: {token: 3000}", 'hosts: {firewall: "no"}')) == [
        'cluster.yaml:14: hosts.firewall: not valid: "no" (expected yes or no, without quotes)'
    ]
    assert mistakes(changed("timing: {token: 3000}", "hosts: {firewall: [no]}")) == [
        "cluster.yaml:14: hosts.firewall: a list (expected yes or no, without quotes)"
    ]


def test_a_fence_device_by_itself_is_a_list_of_one():
    levels = """fencing:
      - {agent: fence_ipmilan}
      - {agent: fence_apc, level: 2, name: pdu-n2}
"""
    read = cluster_yaml.parse(GOOD.replace("fencing: {agent: fence_ipmilan}\n", levels, 1), "cluster.yaml")
    assert [(device.id, device.node, device.level) for device in cluster_yaml.fence_devices(read)] == [
        ("fence-n1", "n1", 1), ("fence-n2", "n2", 1), ("pdu-n2", "n2", 2), ("fence-n3", "n3", 1),
    ]  # fmt: skip
    wrong = GOOD.replace("fencing: {agent: fence_ipmilan}\n", "fencing: {agent: x, level: 0}\n", 1)
    assert [line.split(": ")[1] for line in mistakes(wrong)] == ["nodes[1].fencing.agent", "nodes[1].fencing.level"]


TWENTY = """\
cluster: my cluster
nodes:
  - name: 10.0.0.1
    addresses: [10.77.0.11, 10.77.1.300]
    fencing: {agent: ipmilan, level: 10}
  - name: n2
    addresses: [10.77.0.12, 10.77.1.12]
    fencing: {agent: fence_ipmilan, options: {pcmk_host_list: n2}}
    memory: 64GB
quorum:
  device: {host: "no host!", algorithm: half}
timing: {token: 3s}
network: {link_mode: fast}
sbd: {devices: [sda], watchdog_timeout: 1}
migration: {bandwith: 100}
drbd:
  - {name: web1, minor: first, disk: vg0/web1, port: 77880}
guests:
  - name: web1
    config: web1.xml
    disks: [web2]
    prefers: n9
    service: {probe: "udp://10.0.0.1:53"}
floating_ips:
  - {name: vip, ip: 10.77.0.100/24, cidr_netmask: 24, nic: br0, follows: web9}
"""


def test_twenty_wrong_fields_are_named_at_once_each_with_line_and_what_would_be_right():
    found = mistakes(TWENTY)
    assert [line.split(": ")[:2] for line in found] == [
        [f"cluster.yaml:{line}", place] for line, place in (
            (1, "cluster"), (3, "nodes[0].name"), (4, "nodes[0].addresses[1]"), (5, "nodes[0].fencing.agent"),
            (5, "nodes[0].fencing.level"), (8, "nodes[1].fencing.options.pcmk_host_list"), (9, "nodes[1].memory"),
            (11, "quorum.device.host"), (11, "quorum.device.algorithm"), (12, "timing.token"),
            (13, "network.link_mode"), (14, "sbd.devices[0]"), (14, "sbd.watchdog_timeout"), (15, "migration.bandwith"),
            (17, "drbd[0].minor"), (17, "drbd[0].disk"), (17, "drbd[0].port"), (20, "guests[0].config"),
            (21, "guests[0].disks[0]"), (22, "guests[0].prefers"), (23, "guests[0].service.probe"),
            (25, "floating_ips[0].ip"), (25, "floating_ips[0].follows"),
        )
    ]  # fmt: skip
    assert all(line.endswith(")") for line in found), "each says what would be right"


def test_groups_that_take_over_each_other_cost_no_more_with_each_level():
    """Otherwise the work doubles with each of the levels."""
    levels = ["x0: &x0 {name: a}", *(f"x{n}: &x{n} {{<<: [*x{n - 1}, *x{n - 1}]}}" for n in range(1, 60))]
    with pytest.raises(DescriptionError) as refused:
        cluster_yaml.parse("\n".join([*levels, "guests: [{<<: *x59, nmae: b}]"]), "c")
    assert "guests[0].nmae: unknown field (did you mean name?)" in str(refused.value)
    assert "guests[0].name: missing" not in str(refused.value)


def test_aliases_that_make_too_much_of_a_file_are_refused():
    text = f"x: &n [{', '.join(['n1'] * 1000)}]\nguests: [{', '.join(['{name: a, nodes: *n}'] * 1000)}]"
    with pytest.raises(DescriptionError, match="more than 200,000 values once aliases"):
        cluster_yaml.parse(text, "c")
