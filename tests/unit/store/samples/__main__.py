"""Record a release: python -m tests.unit.store.samples VERSION writes the newest samples as this code stores them."""

from __future__ import annotations

import json
import sys

from tests.unit.store import samples
from tests.unit.store.samples import cluster

newest = {samples.find_name(path): (path, text) for _release, path, text in samples.read_all()}
texts = {path: samples.store_again(path, text) for path, text in newest.values()}
(samples.FOLDER / f"{sys.argv[1]}.json").write_text(json.dumps(texts, indent=1, sort_keys=True) + "\n")
(samples.FOLDER / "unreleased.json").unlink(missing_ok=True)

newest = {cluster.find_key(key): (key, text) for _release, key, text in cluster.read_all()}
texts = {key: cluster.store_again(key, text) for key, text in newest.values()}
(cluster.FOLDER / f"{sys.argv[1]}.json").write_text(json.dumps(texts, indent=1, sort_keys=True) + "\n")
(cluster.FOLDER / "unreleased.json").unlink(missing_ok=True)
