"""Compressed images, checksums, and the names that URLs give."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import lzma
import random

import pytest

from kvmha.actions.images import downloads, sources
from kvmha.errors import UserError

IMAGE = bytes(3 << 20) + hashlib.shake_128(b"image").digest(5000)

PACKERS = [bytes, gzip.compress, bz2.compress, lzma.compress]


def arrive(data, step):
    return downloads.Arrival((data[at : at + step] for at in range(0, len(data), step)), "sha512")


@pytest.mark.parametrize("pack", PACKERS)
def test_an_image_is_unpacked_and_its_checksum_is_that_of_the_file(pack):
    file = pack(IMAGE)
    arrival = arrive(file, 3 if len(file) < 10_000 else 70_000)
    chunks = list(arrival.unpack("a"))
    assert b"".join(chunks) == IMAGE
    assert max(map(len, chunks)) <= downloads.CHUNK_BYTES
    assert (arrival.size, arrival.digits) == (len(file), hashlib.sha512(file).hexdigest())


@pytest.mark.parametrize("pack", PACKERS[1:])
def test_a_file_that_is_cut_off_or_changed_never_gives_another_image(pack):
    file = pack(IMAGE)
    chance = random.Random(1)
    for at in (len(file) - 1, *(chance.randrange(20, len(file)) for _ in range(5))):
        for damaged in (file[:at], file[: at - 9] + bytes([file[at - 9] ^ 4]) + file[at - 8 :]):
            with pytest.raises(UserError, match=r"^a is damaged or truncated"):
                list(arrive(damaged, 1000).unpack("a"))


@pytest.mark.parametrize(
    ("text", "algorithm"),
    [("A" * 64, "sha256"), (f"sha256:{'a' * 64}", "sha256"), (f"{'a' * 128}  debian-13.raw\n", "sha512")],
)
def test_a_checksum_is_taken_as_it_is_published(text, algorithm):
    checksum = downloads.parse_checksum("--checksum", text)
    assert (checksum.algorithm, set(checksum.digits)) == (algorithm, {"a"})


@pytest.mark.parametrize("text", ["", "a" * 40, f"sha512:{'a' * 64}", "g" * 64])
def test_any_other_checksum_is_refused(text):
    with pytest.raises(UserError, match="expected 64 or 128 hex digits"):
        downloads.parse_checksum("--checksum", text)


@pytest.mark.parametrize(
    "url",
    [
        "http://example.org/a.qcow2.xz?mail=me@example.org&token=SECRET",
        "https://me:SE/CR?ET@example.org/a.qcow2.XZ",
        "https://SECRET@example.org:8443/SECRET/a.qcow2",
    ],
)
def test_no_part_of_a_key_is_shown_or_becomes_the_name(url):
    assert sources.describe(url).partition("://")[2] in ("...", "example.org:8443/...")
    assert sources.suggest_name(url) == "a.qcow2"
