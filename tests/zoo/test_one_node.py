"""Each guest of the zoo through each operation that needs no second node."""

from __future__ import annotations

import contextlib

import pytest

from tests.private_ceph import running_ceph
from tests.zoo.animals import ANIMALS, OPERATIONS
from tests.zoo.keeper import Keeper, clear_away
from tests.zoo.one_node import ADDRESS, loop_device

pytestmark = pytest.mark.covers(
    "kvmha/actions/backup_store/",
    "kvmha/actions/guest_config/",
    "kvmha/actions/guest_data/",
    "kvmha/features/backup/",
    "kvmha/features/guests/",
    "kvmha/features/restore/",
    "kvmha/features/snapshots/",
    "kvmha/firmware/",
    "kvmha/resources/virtual_domain/",
    "kvmha/tools/",
    "kvmha/tools/network/",
)

NEED_A_CLUSTER = ("migrate", "failover")
"""tests/lab/test_zoo.py has these too."""

COMMON = ("plain", "uefi")
RARE = pytest.mark.slow(rare="a guest with other disks or devices than the two common ones")

ONLY_WITH_UEFI = ("guest try", "rehearse", "restore new", "wait", "restore all", "import")
"""A run without the slow tests takes one guest through these."""


@pytest.mark.parametrize(
    "animal",
    [pytest.param(each, id=each.name, marks=() if each.name in COMMON else RARE) for each in ANIMALS],
)
def test_a_guest_goes_through_every_operation(node, animal, request):
    is_short = "not slow" in request.config.option.markexpr and animal.name != "uefi"
    with contextlib.ExitStack() as stack:
        if animal.name == "ceph":
            stack.enter_context(running_ceph(node.folder / "ceph", ADDRESS))
        if animal.name == "device":
            stack.enter_context(loop_device(node.folder))
        stack.callback(clear_away, node, animal)
        keeper = Keeper(node, animal)
        for operation in OPERATIONS:
            if operation not in NEED_A_CLUSTER and not (is_short and operation in ONLY_WITH_UEFI):
                keeper.run(operation)
