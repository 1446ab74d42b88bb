"""What every test of a described cluster has: libvirts in memory, on nodes that lack nothing."""

from __future__ import annotations

import pytest

from tests.unit.features.guests.libvirt_in_memory import libvirts  # noqa: F401


@pytest.fixture(autouse=True)
def own_libvirts(libvirts):  # noqa: F811
    """Leave the machine's own libvirt alone."""
