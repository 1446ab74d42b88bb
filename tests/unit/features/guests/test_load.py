"""kvmha guest load, and the consoles that kvmha guest show names."""

from __future__ import annotations

import json

import pytest

from kvmha.features.guests import console, load
from kvmha.tools.libvirt.statistics import parse
from tests.unit.features.guests.commands import run
from tests.unit.tools.libvirt.test_statistics import ANSWER


@pytest.fixture
def answers(monkeypatch):
    """What libvirt answers, one after the other: seconds of processor and received bytes, or None; then None."""
    left = []

    def query_guest(_reader, _guest):
        now = left.pop(0) if left else None
        return now and parse("db1", "u", {**ANSWER, "net.0.rx.bytes": now[1]}, int(now[0] * 1e9))

    monkeypatch.setattr(load.StatisticsReader, "query_guest", query_guest)
    return left


def test_one_line_is_printed(guest_cluster, answers, capsys):
    answers += [(1, 0), (2.5, 3 << 20)]
    assert run(guest_cluster, "load", "db1") == 0
    assert capsys.readouterr().out.startswith("db1 on n1: 50 % of its processors, 512")


def test_no_rate_spans_a_migration_and_a_guest_that_is_gone_ends_the_watch(guest_cluster, answers, capsys):
    answers += [(1, 0), (1, 30), None, (9, 9000), (9, 9060)]
    assert run(guest_cluster, "load", "db1", "--watch", "--json") == 2
    out, err = capsys.readouterr()
    assert [json.loads(line)["received_bytes_s"] for line in out.splitlines()] == pytest.approx([10, 20])
    assert "db1: does not run on the node that the cluster reports" in err


def test_an_unknown_guest_is_refused(guest_cluster, capsys):
    assert run(guest_cluster, "load", "db9") == 2
    assert "no such guest: db9" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("devices", "expected"),
    [
        ("<graphics type='vnc'/><serial type='pty'/>", ("screen", "serial")),
        ("<graphics type='spice'/><console type='pty'/>", ("serial",)),
        ("<serial type='file'/>", ()),
        ("<", ("screen", "serial")),
    ],
)
def test_the_consoles_of_a_definition(devices, expected):
    assert console.list_consoles(f"<domain><devices>{devices}</devices></domain>") == expected
