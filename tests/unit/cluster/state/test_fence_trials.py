"""Every path of every fence device is found, and tried with what the fencer would give the agent."""

from __future__ import annotations

import pytest

from kvmha.cluster.facts import facts_from_files
from kvmha.cluster.state import fence_trials
from kvmha.host import CommandMissing, CommandTimeout, Host
from kvmha.policy.fencing import fencing_proof
from kvmha.policy.fencing.fencing_proof import ANSWERS, FAILED, OFF, ON, FencePath
from kvmha.tools.fencing import fence_agent
from tests.fakes import FakeHost

DEVICE = """
<primitive id="{id}" class="stonith" type="{agent}"><instance_attributes id="{id}-a">{params}</instance_attributes>
<meta_attributes id="{id}-m">{meta}</meta_attributes></primitive>"""
CIB = """
<cib><configuration><crm_config/><nodes>{nodes}</nodes><resources>{devices}</resources>
<constraints>{constraints}</constraints><fencing-topology>{levels}</fencing-topology></configuration><status/></cib>"""
METADATA = """<?xml version="1.0" ?>
<resource-agent name="fence_x"><parameters><parameter name="ip"/>{options}</parameters>
<actions><action name="on"/><action name="off"/><action name="monitor"/>{actions}</actions></resource-agent>"""
PASSWORD = "hunter2"


def pairs(prefix, values):
    return "".join(f'<nvpair id="{prefix}-{name}" name="{name}" value="{value}"/>' for name, value in values.items())


def device(name, agent="fence_x", meta=(), **params):
    params = {"ip": "192.0.2.1", "password": PASSWORD, **params}
    return DEVICE.format(id=name, agent=agent, params=pairs(name, params), meta=pairs(f"{name}-m", dict(meta)))


def cib(*devices, nodes=("n1", "n2", "n3"), constraints="", levels="", attributes=()):
    attributes = dict(attributes)
    told = "".join(
        f'<node id="{place}" uname="{name}"><instance_attributes id="a{place}">'
        f"{pairs(f'a{place}', attributes.get(name, {})) if name in attributes else ''}</instance_attributes></node>"
        for place, name in enumerate(nodes, 1)
    )
    return CIB.format(nodes=told, devices="".join(devices), constraints=constraints, levels=levels)


def facts(text):
    return facts_from_files(cib=text, cib_source="test")


def away(name, node):
    return f'<rsc_location id="l-{name}-{node}" rsc="{name}" node="{node}" score="-INFINITY"/>'


def agent(host, answer, *, name="fence_x", options="", actions='<action name="status"/>'):
    host.commands[fence_agent.metadata_argv(name)] = METADATA.format(options=options, actions=actions)
    host.commands[(fence_agent.program_path(name),)] = answer


class Listening(FakeHost):
    """A machine that keeps what commands were given on their standard input."""

    def __init__(self):
        super().__init__()
        self.heard = []

    def run(self, *argv, given="", **options):
        self.heard += [given] if given else []
        return super().run(*argv, given=given, **options)

    def wall_clock(self):
        return self.clock


@pytest.mark.parametrize(
    ("text", "want"),
    [
        pytest.param(
            cib(device("f1", pcmk_host_list="n1")), {("f1", "n1", "n2"), ("f1", "n1", "n3")}, id="all-others-may-use-it"
        ),
        pytest.param(
            cib(device("f1", pcmk_host_list="n1"), constraints=away("f1", "n3")), {("f1", "n1", "n2")},
            id="a-constraint-keeps-one-away",
        ),
        pytest.param(
            cib(device("f", pcmk_host_map="n1:3;n2:4"), nodes=("n1", "n2")), {("f", "n1", "n2"), ("f", "n2", "n1")},
            id="one-device-for-both",
        ),
        pytest.param(
            cib(device("f1", pcmk_host_list="n1", meta={"target-role": "Stopped"})), set(), id="a-disabled-one-is-none"
        ),
        pytest.param(
            cib(
                device("f1", pcmk_host_list="n1"), device("g1", pcmk_host_list="n1"), nodes=("n1", "n2"),
                levels='<fencing-level id="v" target="n1" index="1" devices="f1"/>'
                '<fencing-level id="w" target="n1" index="2" devices="g1"/>',
            ), {("f1", "n1", "n2"), ("g1", "n1", "n2")}, id="every-level",
        ),
        pytest.param(
            cib(device("w", agent="fence_watchdog", pcmk_host_list="n1")), set(), id="the-watchdog-cannot-be-asked"
        ),
    ],
)  # fmt: skip
def test_every_way_to_fence_is_a_path(text, want):
    assert {(each.device, each.target, each.node) for each in fence_trials.fence_paths(facts(text))} == want


@pytest.mark.parametrize(
    ("answer", "actions", "state", "message"),
    [
        pytest.param((0, "Status: ON", ""), '<action name="status"/>', ON, "", id="on"),
        pytest.param((2, "Status: OFF", ""), '<action name="status"/>', OFF, "", id="off"),
        pytest.param((0, "", ""), "", ANSWERS, "", id="it-only-answers"),
        pytest.param((2, "", ""), "", FAILED, "exited with 2", id="off-is-no-answer-of-a-monitor"),
        pytest.param((1, "", f"Login failed as admin with {PASSWORD}\n"), '<action name="status"/>', FAILED,
                     "Login failed as admin with ***", id="failed"),
        pytest.param(CommandTimeout, '<action name="status"/>', FAILED, "no answer in 7 s", id="silent"),
        pytest.param(CommandMissing, '<action name="status"/>', FAILED, "is not installed", id="no-such-agent"),
    ],
)  # fmt: skip
def test_what_the_device_answers_is_what_is_proven(answer, actions, state, message):
    host = Listening()
    agent(host, answer, actions=actions)
    text = cib(device("f1", pcmk_host_list="n1", pcmk_status_timeout="7s"), nodes=("n1", "n2"))
    (trial,) = fence_trials.try_paths(host, facts(text), [FencePath(device="f1", target="n1", node="n2")], count=3)
    assert (trial.state, trial.at) == (state, host.clock)
    assert message in trial.said
    assert PASSWORD not in trial.said
    assert len(trial.seconds) == (3 if state != FAILED else 0)
    assert all(PASSWORD not in word for argv in host.ran for word in argv)


BOTH = '<parameter name="port"/><parameter name="plug"/>'
"""What the agents of fence-agents list: one option by its old name and by its new one."""

OPERATIONS = """<operations><op id="s" name="start" interval="0s" timeout="90s"/>
<op id="p" name="monitor" interval="0s" timeout="80s"/><op id="m" name="monitor" interval="60s" timeout="{}"/>
</operations>"""


@pytest.mark.parametrize(
    ("params", "monitor", "expected"),
    [
        pytest.param({"pcmk_status_timeout": "7s", "pcmk_monitor_timeout": "9s"}, "70s", 7.0, id="for-this-question"),
        pytest.param({"pcmk_monitor_timeout": "9s"}, "70s", 9.0, id="for-any-question"),
        pytest.param({}, "70s", 70.0, id="as-its-monitor"),
        pytest.param({}, "", 20.0, id="nothing-is-said"),
    ],
)
def test_a_slow_device_is_given_as_long_as_in_the_cluster(params, monitor, expected):
    text = cib(device("f1", **params).replace("</primitive>", OPERATIONS.format(monitor) + "</primitive>"))
    assert fence_trials.query_limit(facts(text).fence_devices[0]) == expected


@pytest.mark.parametrize(
    ("params", "options", "want"),
    [
        pytest.param({}, "", {}, id="an-agent-without-plugs"),
        pytest.param({}, '<parameter name="plug"/><parameter name="port"/>', {"plug": "n1"}, id="plug"),
        pytest.param({}, '<parameter name="port"/>', {"port": "n1"}, id="port"),
        pytest.param({"pcmk_host_map": "n1:7;n2:8"}, '<parameter name="plug"/>', {"plug": "7"}, id="mapped"),
        pytest.param({"plug": "5"}, '<parameter name="plug"/>', {"plug": "5"}, id="said-by-the-device"),
        pytest.param({"pcmk_host_map": "n2=8 N1=7:a"}, '<parameter name="plug"/>', {"plug": "7:a"}, id="mapped-by-="),
        pytest.param({"pcmk_host_map": "n1:1,2"}, '<parameter name="port"/>', {"port": "1,2"}, id="two-plugs"),
        pytest.param({"port": "1"}, BOTH, {"port": "1"}, id="said-by-the-old-name"),
        pytest.param({"plug": "1"}, BOTH, {"plug": "1"}, id="said-by-the-new-name"),
        pytest.param({"port": "1", "pcmk_host_map": "n1:2"}, BOTH, {"port": "1"}, id="said-and-mapped"),
        pytest.param({"pcmk_host_argument": "port"}, BOTH, {"port": "n1"}, id="by-the-old-name"),
        pytest.param({"pcmk_host_argument": "None"}, BOTH, {}, id="nowhere"),
        pytest.param({"pcmk_host_argument": "none", "port": "1"}, BOTH, {"port": "1"}, id="only-by-the-device"),
        pytest.param({"pcmk_host_argument": "uuid", "uuid": "4-2"}, BOTH, {"uuid": "4-2"}, id="uuid-of-the-device"),
        pytest.param(
            {"pcmk_host_argument": "nodename", "pcmk_host_map": "n1:vm1"}, "", {"nodename": "vm1"}, id="nodename-mapped"
        ),
        pytest.param({"nodename": "vm1"}, "", {"nodename": "vm1"}, id="nodename-of-the-device"),
        pytest.param({"pcmk_host_argument": "uuid"}, "", {"uuid": "n1"}, id="under-another-name"),
        pytest.param({}, '<parameter name="nodename"/>', {"nodename": "n1"}, id="nodename"),
        pytest.param({"pcmk_status_action": "query"}, "", {"action": "query"}, id="another-action"),
    ],
)
def test_the_agent_is_given_what_the_fencer_would_give(params, options, want):
    host = Listening()
    agent(host, (0, "", ""), options=options)
    text = cib(device("f1", pcmk_host_list="n1", **params), nodes=("n1", "n2"))
    fence_trials.try_paths(host, facts(text), [FencePath(device="f1", target="n1", node="n2")], count=1)
    heard = dict(line.split("=", 1) for line in host.heard[0].splitlines())
    assert heard == {"ip": "192.0.2.1", "password": PASSWORD, "action": "status", "nodename": "n1", **want}


def test_of_two_names_for_one_option_the_agent_hears_plug_last():
    """The agents' parser takes the later line; of 54 sets of options the fencer of 2.1.5 had plug last in 51."""
    known = fence_agent.Metadata(actions=(), options=("port", "plug"))
    for params in ({"plug": "2", "port": "1"}, {"port": "1", "pcmk_host_argument": "plug", "pcmk_host_map": "n1:2"}):
        given = fence_agent.build_options({**params, "ip": "x"}, known, action="off", target="n1")
        assert list(given.items())[-1] == ("plug", "2")


def test_a_secret_that_is_kept_in_a_file_is_read_and_one_that_is_missing_is_named():
    host = Listening()
    agent(host, (0, "", ""))
    text = cib(device("f1", pcmk_host_list="n1", password=fence_agent.SECRET_MARK), nodes=("n1", "n2"))
    path = FencePath(device="f1", target="n1", node="n2")
    (trial,) = fence_trials.try_paths(host, facts(text), [path], count=1)
    assert (trial.state, host.heard) == (FAILED, [])
    assert f"{fence_agent.SECRETS}/f1/password" in trial.said
    host.files[f"{fence_agent.SECRETS}/f1/password"] = b"geheim\n"
    (trial,) = fence_trials.try_paths(host, facts(text), [path], count=1)
    assert trial.state == ON
    assert "password=geheim\n" in host.heard[0]


def test_a_real_agent_is_asked_through_its_standard_input(tmp_path, monkeypatch):
    """A program in the place of the agent, started by the real Host."""
    program = tmp_path / "fence_x"
    text = METADATA.format(options='<parameter name="plug"/>', actions='<action name="status"/>')
    (tmp_path / "metadata").write_text(text)
    program.write_text(
        f'#!/bin/sh\n[ "$2" != metadata ] || exec cat {tmp_path}/metadata\ncat >{tmp_path}/heard\nexit 2\n'
    )
    program.chmod(0o755)
    monkeypatch.setattr(fence_agent, "program_path", lambda name: str(tmp_path / name))
    found = facts(cib(device("f1", pcmk_host_list="n1"), nodes=("n1", "n2")))
    (trial,) = fence_trials.try_paths(Host(), found, [FencePath(device="f1", target="n1", node="n2")], count=2)
    assert (trial.state, len(trial.seconds), trial.start_s is not None) == (OFF, 2, True)
    assert fencing_proof.parse_trials("n2", fencing_proof.format_trials([trial]))[0].start_s == trial.start_s
    assert set((tmp_path / "heard").read_text().split()) == {
        "ip=192.0.2.1", f"password={PASSWORD}", "action=status", "nodename=n1", "plug=n1"
    }  # fmt: skip


def test_only_what_a_device_is_reached_by_makes_it_another_one():
    def word(**params):
        return fence_trials.options_digest(facts(cib(device("f1", pcmk_host_list="n1", **params))).fence_devices[0])

    assert word() == word(pcmk_delay_base="5s") == word(password="another"), "a secret could be tried by it"
    assert len({word(), word(ip="192.0.2.9"), word(pcmk_host_map="n1:7"), word(lanplus="1")}) == 4


@pytest.mark.parametrize(
    ("action", "options", "stonith_timeout", "want"),
    [
        ("off", {}, "60s", 60),
        ("off", {"pcmk_off_timeout": "10", "pcmk_reboot_timeout": "10"}, "20s", 60),
        ("off", {"pcmk_off_timeout": "180"}, "60s", 180),
        ("status", {"pcmk_status_timeout": "90"}, "60s", 90),
        ("on", {"pcmk_reboot_timeout": "240"}, "60s", 240),
        ("on", {}, "2min", 120),
    ],
)
def test_a_slow_device_has_as_long_to_switch_as_the_cluster_gives_it(action, options, stonith_timeout, want):
    class Timed(FakeHost):
        def run(self, *argv, timeout, **more):
            limits.append(timeout)
            return super().run(*argv, timeout=timeout, **more)

    host = Timed()
    limits = []
    agent(host, (0, "", ""))
    properties = (
        f'<cluster_property_set id="p">{pairs("p", {"stonith-timeout": stonith_timeout})}</cluster_property_set>'
    )
    text = cib(device("f1", pcmk_host_list="n1", **options))
    cluster = facts(text.replace("<crm_config/>", f"<crm_config>{properties}</crm_config>"))
    assert fence_trials.switch_power(host, cluster, "n1", "n2", action) == ("off" if action == "off" else "on")
    assert limits == [want, want], "for the agent's metadata, and for the action"
