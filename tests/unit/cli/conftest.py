"""The cluster and the libvirt on which the tests of kvmha guest run."""

from tests.unit.features.guests.conftest import guest_cluster, libvirts  # noqa: F401
