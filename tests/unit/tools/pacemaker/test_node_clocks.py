"""Two nodes compare their clocks through an attribute, which each reads late."""

from __future__ import annotations

import pytest

from kvmha.cluster.state import steady_clock
from kvmha.tools.pacemaker import attrd_updater, node_clocks
from tests.fakes import FakeHost

TURN_S = 7.5


class Pair:
    def __init__(self, monkeypatch):
        self.values = {}
        self.writes = 0
        self.ahead_s = {"n1": 0, "n2": 0}
        self.hosts = {name: FakeHost() for name in self.ahead_s}
        for name, host in self.hosts.items():
            host.node = name
            host.wall_clock = lambda host=host: 1.8e9 + host.clock + self.ahead_s[host.node]
        monkeypatch.setattr(attrd_updater, "query_all", lambda *_args, **_how: dict(self.values))
        monkeypatch.setattr(attrd_updater, "write", self._write)

    def _write(self, host, _name, value, timeout, node):
        self.values[host.node] = value
        self.writes += 1

    def watch(self, turns=3, pause_s=TURN_S):
        for name in [*self.hosts] * turns:
            node_clocks.compare(self.hosts[name], name)
            for host in self.hosts.values():
                host.clock += pause_s
        return [node_clocks.read_differences(host) for host in self.hosts.values()]


@pytest.fixture
def pair(monkeypatch):
    return Pair(monkeypatch)


@pytest.mark.parametrize("pause_s", [TURN_S, 900])
def test_right_clocks_agree_however_late_they_are_read(pair, pause_s):
    assert pair.watch(10, pause_s) == [{}, {}]
    assert node_clocks.read_latest(pair.hosts["n1"]) == pair.hosts["n1"].wall_clock()


@pytest.mark.parametrize("ahead_s", [sign * size for size in (60, 14 * 86_400, 3650 * 86_400) for sign in (1, -1)])
def test_both_nodes_know_a_wrong_clock_and_its_correction(pair, ahead_s):
    pair.watch()
    pair.ahead_s["n2"] = ahead_s
    assert node_clocks.read_differences(pair.hosts["n2"]) == {"n1": -ahead_s}
    assert pair.watch() == [{"n2": pytest.approx(ahead_s, abs=15)}, {"n1": pytest.approx(-ahead_s, abs=15)}]
    clocks = [host.wall_clock() for host in pair.hosts.values()]
    for host in pair.hosts.values():
        assert 0 <= node_clocks.read_latest(host) - max(clocks) <= node_clocks.SEEN_WITHIN_S
        assert steady_clock.read_earliest(host, 86_400) == pytest.approx(min(clocks), abs=15)
    writes = pair.writes
    pair.watch()
    assert pair.writes == writes
    pair.ahead_s["n2"] = 0
    assert pair.watch() == [{}, {}]


@pytest.mark.parametrize("text", ["", " ", "noon", "1@2 n1", "1@2@3"])
def test_what_is_no_reading_says_nothing(pair, text):
    pair.values["n2"] = text
    node_clocks.compare(pair.hosts["n1"], "n1")
    assert node_clocks.read_differences(pair.hosts["n1"]) == {}
