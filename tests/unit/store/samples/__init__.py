"""For each release the texts of its files by their paths; unreleased.json has those of rows that are new since.

The sample of an archive is the JSON in it.
"""

from __future__ import annotations

import functools
import importlib
import json
import re
from pathlib import Path

import kvmha
from kvmha.store import files
from kvmha.store.file_row import File
from kvmha.store.row import TEXT

FOLDER = Path(__file__).parent

ROWS = {name: row for name, row in vars(files).items() if isinstance(row, File)}


def read_all():
    """Return release, path and text of each sample, the oldest first."""
    releases = sorted(FOLDER.glob("*.json"), key=lambda file: [part.zfill(4) for part in file.stem.split(".")])
    return [(file.stem, *sample) for file in releases for sample in json.loads(file.read_text()).items()]


def find_row(path):
    """Return the row of a file that has a form of kvmha's."""
    return max((row for row in ROWS.values() if row.record and path.startswith(row.place)), key=lambda row: row.place)


@functools.cache
def find_record(name):
    """Return the class that a row names."""
    if name in ("dict", "list"):
        return {"dict": dict, "list": list}[name]
    package = Path(kvmha.__file__).parent
    (source,) = (file for file, text in _read_sources(package) if re.search(rf"^class {name}\(Record\)", text, re.M))
    parts = source.relative_to(package.parent).with_suffix("").parts
    return getattr(importlib.import_module(".".join(parts).removesuffix(".__init__")), name)


@functools.cache
def _read_sources(package):
    return [(file, file.read_text()) for file in package.rglob("*.py")]


def store_again(path, text):
    """Return what the present code stores for the value of a sample. A text that is no JSON stays."""
    row = find_row(path)
    return text if row.record == TEXT else row.render(row.parse(text, find_record(row.record))) + "\n" * row.ends_line
