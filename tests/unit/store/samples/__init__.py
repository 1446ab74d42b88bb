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

ROWS = {name: row.replace() for name, row in vars(files).items() if isinstance(row, File)}
"""Copies, as tests relocate some rows."""


def read_all():
    """Return release, path and text of each sample, the oldest first."""
    releases = sorted(FOLDER.glob("*.json"), key=lambda file: [part.zfill(4) for part in file.stem.split(".")])
    return [(file.stem, *sample) for file in releases for sample in json.loads(file.read_text()).items()]


def find_name(path):
    """Return the name of the row of a file that has a form of kvmha's."""
    names = (name for name, row in ROWS.items() if row.record and path.startswith(row.place))
    return max(names, key=lambda name: ROWS[name].place)


def find_record(name):
    """Return the class that a row names, from a module that uses both."""
    record = ROWS[name].record
    if record in ("dict", "list"):
        return {"dict": dict, "list": list}[record]
    package = Path(kvmha.__file__).parent
    uses = (rf"\b{name}\b", rf"(?<![\w.]){record}(?![\w\"])")
    sources = (file for file, text in _read_sources(package) if all(re.search(use, text) for use in uses))
    names = (".".join(file.relative_to(package.parent).with_suffix("").parts) for file in sources)
    return next(vars(module)[record] for module in map(importlib.import_module, names) if record in vars(module))


@functools.cache
def _read_sources(package):
    return [(file, file.read_text()) for file in sorted(package.rglob("*.py"))]


def store_again(path, text):
    """Return what the present code stores for the value of a sample. A text that is no JSON stays."""
    name = find_name(path)
    row = ROWS[name]
    return text if row.record == TEXT else row.render(row.parse(text, find_record(name))) + "\n" * row.ends_line
