"""A lab in which only the test makes something happen, and which is patient with a busy machine."""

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

TIMERS = (
    "kvmha-alerts.timer", "kvmha-backup.timer", "kvmha-fence-prove.timer", "kvmha-incidents.path",
    "kvmha-site-pull.timer", "kvmha-site-watch.timer", "kvmha-snapshot.timer", "kvmha-start-files.timer",
    "kvmha-power.timer", "kvmha-watch.timer",
)  # fmt: skip
"""What the package enables to start work by itself: its timers, and the unit that follows each transition."""

SITE_WATCH = ("kvmha-site-watch.timer",)
"""Between two clusters, that a home notices its loss by itself belongs to what is tested."""

# Without sync a node with a kernel of its own loses the links with its power.
MASK = 'systemctl --quiet mask --now "$@" && { systemctl reset-failed "$@"; sync --file-system /etc; }'
MASK_STEP_S = 120.0

SETTLE_STEP_S = 10


class QuietLab(Lab):
    """A lab whose timers are masked, but for those in ``keeps``; a test starts the service that it wants."""

    commands: ClassVar[list[str]] = []
    """All that this test has run in the nodes of any lab, a line each."""

    def __init__(self, host, plan, keeps=()):
        super().__init__(host, plan)
        self._masked = [unit for unit in TIMERS if unit not in keeps]

    @classmethod
    def find(cls, host, name):
        """Return a lab that is up already."""
        lab = cls(host, find_lab(host, name).plan)
        lab.mask(*lab._masked)
        return lab

    def up(self, progress, *, package=None, bare=False):
        super().up(progress, package=package, bare=bare)
        self.mask(*self._masked)

    def run(self, name, *argv, timeout, **how):
        self.commands.append(" ".join(argv))
        return super().run(name, *argv, timeout=timeout * PATIENCE, **how)

    def mask(self, *units):
        """Stop units on all nodes that have power, and keep them from starting."""
        self._run_on_all(MASK, *units)

    @contextlib.contextmanager
    def unmasked(self, *units):
        """Have timers run on all nodes, for a test of the timers themselves."""
        self._run_on_all('systemctl --quiet unmask "$@" && systemctl start "$@"', *units)
        try:
            yield
        finally:
            self.mask(*units)

    def _run_on_all(self, script, *words):
        for node in self.plan.nodes:
            if self.leader(node.name):
                self.run(node.name, "sh", "-c", script, "sh", *words, timeout=MASK_STEP_S)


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
