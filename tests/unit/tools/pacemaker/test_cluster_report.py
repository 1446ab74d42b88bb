"""A saved cluster: a CIB alone, or a report, packed or not."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import tarfile

import pytest

from kvmha.errors import UserError
from kvmha.host import Host
from kvmha.tools.pacemaker import cluster_report

CIB = '<cib admin_epoch="0" epoch="%d" num_updates="%d"><configuration/></cib>'
FILES = {
    "n1/cib.xml": CIB % (7, 10),
    "n2/cib.xml": CIB % (7, 9),
    "n2/corosync.conf": "totem of n2",
    "n1/journal.log": "x",
}


def packed(path, files, mode="w:bz2"):
    with tarfile.open(path, mode) as archive:
        for name, text in files.items():
            member = tarfile.TarInfo(f"report/{name}")
            member.size = len(text.encode())
            archive.addfile(member, io.BytesIO(text.encode()))
    return str(path)


def test_a_cib_alone_is_itself(tmp_path):
    (tmp_path / "cib.xml").write_text(CIB % (1, 2))
    assert cluster_report.read(Host(), str(tmp_path / "cib.xml")) == cluster_report.SavedCluster(cib=CIB % (1, 2))


@pytest.mark.parametrize("pack", [bz2.compress, gzip.compress, lzma.compress])
def test_a_cib_that_was_packed_alone_is_read_too_as_pacemaker_keeps_the_inputs_of_its_scheduler(tmp_path, pack):
    whole = pack((CIB % (1, 2)).encode())
    (tmp_path / "pe-input-1.bz2").write_bytes(whole)
    assert cluster_report.read(Host(), str(tmp_path / "pe-input-1.bz2")).cib == CIB % (1, 2)
    (tmp_path / "short").write_bytes(whole[: len(whole) - 12])
    with pytest.raises(UserError) as caught:
        cluster_report.read(Host(), str(tmp_path / "short"))
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("mode", ["w:bz2", "w:gz", "w:xz", "w:"])
def test_of_a_packed_report_the_latest_cib_counts(tmp_path, mode):
    found = cluster_report.read(Host(), packed(tmp_path / "report.tar", FILES, mode))
    assert (found.cib, found.conf) == (CIB % (7, 10), "totem of n2")


def test_a_report_that_was_unpacked_is_read_the_same_way(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    found = cluster_report.read(Host(), str(tmp_path))
    assert (found.cib, found.conf) == (CIB % (7, 10), "totem of n2")


def test_a_report_without_a_cib_is_refused(tmp_path):
    with pytest.raises(UserError, match=r"contains no cib\.xml"):
        cluster_report.read(Host(), packed(tmp_path / "report.tar", {"n1/journal.log": "x"}))


def test_an_archive_that_ends_early_is_refused(tmp_path):
    packed(tmp_path / "report.tar", FILES, "w:gz")
    text = (tmp_path / "report.tar").read_bytes()
    (tmp_path / "short").write_bytes(text[: len(text) // 2])
    with pytest.raises(UserError, match=r"damaged archive"):
        cluster_report.read(Host(), str(tmp_path / "short"))


def test_a_path_that_is_not_there_is_named(tmp_path):
    with pytest.raises(UserError, match="No such file"):
        cluster_report.read(Host(), str(tmp_path / "gone"))


def test_what_is_no_text_or_too_large_is_named(tmp_path, monkeypatch):
    path = tmp_path / "cib.xml"
    path.write_text(CIB % (1, 2), encoding="utf-8-sig")
    assert cluster_report.read(Host(), str(path)).cib == CIB % (1, 2)
    path.write_text(CIB % (1, 2), encoding="utf-16")
    with pytest.raises(UserError, match=r"cib.xml: cannot read: UTF-16 text"):
        cluster_report.read(Host(), str(path))
    monkeypatch.setattr(cluster_report, "MAX_BYTES", 1 << 20)
    for content in (b"x" * ((1 << 20) + 1), gzip.compress(b"x" * ((1 << 20) + 1))):
        path.write_bytes(content)
        with pytest.raises(UserError, match=r"cib.xml: cannot read: larger than 1 MiB"):
            cluster_report.read(Host(), str(path))


LIVE = '<cib admin_epoch="0" epoch="7" num_updates="0"><status><node_state/></status></cib>'


@pytest.mark.parametrize(
    "files",
    [
        {"n1/cib.xml": CIB % (7, 0), "n1/cib.xml.live": LIVE, "n2/cib.xml.live": ""},
        {"n1/cib.xml": CIB % (8, 0), "n1/STOPPED": "", "n2/cib.xml": LIVE, "n2/RUNNING": ""},
    ],
    ids=["crm_report", "crmsh"],
)
def test_the_cib_of_a_running_node_comes_first(tmp_path, files):
    confs = {"n1/corosync.conf": "d /run/corosync", "corosync.conf": "totem {}"}
    found = cluster_report.read(Host(), packed(tmp_path / "report.tar", {**files, **confs}))
    assert found == cluster_report.SavedCluster(cib=LIVE, conf="totem {}")


@pytest.mark.parametrize(
    ("mode", "damage"),
    [
        ("w:", lambda whole: whole[:1024]),
        ("w:", lambda whole: whole[:1024] + b"?" + whole[1025:]),
        ("w:gz", lambda whole: whole[:-8] + bytes(8)),
        ("w:bz2", lambda whole: whole[:-4]),
        ("w:xz", lambda whole: whole[:-4]),
    ],
)
def test_damage_behind_the_first_cib_is_noticed(tmp_path, mode, damage):
    path = tmp_path / "report.tar"
    packed(path, FILES, mode)
    path.write_bytes(damage(path.read_bytes()))
    with pytest.raises(UserError, match="damaged archive"):
        cluster_report.read(Host(), str(path))


@pytest.mark.parametrize(("limit", "value"), [("MAX_UNPACKED_BYTES", 1 << 20), ("MAX_MEMBERS", 2), ("MAX_BYTES", 999)])
def test_large_logs_are_skipped_up_to_a_limit(tmp_path, monkeypatch, limit, value):
    monkeypatch.setattr(cluster_report, "MAX_BYTES", 1 << 20)
    path = packed(tmp_path / "report.tar", {"n1/huge.log": "x" * (2 << 20), **FILES}, "w:gz")
    assert cluster_report.read(Host(), path).cib == CIB % (7, 10)
    monkeypatch.setattr(cluster_report, limit, value)
    with pytest.raises(UserError, match=r"cannot read: (larger|more) than .* give its folder"):
        cluster_report.read(Host(), path)
    assert [file.name for file in tmp_path.iterdir()] == ["report.tar"]


def test_another_kind_of_archive_is_named(tmp_path):
    (tmp_path / "report.tar.zst").write_bytes(b"\x28\xb5\x2f\xfd\x04")
    with pytest.raises(UserError, match="packed with zstd"):
        cluster_report.read(Host(), str(tmp_path / "report.tar.zst"))
