"""Certificates in PEM: their dates, and whose they are (RFC 5280, 4.1). No signature is checked."""

from __future__ import annotations

import base64
import calendar
import re
import time

from kvmha.record import Record

NO_END = 253_402_300_799
"""The last second of the year 9999, which stands for none (RFC 5280, 4.1.2.5)."""

_VERSION = 0xA0
_UTC_TIME = 0x17


class Certificate(Record):
    """Names and the key are in DER; times are seconds since the epoch."""

    issuer: bytes
    subject: bytes
    public_key: bytes
    begins_at: int
    ends_at: int

    @property
    def is_timeless(self) -> bool:
        """Whether it is valid whatever a clock says."""
        return self.begins_at <= 0 and self.ends_at == NO_END


def parse(text: str) -> list[Certificate]:
    """Return the certificates of a file, without those that are damaged."""
    blocks = re.findall(r"-----BEGIN CERTIFICATE-----([^-]*)-----END CERTIFICATE-----", text)
    return [certificate for certificate in map(_parse_block, blocks) if certificate is not None]


def _parse_block(block: str) -> Certificate | None:
    try:
        whole = _split(base64.b64decode(block))[0][1]
        fields = [value for tag, value in _split(_split(whole)[0][1]) if tag != _VERSION]
        _serial, _algorithm, issuer, validity, subject, public_key = fields[:6]
        begins_at, ends_at = (_parse_time(tag, value.decode()) for tag, value in _split(validity))
    except (ValueError, IndexError):
        return None
    return Certificate(issuer=issuer, subject=subject, public_key=public_key, begins_at=begins_at, ends_at=ends_at)


def _split(data: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and the content of each value of a sequence."""
    values = []
    while data:
        tag, length, start = data[0], data[1], 2
        if length > 0x80:
            start += length - 0x80
            length = int.from_bytes(data[2:start], "big")
        values.append((tag, data[start : start + length]))
        data = data[start + length :]
    return values


def _parse_time(tag: int, text: str) -> int:
    if tag == _UTC_TIME:
        text = ("19" if text >= "50" else "20") + text
    return calendar.timegm(time.strptime(text, "%Y%m%d%H%M%SZ"))
