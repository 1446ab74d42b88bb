"""Verbs that ask for no confirmation take one, and check it before anything else."""

import pytest

from kvmha.cli.main import main
from tests.fakes import FakeHost


@pytest.mark.parametrize("line", ["snapshot remove db1 aa11", "guest create db1 memory=1G disk=16M --erase"])
def test_another_name_is_refused(line, capsys):
    host = FakeHost()
    assert main([*line.split(), "--confirm", "web1"], host) == 2
    assert "not confirmed: web1 is not db1" in capsys.readouterr().err
