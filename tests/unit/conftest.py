"""What all unit tests share."""

from __future__ import annotations

import importlib.machinery
import importlib.util
import pkgutil

import pytest

import kvmha
from kvmha.store.files import DECISIONS
from tests.fake_psutil import use_fake_psutil
from tests.fakes import FakeHost
from tests.places import relocate

PROGRAMS = ("kvmha.__main__", "kvmha.actions.backup_store.piece_file_system")
"""These modules run in processes of their own, and the second needs pyfuse3."""


@pytest.fixture(scope="session", autouse=True)
def all_modules():
    """Import all of kvmha before a test puts a fake in place.

    kvmha imports late. A module that is first imported during a test would keep that test's fakes for all later tests.
    """
    for module in pkgutil.walk_packages(kvmha.__path__, "kvmha."):
        if module.name not in PROGRAMS:
            importlib.import_module(module.name)


@pytest.fixture(scope="session")
def pages(checkout):
    """The script packaging/pages as a module."""
    loader = importlib.machinery.SourceFileLoader("pages", str(checkout / "packaging/pages"))
    module = importlib.util.module_from_spec(importlib.util.spec_from_loader("pages", loader))
    loader.exec_module(module)
    return module


@pytest.fixture(autouse=True)
def own_journal(request, monkeypatch, tmp_path):
    """Keep the tests' decisions out of the machine's journal. The manual's pages name its real place."""
    if "pages" not in request.fixturenames:
        relocate(monkeypatch, DECISIONS, tmp_path / "decisions")


@pytest.fixture(autouse=True)
def psutil_of_fake_host(monkeypatch):
    """Have psutil show the FakeHost that the test has made last, and never the processes of this machine beside one."""
    make = FakeHost.__init__

    def make_and_show(host, *args, **options):
        make(host, *args, **options)
        if getattr(host, "is_shown_by_psutil", True):
            use_fake_psutil(monkeypatch, host)

    monkeypatch.setattr(FakeHost, "__init__", make_and_show)
