"""A lab as it ships, which is patient with a busy machine."""

from __future__ import annotations

import contextlib
import os
from typing import ClassVar

from kvmha.lab.lab import Lab, find_lab
from kvmha.tools.pacemaker import crm_mon, crm_resource

PATIENCE = float(os.environ.get("KVMHA_TEST_PATIENCE", "2"))
"""The factor on every limit of a lab test: of a command in a node, of a wait, and of the test itself."""

LONG_TOKEN_MS = 5000
"""Corosync's token where failover is not the subject: with the templates' own, a busy machine gets nodes fenced."""

# Without sync a node with a kernel of its own loses the link with its power.
SWITCH_TIMER = 'systemctl --quiet "$1" --now "$2" && sync --file-system /etc'

SETTLE_STEP_S = 10


class StoryLab(Lab):
    """A lab for tests. The package's timers run in it."""

    commands: ClassVar[list[str]] = []
    """All that this test has run in the nodes of any lab, a line each."""

    def __init__(self, host, plan):
        super().__init__(host, plan)
        self._stopped_timer = ""

    @classmethod
    def find(cls, host, name):
        """Return a lab that is up already."""
        return cls(host, find_lab(host, name).plan)

    def run(self, name, *argv, timeout, **how):
        self.commands.append(" ".join(argv))
        return super().run(name, *argv, timeout=timeout * PATIENCE, **how)

    @contextlib.contextmanager
    def without_timer(self, unit):
        """Stop one timer on all nodes, for a test that does its work by hand. All nodes need power at both ends."""
        assert not self._stopped_timer, f"{unit}: a test may stop only one timer ({self._stopped_timer} is stopped)"
        self._stopped_timer = unit
        try:
            self._switch_timer("disable", unit)
            yield
        finally:
            self._stopped_timer = ""
            self._switch_timer("enable", unit)

    def _switch_timer(self, verb, unit):
        for node in self.plan.nodes:
            self.run(node.name, "sh", "-c", SWITCH_TIMER, "sh", verb, unit, timeout=120)


def query_at_rest(lab, node):
    """Return the status if the cluster has nothing to do and no action is under way, as a node sees it; or None."""
    done = lab.run(node, "crm_resource", "--wait", f"--timeout={SETTLE_STEP_S}s", timeout=120, ok=None)
    # crm_resource.wait_idle tells why it may wait in vain.
    if done.rc != 0 and (done.rc != crm_resource.TIMED_OUT or not crm_resource.lists_only_monitors(done.out)):
        return None
    status = crm_mon.parse(lab.run(node, *crm_mon.ARGV, timeout=120, ok=None).out)
    if status is None:
        return None
    is_at_work = any(resource.pending for resource in status.resources)
    return None if is_at_work else status


def note_time(what, seconds, promised_s):
    """Print a time beside its promise. It fails only with KVMHA_TEST_TIMES=1, which is for an idle machine."""
    print(f"{what}: {seconds:.1f} s, promised {promised_s:.1f} s")
    if os.environ.get("KVMHA_TEST_TIMES") == "1":
        assert seconds <= promised_s, what
