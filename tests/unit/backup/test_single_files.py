"""What a guest has in its file systems stays below the folder that it is copied to."""

from __future__ import annotations

import contextlib
import io
import os
import random
import stat
import tarfile

import pytest

from kvmha.backup.single_files import extract
from kvmha.cli.backup_files import parse_path
from kvmha.errors import UserError


def archive(*members):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as file:
        for name, kind, link in members:
            member = tarfile.TarInfo(name)
            member.type, member.linkname, member.mode = kind, link, 0o6755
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
    chance, outside = random.Random(seed), tmp_path / "outside"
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
