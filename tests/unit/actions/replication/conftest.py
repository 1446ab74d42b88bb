from __future__ import annotations

import pytest

from tests.unit.actions.replication.drbd_node import Node


@pytest.fixture
def host() -> Node:
    return Node()
