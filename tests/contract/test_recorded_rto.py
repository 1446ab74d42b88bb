"""kvmha rto on a recorded cluster whose configuration changes: people are told once, and of what pushed it beyond."""

from __future__ import annotations

import json

import pytest

from kvmha import alert
from kvmha.cli.main import main
from kvmha.cluster.description import stored_description
from kvmha.cluster.downtime import drill_store
from kvmha.cluster.downtime.drill_records import DrillSpec, Recovery
from kvmha.store.files import PREDICTIONS
from kvmha.tools.pacemaker import cib
from tests.contract.test_recorded_status import machine, no_losses
from tests.unit.cluster.downtime.test_drill_store import outcome

__all__ = ["no_losses"]

LIMIT = 30
NODE = """\
  - name: n{n}
    addresses: [10.77.0.1{n}, 10.77.1.1{n}]
    fencing: {{agent: fence_ipmilan, options: {{ip: 10.77.9.1{n}, username: kvmha, password: kvmha, lanplus: 1}}}}
"""
DESCRIPTION = f"""\
cluster: test-17205
nodes:
{"".join(NODE.format(n=n) for n in (1, 2, 3))}guests:
  - {{name: web1, config: /etc/kvmha/guests/web1.xml, recovery_limit: {LIMIT}}}
"""
ASK = ("rto", "--cib", "/cib.xml", "--corosync-conf", "/corosync.conf", "--description", "/d.yaml")


@pytest.fixture
def host(monkeypatch):
    host = machine("well")
    host.files["/d.yaml"] = DESCRIPTION.encode()
    host.files["/proc/sys/kernel/hostname"] = b"n1\n"
    host.told = []
    monkeypatch.setattr(alert, "send", lambda _host, made, seconds: host.told.append(made))
    written = '<cib update-user="root" update-client="cibadmin" update-origin="n2" epoch="9"><configuration/></cib>'
    host.commands[cib.query_argv()] = written
    return host


def entry(host, capsys, *more):
    code = main([*ASK, "--json", *more], host)
    (web1,) = [each for each in json.loads(capsys.readouterr().out) if each["guest"] == "web1"]
    return code, web1


def slower(host):
    """corosync takes a minute longer to notice that a node is dead."""
    conf = host.files["/corosync.conf"].decode()
    host.files["/corosync.conf"] = conf.replace("token: 1300", "token: 60000").encode()


def test_a_change_that_pushes_a_prediction_beyond_its_limit_is_told_once(host, capsys):
    code, web1 = entry(host, capsys, "--alert")
    assert (web1["verdict"], web1["limit_s"], host.told) == ("keeps", LIMIT, [])
    slower(host)
    code, web1 = entry(host, capsys, "--alert")
    assert (code, web1["verdict"]) == (1, "breaks")
    (told,) = host.told
    assert (told.kind, told.subject) == ("recovery-limit", "web1")
    assert f"longer than its limit of {LIMIT} s" in told.sentence
    assert "the prediction was " in told.sentence
    assert "last changed by root with cibadmin on n2" in told.sentence
    entry(host, capsys, "--alert")
    assert len(host.told) == 1, "it stays as it is"


def test_a_dry_run_names_the_alert_and_neither_sends_nor_saves(host, capsys):
    slower(host)
    before = dict(host.files)
    assert main([*ASK, "--alert", "--dry-run"], host) == 1
    out = capsys.readouterr().out
    assert out.startswith("would send the alert: web1: recovery would take longer")
    assert out.endswith("dry run: nothing was changed\n")
    code, web1 = entry(host, capsys, "--alert", "--dry-run")
    assert (code, web1["verdict"], host.told, host.files) == (1, "breaks", [], before)
    entry(host, capsys, "--alert")
    assert len(host.told) == 1


@pytest.mark.parametrize(
    ("saved", "alerts"),
    [
        ('{"web1": [140.0, "breaks", 1700000000]}', 0),
        ('{"web1": [null, "keeps", 1.5]}', 1),
        ('{"web1": [1]}', 1),
        ("[]", 1),
    ],
)
def test_saved_predictions_are_read_and_damaged_ones_count_as_none(saved, alerts, host, capsys):
    slower(host)
    host.files[PREDICTIONS.path] = saved.encode()
    entry(host, capsys, "--alert")
    assert len(host.told) == alerts


def test_the_limits_of_the_description_that_was_applied_last_are_known_without_a_file(host, capsys):
    root = cib.parse_tree(host.files["/cib.xml"].decode())
    stored_description.write(root, DESCRIPTION)
    host.files["/cib.xml"] = cib.format_tree(root).encode()
    assert main([*ASK[:-2], "--json"], host) == 0
    (web1,) = [each for each in json.loads(capsys.readouterr().out) if each["guest"] == "web1"]
    assert (web1["verdict"], web1["limit_s"]) == ("keeps", LIMIT)


def test_a_measurement_stands_beside_the_prediction_with_its_age(host, capsys):
    away = Recovery(name="web1", node="n1", started=8.0, answers=14.0, gap_s=14.1)
    made = outcome("1", order=DrillSpec(drill="power-cut", node="n2"), recoveries=(away,), breaches=())
    drill_store.record_outcome(host, made.replace(struck_at=host.wall_clock() - 7200))
    _, web1 = entry(host, capsys)
    assert (web1["last_s"], web1["median_s"], web1["count"]) == (14.1, 14.1, 1)
    assert web1["age_s"] == pytest.approx(7200, abs=5)
    assert web1["foretold_s"] is not None
    main(list(ASK), host)
    shown = capsys.readouterr().out
    assert "2 hours ago" in shown
    assert "web1" in shown


def test_what_a_guests_own_boot_could_save_is_named(host, capsys):
    away = Recovery(name="web1", node="n1", process_up=3.0, started=4.0, answers=24.0, gap_s=24.1)
    made = outcome("1", order=DrillSpec(drill="power-cut", node="n2"), recoveries=(away,), breaches=())
    drill_store.record_outcome(host, made)
    host.files["/defs/web1.xml"] = (
        b"<domain><name>web1</name><memory unit='MiB'>256</memory><os><boot dev='network'/><boot dev='hd'/></os>"
        b"<devices><interface type='bridge'><source bridge='br0'/></interface></devices></domain>"
    )
    _, web1 = entry(host, capsys, "--definitions", "/defs")
    assert web1["boot_s"] == 21.0
    network, own_boot = web1["boot_savings"]
    assert "network" in network
    assert "21 s" in own_boot
    main([*ASK, "--definitions", "/defs"], host)
    shown = " ".join(capsys.readouterr().out.split())
    assert "web1: its firmware tries to boot from the network before its disk (put the disk first)" in shown
    assert "web1: its own boot took 21 s" in shown
