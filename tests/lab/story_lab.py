"""A lab as it ships, which is patient with a busy machine."""

from __future__ import annotations

import contextlib
import os
import threading
from typing import ClassVar

from kvmha.errors import UserError
from kvmha.host import CommandError
from kvmha.lab.lab import Lab, find_lab
from kvmha.lab.plan import LINKS
from kvmha.store.files import FENCINGS
from kvmha.tools.pacemaker import crm_mon, crm_resource
from tests.lab import node_views
from tests.lab.story import NEW_GUEST, SITE_ORDER, Story

PATIENCE = float(os.environ.get("KVMHA_TEST_PATIENCE", "2"))
"""The factor on every limit of a lab test: of a command in a node, of a wait, and of the test itself."""

LONG_TOKEN_MS = 5000
"""Corosync's token where failover is not the subject: with the templates' own, a busy machine gets nodes fenced."""

# Without sync a node with a kernel of its own loses the link with its power.
SWITCH_TIMER = 'systemctl --quiet "$1" --now "$2" && sync --file-system /etc'

SETTLE_STEP_S = 10


class StoryLab(Lab):
    """A lab for tests. The package's timers run in it, and it notes in ``story`` what a test does to it."""

    commands: ClassVar[list[str]] = []
    """All that this test has run in the nodes of any lab, a line each."""

    running: ClassVar[list[StoryLab]] = []
    """The labs that are up."""

    before_down: ClassVar[list] = []
    """What is called with a lab that is about to be removed."""

    def __init__(self, host, plan):
        super().__init__(host, plan)
        self.story = Story(node.name for node in plan.nodes)
        self.is_used = False
        """Whether this test has done anything in it."""
        self.has_idled = False
        """Whether Silence has had its long look."""
        self._switched_off = set()
        self._cut = {}
        self._stopped_timer = ""

    @classmethod
    def find(cls, host, name):
        """Return a lab that is up already."""
        lab = cls(host, find_lab(host, name).plan)
        cls.running.append(lab)
        return lab

    def up(self, progress, *, package=None, bare=False):
        super().up(progress, package=package, bare=bare)
        if self not in self.running:
            self.running.append(self)
            self.begin_story()

    def down(self):
        try:
            self.finish()
        finally:
            super().down()

    def finish(self):
        """Have the last checks made. A fixture calls this itself if it takes something from the lab before ``down``."""
        if self in self.running:
            self.running.remove(self)
            for call in self.before_down:
                call(self)

    def begin_story(self):
        """Make bystanders of all hosts and guests that no lasting fault hits, and return the views of the nodes."""
        views = node_views.gather_views(self)
        story = Story(self.story.nodes)
        story.boots = {node: view.boot for node, view in views.items()}
        story.note_guests(views)
        for node, links in self._cut.items():
            if links == set(LINKS):
                story.note_cut(node)
        self.story = story
        self._forget_fencings()
        return views

    def run(self, name, *argv, timeout, **how):
        done = super().run(name, *argv, timeout=timeout * PATIENCE, **how)
        if NEW_GUEST.search(" ".join(argv)):
            self.story.note_guests(node_views.gather_views(self))
        return done

    def enter_argv(self, name, *argv):
        self.note_command(name, " ".join(argv))
        return super().enter_argv(name, *argv)

    def note_command(self, name, line):
        """Note a command that is typed on a node; a test calls this for one that a browser or Ansible types."""
        self.is_used = True
        self.commands.append(line)
        # An order at one site names guests of the other too.
        for lab in self.running if SITE_ORDER.search(line) else [self]:
            lab.story.note_command(name, line)

    def observe(self, name, *argv, timeout):
        """Run a command that is no part of the story."""
        return self.host.run(*super().enter_argv(name, *argv), timeout=timeout * PATIENCE)

    def _forget_fencings(self, hit=""):
        """Have the next fencing count as the first, as the faults of tests follow each other like a boot loop.

        That is done aside: the next step of a test must not wait for it.
        """

        def forget(node):
            with contextlib.suppress(CommandError, UserError, OSError):
                self.observe(node, "rm", "-rf", FENCINGS.path, timeout=30)

        for node in set(self.story.nodes) - {hit}:
            threading.Thread(target=forget, args=(node,), daemon=True).start()

    def power(self, name, state):
        self.is_used = True
        if state != "on":
            self.story.touch(name)
        if state in ("on", "cycle"):
            self._switched_off.discard(name)
        else:
            self._switched_off.add(name)
        super().power(name, state)
        if state != "on":
            self._forget_fencings(name)

    def cut(self, name, link=None):
        self.is_used = True
        links = self._cut.setdefault(name, set())
        links.update(LINKS if link is None else [link])
        if links == set(LINKS):
            self.story.note_cut(name)
        super().cut(name, link)
        self._forget_fencings(name)

    def heal(self, name):
        self._cut.pop(name, None)
        super().heal(name)

    def has_faults(self):
        """Tell whether a link is still cut, or a node that a test has switched off is still off."""
        return bool(self._cut) or not all(map(self.leader, self._switched_off))

    def end_faults(self):
        """Give back the links and the power that tests have taken. A fenced node is the cluster's to switch on."""
        switched_off = sorted(self._switched_off)
        for name in sorted(self._cut):
            self.heal(name)
        for name in switched_off:
            self.power(name, "on")

    @contextlib.contextmanager
    def without_timer(self, unit):
        """Stop one timer on all nodes, for a test that does its work by hand. Nodes get their power for that."""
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
            self.power(node.name, "on")
            self.wait_booted(node.name)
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
