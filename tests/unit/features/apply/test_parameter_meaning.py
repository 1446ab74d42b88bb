"""Another spelling of any parameter of any agent is no change, and another value is one."""

from __future__ import annotations

import pytest

from kvmha.features.apply import apply_plan
from kvmha.features.apply.parameter_meaning import TABLES, TEXTS, is_same_parameter
from kvmha.tools.pacemaker.cib import difference
from tests.fakes import FakeHost
from tests.unit.tools.pacemaker.cib.test_difference import YAML, Story

SPELLINGS = {
    "ip": ("FD00:0::64", "fd00::64", "fd00::65"),
    "broadcast": (" 10.0.0.255", "10.0.0.255", "10.0.1.255"),
    "check_gateway": ("FD00::0001", "fd00::1", "fd00::2"),
    "domain": ("0000000A-0000-4000-8000-00000000000B", "0000000a-0000-4000-8000-00000000000b", "web1"),
    "preferred_lft": ("00", "0", "forever"),
    "adjust_master_score": ("0  5 010 20", "0 5 10 20", "0 5 20 20"),
    "node_map": ("a:n1  b:n2", "b:n2 a:n1", "a:n2 b:n1"),
    "drbd_resources": ("b  a", "a b", "a"),
    "shutdown_mode": ("agent, acpi", "agent,acpi", "acpi,agent"),
    **dict.fromkeys(("config", "backingfile", "snapshot", "drbdconf"), ("/a//./b/", "/a/b", "/a/c/../b")),
    **dict.fromkeys(("monitor_scripts", "copyindirs"), (" /a  //b", "/a /b", "/b /a")),
}
"""Two spellings of one value, and another value."""


def list_spellings(param):
    if param.kind == "boolean":
        return [("On", "true", "off"), ("0", "No", "y"), ("ja", "1", "maybe")]
    if param.kind == "integer":
        low = param.minimum or 0
        return [(f"0{low + 1}", f" +{low + 1}", str(low))]
    return [SPELLINGS[param.name]] if param.name in SPELLINGS else [("a", "a", "A")]


def test_each_text_with_spellings_is_a_parameter_and_is_tried():
    assert set(SPELLINGS) == set(TEXTS) <= {name for table in TABLES.values() for name in table}


def test_each_agent_has_its_table(checkout):
    assert {agent.rpartition(":")[2] for agent in TABLES} == {path.name for path in (checkout / "agents").iterdir()}


@pytest.mark.parametrize("agent", TABLES)
def test_every_parameter_is_compared_by_its_meaning(agent):
    for name, param in TABLES[agent].items():
        for one, same, other in list_spellings(param):
            assert is_same_parameter(agent, name, one, same), name
            assert not is_same_parameter(agent, name, one, other), name
        assert is_same_parameter(agent, name, param.default, None), name
        assert is_same_parameter(agent, name, None, param.default), name
        assert not is_same_parameter(agent, name, "7", None), name


class Applied(Story):
    def compare(self, *overwrite):
        found = apply_plan.compare(FakeHost(), self.wanted, self.live, overwrite)
        return found.replace(differences=tuple(each for each in found.differences if each.item.kind != "corosync"))


@pytest.mark.parametrize(
    ("applied", "described", "other"),
    [
        ("lvs_support: true", "lvs_support: on", "lvs_support: off"),
        ("metric: 010", "metric: 10", "metric: 8"),
        ("iflabel: true", "iflabel: on", "iflabel: web"),
        ("", "noprefixroute: no", "noprefixroute: yes"),
        ("preferred_lft: forever", "", "preferred_lft: 0"),
    ],
)
def test_apply_leaves_another_spelling_and_follows_a_later_change(applied, described, other):
    story = Applied(YAML.replace("follows: web1", f"options: {{{applied}}}")).apply()
    before = story.live.resource("vip")
    story.describe(f"br0, options: {{{applied}}}", f"br0, options: {{{described}}}")
    assert story.open() == story.kept() == story.open("all") == {}
    assert story.apply().live.resource("vip") == before
    story.describe(f"br0, options: {{{described}}}", f"br0, options: {{{other}}}")
    assert (story.open(), story.kept()) == ({"vip": difference.CHANGE}, {})
