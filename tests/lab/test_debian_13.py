"""The same cluster on Debian 13: Pacemaker 3, libvirt 11, Python 3.13."""

from __future__ import annotations

import os

import pytest

from kvmha.host import Host
from kvmha.lab.demo import Demo
from kvmha.lab.guest import CONFIG_FOLDER
from kvmha.lab.plan import make_plan
from tests.lab.conftest import Cluster
from tests.lab.quiet_lab import QuietLab
from tests.lab.test_contract_in_node import NEEDED, PYTEST_ARGV, TIMEOUT_S, copy_into, skipped
from tests.lab.test_health import assert_remark_reaches_people

pytestmark = [pytest.mark.slow, pytest.mark.timeout(TIMEOUT_S + 900)]


@pytest.fixture(scope="module")
def trixie():
    """A lab of Debian 13, with short host names; the logs of its nodes are collected under build/lab/ at the end."""
    lab = QuietLab(Host(), make_plan(f"trixie-{os.getpid()}", suite="trixie", short_names=True))
    try:
        lab.up(lambda _phase, _text: None)
        yield lab
    finally:
        lab.collect_logs("build/lab/debian-13")
        lab.down()


def test_the_contract_tests_pass_with_the_tools_of_debian_13(trixie, checkout):
    copy_into(f"/proc/{trixie.leader('n1')}/root", str(checkout))
    done = trixie.run("n1", *PYTEST_ARGV, "slow or not slow", *NEEDED, timeout=TIMEOUT_S, ok=None)
    assert done.rc == 0, done.out[-6000:] + done.err
    assert " passed" in done.out
    # There each fence agent is a package of its own, and the image has the one that the lab needs.
    assert skipped(done.out, "not installed: stonith:fence_") == []


def test_ocf_tester_of_debian_13_is_content_with_virtual_domain(trixie):
    # A guest of its own: the cluster knows nothing of it.
    change = "s/web1/tester/; s/<uuid>.*</<uuid>5a5e7e57-0c1b-4b6f-9d3e-5f7c2f6b1a01</; s/6b:00:/6b:02:/"
    config = "/root/tester.xml"
    trixie.run("n1", "sh", "-c", f"sed '{change}' {CONFIG_FOLDER}/web1.xml > {config}", timeout=20)
    done = trixie.run(
        "n1", "ocf-tester", "-v", "-n", "tester", "-o", f"config={config}", "-o", "force_stop=true",
        "/usr/lib/ocf/resource.d/kvmha/VirtualDomain", timeout=300, ok=None,
    )  # fmt: skip
    assert done.rc == 0, done.out + done.err


def test_a_remark_reaches_people_with_pacemaker_3(trixie):
    assert_remark_reaches_people(Cluster(trixie, trixie.host))


def test_everything_comes_back_after_a_power_cut_on_debian_13(trixie):
    outcome = Demo(trixie.host, trixie, lambda _text: None, lambda _moment, _cut: None).run()
    assert outcome.is_good, outcome
