"""The real code of the last release on simulated nodes: its command, its agents and its handlers.

Its package gets another name, and shares only the modules through which the simulation sees a process. The units of
systemd stay today's, and with them has-work.
"""

from __future__ import annotations

import functools
import importlib
import re
import sys
import tempfile
import types
from pathlib import Path

import pytest

from kvmha.host import Host
from tests.lab.earlier_release import LAST_RELEASE
from tests.sim import programs
from tests.sim.system_calls import CHECKOUT, current

PACKAGE = "last_kvmha"

FOLDER = Path(CHECKOUT, "build", f"sim-{LAST_RELEASE}")
"""Simulated processes read real files only below the checkout."""

SHARED = {"record": "kvmha.record", "remedy": "kvmha.remedy", "system_log": "kvmha.host.system_log"}

SHARE_HOST = """
import kvmha.host as _own
globals().update({name: getattr(_own, name) for name in dir() if hasattr(_own, name) and name[:2] != "__"})
"""


def _rename(text, folder=FOLDER):
    rooms = "|".join(path.stem for path in (folder / PACKAGE).iterdir())
    return re.sub(rf"""(from |import |["'])kvmha(?=\.({rooms})\b| import |\.\{{)""", rf"\1{PACKAGE}", text)


def _unpack():
    FOLDER.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=FOLDER.parent) as name:
        draft = Path(name, "draft")
        script = 'mkdir "$3" && git -C "$1" archive "$2" kvmha agents handlers cluster-templates | tar -C "$3" -x'
        if Host().run("sh", "-c", script, "sh", CHECKOUT, LAST_RELEASE, str(draft), timeout=120, ok=None).rc:
            pytest.skip(f"this checkout has no history back to {LAST_RELEASE}")
        package = (draft / "kvmha").rename(draft / PACKAGE)
        for path in package.rglob("*.py"):
            path.write_text(_rename(path.read_text(), draft).replace("sys.meta_path.append(_OldNameFinder)", ""))
        for module, own in SHARED.items():
            (package / f"{module}.py").write_text(f"import sys, {own}\nsys.modules[__name__] = {own}\n")
        with open(package / "host.py", "a", encoding="utf-8") as file:
            file.write(SHARE_HOST)
        if not FOLDER.exists():
            draft.rename(FOLDER)


def _import(name):
    return importlib.import_module(f"{PACKAGE}.{name}")


def _play_alike():
    """Replace in the release what the simulation replaces in today's code."""
    for owner, name, value in list(programs.REPLACED):
        path = getattr(owner, "__name__", "").removeprefix("kvmha.")
        is_played = isinstance(owner, types.ModuleType) and name != "Host" and not hasattr(value, "cache_info")
        if is_played and (FOLDER / PACKAGE / f"{path.replace('.', '/')}.py").exists() and hasattr(_import(path), name):
            programs.replace(_import(path), name, value)
    for path in (FOLDER / PACKAGE).glob("[aonr]*/**/*.py"):
        if re.search(r"\bHost\(\)", path.read_text()):
            module = ".".join(path.relative_to(FOLDER / PACKAGE).with_suffix("").parts).removesuffix(".__init__")
            programs.replace(_import(module), "Host", lambda: current.process.node.host)
    remote = _import("nodes.access").RemoteHost
    programs.replace(remote, "exists", lambda _remote, path: current.process.node.host.exists(path))
    programs.replace(remote, "kind", lambda _remote, path: current.process.node.host.kind(path))


def _add_program(name, play):
    own = programs.PROGRAMS.get(name)
    programs.PROGRAMS[name] = lambda process: (play if is_installed(process.node) else own)(process)


def _compile(text):
    code = "import os, sys\n" + text[re.search(r"^from kvmha\.", text, re.MULTILINE).start() :]
    return compile(_rename_outside(code), LAST_RELEASE, "exec")


def _rename_outside(code):
    return re.sub(r"(?m)^(\s*from )kvmha\b", rf"\1{PACKAGE}", code)


def _run_helper(play, process):
    """Run today's version of a helper program, which the simulation knows by its path."""
    process.argv = tuple(word.replace(f"{FOLDER}/{PACKAGE}/", f"{CHECKOUT}/kvmha/") for word in process.argv)
    return play(process)


@functools.cache
def _load():
    if not FOLDER.exists():
        _unpack()
    sys.path.append(str(FOLDER))
    programs.load()
    _play_alike()
    main = _import("cli.main").main
    _add_program("kvmha", lambda process: main(list(process.argv[1:]), process.node.host))
    _add_program("python3", lambda process: exec(_compile(process.argv[3]), {"__name__": "__main__"}))
    _add_program(sys.executable, functools.partial(_run_helper, programs.PROGRAMS[sys.executable]))
    for path in (*FOLDER.glob("agents/*"), *FOLDER.glob("handlers/*")):
        if path.name in programs.PROGRAMS and path.name != "has-work":
            code = _compile(path.read_text())
            _add_program(path.name, lambda _process, code=code: exec(code, {"__name__": "__main__"}))


def _put_scripts(node, folder):
    for path in Path(folder, "handlers").iterdir():
        if path.name not in programs.PROGRAMS:
            node.files.put(f"/usr/lib/kvmha/{path.name}", path.read_bytes(), 0o755)


def is_installed(node):
    """Tell whether a node has the last release."""
    return getattr(node, "has_last_release", False)


def install(world, *names):
    """Give nodes the last release. Processes that run keep their code."""
    _load()
    for name in names:
        world.nodes[name].has_last_release = True
        _put_scripts(world.nodes[name], FOLDER)
    return world


def upgrade(world, *names):
    """Give nodes today's code again."""
    for name in names:
        world.nodes[name].has_last_release = False
        _put_scripts(world.nodes[name], CHECKOUT)
