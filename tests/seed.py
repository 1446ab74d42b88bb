"""The seed that chooses CI's share of the tests, and the crash points of the simulation."""

import os
import subprocess
from pathlib import Path

VARIABLE = "KVMHA_TEST_SEED"


def find_seed(checkout):
    """Return a number for the commit's code, or 0 without git.

    It is that of kvmha/ alone, so that CI repeats what you ran, also after you have mended a test or the manual.
    """
    script = 'git -c safe.directory="$PWD" rev-parse --verify --quiet HEAD:./kvmha'
    tree = subprocess.run(script, shell=True, cwd=checkout, capture_output=True, text=True, check=False).stdout
    return int(tree[:6] or "0", 16)


SEED = int(os.environ.get(VARIABLE) or find_seed(Path(__file__).resolve().parents[1]))
