"""A password is read as it was typed, or refused with the cause."""

from __future__ import annotations

import io

import pytest

from kvmha.actions.command_frame.secret_input import read_secret
from kvmha.errors import UserError
from tests.fakes import FakeHost


@pytest.fixture(params=["/root/password", "-"])
def read(request, monkeypatch):
    def read(content):
        host = FakeHost()
        host.files["/root/password"] = content
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(content), "latin-1"))
        return read_secret(host, request.param, "--password-file", "password")

    return read


def test_what_windows_adds_is_no_part_of_it(read):
    assert read("grün\r\n".encode("utf-8-sig")) == "grün"


@pytest.mark.parametrize(("encoding", "cause"), [("latin-1", "not UTF-8"), ("utf-16", "UTF-16")])
def test_another_encoding_is_refused(read, encoding, cause):
    with pytest.raises(UserError, match=cause):
        read("grün\n".encode(encoding))
