"""What the verbs of the lab say of their own work."""

from __future__ import annotations

import json
import os
import shutil
import site
import sys

import pytest

from kvmha.cli.lab_progress import PhaseTimes
from kvmha.cli.main import main
from kvmha.host import Host
from tests.fakes import FakeHost


def test_the_time_of_each_phase_is_told_once_and_what_took_none_is_not():
    host = FakeHost()
    shown = []
    phases = PhaseTimes(host, lambda phase, _text: shown.append(phase))
    for phase, seconds in (("image", 0.4), ("box", 3), ("box", 4), ("nodes", 10), ("note", 1), ("box", 5), ("up", 2)):
        phases(phase, "at work")
        host.sleep(seconds)
    assert str(phases) == "box 12 s, nodes 11 s, up 2 s"
    assert shown == ["image", "box", "box", "nodes", "note", "box", "up"]


def test_nothing_done_is_nothing_told():
    assert str(PhaseTimes(FakeHost(), lambda _phase, _text: None)) == ""


@pytest.mark.parametrize("verb", ["up", "image", "down", "demo"])
def test_a_dry_run_makes_and_removes_no_lab(verb, capsys, monkeypatch):
    for method in ("up", "down", "build_image"):
        monkeypatch.setattr(f"kvmha.lab.lab.Lab.{method}", lambda *_args, **_options: pytest.fail("it was done"))
    assert main(["lab", verb, "--dry-run", "--json"]) == 0
    printed = capsys.readouterr()
    assert json.loads(printed.out)["dry_run"] is True
    assert printed.err.startswith("would ")


def test_the_verb_names_its_package_where_that_is_missing(checkout, tmp_path):
    shutil.copytree(checkout / "kvmha", tmp_path / "kvmha", ignore=shutil.ignore_patterns("lab", "__pycache__"))
    # Without -S, the import hook of pip install -e would find the checkout's lab.
    python = (
        "env",
        f"--chdir={tmp_path}",
        f"PYTHONPATH={os.pathsep.join(site.getsitepackages())}",
        sys.executable,
        "-S",
    )
    done = Host().run(*python, "-m", "kvmha", "lab", "up", timeout=60, ok=(2,))
    assert done.err == "kvmha: lab: not installed on this machine (install the package kvmha-lab)\n"
