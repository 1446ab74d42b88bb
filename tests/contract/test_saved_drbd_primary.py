"""A saved CIB of kvmha 0.4.0 with DRBDPrimary resources, with Pacemaker's own scheduler."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvmha.cli.main import main
from kvmha.host import Host
from tests.contract.test_drbd_constraints import _tools  # noqa: F401

SAVED = Path(__file__).parent / "recorded/kvmha-0.4.0/drbd-primary/cib.xml"


@pytest.mark.parametrize("line", ["cluster check", "status", "rto", "whatif kill n1", "survivor"])
def test_each_command_reads_it_and_names_what_needs_conversion(line, capsys, monkeypatch):
    monkeypatch.setattr("kvmha.store.decision_journal.record", lambda *_words, **_more: None)
    assert main([*line.split(), "--cib", str(SAVED)], Host()) in (0, 1)
    printed = " ".join(capsys.readouterr().out.split())
    assert "primary-web1-vda" in printed
    assert "needs conversion" in printed


def test_the_verb_that_converts_is_named_as_one_of_that_release(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["drbd", "convert"], Host())
    assert "a verb of kvmha 0.4" in capsys.readouterr().err
