"""The last step of getting started, typed into the running pair: then a host without mains needs no person."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab import invariants, typed_page
from tests.lab.drbd import getting_started
from tests.lab.drbd.writing_pair import writing, writing_lab
from tests.lab.third_machine import third_machine

__all__ = ["writing", "writing_lab"]

pytestmark = [
    pytest.mark.slow(rare="a step that a pair takes once, and a host that loses its mains"),
    pytest.mark.covers("kvmha/features/apply/"),
]

SLOW_HOSTS = {"0.5}}": "0.5, timeout: 10000, sync_timeout: 30000}}", "watchdog_timeout: 15": "watchdog_timeout: 35"}
"""tests/differences.py has the reason."""


@pytest.fixture(scope="module")
def third(writing_lab):
    with third_machine(writing_lab.host, writing_lab.plan.suite, writing_lab.plan.netns) as machine:
        yield machine
        writing_lab.finish()


def type_step(pair, page):
    step = typed_page.section(page, "7. Survive a host without mains")
    (lines,) = re.findall(r"```yaml\n(.*?)```", step, re.DOTALL)
    for usual, slow in SLOW_HOSTS.items():
        lines = lines.replace(usual, slow)
    pair.lab.write_file("n1", "/root/cluster.yaml", pair.run("n1", "cat", "/root/cluster.yaml").out + lines)
    # The image has the packages.
    pair.type_page(step.replace("apt install corosync-qdevice sbd && ", ""))


@pytest.mark.usefixtures("third")
def test_a_host_dies_with_its_controller_and_all_guests_write_again_with_no_command(writing, pytestconfig):
    pair = writing
    left, lost = pair.spread()
    before = pair.look()

    type_step(pair, getting_started.read_page(pytestconfig.rootpath))
    before = pair.assert_went_on(before)
    invariants.check_bystanders(pair.lab)
    (phase,) = json.loads(pair.run(left, "kvmha", "whatif", "unplug", lost, "--json", timeout=300).out)["phases"]
    assert phase["outlook"]["fencings"][0]["said"].startswith("by its watchdog")

    pair.lab.power(lost, "unplug")
    unplugged = pair.host.wall_clock()
    pair.wait("all guests run", lambda: all(left in nodes for nodes in pair.find_processes().values()), limit=450)
    pair.assert_went_on(before, restarted=[name for name, guest in before.items() if guest.node == lost])
    pair.type(left, f"grep 'for {lost} to self-fence' /var/log/pacemaker/pacemaker.log")
    log = pair.run(left, "journalctl", f"--since=@{unplugged:.0f}", "--identifier=pacemaker-controld").out
    assert "start operation for web2" in log
    assert f"start operation for fence-{lost}" not in log

    pair.back(lost)
    pair.assert_well()
