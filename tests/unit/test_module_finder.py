"""The agents' finder gives the answers that Python's own gives."""

from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path

import pytest

import kvmha
from kvmha import module_finder
from kvmha.module_finder import ModuleFinder


def test_every_module_is_found_as_python_finds_it():
    root = Path(kvmha.__file__).parent
    stems = [path.parent if path.stem == "__init__" else path.with_suffix("") for path in root.rglob("*.py")]
    stems.remove(root)
    assert len(stems) > 100
    for stem in stems:
        name = ".".join(stem.relative_to(root.parent).parts)
        path = [str(stem.parent)]
        assert ModuleFinder().find_spec(name, path) == PathFinder.find_spec(name, path)


def test_it_has_the_classes_of_importlib():
    assert (module_finder.ModuleSpec, module_finder.SourceFileLoader) == (ModuleSpec, SourceFileLoader)


def test_a_package_comes_before_a_module_of_the_same_name(tmp_path):
    (tmp_path / "web").mkdir()
    (tmp_path / "web.py").touch()
    assert ModuleFinder().find_spec("kvmha.web", [str(tmp_path)]).origin == f"{tmp_path}/web.py"
    (tmp_path / "web/__init__.py").touch()
    assert ModuleFinder().find_spec("kvmha.web", [str(tmp_path)]).origin == f"{tmp_path}/web/__init__.py"


@pytest.mark.parametrize("name", ["kvmha.missing", "lxml.web", "kvmhax.web", "web"])
def test_all_else_is_left_to_python(tmp_path, name):
    (tmp_path / "web.py").touch()
    assert ModuleFinder().find_spec(name, [str(tmp_path)] if "." in name else None) is None
