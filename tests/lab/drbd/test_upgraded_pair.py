"""A pair whose disks have a DRBDPrimary is upgraded node by node and converted, while its guest writes."""

from __future__ import annotations

import os

import pytest

from kvmha.host import Host
from kvmha.lab import kvmha_package
from kvmha.lab.plan import UML, make_plan
from tests.lab.drbd import earlier_pair
from tests.lab.drbd.conftest import LAB
from tests.lab.drbd.pool_pair import DESCRIPTION, kvmha
from tests.lab.drbd.recorder import RECORDER, fail_over, find_qemus, wait_for_records
from tests.lab.drbd.test_failed_migrations import assert_well
from tests.lab.earlier_release import build_release, install
from tests.lab.story_lab import StoryLab


@pytest.fixture
def earlier(request, checkout, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("a lab needs root")
    lab = request.session.stash[LAB] = StoryLab(Host(), make_plan(f"earlier-{os.getpid()}", nodes=2, kernel=UML))
    try:
        yield earlier_pair.set_up(lab, build_release(checkout, earlier_pair.EARLIER, tmp_path))
    finally:
        lab.down()
        del request.session.stash[LAB]


def count_primaries(pair):
    return pair.run(pair.nodes[0], "cibadmin", "--query", "--scope", "resources").out.count('type="DRBDPrimary"')


@pytest.mark.slow(rare="the upgrade from a release whose disks have a DRBDPrimary")
def test_a_pair_is_upgraded_and_converted_and_its_guest_is_not_restarted(earlier):
    pair = earlier
    package = kvmha_package.find_package(None)
    boot = wait_for_records(pair)
    qemus = find_qemus(pair)
    (home,) = qemus
    other = next(node for node in pair.nodes if node != home)

    install(pair, other, package)
    assert home in kvmha(pair, other, "drbd", "convert", ok=(2,)).err
    install(pair, home, package)
    kvmha(pair, home, "cluster", "apply", DESCRIPTION)
    assert (count_primaries(pair), find_qemus(pair)) == (3, qemus)

    kvmha(pair, other, "drbd", "convert")
    assert_well(pair, home, boot)
    assert (count_primaries(pair), find_qemus(pair)) == (0, qemus)

    kvmha(pair, home, "migrate", RECORDER, other)
    assert_well(pair, other, boot)
    assert fail_over(pair) == home
    assert pair.new_denials() == []
