"""kvmha snapshot for the guest of these tests, which stops when the configuration asks for that."""

from __future__ import annotations

import json
import shlex

from kvmha.cluster.state import cluster_source
from kvmha.tools.pacemaker.cib import kept_stopped


class SnapshotCommands:
    def __init__(self, guest, monkeypatch):
        self.guest = guest
        monkeypatch.setattr(cluster_source, "gather_live_snapshot", self._gather)

    @property
    def is_kept_stopped(self):
        return kept_stopped.is_kept_stopped(self.guest.node.pacemaker.root, "web1")

    def _gather(self, host):
        if self.is_kept_stopped:
            self.guest.stop()
        return self.guest.snapshot(host)

    def __call__(self, line, code=0):
        done = self.guest.node.kvmha(("snapshot", *shlex.split(line)))
        assert done.rc == code, done.out + done.err
        return json.loads(done.out) if "--json" in line else done.err + done.out

    def create(self):
        return self("create web1 --json")["created"][0]["id"]

    def restore(self, snapshot_id="", code=0):
        return self(f"restore web1 {snapshot_id} --confirm web1", code)

    def ids(self, *kinds):
        return [row["id"] for row in self("list --json") if row["kind"] in kinds or not kinds]
