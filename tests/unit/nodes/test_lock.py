"""One drill or update at a time, on real lock files."""

from __future__ import annotations

import os

import pytest

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.nodes import lock
from kvmha.store.files import DRILL_LOCK, DRILL_RUNNER
from tests.places import relocate


@pytest.fixture
def host(tmp_path, monkeypatch):
    relocate(monkeypatch, DRILL_LOCK, str(tmp_path / "lock"))
    relocate(monkeypatch, DRILL_RUNNER, str(tmp_path / "pid"))
    return Host()


@pytest.mark.parametrize("is_dry_run", [False, True])
def test_a_second_run_is_refused_and_the_first_stays_the_holder(host, is_dry_run):
    with lock.hold(host, "first"):
        with pytest.raises(UserError, match="busy"), lock.hold(host, "busy", is_dry_run=is_dry_run):
            pass
        assert (lock.is_held(host), lock.read_holder(host)) == (True, os.getpid())
    assert (lock.is_held(host), lock.read_holder(host)) == (False, 0)


def test_an_error_releases_the_lock(host):
    with pytest.raises(KeyError), lock.hold(host, "busy"):
        raise KeyError
    assert (lock.is_held(host), lock.read_holder(host)) == (False, 0)


def test_a_dry_run_holds_nothing(host):
    with lock.hold(host, "busy", is_dry_run=True):
        assert (lock.is_held(host), lock.read_holder(host)) == (False, 0)
