"""A fixed CIB, and libvirts in memory."""

from tests.unit.features.guests.conftest import guest_cluster, libvirts  # noqa: F401
