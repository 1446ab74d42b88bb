"""A repository is opened with the files that this node has for it."""

from __future__ import annotations

import subprocess
from types import SimpleNamespace

import pytest

from kvmha.actions.backup_store import cluster_records, repository
from kvmha.actions.backup_store.repository import _read_environment, open_repository
from kvmha.errors import UserError
from kvmha.policy.backups.backup_plan import BackupSettings
from kvmha.tools.restic import RepositoryMissingError
from tests.fakes import FakeHost
from tests.unit.features.backup.test_cluster_records import Cluster

SETTINGS = BackupSettings(
    repository="sftp:nas:/srv/guests", offsite="s3:https://s3.example.net/a", password_file="/etc/kvmha/backup.key",
    environment_file="/etc/kvmha/backup.env",
)  # fmt: skip


def test_the_variables_are_read_as_a_shell_or_systemd_would():
    host = FakeHost()
    host.files["/env"] = b"\xef\xbb\xbf# keys\r\nexport AWS_ACCESS_KEY_ID=AB=C\r\n\r\nAWS_SECRET_ACCESS_KEY='d e'\r\n"
    assert _read_environment(host, "/env") == {"AWS_ACCESS_KEY_ID": "AB=C", "AWS_SECRET_ACCESS_KEY": "d e"}


@pytest.mark.parametrize(
    "value",
    [
        '"abc" # new key', "abc # new key", "abc#def", '"a\\"b"', "'a'\\''b'", "a\\ b", '"a\\nb"', "", "'a #b'",
        " # none", "a=b/c+d", "'\"'", '"it\'s"',
    ],
)  # fmt: skip
def test_a_value_is_what_a_shell_makes_of_it(value):
    host = FakeHost()
    host.files["/env"] = f"export K={value}".encode()
    shell = subprocess.run(["sh", "-c", f'K={value}\nprintf %s "$K"'], capture_output=True, text=True, check=True)
    assert _read_environment(host, "/env") == {"K": shell.stdout}


@pytest.mark.parametrize("line", ["export K=abc L=def", "K='abc", 'K="a" "b'])
def test_what_is_not_one_value_is_refused(line):
    host = FakeHost()
    host.files["/env"] = line.encode()
    with pytest.raises(UserError, match="/env:1: K: not one value"):
        _read_environment(host, "/env")


def test_a_value_that_is_not_utf_8_is_refused_and_such_a_comment_is_not():
    host = FakeHost()
    host.files["/env"] = "# für S3\nA=b # schön\nKEY=grün\n".encode("latin-1")
    with pytest.raises(UserError, match="/env:3: KEY: not UTF-8"):
        _read_environment(host, "/env")


def test_a_line_that_is_none_is_named_without_its_text():
    host = FakeHost()
    host.files["/env"] = b"\nAWS_SECRET_ACCESS_KEY: geheim\n"
    with pytest.raises(UserError, match="/env:2: not a variable") as refused:
        _read_environment(host, "/env")
    assert "geheim" not in str(refused.value)


def test_each_file_that_is_missing_is_named():
    host = FakeHost()
    with pytest.raises(UserError, match=r"/etc/kvmha/backup.key: no such file \(copy the password"):
        open_repository(host, SETTINGS)
    host.files[SETTINGS.password_file] = b"geheim"
    with pytest.raises(UserError, match=r"/etc/kvmha/backup.env: cannot read"):
        open_repository(host, SETTINGS)
    host.files[SETTINGS.environment_file] = b""
    assert open_repository(host, SETTINGS).repository == SETTINGS.repository
    assert open_repository(host, SETTINGS, is_offsite=True).repository == SETTINGS.offsite


def test_of_two_nodes_that_need_a_repository_one_makes_it(monkeypatch):
    host = Cluster()
    made = []
    host.wall_clock = lambda: 5000.0 + host.now()

    def snapshots():
        if not made:
            raise RepositoryMissingError("no repository in this place")

    restic = SimpleNamespace(snapshots=snapshots, create=lambda _like: made.append("n2"))
    monkeypatch.setattr(repository, "open_repository", lambda _host, _settings: restic)
    other = cluster_records.only_creator(host)
    other.__enter__()
    host.after(5.0, lambda: (made.append("n1"), other.__exit__(None, None, None)))
    repository.create_missing(host, SETTINGS)
    assert made == ["n1"]

    # The other node dies while it makes one.
    made.clear()
    dead = cluster_records.only_creator(host)
    dead.__enter__()
    begun = host.now()
    repository.create_missing(host, SETTINGS)
    assert made == ["n2"]
    assert host.now() - begun >= cluster_records.CREATION_LIMIT_S
