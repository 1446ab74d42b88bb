"""The machine and the libvirt that the agents of these tests meet."""

from __future__ import annotations

import sys
import traceback

import pytest

from kvmha.host import CommandFailed, Completed
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain.stopping import stop_helper
from kvmha.resources.virtual_domain.stopping.stop_tasks import StopTasks
from tests.fakes import FakeHost, FakeLibvirt

NEVER_SLOW = ("/proc/", "/sys/", "/run/", "/dev/", "/etc/corosync/", "/etc/libvirt/", "/etc/ceph/", "/etc/systemd/")
"""Memory, and the system's settings. Those lie on the disk from which the agent itself is loaded."""

PROGRAMS = ("/usr/lib/kvmha/", stop_helper.BESIDE_LIBRARY)

USES_OF_FILES = (
    *("read_bytes", "exists", "kind", "link", "changed_at", "try_open", "list_names", "inode", "is_same_file"),
    *("write", "remove", "rename", "set_owner", "lock", "query_file_system"),
)


def is_in_action() -> bool:
    """Tell whether an agent's action makes this call, and not a test or a played tool."""
    frames = [frame for frame, _line in traceback.walk_stack(sys._getframe())]
    # The host's methods call each other.
    callers = (frame for frame in frames if not isinstance(frame.f_locals.get("self"), FakeHost))
    caller = next(frame for frame in callers if frame.f_globals["__name__"] != __name__)
    return caller.f_globals["__name__"].startswith("kvmha.") and any(f.f_code is run_action.__code__ for f in frames)


def needing_limit(use):
    """Have the use of a file fail the test if an action could wait for it for ever."""

    def checked(host, path, *arguments, **options):
        may_hang = path.startswith("/") and not path.startswith((*NEVER_SLOW, *PROGRAMS))
        assert host._bounds or not may_hang or not is_in_action(), f"{use.__name__} of {path} has no limit"
        return use(host, path, *arguments, **options)

    return checked


class AgentHost(FakeHost):
    """A machine on which no action waits for a disk without a limit.

    The helper of a stop runs its real code, unless a test has scripted it.
    """

    def run(self, *argv, env=None, **options):
        if argv[0] != stop_helper.PROGRAM or argv in self.commands:
            return super().run(*argv, env=env, **options)
        code = run_action(StopTasks, OcfEnv.from_environ(argv[1:], env), self)
        done = Completed(argv=argv, rc=code, out="", err="")
        if code:
            raise CommandFailed(done)
        return done


for name in USES_OF_FILES:
    setattr(AgentHost, name, needing_limit(getattr(FakeHost, name)))


@pytest.fixture
def host(monkeypatch) -> FakeHost:
    """Return a machine; nothing that an agent logs on it reaches the real system log."""
    monkeypatch.setattr("kvmha.ocf.report.Report.log", lambda self, text, warning=False: None)
    return AgentHost()


@pytest.fixture
def libvirt(host, monkeypatch) -> FakeLibvirt:
    """Return the libvirt of that machine, in the place of the real one."""
    fake = FakeLibvirt(host)
    monkeypatch.setattr("kvmha.tools.libvirt.Libvirt", fake)
    monkeypatch.setattr("kvmha.tools.libvirt.LocalLibvirt", fake)
    return fake
