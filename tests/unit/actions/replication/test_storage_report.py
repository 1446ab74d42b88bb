"""The report about copied or replicated data."""

from __future__ import annotations

import pytest

from kvmha.actions.replication import storage_report
from kvmha.cli.main import main
from kvmha.host import CommandMissing
from kvmha.tools.block import fio


@pytest.mark.parametrize("verb", ["drbd verify r0", "migrate web1 n2 --copy-disks"])
@pytest.mark.parametrize("path", ["", "/", "/no/such/folder/report.html"])
def test_a_report_that_cannot_be_written_is_refused_before_the_work(host, capsys, verb, path):
    assert main([*verb.split(), "--report", path], host) == 2
    assert "--report: cannot write" in capsys.readouterr().err
    assert host.ran == []


def test_a_migration_without_disks_has_no_report(host, capsys):
    assert main(["migrate", "web1", "--measure-disks"], host) == 2
    assert "only work with --copy-disks" in capsys.readouterr().err


def test_names_stay_text_and_a_missing_fio_is_named(host):
    host.commands[fio.measure_argv("/srv/file")] = CommandMissing
    check = storage_report.measure_latency("/srv/<b>", "write", lambda: fio.measure_sync_ms(host, "/srv/file"))
    storage_report.write_report(host, "/report.html", "<b>", [check], has_passed=True)
    assert "not measured: fio" in host.read("/report.html")
    assert "<b>" not in host.read("/report.html")
