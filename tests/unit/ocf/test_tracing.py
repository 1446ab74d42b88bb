"""Where an agent's trace goes, and that no trace changes what an action returns."""

from __future__ import annotations

import os
import re
import threading

import pytest

from kvmha.host import Host, system_log
from kvmha.ocf import tracing
from kvmha.ocf.env import OcfEnv


@pytest.fixture(autouse=True)
def log(monkeypatch):
    lines = []
    monkeypatch.setattr(tracing, "WRITE_LIMIT_S", 60.0)
    monkeypatch.setattr(system_log, "write", lambda _name, text, **_more: lines.append(text))
    return lines


def stop(environ=None, **params):
    env = OcfEnv(action="stop", instance="web1", node="n1", params=params, is_from_pacemaker=True)
    return tracing.run_traced("VirtualDomain", env, environ or {}, Host(), lambda host: host.run("true", timeout=60).rc)


def test_each_action_has_a_file_where_crmsh_says(tmp_path, capfd):
    assert stop(trace_ra="1", trace_dir=str(tmp_path), probe="https://me:MARK@web1.invalid/MARK") == 0
    (file,) = (tmp_path / "VirtualDomain").iterdir()
    assert re.fullmatch(r"web1\.stop\.\d{4}-\d\d-\d\d\.\d\d:\d\d:\d\d", file.name)
    assert file.stat().st_mode & 0o777 == 0o600
    assert re.search(r" n1 [\d.]+s true -> exit 0\n.* VirtualDomain\(web1\) stop -> exit 0\n$", file.read_text())
    assert "MARK" not in file.read_text()
    assert capfd.readouterr() == ("", "")


def test_a_named_file_keeps_all_actions(tmp_path):
    for switch in ("1", "yes", "false", "nonsense"):
        assert stop(trace_ra=switch, trace_file=f"{tmp_path}/all") == 0
    assert (tmp_path / "all").read_text().count("stop -> exit 0") == 2


def test_the_variables_of_crm_resource_come_first(tmp_path, capfd):
    assert stop({"OCF_TRACE_RA": "1", "OCF_TRACE_FILE": "/dev/stderr"}, trace_ra="0", trace_file=f"{tmp_path}/all") == 0
    assert capfd.readouterr().err.endswith("true -> exit 0\n")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("make", [os.mkdir, os.mkfifo, lambda path: os.symlink("other", path)])
def test_a_file_that_cannot_be_opened_is_logged(tmp_path, log, make):
    make(tmp_path / "all")
    assert stop(trace_ra="1", trace_file=f"{tmp_path}/all") == 0
    assert "cannot write the trace" in log[0]


def test_a_full_disk_fails_no_stop():
    assert stop(trace_ra="1", trace_file="/dev/full") == 0


@pytest.mark.parametrize("call", ["open", "write"])
def test_storage_that_hangs_holds_up_no_stop(tmp_path, monkeypatch, call):
    is_over = threading.Event()
    with monkeypatch.context() as patch:
        patch.setattr(tracing, "WRITE_LIMIT_S", 0.1)
        patch.setattr(os, call, lambda *_arguments: is_over.wait())
        assert stop(trace_ra="1", trace_file=f"{tmp_path}/all") == 0
    is_over.set()
