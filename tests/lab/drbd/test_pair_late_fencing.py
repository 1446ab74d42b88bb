"""A host of the pair of getting started loses its mains, while /var of the other one is full."""

from __future__ import annotations

import contextlib

import pytest

from tests.lab.drbd.counting_image import read_records
from tests.lab.drbd.writing_pair import writing, writing_lab

__all__ = ["writing", "writing_lab"]

pytestmark = [
    pytest.mark.slow(rare="a host that loses its mains, and an administrator who comes five minutes later"),
    pytest.mark.covers("kvmha/resources/drbd/"),
]

ADMINISTRATOR_S = 300
"""From the loss of a host until a person confirms that it is off."""

FILLER = "/var/filler"


@contextlib.contextmanager
def full_var(pair, node):
    said = pair.type(node, f"fallocate --length 1T {FILLER}; sync; cat /dev/zero >{FILLER}.rest", ok=(1,))
    try:
        assert "No space left" in said
        yield
    finally:
        pair.type(node, f"rm {FILLER}*")


def test_the_guests_of_the_other_host_wait_for_the_administrator_and_keep_their_processes(writing):
    pair = writing
    left, lost = pair.spread()
    before = pair.look()
    volumes = [volume for name, volume in pair.find_volumes().items() if before[name].node == left]

    def count_records():
        return [len(records) for records in read_records(pair.lab, left, volumes)]

    with full_var(pair, left):
        pair.lab.power(lost, "unplug")
        pair.wait("DRBD has lost its peer", lambda: "cs:Connected" not in pair.run(left, "cat", "/proc/drbd").out)
        frozen = count_records()
        pair.host.sleep(ADMINISTRATOR_S)
        # For all that this host knows, the other may still run.
        assert count_records() == frozen
        assert pair.find_processes()["web2"] == {}
        assert f"kvmha cluster start --without {lost}" in " ".join(pair.type(left, "kvmha status", ok=None).split())

        # --confirm answers the question. libvirt starts no guest while /var is full, so the command may fail.
        pair.type(left, f"kvmha cluster start --without {lost} --confirm {lost}", ok=(0, 1))
        pair.wait("its guests write", lambda: all(new > old + 1 for new, old in zip(count_records(), frozen)), limit=60)

    alone = pair.assert_went_on(before, restarted=[name for name, guest in before.items() if guest.node == lost])
    pair.back(lost)
    pair.assert_well()
    pair.assert_went_on(alone)
