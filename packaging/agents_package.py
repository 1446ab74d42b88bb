"""What the package kvmha-agents holds, the same for each distribution.

python3 packaging/agents_package.py LIBRARY prints its paths; LIBRARY is the folder of Python's libraries.
The modules are those that the programs can import. tests/unit/test_agents_package.py says which those may be.
"""

from __future__ import annotations

import ast
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

CHECKOUT = Path(__file__).resolve().parent.parent

OTHER_HANDLERS = ("after-fencing", "has-work", "power-on")
"""These belong to the units of the package kvmha."""

FILES = (
    "/etc/kvmha/alert.d",
    "/etc/libvirt/hooks/qemu.d/kvmha",
    "/usr/lib/firewalld/services/kvmha.xml",
    "/usr/lib/systemd/system/pacemaker.service.d",
    "/usr/lib/systemd/system/pacemaker_remote.service.d",
    "/usr/share/kvmha/selinux",
)
"""Beside the agents and their man pages, which each distribution installs in its own way."""


def list_handlers() -> list[Path]:
    """Return the handlers that the agents, DRBD, libvirt and Pacemaker start."""
    return sorted(path for path in (CHECKOUT / "handlers").iterdir() if path.name not in OTHER_HANDLERS)


def list_programs() -> list[Path]:
    """Return the agents and their handlers."""
    return [*sorted((CHECKOUT / "agents").iterdir()), *list_handlers()]


def list_imports(node: ast.AST) -> Iterator[str]:
    """Yield each dotted name that the code imports, inside of functions too, unless only the type checker does."""
    children: Iterable[ast.AST] = ast.iter_child_nodes(node)
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        yield from (f"{node.module}.{alias.name}" for alias in node.names)
    elif isinstance(node, ast.If) and isinstance(node.test, ast.Name) and node.test.id == "TYPE_CHECKING":
        children = node.orelse
    for child in children:
        if not isinstance(child, ast.expr):
            yield from list_imports(child)


def find_modules() -> dict[Path, Path]:
    """Return each source file that the programs can load, with a file that imports it."""
    importers: dict[Path, Path] = {}
    unread = list_programs()
    while unread:
        importer = unread.pop(0)
        for name in list_imports(ast.parse(importer.read_bytes())):
            for file in _find_sources(name):
                if file not in importers:
                    importers[file] = importer
                    unread.append(file)
    return importers


def _find_sources(name: str) -> Iterator[Path]:
    """Yield the files of the checkout that an import runs: the module, and the packages around it."""
    path = CHECKOUT
    for part in name.split("."):
        path /= part
        yield from filter(Path.is_file, (path / "__init__.py", path.with_suffix(".py")))


def list_paths(library: str) -> list[str]:
    """Return the installed paths."""
    handlers = [f"/usr/lib/kvmha/{path.name}" for path in list_handlers()]
    modules = sorted(f"{library}/{path.relative_to(CHECKOUT)}" for path in find_modules())
    return [*FILES, *handlers, *modules]


if __name__ == "__main__":
    sys.stdout.writelines(f"{path}\n" for path in list_paths(sys.argv[1]))
