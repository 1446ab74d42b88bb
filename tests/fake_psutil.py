"""A psutil that shows a FakeHost: its processes, and what its files below /proc and /sys say."""

from __future__ import annotations

import sys
from collections import namedtuple
from types import SimpleNamespace

import pytest

from kvmha.tools.linux.meminfo import MEMINFO, parse_meminfo
from tests.fakes import FakeHost

CpuTimes = namedtuple("CpuTimes", "user nice system idle iowait irq softirq steal guest guest_nice")


def use_fake_psutil(monkeypatch: pytest.MonkeyPatch, host: FakeHost) -> None:
    """Make ``import psutil`` show that host until the test ends."""
    monkeypatch.setitem(sys.modules, "psutil", FakePsutil(host))


class FakePsutil:
    """The part of psutil that kvmha.tools uses."""

    class Error(Exception):
        pass

    class NoSuchProcess(Error):
        pass

    def __init__(self, host: FakeHost) -> None:
        self._host = host

    def pids(self) -> list[int]:
        return sorted(self._host.pids())

    def Process(self, pid: int) -> SimpleNamespace:
        host = self._host
        process = self._host.process(pid)
        if process is None:
            raise self.NoSuchProcess(pid)
        return SimpleNamespace(
            as_dict=lambda _names: {"exe": host.exe(pid)},
            environ=lambda: dict(
                entry.split("=", 1) for entry in host.read(f"/proc/{pid}/environ").split("\0") if "=" in entry
            ),
        )

    def virtual_memory(self) -> SimpleNamespace:
        kib = parse_meminfo(self._host.read(MEMINFO))
        return SimpleNamespace(total=kib.get("MemTotal", 0) * 1024, available=kib.get("MemAvailable", 0) * 1024)

    def cpu_count(self) -> int:
        return self._host.read("/proc/cpuinfo").count("processor\t:")

    def cpu_times(self) -> CpuTimes:
        return CpuTimes(*(int(ticks) / 100 for ticks in self._host.read("/proc/stat").split()[1:11]))

    def net_if_stats(self) -> dict[str, SimpleNamespace]:
        host = self._host
        folder = "/sys/class/net"
        return {name: SimpleNamespace(mtu=int(host.read(f"{folder}/{name}/mtu"))) for name in host.list_names(folder)}
