"""Which node of a pair gives way, and which processes it ends."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import threading

import pytest

from kvmha.alert import fence_race, silent_devices
from kvmha.cluster.facts.records import FenceDevice
from kvmha.host import Host
from kvmha.policy.cluster.cluster_snapshot import ClusterSnapshot, Node
from kvmha.policy.networks.network_links import Link
from kvmha.tools.network import network_path
from tests.fakes import FakeHost
from tests.unit.cluster.check import examples

DEVICE = FenceDevice(id="d", agent="fence_test", params={}, targets=None, is_enabled=True, has_monitor=True, banned=())


@pytest.mark.parametrize(("delays", "loser"), [("", "n2"), ("n1:5s", "n2"), ("n1:5s;n2:9s", "n1")])
def test_exactly_one_node_gives_way(delays, loser):
    change = examples.Change(cib=(('value="5s"', f'value="{delays}"'), ('list" value="n1"', 'list" value="n1 n2"')))
    shared = ('index="1" devices="fence-n2"', 'index="1" devices="fence-n1"')
    facts = examples.facts("pair", change.replace(cib=(*change.cib, shared)))
    snapshot = ClusterSnapshot(nodes=(Node(name="n1"), Node(name="n2")), resources=())
    sides = (("n1", "n2"), ("n2", "n1"))
    assert [here for here, peer in sides if fence_race.is_to_lose(facts, snapshot, here, peer)] == [loser]


@pytest.mark.parametrize(("card", "is_cut"), [("eno1", False), ("eno2", True)])
def test_the_direct_cable_to_a_dead_peer_holds_back_no_fencing(monkeypatch, card, is_cut):
    links = (Link(index=1, name="eno1"), Link(index=2, name="eno2", has_carrier=False))
    monkeypatch.setattr(fence_race.rtnetlink, "links", lambda: links)
    host = FakeHost()
    host.commands[network_path.route_argv("10.77.9.12")] = f"10.77.9.12 dev {card} src 10.77.9.1 uid 0\n"
    assert fence_race._is_cut(host, DEVICE.replace(params={"ip": "10.77.9.12"})) == is_cut
    assert not fence_race._is_cut(host, DEVICE), "it needs no network, as sbd"


def test_a_device_is_silent_only_if_it_neither_accepts_nor_refuses(monkeypatch):
    devices = [DEVICE.replace(params={"ip": "127.0.0.1"})]
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        monkeypatch.setattr(silent_devices, "PORT", server.getsockname()[1])
        assert not silent_devices.are_silent(Host(), devices)
        server.listen(0)
        assert not silent_devices.are_silent(Host(), devices)
        # That connection has filled the backlog.
        monkeypatch.setattr(silent_devices, "ANSWER_S", 0.5)
        assert silent_devices.are_silent(Host(), devices)
        assert not silent_devices.are_silent(Host(), [*devices, DEVICE])


def test_only_the_agents_among_the_fencer_s_children_are_ended():
    other, agent = (subprocess.Popen(("sh", "-c", "read x", name), stdin=subprocess.PIPE) for name in ("b", "/fence_a"))
    agents = {"fence_a"}
    thread = threading.Thread(target=fence_race._end_agents, args=(Host(), [os.getpid()], agents))
    with other, agent:
        thread.start()
        try:
            assert agent.wait(timeout=60) == -signal.SIGKILL
        finally:
            agents.clear()
            thread.join()
        assert other.poll() is None
