"""Other nodes and libvirt are not asked in these tests."""

from tests.unit.described_cluster import libvirts, own_libvirts  # noqa: F401
