"""When the invariants are checked: around each test, in each lab that it has used, and before a lab is removed."""

from __future__ import annotations

import contextlib
import sys

import pytest

from tests.lab import invariants, node_views
from tests.lab.story_lab import StoryLab

SHARED_LABS = ("session_lab", "uml_lab")
"""The fixtures whose tests leave it to others to end their faults. In other labs a fault may last for several tests."""


class Judge:
    """Collects the violations of a test, and fails it at its end."""

    def __init__(self):
        self.has_failed = False
        """The test has failed, so that its lab may be in any state."""
        self._is_in_test = False
        self._lines = []

    def forget(self):
        """Begin with another test."""
        self.has_failed = False
        self._lines.clear()

    @contextlib.contextmanager
    def watch_bystanders(self):
        """Check the bystanders of a test's own body: its fixtures move and remove guests."""
        for lab in StoryLab.running:
            lab.begin_story()
            lab.is_used = False
        self._is_in_test = True
        try:
            yield
        finally:
            self._is_in_test = False
        for lab in StoryLab.running:
            self._check_bystanders(lab)

    def before_repair(self, lab):
        """Check Recovery in a test whose faults have ended, before it clears failures by a command."""
        if self._is_in_test and sys.exc_info()[0] is None:
            with self._noting():
                invariants.check_recovery(lab)

    def end_fixtures(self, item):
        """Check Recovery and Silence, now that the fixtures of the test have ended their faults."""
        shared = [item.funcargs.get(name) for name in SHARED_LABS]
        for lab in StoryLab.running:
            if lab in shared:
                lab.end_faults()
            if lab.is_used:
                self._check_rest(lab, idle_s=0.0)

    def end_lab(self, lab):
        """Check a lab that is about to be removed, with the long look at its silence unless it has had that."""
        if sys.exc_info()[0] is not None:
            return
        if self._is_in_test:
            self._check_bystanders(lab)
        if lab.is_used or not lab.has_idled:
            self._check_rest(lab, idle_s=0.0 if lab.has_idled else invariants.IDLE_S)

    def report(self):
        """Fail a test for the violations so far."""
        if self._lines:
            pytest.fail("\n".join(dict.fromkeys(self._lines)), pytrace=False)

    def _check_bystanders(self, lab):
        decision = lab.story.decision
        with self._noting():
            invariants.check_bystanders(lab)
        lab.story.decision = decision

    def _check_rest(self, lab, idle_s):
        if self.has_failed or lab.has_faults() or lab.story.decision in invariants.DECISIONS:
            return
        views = node_views.gather_views(lab)
        if views and not any(view.is_member for view in views.values()):
            return
        lab.is_used = False
        with self._noting():
            invariants.check_recovery(lab)
            invariants.check_silence(lab, idle_s)

    @contextlib.contextmanager
    def _noting(self):
        try:
            yield
        except invariants.Violation as violation:
            self._lines += violation.lines


JUDGE = Judge()
