"""Pacemaker's own programs, run on a CIB in a file. Equal questions are asked once, also by later runs."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
import pickle
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from lxml import etree

from tests.sim.system_calls import CHECKOUT, outside

PATH = "/usr/sbin:/usr/bin"
SCHEMAS = "/usr/share/pacemaker"
ANSWERS = Path(CHECKOUT, "build/pacemaker-answers")

CIB = "cib.xml"
"""In the arguments, the file that has the CIB."""

NO_SCHEMA = 'validate-with="none"'


def missing():
    """Return what the simulation needs and this machine lacks."""
    return "" if shutil.which("crm_simulate", path=PATH) else "pacemaker-cli-utils"


@functools.cache
def _release():
    return subprocess.run(["crm_simulate", "--version"], env={"PATH": PATH}, capture_output=True, check=True).stdout


@functools.lru_cache(maxsize=5000)
def ask(argv, cib, *, given=""):
    """Return exit code, output, errors, and the files that the program has left in its folder, by name."""
    with outside():
        path = ANSWERS / hashlib.sha256(repr((_release(), argv, cib, given)).encode()).hexdigest()
        with contextlib.suppress(OSError):
            return pickle.loads(path.read_bytes())
        answer = _run(argv, cib, given)
        if answer[0]:
            # A failure may be this run's own, such as a signal or a full disk.
            return answer
        with contextlib.suppress(OSError):
            ANSWERS.mkdir(parents=True, exist_ok=True)
            draft = path.with_suffix(f".{os.getpid()}")
            draft.write_bytes(pickle.dumps(answer))
            draft.rename(path)
        return answer


@functools.lru_cache(maxsize=2000)
def simulate(argv, given):
    """Return what crm_simulate answers to a CIB on its input. Half of its time would go into loading the schema, so a
    CIB that is valid goes without it."""
    with outside():
        schema = re.search(r'validate-with="pacemaker-3\.\d+"', given)
        try:
            is_checked = schema and is_valid(etree.fromstring(given.encode()))
        except etree.LxmlError:
            is_checked = False
    if not is_checked:
        return ask(argv, "", given=given)
    code, out, errors, files = ask(argv, "", given=given.replace(schema[0], NO_SCHEMA, 1))
    errors = re.sub(r"(?m)^Schema validation of configuration is disabled.*\n", "", errors)
    return code, out, errors, {name: text.replace(NO_SCHEMA, schema[0], 1) for name, text in files.items()}


def _run(argv, cib, given):
    with tempfile.TemporaryDirectory(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None) as folder:
        Path(folder, CIB).write_text(cib)
        env = {"PATH": PATH, "CIB_file": CIB, "CIB_shadow_dir": folder, "TZ": "UTC", "LC_ALL": "C.UTF-8"}
        done = subprocess.run(argv, input=given, cwd=folder, env=env, capture_output=True, text=True, check=False)
        files = {path.name: path.read_text() for path in Path(folder).iterdir() if path.suffix == ".xml"}
    return done.returncode, done.stdout, done.stderr, {name: text for name, text in files.items() if text != cib}


@functools.cache
def _load_schema(name):
    return etree.RelaxNG(file=f"{SCHEMAS}/{name}.rng")


def is_valid(root):
    """Tell whether a CIB fits the schema that it names."""
    return _load_schema(root.get("validate-with")).validate(root)
