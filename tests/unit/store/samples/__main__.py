"""Record a release: python -m tests.unit.store.samples VERSION writes the newest samples as this code stores them."""

from __future__ import annotations

import json
import sys

from tests.unit.store import samples

newest = {samples.find_name(path): (path, text) for _release, path, text in samples.read_all()}
texts = {path: samples.store_again(path, text) for path, text in newest.values()}
(samples.FOLDER / f"{sys.argv[1]}.json").write_text(json.dumps(texts, indent=1, sort_keys=True) + "\n")
(samples.FOLDER / "unreleased.json").unlink(missing_ok=True)
