"""What restic answers, as 0.14 and 0.18 print it."""

from __future__ import annotations

import contextlib
import os

import pytest

from kvmha.host import CommandTimeout, Host
from kvmha.tools import restic
from kvmha.tools.restic import RepositoryLockedError, RepositoryMissingError, ResticError
from tests.fakes import FakeHost

LOCKED = (
    "unable to create lock in backend: repository is already locked exclusively by PID 713 on n1 by root (UID 0, GID 0)"
)
MISSING = "unable to open config file: stat /srv/guests/config: no such file or directory"


@pytest.mark.parametrize(
    ("code", "errors", "kind", "message"),
    [
        pytest.param(
            1,
            "Fatal: wrong password or no key found\n",
            ResticError,
            "wrong password or no key found",
            id="password-0.14",
        ),
        pytest.param(
            12,
            '{"message_type":"exit_error","code":12,"message":"Fatal: wrong password or no key found"}\n',
            ResticError,
            "wrong password or no key found",
            id="password-0.18",
        ),
        pytest.param(
            1,
            f"Fatal: {MISSING}\nIs there a repository at the following location?\n/srv/guests\n",
            RepositoryMissingError,
            f"no repository in this place ({MISSING})",
            id="missing-0.14",
        ),
        pytest.param(
            1, f"{LOCKED}\nlock was created at 2026-12-21 15:01:03 (3s ago)\n", RepositoryLockedError,
            LOCKED.partition(": ")[2], id="locked-0.14",
        ),
        pytest.param(
            11, f'{{"message_type":"exit_error","code":11,"message":"{LOCKED}"}}\n', RepositoryLockedError,
            LOCKED.partition(": ")[2], id="locked-0.18",
        ),
        pytest.param(2, "", ResticError, "ended with 2", id="silent"),
    ],
)  # fmt: skip
def test_the_reason_of_a_failure_is_told(code, errors, kind, message):
    error = restic.parse_error(code, errors)
    assert type(error) is kind
    assert str(error) == f"restic: {message}"


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("1970-01-01T00:00:01Z", 1.0),
        ("1970-01-01T01:00:01.25+01:00", 1.25),
        ("2026-12-21T14:50:14.682411211Z", 1797864614.682411),
    ],
)
def test_times_have_nanoseconds_and_zones(text, seconds):
    assert restic.parse_time(text) == pytest.approx(seconds, abs=1e-6)


def test_snapshots_are_listed_by_age():
    entry = '{"time":"%s","hostname":"web1","tags":["kvmha-1"],"id":"%s582a35e3f"}'
    out = f"[{entry % ('2026-12-21T14:50:14Z', 'e86c4ca5')},{entry % ('2026-12-20T14:50:14Z', 'afb24d40')}]"
    assert [snapshot.id for snapshot in restic.parse_snapshots(out)] == ["afb24d40", "e86c4ca5"]
    assert restic.parse_snapshots("null") == ()


class RefusedRestic(restic.Restic):
    """restic 0.18 where a server has kept one file: it warns, and ends with 0."""

    WARNINGS = (
        "Remove(<snapshot/e86c4ca558>) failed: unexpected HTTP response (403): 403 Forbidden\n"
        "unable to remove snapshot/e86c4ca5582a35e3f from the repository\n"
    )

    def _run(self, *words, on_warnings=lambda _text: None, **_how):
        on_warnings(self.WARNINGS)
        return "e86c4ca5582a35e3f\n" if "list" in words else ""


def test_what_was_removed_is_looked_for_afterwards():
    repository = RefusedRestic(Host(), "rest:http://nas/", "/password")
    repository.forget("afb24d40")
    with pytest.raises(restic.NotRemovedError, match=r"snapshot e86c4ca5: not removed .*403 Forbidden") as refused:
        repository.forget("afb24d40", "e86c4ca5")
    assert refused.value.left == ("e86c4ca5",)
    with pytest.raises(ResticError, match=r"unused data were not removed .*403 Forbidden"):
        repository.prune()


@pytest.mark.parametrize(("step", "outcome"), [(1, contextlib.nullcontext()), (0, pytest.raises(CommandTimeout))])
def test_a_backup_may_be_slow_but_not_stand_still(mocker, step, outcome):
    host = FakeHost()

    def print_lines(*_words, **_how):
        for minute in range(180):
            host.sleep(60)
            yield f'{{"message_type":"status","seconds_elapsed":{minute},"bytes_done":{1 + step * minute}}}'
        yield '{"message_type":"summary","snapshot_id":"e86c4ca5582a35e3f","data_added":1}'

    mocker.patch.object(restic.Restic, "_lines", print_lines)
    with outcome:
        assert restic.Restic(host, "/backup", "/password").back_up("/", host="web1", at=0, tags=()).id == "e86c4ca5"


@pytest.mark.parametrize(("rate", "outcome"), [(1000, contextlib.nullcontext()), (10, pytest.raises(CommandTimeout))])
def test_a_copy_may_be_slow_but_not_stand_still(mocker, rate, outcome):
    host = FakeHost()
    output, end = os.pipe()
    mocker.patch.object(host, "start_streaming", return_value=(7, output))
    mocker.patch.object(host, "wait", return_value=0)
    ended = mocker.patch.object(host, "end")

    def print_for_five_hours():
        host.sleep(600)
        host.files["/proc/7/io"] = b"rchar: %d\nwchar: 0\n" % ((1 << 30) + rate * host.now())
        if host.now() < until:
            os.write(end, b"[0:10] 0.00%  0 / 9 packs copied\n")
        else:
            printing.close()

    until = host.now() + 5 * 3600
    own = restic.Restic(host, "/backup", "/password")
    with open(end, "wb") as printing, outcome:
        own.copy_snapshot(restic.Restic(host, "/other", "/password"), "e86c4ca5", watch=print_for_five_hours)
    assert ended.called == (rate == 10)
