"""Each guest of the zoo through each operation that needs no second node."""

from __future__ import annotations

import contextlib

import pytest

from tests.private_ceph import running_ceph
from tests.zoo.animals import ANIMALS, OPERATIONS
from tests.zoo.keeper import Keeper
from tests.zoo.one_node import ADDRESS, loop_device

NEED_A_CLUSTER = ("migrate", "failover")
"""tests/lab/test_zoo.py has these too."""


@pytest.mark.parametrize("animal", ANIMALS, ids=lambda animal: animal.name)
def test_a_guest_goes_through_every_operation(node, animal):
    with contextlib.ExitStack() as stack:
        if animal.name == "ceph":
            stack.enter_context(running_ceph(node.folder / "ceph", ADDRESS))
        if animal.name == "device":
            stack.enter_context(loop_device(node.folder))
        stack.callback(node.kvmha, ("guest", "remove", animal.name))
        keeper = Keeper(node, animal)
        for operation in OPERATIONS:
            if operation not in NEED_A_CLUSTER:
                keeper.run(operation)
