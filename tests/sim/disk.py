"""A disk is its records: the sectors that hold anything but zeros."""

from __future__ import annotations

SECTOR = 512


class Disk:
    """A sparse row of bytes. A guest writes one record to a sector."""

    has_failed = False

    def __init__(self, size, records=()):
        self.size = size
        self.records = dict(records)
        """What a sector holds, without the zeros at its end, by its offset."""

    def read(self, offset, count):
        end = min(offset + count, self.size)
        data = bytearray(max(end - offset, 0))
        for start, record in self.records.items():
            first = max(start, offset)
            last = min(start + len(record), end)
            if first < last:
                data[first - offset : last - offset] = record[first - start : last - start]
        return bytes(data)

    def write(self, offset, data):
        """Write bytes; the disk grows as a file does."""
        end = offset + len(data)
        self.size = max(self.size, end)
        for start in range(offset - offset % SECTOR, end, SECTOR):
            sector = bytearray(self.records.get(start, b"").ljust(SECTOR, b"\0"))
            first = max(start, offset)
            last = min(start + SECTOR, end)
            sector[first - start : last - start] = data[first - offset : last - offset]
            record = bytes(sector).rstrip(b"\0")
            if record:
                self.records[start] = record
            else:
                self.records.pop(start, None)

    def resize(self, size):
        self.size = size
        self.records = {start: record for start, record in self.records.items() if start < size}

    def copy_from(self, records, start=0, end=None):
        """Make a part of this disk equal to that part of other records."""
        end = self.size if end is None else end
        kept = {offset: record for offset, record in self.records.items() if not start <= offset < end}
        self.records = kept | {offset: record for offset, record in records.items() if start <= offset < end}
