"""A skip that is not listed fails the run."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest


@pytest.mark.parametrize(
    ("source", "code"),
    [
        ("def test_a(): pytest.skip('restic is not installed')", 1),
        ("@pytest.mark.skipif(True, reason='needs root')\ndef test_a(): pass", 1),
        ("pytest.importorskip('no_such_module')", 2),
        ("def test_a(): pytest.skip('vagrant is not installed')", 0),
    ],
)
def test_only_a_listed_skip_is_green(checkout, tmp_path, source, code):
    (tmp_path / "tests/unit/lab").mkdir(parents=True)
    (tmp_path / "tests/unit/lab/test_vagrant.py").write_text(f"import pytest\n{source}\n")
    argv = (sys.executable, "-m", "pytest", "-p", "tests.allowed_skips", "--strict-skips")
    env = {**os.environ, "PYTHONPATH": str(checkout), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout
    assert ("list it in tests/allowed_skips.py" in done.stdout) == bool(code)
