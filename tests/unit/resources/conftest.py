"""The machine and the libvirt that the agents of these tests meet."""

from __future__ import annotations

import pytest

from kvmha.host import CommandFailed, Completed
from kvmha.ocf.agent import run_action
from kvmha.ocf.env import OcfEnv
from kvmha.resources.virtual_domain.stopping import stop_helper
from kvmha.resources.virtual_domain.stopping.stop_tasks import StopTasks
from tests.fakes import FakeHost, FakeLibvirt


class AgentHost(FakeHost):
    """A machine on which the helper of a stop runs its real code, unless a test has scripted it."""

    def run(self, *argv, env=None, **options):
        if argv[0] != stop_helper.PROGRAM or argv in self.commands:
            return super().run(*argv, env=env, **options)
        code = run_action(StopTasks, OcfEnv.from_environ(argv[1:], env), self)
        done = Completed(argv=argv, rc=code, out="", err="")
        if code:
            raise CommandFailed(done)
        return done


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
