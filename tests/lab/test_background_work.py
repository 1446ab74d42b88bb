"""Where systemd puts kvmha's background work, and what its timers start on an idle node."""

from __future__ import annotations

import pytest

from kvmha.tools.systemd.background import SLICE

pytestmark = [
    pytest.mark.slow(rare="control groups and conditions of a real systemd"),
    pytest.mark.covers("kvmha/features/power/"),
]

BY_HAND = """\
from kvmha.host import Host
from kvmha.tools.systemd import background
background.yield_to_guests(Host())
Host().sleep(1)
print(Host().read("/proc/self/cgroup"))
"""


def show(cluster, unit, name):
    return cluster.run("n1", "systemctl", "show", "--value", f"--property={name}", unit).out.strip()


def test_background_work_is_in_a_slice_of_low_weight_beside_the_guests(cluster):
    assert (show(cluster, SLICE, "Slice"), show(cluster, SLICE, "CPUWeight")) == ("-.slice", "10")
    assert {show(cluster, f"kvmha-{name}.service", "Slice") for name in ("backup", "site-pull", "incidents")} == {SLICE}
    assert f"/{SLICE}/kvmha-work-" in cluster.run("n1", "ssh", "n2", "python3", given=BY_HAND).out


@pytest.mark.parametrize("name", ["backup", "snapshot", "pools", "power", "site-pull", "site-watch"])
def test_a_timer_of_an_idle_node_starts_no_command(cluster, name):
    unit = f"kvmha-{name}.service"
    before = show(cluster, unit, "ExecMainStartTimestampMonotonic")
    cluster.run("n1", "systemctl", "start", unit, timeout=60)
    assert cluster.run("n1", "/usr/lib/kvmha/has-work", name, ok=None).rc == 1
    assert show(cluster, unit, "ExecMainStartTimestampMonotonic") in (before, "0")


@pytest.mark.parametrize("name", ["claims", "site-watch"])
def test_a_service_that_prints_at_each_run_logs_only_its_errors(cluster, name):
    unit = f"kvmha-{name}.service"
    lines = (*cluster.run("n1", "systemctl", "cat", unit).out.splitlines(), f"SyslogIdentifier={name}")
    settings = [f"--property={line}" for line in lines if line.startswith(("Standard", "Syslog", "Log"))]
    cluster.run("n1", "systemd-run", "--wait", *settings, "sh", "-c", "echo usual; echo wrong >&2; sleep 1")
    cluster.run("n1", "journalctl", "--sync")
    assert cluster.run("n1", "journalctl", "--output=cat", f"--identifier={name}").out == "wrong\n"
