"""Find modules for an agent, which spends a third of its time on imports: kvmha's own, and libraries on demand.

Python lists every folder of a package and tries several file names for each module. Ours are source files, each with
one known name. Python's own loader still reads them, and Python still searches for whatever is not found here.
"""

from __future__ import annotations

import posix
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from importlib.machinery import ModuleSpec, SourceFileLoader
else:
    # The same classes; to import importlib would cost more than this module saves.
    ModuleSpec = type(__spec__)
    SourceFileLoader = type(__spec__.loader)

_has_libraries = False


class ModuleFinder:
    """A finder for ``sys.meta_path``."""

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None, /) -> ModuleSpec | None:
        """Return how a module of kvmha is loaded; None for any other."""
        if not path or not name.startswith("kvmha."):
            return None
        stem = f"{path[0]}/{name.rpartition('.')[2]}"
        # A package comes first, as with Python: an update may have left the module that it has replaced.
        for file, folders in ((f"{stem}/__init__.py", [stem]), (f"{stem}.py", None)):
            if posix.access(file, posix.F_OK):
                spec = ModuleSpec(name, SourceFileLoader(name, file), origin=file)
                spec.has_location = True
                spec.submodule_search_locations = folders
                return spec
        return None


def install() -> None:
    """Use the finder for all later imports of this process."""
    sys.meta_path.insert(0, ModuleFinder())


def add_libraries() -> None:
    """Let an agent, which starts with -S, find libraries from now on: the system's, or pip's."""
    global _has_libraries
    if _has_libraries or not sys.flags.no_site:
        return
    import os
    import site

    site.main()
    # The agents' library is a link into the folder where pip has put its other packages too.
    sys.path.append(os.path.dirname(os.path.realpath(os.path.dirname(__file__))))
    _has_libraries = True
