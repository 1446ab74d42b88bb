"""The real restic against a server that refuses, in restic's REST protocol. The versions differ much in that."""

from __future__ import annotations

import contextlib
import json
import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from kvmha.actions.backup_store.repository import refuse_unwritable
from kvmha.actions.backup_store.stored_disks import restore_disk
from kvmha.features.backup import removal
from kvmha.host import CommandTimeout, system_log
from kvmha.tools.restic import RepositoryDamagedError, RepositoryLockedError, Restic, ResticError
from kvmha.tools.restic.process import WATCH_INTERVAL
from tests.backup_workplace import MIB, Workplace, missing_parts

pytestmark = [
    pytest.mark.timeout(240),
    pytest.mark.covers(
        "kvmha/actions/backup_store/",
        "kvmha/actions/guest_data/",
        "kvmha/features/backup/",
        "kvmha/features/restore/",
        "kvmha/tools/restic/",
    ),
]

SILENT = 0
SLOW = 1


class Handler(BaseHTTPRequestHandler):
    """Serves a folder. ``server.refusals`` has a status, SILENT or SLOW, by method and the beginning of a path."""

    def answer(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = f"{self.command} {self.path}"
        (kind, _, name) = self.path[1:].partition("/")
        path = self.server.folder / kind / (name[:2] if kind == "data" else "") / name
        status = next((status for words, status in self.server.refusals.items() if request.startswith(words)), 200)
        content = b""
        if status == SILENT:
            self.server.ended.wait()
            return
        if status == SLOW:
            self.server.ended.wait(WATCH_INTERVAL + 1)
            status = 200
        if status != 200:
            pass
        elif path.is_dir():
            files = (file for file in path.rglob("*") if file.is_file())
            content = json.dumps([{"name": file.name, "size": file.stat().st_size} for file in files]).encode()
        elif self.command == "POST":
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(body)
        elif not path.exists():
            status = 404
        elif self.command == "DELETE":
            path.unlink()
        else:
            first, _, last = self.headers.get("Range", "bytes=0-").removeprefix("bytes=").partition("-")
            content = path.read_bytes()[int(first) : int(last) + 1 if last else None]
        self.send_response(status)
        self.send_header("Content-Type", "application/vnd.x.restic.rest.v2")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(b"" if self.command == "HEAD" else content)

    do_GET = do_HEAD = do_POST = do_DELETE = answer

    def log_message(self, *_words):
        pass


@pytest.fixture
def place(tmp_path):
    """A workplace with a backup. ``served`` is its repository through the server, which has ``refusals``."""
    if missing := ", ".join(missing_parts()):
        pytest.skip(f"needs {missing}")
    place = Workplace(tmp_path)
    place.write(0, os.urandom(MIB))
    place.backup, _cost = place.back_up()
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.folder, server.ended = tmp_path / "repository", threading.Event()
        server.refusals = place.refusals = {}
        address = f"rest:http://127.0.0.1:{server.server_port}/"
        place.served = Restic(place.host, address, place.restic.password_file, cache=str(tmp_path / "cache"))
        threading.Thread(target=server.serve_forever).start()
        yield place
        server.ended.set()
        server.shutdown()


def assert_restored(place):
    target = place.folder / "restored"
    target.write_bytes(bytes(place.size))
    restore_disk(place.host, place.served, place.backup, "vda", str(target))
    assert place.digest(target) == place.digest()


@pytest.mark.parametrize("status", [500, SILENT], ids=["fails", "is silent"])
def test_a_restore_and_a_mount_do_without_a_lock_that_the_server_does_not_take(place, status):
    place.refusals["POST /"] = status
    assert_restored(place)
    (place.folder / "mount").mkdir()
    with place.served.mounted(str(place.folder / "mount"), host="web1") as launcher:
        path = f"{place.folder}/mount/ids/{place.backup.id}/domain.xml"
        assert place.host.run(*launcher, "cat", path, timeout=60).out == "<domain/>"


def test_a_restore_goes_on_when_the_server_stops_taking_locks_and_a_change_is_refused(place):
    assert place.served.can_lock()
    place.refusals["POST /"] = 500
    with pytest.raises(ResticError, match=r"cannot write a lock to the repository: .*500"):
        place.served.prune()
    assert_restored(place)
    place.refusals.clear()
    refuse_unwritable(place.served)


@pytest.mark.slow(rare="a server that takes longer than a restore waits for its lock")
def test_a_slow_server_is_not_read_without_a_lock_while_it_is_cleaned_up(place):
    place.refusals["DELETE /locks"] = 403
    with contextlib.suppress(ResticError, CommandTimeout):
        place.served._run("prune", timeout=10)
    place.refusals["GET /config"] = SLOW
    with pytest.raises(RepositoryLockedError, match="exclusively by PID"):
        place.served.can_lock(timeout=0.001)


def test_a_backup_that_is_gone_has_no_files_and_an_empty_index_is_damaged(place):
    assert (place.served.list_files("12345678"), place.served.is_index_damaged()) == ({}, False)
    next(place.folder.glob("repository/index/*")).write_bytes(b"")
    assert place.restic.is_index_damaged()
    with pytest.raises(RepositoryDamagedError):
        place.restic.verify()


@pytest.mark.slow(guards=("forget-looks-afterwards",))
def test_a_backup_that_the_server_keeps_is_not_called_removed(place, monkeypatch):
    journal = []
    monkeypatch.setattr(system_log, "write", lambda _tag, text, **_how: journal.append(text))
    place.refusals["DELETE /snapshots"] = 403
    with pytest.raises(ResticError, match="403"):
        removal.remove_backups(place.served, [place.backup], "it is asked for")
    assert (place.backups(), journal) == ([place.backup.id], [])
