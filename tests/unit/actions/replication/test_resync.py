"""kvmha drbd sync."""

from __future__ import annotations

import json

from tests.unit.actions.replication.drbd_node import (
    run,
)


def test_sync_tells_speed_and_time_left(host, capsys):
    host.meets()
    assert run(host, "sync", "r1") == 0
    assert "SyncTarget, 90.0 % done, 10.0 MiB to go, 5.0 MiB/s, 2 s left" in capsys.readouterr().out


def test_sync_as_json_is_a_line_for_each_look(host, capsys):
    host.meets()
    run(host, "sync", "r1", "--json")
    looks = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert looks[-1]["remaining_kib"] == 0
    assert looks[1]["speed_kib"] == 5120


def test_sync_does_not_wait_for_a_peer_for_ever(host, capsys):
    host.connection = "Connecting"
    host.replication = "Off"
    assert run(host, "sync", "r1") == 1
    assert "a peer has been disconnected" in capsys.readouterr().out
    assert run(host, "sync", "r1", "--once") == 0
