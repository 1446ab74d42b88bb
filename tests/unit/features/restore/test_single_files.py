"""What a guest has in its file systems stays below the folder that it is copied to."""

from __future__ import annotations

import contextlib
import io
import json
import os
import random
import stat
import tarfile
from types import SimpleNamespace

import pytest

from kvmha.cli.backups import backup_files
from kvmha.cli.main import main
from kvmha.errors import UserError
from kvmha.features.restore import single_files
from kvmha.features.restore.single_files import extract, parse_path
from kvmha.policy.backups.stored_backups import Backup
from tests.fakes import FakeHost


def archive(*members):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as file:
        for name, kind, link in members:
            member = tarfile.TarInfo(name)
            member.type = kind
            member.linkname = link
            member.mode = 0o6755
            member.size = 2 if kind == tarfile.REGTYPE else 0
            file.addfile(member, io.BytesIO(b"hi"))
    return io.BytesIO(data.getvalue())


def test_files_folders_and_links_are_kept_without_special_rights(tmp_path):
    members = (
        ("./", tarfile.DIRTYPE, ""), ("./bin/su", tarfile.REGTYPE, ""), ("./bin/same", tarfile.LNKTYPE, "./bin/su"),
        ("./etc", tarfile.SYMTYPE, "/etc"), ("./disk", tarfile.BLKTYPE, ""), ("./n\udce4me", tarfile.REGTYPE, ""),
    )  # fmt: skip
    copied = extract(archive(*members), f"{tmp_path}/out")
    assert (copied.files, copied.size, copied.left_out) == (4, 4, 1)
    assert stat.filemode((tmp_path / "out/bin/same").stat().st_mode) == "-rwxr-xr-x"
    assert (os.readlink(tmp_path / "out/etc"), (tmp_path / "out/n\udce4me").read_text()) == ("/etc", "hi")


@pytest.mark.parametrize("seed", range(200))
def test_nothing_outside_of_the_folder_is_touched(tmp_path, seed):
    chance = random.Random(seed)
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "a").write_text("ours")
    names = ("a", "b", "a/a", "a/b", "b/a", "../outside/a", "../outside", f"{outside}/a", str(outside), ".", "a/../..")
    kinds = (tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE)
    members = [
        (chance.choice(names), chance.choice(kinds), chance.choice(names)) for _ in range(chance.randrange(1, 6))
    ]
    before = (outside / "a").stat(), outside.stat()
    with contextlib.suppress(OSError):
        extract(archive(*members), f"{tmp_path}/out")
    assert ((outside / "a").stat(), outside.stat()) == before
    assert (sorted(os.listdir(tmp_path)), os.listdir(outside)) == (["out", "outside"], ["a"])


def test_paths_are_those_of_the_guest():
    paths = ("/etc/nginx/", "//etc/../x", "C:\\Users\\a b", "/")
    assert list(map(parse_path, paths)) == ["/etc/nginx", "/x", "/Users/a b", "/"]
    with pytest.raises(UserError, match="not an absolute path: etc"):
        parse_path("etc")


def test_a_dry_run_copies_nothing_and_refuses_what_the_copy_refuses(tmp_path, monkeypatch, capsys):
    entries = {"/etc/motd": "-rw-r--r--", "/dev/sda": "brw-rw----"}
    files = SimpleNamespace(
        find=lambda path: path, is_folder=lambda _path: False,
        describe=lambda path: SimpleNamespace(mode=entries[path], size=2, changed_at=0),
        open_file=lambda _path: io.BytesIO(b"hi"),
    )  # fmt: skip
    backup = Backup(id="ab12", guest="web1", uuid="u", at=0.0, is_frozen=False, checkpoint="", disks={})
    monkeypatch.setattr(backup_files, "choose", lambda _args, _host: (None, backup))
    monkeypatch.setattr(single_files, "opened_backup", lambda *_args: contextlib.nullcontext((files, "Debian")))

    def copy(path, folder, *options):
        code = main(["backup", "files", "web1", path, "--to", f"{tmp_path}/{folder}", "--json", *options], FakeHost())
        return code, json.loads(capsys.readouterr().out or "null")

    result = {"path": f"{tmp_path}/out/motd", "files": 0, "size": 0, "left_out": 0, "dry_run": True}
    assert (copy("/etc/motd", "out", "--dry-run"), os.listdir(tmp_path)) == ((0, result), [])
    assert copy("/etc/motd", "out") == (0, {**result, "files": 1, "size": 2, "dry_run": False})
    assert stat.filemode((tmp_path / "out/motd").stat().st_mode) == "-rw-------"
    for words in (("/etc/motd", "out"), ("/dev/sda", "out"), ("/etc/motd", "out/motd")):
        code, printed = copy(*words)
        assert (code, list(printed)) == (2, ["refusal"])
        assert copy(*words, "--dry-run") == (code, printed)
